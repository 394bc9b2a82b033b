// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"
	"maps"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// The bindings of outside hosts belong to a network's external port, and not to the node that wrote them. The Core
// manages all of them while that port is up on this node, and none otherwise. A change of the holder therefore
// writes and deletes nothing. The workers report an outside host only after it has answered a request
// (fastpath/walk/inbound.go).

const (
	// These limits of an external port suit a /22 in which each host also has several IPv6 addresses. One MAC may
	// have many addresses, as that of a load balancer does.
	outsideMACs             = 2048
	addressesPerOutsideHost = 4
	outsideAddressesPerMAC  = 1024

	// Every searchEvery, the holder asks the outside for at most searchAtOnce next hops that have no binding.
	searchEvery, searchAtOnce = 2 * second, 64

	// otherHolder replaces this node's name in the Core's copy of a binding that it wrote as a former holder.
	otherHolder = "(holder of the external port)"
)

// macLimit returns the number of MACs that port p may learn.
func (c *Core) macLimit(p *port, n *model.Network) int {
	most := cmp.Or(n.Learning.MACs, c.opt.MaxMACs)
	if p.Endpoint.IsExternal() {
		return max(most, outsideMACs)
	}
	return most
}

// addressLimit returns the number of IP addresses that a MAC on port p may have.
func (c *Core) addressLimit(p *port, n *model.Network) int {
	most := cmp.Or(n.Learning.AddressesPerMAC, c.opt.MaxAddresses)
	if !p.Endpoint.IsExternal() {
		return most
	}
	return max(most, outsideAddressesPerMAC)
}

// outsideIsFull reports whether p is an external port that has reached its limit of IP addresses for all MACs.
func (c *Core) outsideIsFull(p *port, n *model.Network) bool {
	return p.Endpoint.IsExternal() && p.allAddresses >= addressesPerOutsideHost*c.macLimit(p, n)
}

// keepsSide reports whether the external port keeps the binding of e from the host with the given MAC behind ep.
// A binding crosses the port only from a silent owner (inquiry.go).
func (c *Core) keepsSide(e *entry, n *model.Network, ep *model.Endpoint, mac packet.MAC) bool {
	return changesSides(e, n, ep, mac) && (!c.silent(e) || !c.mayCross(e, n, ep))
}

// mayCross reports whether e may cross the external port to ep if its owner is silent. An owner whose node is down
// was never asked. The MAC of a next hop would take its routes out of service.
func (c *Core) mayCross(e *entry, n *model.Network, ep *model.Endpoint) bool {
	for ip := range c.bound[e.key] {
		if foreignNextHop(n, ep, ip) {
			return false
		}
	}
	return !c.ownerDown(e)
}

// changesSides reports whether a host with the given MAC behind the endpoint ep would move the binding of e from
// the outside to the inside, or back. An address that follows its MAC does not count.
func changesSides(e *entry, n *model.Network, ep *model.Endpoint, mac packet.MAC) bool {
	return n.External.Enabled() &&
		e != nil &&
		e.have &&
		e.b.Endpoint.IsExternal() != ep.IsExternal() &&
		!(e.key.IsNeighbor() && e.b.MAC == mac)
}

// withManager returns b, or a copy whose Node names this node exactly if it manages the binding.
func (c *Core) withManager(b *model.Binding) *model.Binding {
	if !b.Endpoint.IsExternal() || b.Static {
		return b
	}
	holds := c.outside[b.Endpoint.Name] != nil
	if holds == (b.Node == c.node) {
		return b
	}
	view := *b
	view.Node = otherHolder
	if holds {
		view.Node = c.node
	}
	return &view
}

// updateHolder starts or stops managing the outside hosts of a network after its external port p has changed.
func (c *Core) updateHolder(p *port) {
	if !p.Endpoint.IsExternal() || c.portOf[p.Endpoint] != p {
		return
	}
	network := p.Endpoint.Name
	if p.Up {
		c.outside[network] = p
		c.endpoints[p.Endpoint] = &model.Endpoint{
			EndpointRef: model.ExternalEndpoint(network), Network: network, Node: c.node, PortSecurity: model.SecurityOff,
		}
		c.searchAt = c.now.Mono
	} else {
		delete(c.outside, network)
		delete(c.endpoints, p.Endpoint)
	}
	var changed []*entry
	for _, e := range c.entries {
		if e.have && e.b.Endpoint.EndpointKey == p.Endpoint && (e.b.Node == c.node) != p.Up {
			changed = append(changed, e)
		}
	}
	sortEntries(changed)
	for _, e := range changed {
		c.setBinding(e, e.b)
		c.reconcile(e)
	}
}

// searchNextHops asks the outside for the next hops that have no binding. The gateway needs their MACs before the
// first packet, and a router may stay silent until it is asked.
func (c *Core) searchNextHops() {
	if !c.open || c.searchAt == 0 || c.now.Mono < c.searchAt {
		return
	}
	c.searchAt = 0
	for _, network := range slices.Sorted(maps.Keys(c.outside)) {
		p, n := c.outside[network], c.networks[network]
		if n == nil || len(n.NextHops) == 0 {
			continue
		}
		c.searchAt = c.now.Mono + searchEvery
		for left, asked := len(n.NextHops), 0; left > 0 && asked < searchAtOnce; left-- {
			p.searched = (p.searched + 1) % len(n.NextHops)
			k := model.AddrKey(network, n.NextHops[p.searched])
			if e := c.entries[k]; e == nil || (!e.have && len(c.staticClaims[k]) == 0) {
				c.sendProbe(p, k.IP, packet.MAC{}, 0)
				asked++
			}
		}
	}
}
