// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// reportMTU passes on a worker's report about the path to the other node.
func (p *pair) reportMTU(r walk.PathMTU) {
	r.Node = table.NodeIndex(slices.IndexFunc(p.tables.Last().Nodes, func(n table.NodeView) bool { return n.Name == p.peer.Name }))
	p.OnUpdate(&manager.Update{Now: p.now, PathMTU: &r})
}

func TestFirstIPv6NetworkRaisesAReportedPathMTU(t *testing.T) {
	p := newPair(t, model.Native)
	p.lookUp()
	p.reportMTU(walk.PathMTU{MTU: 1280})
	if got := p.after(0).PathMTU; got != 1280 {
		t.Fatalf("without IPv6 the path MTU is %d, want 1280", got)
	}
	n := &model.Network{Name: "blue", ID: 1, Prefixes: []netip.Prefix{netip.MustParsePrefix("fd00:b::/64")}}
	p.onDesired(model.Delta{Networks: map[string]*model.Network{n.Name: n}})
	if got, want := p.after(0).PathMTU, 1280+model.SRv6Overhead; got != want {
		t.Errorf("with IPv6 the path MTU is %d, want %d", got, want)
	}
}

func TestPostponedLookupWakesTheLoop(t *testing.T) {
	p := newPair(t, model.UDP)
	p.lookUp()
	p.reportMTU(walk.PathMTU{UDP: true})
	p.after(0)
	p.reportMTU(walk.PathMTU{UDP: true})
	if got := p.Apply(p.now).Next.Sub(p.now); got != askKernelEvery {
		t.Errorf("the next Apply is due in %v, want %v", got, askKernelEvery)
	}
}

// The agent gets no event about a new link-local address.
func TestEnablingIPv6OnTheUplinkRestoresTheNativePath(t *testing.T) {
	p := newPair(t, model.Native)
	p.kernel.SetLinkAddresses(uplinkIndex)
	p.lookUp()
	if len(p.Findings().WithCode(finding.UplinkUnsuitable)) != 1 {
		t.Fatalf("without IPv6: %q", p.problems())
	}
	p.kernel.SetLinkAddresses(uplinkIndex, netip.MustParseAddr("fe80::1"))
	if got := p.after(rereadAfter); len(got.NextHops) != 1 || p.ownRoute().Prefix != p.peer.Locator || p.problems() != "" {
		t.Errorf("with IPv6: %+v and %q", got, p.problems())
	}
}
