// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
)

func TestHostMovesBetweenEquallyNamedEndpoints(t *testing.T) {
	for node, old := range map[string]model.Endpoint{"A": podIn("red", "bank", "web"), "B": podIn("red", "shop", "web")} {
		x := newTenantNode(t)
		x.plug(1, podIn("red", "shop", "web"))
		x.plug(2, podIn("red", "bank", "web"))
		x.storeHost(node, old, 1)
		x.see(arpnd.Strong, 1, 1, 1)
		if w := x.writeOf(redMAC(1)); w.Op != model.OpMove {
			t.Errorf("from %s on %s: got %v, want a move", old.EndpointKey, node, w.Op)
		}
	}
}

func TestRefusedFrameReplacesNoWaitingClaim(t *testing.T) {
	for name, refused := range map[string]func(tenantNode){
		"an isolated port uses the MAC":     func(x tenantNode) { x.see(arpnd.Strong, 2, 9, 8) },
		"an isolated port uses the address": func(x tenantNode) { x.see(arpnd.Strong, 2, 8, 9) },
		"another host sends a plain packet": func(x tenantNode) { x.see(arpnd.Packet, 1, 8, 9) },
	} {
		x := newTenantNode(t)
		x.isolateNamespaces()
		x.plug(1, podIn("red", "shop", "a"))
		x.plug(2, podIn("red", "bank", "a"))
		x.storeHost("B", podIn("red", "shop", "b"), 9)
		x.NodeAlive("B", false, x.now)
		x.Gate(false, x.now)
		x.see(arpnd.Strong, 1, 9, 9)
		refused(x)
		x.Gate(true, x.now)
		if got := x.writeOf(redIP(9)).New; got.Endpoint.Namespace != "shop" || got.MAC != macN(9) {
			t.Errorf("%s: wrote %+v, want the first claim", name, got)
		}
	}
}

func TestFullPortTakesNoHostFromAnotherPort(t *testing.T) {
	x := newTenantNode(t)
	x.opt.MaxMACs = 2
	x.opt.MaxAddresses = 1
	full := podIn("red", "shop", "a")
	other := podIn("red", "shop", "b")
	x.plug(1, full)
	x.plug(2, other)
	x.storeHost("A", full, 1)
	x.storeHost("A", full, 2)
	x.storeHost("A", other, 3)
	x.see(arpnd.Strong, 1, 3, 3)
	x.see(arpnd.Strong, 1, 1, 3)
	x.see(arpnd.Strong, 1, 1, 2)
	if got := x.Take().Writes; len(got) != 0 {
		t.Errorf("wrote %+v beyond the limits", got)
	}
}

func TestWeakFrameBindsAFreeAddressOnlyIfItAnswersAProbe(t *testing.T) {
	for flags, want := range map[snoop.Flags]arpnd.Class{snoop.Advert: arpnd.Weak, snoop.Advert | snoop.Solicited: arpnd.Packet} {
		o := snoop.Observation{Class: arpnd.Weak, Flags: flags}
		if got := evidenceForFreeAddress(&model.Network{}, &o); got != want {
			t.Errorf("flags %b: the evidence is %s, want %s", flags, got, want)
		}
	}
}
