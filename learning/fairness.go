// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// The rules in this file keep the workload of one port from harming others.

// isolated reports whether the isolation rules forbid a host to take over the binding of the entry e. The
// host has the given MAC and is behind the endpoint ep.
//
// A takeover diverts the current owner's traffic. The rules must therefore allow traffic in both directions
// between the segments of the old and the new owner. A host may always move within its segment and namespace,
// as a migrating VM does. The hosts behind an external port are always isolated from the workloads in this sense.
func (c *Core) isolated(e *entry, n *model.Network, ep *model.Endpoint, mac packet.MAC) bool {
	if changesSides(e, n, ep, mac) {
		return true
	}
	if !n.Isolation.Restricts() || e == nil || !e.have || e.b.Endpoint == ep.EndpointRef {
		return false
	}
	holder := e
	// A Neighbor has no segment of its own, so use the segment from the FDB entry of its MAC. If the
	// Neighbor's MAC stays the same, allow the move: the IP address merely moves along with that MAC.
	if e.key.IsNeighbor() {
		if holder = c.entries[model.MACKey(n.Name, e.b.MAC)]; e.b.MAC == mac || holder == nil || !holder.have {
			return false
		}
	}
	segment := holder.b.Segment
	if segment == ep.Segment && holder.b.Endpoint.Namespace == ep.Namespace {
		return false
	}
	return !n.Isolation.Allowed(ep.Segment, segment) || !n.Isolation.Allowed(segment, ep.Segment)
}

// learnable reports whether an address may have a Neighbor that was learned from the endpoint ep.
func (c *Core) learnable(n *model.Network, ep *model.Endpoint, ip packet.IP) bool {
	if foreignNextHop(n, ep, ip) {
		return false
	}
	return n.Contains(ip.Addr()) && !n.Gateway.Has(ip.Addr()) && !n.IsServer(ip.Addr()) && !c.staticLinkLocal(n, ip)
}

// foreignNextHop reports whether ip is the next hop of a route, and ep may not be one.
func foreignNextHop(n *model.Network, ep *model.Endpoint, ip packet.IP) bool {
	return n.IsNextHop(ip.Addr()) && !n.AllowsNextHop(ep.EndpointKey, ep.Roles)
}

// staticLinkLocal reports whether ip is the EUI-64 link-local address of a static MAC. Such an address is
// static too, and every node derives it without an API object.
func (c *Core) staticLinkLocal(n *model.Network, ip packet.IP) bool {
	mac, derived := ip.LinkLocalMAC()
	if !n.LinkLocal || !derived {
		return false
	}
	k := model.MACKey(n.Name, mac)
	_, static := c.staticHolder(k, c.entries[k])
	return static
}

// reconcileLinkLocal is for a binding f of a MAC that has become static. It re-evaluates the link-local
// address that is derived from this MAC (EUI-64). If that address was learned earlier, its learned Neighbor
// must now be deleted.
func (c *Core) reconcileLinkLocal(f *entry) {
	if f.key.IsNeighbor() || !f.b.Static {
		return
	}
	if e := c.entries[model.IPKey(f.key.Network, f.key.MAC.LinkLocal())]; e != nil {
		c.reconcile(e)
	}
}

const (
	// changeEvery limits the rate at which one port may change bindings: on average once in this interval.
	changeEvery = second / 50
	// changesPerMAC, multiplied by the number of MACs that a port may learn, is how many bindings the port
	// may change in one burst. A new host needs one change for its MAC, and typically three for its IP
	// addresses.
	changesPerMAC = 4
)

// mayChange reports whether port p may create or change one more binding, and counts the change against the
// port's rate limit. The limit exists because each change is a write to the API server, and a watch event for
// every node of the network.
func (c *Core) mayChange(p *port, n *model.Network) bool {
	burst := changesPerMAC * max(c.macLimit(p, n), c.opt.MaxMACs, defaultMaxMACs)
	if p.changesPaid-c.now.Mono >= int64(burst)*changeEvery {
		c.stats.ChangeLimit++
		return false
	}
	p.changesPaid = max(p.changesPaid, c.now.Mono) + changeEvery
	return true
}

// nextMACChange returns the earliest time at which the IP address of e may move to another MAC on the same
// port. Without this limit, a guest could make picot rewrite the Neighbor constantly. Every attempt to give
// the address to a pod would then fail with a resourceVersion conflict.
func (c *Core) nextMACChange(e *entry) int64 {
	if e.macChanged == 0 {
		return 0
	}
	return e.macChanged + min(second, c.opt.ReReport.Nanoseconds()/2)
}
