// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"math/rand/v2"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

// A host moves from node A to B and back within moments, announces itself once each time, and then stays silent. The
// bindings of the host's MAC and of all its addresses must return to A long before they would expire. That must hold
// for any delay of the writes and watch events.
func TestAddressesGoWithTheirMAC(t *testing.T) {
	mac := macN(1)
	for seed := range uint64(testkit.CoreSize(200, 2000)) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := lab(t, Options{}, "A", "B", "C")
		a, b := s.nodes[0], s.nodes[1]
		s.observe(a, "vm", mac, ipN(1), arpnd.Strong, snoop.Announce)
		if r.IntN(2) == 0 {
			s.observe(a, "vm", mac, ipN(2), arpnd.Strong, snoop.Announce)
		}
		s.advance(time.Second)
		s.hosts[host{"A", "vm", mac, ipN(1)}] = true // the host answers probes on node A
		s.jitter = func() int64 { return r.Int64N(100 * int64(time.Millisecond)) }
		s.frame(b, "vm", mac, ipN(1), arpnd.Strong, snoop.Announce)
		s.advance(time.Duration(r.IntN(150)) * time.Millisecond)
		s.frame(a, "vm", mac, ipN(1), arpnd.Strong, snoop.Announce)
		s.advance(s.opt.ReReport + 5*time.Second)
		for k, got := range s.store {
			if got.Node != "A" {
				t.Errorf("seed %d: %v ends on %s, want A", seed, k, got.Node)
			}
		}
		if _, ok := s.store[model.IPKey(modelNet, ipN(1))]; !ok {
			t.Errorf("seed %d: the address is gone", seed)
		}
		if t.Failed() {
			return
		}
	}
}
