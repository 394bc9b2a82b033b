// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

// applyNextHops updates the next hops of each network for which d changes the network itself or the Neighbor of
// a next hop. t.state must already contain d.
func (t *tables) applyNextHops(d *model.Delta) {
	changed := map[string]bool{}
	for name := range d.Networks {
		changed[name] = true
	}
	for k := range d.Neighbors {
		if n := t.state.Networks[k.Network]; n.IsNextHop(k.IP.Addr()) {
			changed[k.Network] = true
		}
	}
	for name := range changed {
		t.setNextHops(name)
	}
}

// setNextHops programs the hosts that are the next hops of a network's routes.
func (t *tables) setNextHops(network string) {
	var routers []table.Router
	for _, a := range t.state.Networks[network].NextHops {
		if b := t.state.Neighbors[model.AddrKey(network, a)]; b != nil && b.Static {
			routers = append(routers, table.Router{Address: a, MAC: b.MAC, Alive: true})
		}
	}
	t.dirty = t.SetRouters(t.ids[network], routers) || t.dirty
}
