// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"testing"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
)

func TestWhoGetsAVirtualAddressWhoseHolderIsSilent(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*model.Endpoint)
		takes  int
	}{
		"an endpoint that lists it": {func(*model.Endpoint) {}, 1},
		"another namespace":         {func(ep *model.Endpoint) { ep.Namespace = "bank" }, 0},
		"another Network":           {func(ep *model.Endpoint) { ep.Network = "blue" }, 0},
		"another MAC at that port":  {func(ep *model.Endpoint) { ep.MAC = macN(2) }, 0},
		"a dormant endpoint":        {func(ep *model.Endpoint) { ep.Standby = true }, 0},
	} {
		x := newTenantNode(t)
		ep := podIn("red", "shop", "a")
		ep.MAC = macN(1)
		ep.VirtualAddresses = addrs(ipN(9))
		c.change(&ep)
		x.plug(1, ep)
		holder := learnedAt("B", podIn("red", "shop", "holder"), macN(9))
		holder.Static = true
		holder.Virtual = true
		x.onStored(redIP(9), holder, x.now)
		x.Signal(snoop.Signal{Kind: snoop.Silent, Network: "red", Node: "B", IP: ipN(9), MAC: macN(9)}, x.now)
		x.Signal(snoop.Signal{Kind: snoop.Answer, Network: "red", Port: 1, IP: ipN(9), MAC: macN(1)}, x.now)
		if got := x.Take().Takes; len(got) != c.takes {
			t.Errorf("%s: got the moves %+v, want %d", name, got, c.takes)
		}
	}
}
