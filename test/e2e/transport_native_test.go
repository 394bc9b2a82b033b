// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"

	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
)

// A host of the underlay poses as node2 towards node1, which is native. It succeeds only once node2 is native, too.
func TestNativeIsRefusedFromANodeThatIsSetToUDP(t *testing.T) {
	t.Parallel()
	p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.DualStack, Discover: true})
	p.must(p.n1.SetTransport(model.Native))
	p.start(1)
	p.bothUse(model.UDP, "")
	victim := watchNetns(t, "pod a", p.a.Netns(), forgedMark, genuineMark)
	arrived := func(mark string) bool { n, _ := victim.count(mark); return n > 0 }
	testnet.Until(t, "node1 counts the packet", func() bool {
		p.sendNative(p.Underlay(), p.srv6Packet(forgedMark))
		return p.status(p.n1).Uplinks[0].Drops["outer_source_not_native"] > 0 || arrived(forgedMark)
	})
	p.must(p.n2.SetTransport(model.Native))
	p.bothUse(model.Native, "")
	p.sendNative(p.Underlay(), p.srv6Packet(genuineMark))
	testnet.Until(t, "the same packet arrives", func() bool { return arrived(genuineMark) })
	if arrived(forgedMark) {
		t.Error("a forged frame has reached the pod")
	}
}
