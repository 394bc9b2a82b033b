// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// The rules in this file keep the workload of one port from harming others.

// isolated reports whether the isolation rules forbid a host to take over the binding of the entry e. The
// host has the given MAC and is behind the endpoint ep.
//
// Moving a binding diverts the current owner's traffic. The rules must therefore allow traffic in both directions
// between the old and the new owner. A host may always move between endpoints of one namespace that the rules
// treat alike, as a migrating VM does.
func (c *Core) isolated(e *entry, n *model.Network, ep *model.Endpoint, mac packet.MAC) bool {
	if !n.Isolation.Restricts() || e == nil || !e.have || e.b.Endpoint == ep.EndpointRef {
		return false
	}
	holder := e
	// A Neighbor has no labels of its own, so use those from the FDB entry of its MAC. If the
	// Neighbor's MAC stays the same, allow the move: the IP address merely moves along with that MAC.
	if e.key.IsNeighbor() {
		if e.b.MAC == mac {
			return false
		}
		holder = c.entries[model.MACKey(n.Name, e.b.MAC)]
		if holder == nil || !holder.have {
			return false
		}
	}
	from := party(holder.b.Endpoint, holder.b.Profile)
	to := party(ep.EndpointRef, ep.Profile)
	switch {
	case !holder.b.Profile.Known():
		return true
	case from.Namespace == to.Namespace && alike(&n.Isolation, holder.b.Profile, ep.Profile):
		return false
	}
	return !n.Isolation.Allows(to, from, c.namespaces) || !n.Isolation.Allows(from, to, c.namespaces)
}

func party(e model.EndpointRef, p model.Profile) model.Party {
	return model.Party{Namespace: e.Namespace, Label: p.Label}
}

// alike reports whether each pod selector of the rules selects both workloads or neither.
func alike(i *model.Isolation, a, b model.Profile) bool {
	differs := func(p model.IsolationPeer) bool { return p.Pods.Matches(a.Label) != p.Pods.Matches(b.Label) }
	return !slices.ContainsFunc(i.Rules, func(r model.IsolationRule) bool {
		return slices.ContainsFunc(r.From, differs) || slices.ContainsFunc(r.To, differs)
	})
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
	return n.IsNextHop(ip.Addr()) && ep.Roles&model.RoleRouter == 0
}

// staticLinkLocal reports whether ip is the EUI-64 link-local address of a static MAC. Such an address is
// static too, and every node derives it without an API object.
func (c *Core) staticLinkLocal(n *model.Network, ip packet.IP) bool {
	mac, derived := ip.LinkLocalMAC()
	if !derived {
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
	if !c.takeChanges(p, n, 1) {
		c.stats.ChangeLimit++
		return false
	}
	return true
}

// takeChanges counts the given number of changes against the rate limit of port p, unless that is reached.
func (c *Core) takeChanges(p *port, n *model.Network, count int) bool {
	return p.changes.take(c.now.Mono, int64(count)*changeEvery, c.changeBurst(n))
}

// hasChangesLeft reports whether port p may create the bindings of one MAC and one address.
func (c *Core) hasChangesLeft(p *port, n *model.Network) bool {
	return int64(p.changes)+changeEvery-c.now.Mono < c.changeBurst(n)
}

func (c *Core) changeBurst(n *model.Network) int64 {
	return int64(changesPerMAC*max(c.macLimit(n), c.opt.MaxMACs, defaultMaxMACs)) * changeEvery
}

// pace is a rate limit. It is a monotonic time, which each action advances by its cost.
type pace int64

// take reports whether an action is allowed, which it is while p is less than burst ahead of now.
func (p *pace) take(now, cost, burst int64) bool {
	if int64(*p)-now >= burst {
		return false
	}
	*p = pace(max(int64(*p), now) + cost)
	return true
}

// These constants limit the inquiries (inquiry.go).
const (
	// A workload port has 100 claims and probes per second. A node sends 200 probes per
	// second to hosts that have not claimed the address.
	probeCost          = second / 100
	candidateProbeCost = second / 200
	probeBurst         = 2 * second
	// The silent hosts of one port cause 5 searches per second on all nodes, and at most 100 notices.
	searchCost  = second / 5
	noticeCost  = second / 100
	searchBurst = 12 * second
)

func (p *port) takeProbe(now int64) bool {
	return p.probes.take(now, probeCost, probeBurst)
}

// tryProbe sends a probe of an inquiry and returns true, unless the port has reached its limit.
func (c *Core) tryProbe(x Probe) bool {
	ok := c.ports[x.Port].takeProbe(c.now.Mono)
	if ok {
		c.sendProbe(x)
	}
	return ok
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
