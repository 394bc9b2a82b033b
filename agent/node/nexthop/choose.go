// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file tells the tables which next hops get packets. A route with standbys uses the order of queue.go. For a
// route that spreads its flows, these rules avoid every needless move:
//
//   - A next hop gets packets while it is alive.
//   - A next hop whose first checks are still running gets packets if it had them before, or if one of its routes
//     has no next hop that is alive. So the restart of an agent moves no flow.
//   - A route without such a next hop uses those that fail their checks, because the check may be at fault.
//
// No route uses a next hop whose port is down.

// hopState is the state of a next hop.
type hopState uint8

// The values are sent in answers to queries, as docs/reference/wire.md lists them. A node sends the states up to
// hopNoAnswer about its own next hops, and hopNodeSilent or hopElsewhere about all others.
const (
	hopUnchecked hopState = 1
	hopStarting  hopState = 2
	hopAlive     hopState = 3
	hopUnready   hopState = 4
	hopPortDown  hopState = 5
	hopNoAnswer  hopState = 6

	hopNodeSilent hopState = 7
	hopElsewhere  hopState = 8 // occurs only in answers: the next hop is on another node, which the sender reaches

	// No node sends these states.
	hopNotThere hopState = 253
	hopAbsent   hopState = 254
	hopRefused  hopState = 255
)

// undecided reports whether the checks of a next hop have neither passed nor failed yet.
func (s hopState) undecided() bool { return s == hopUnchecked || s == hopStarting }

// accepted reports whether a host that may be a next hop has the address.
func (s hopState) accepted() bool { return s != hopAbsent && s != hopRefused }

// nextHop is one address in the routes of a network.
type nextHop struct {
	address netip.Addr
	mac     packet.MAC        // zero unless the state is accepted
	owner   model.EndpointKey // the endpoint that has the MAC, or zero
	state   hopState
	inUse   bool         // true if the next hop gets its share of the flows
	heard   *atomic.Bool // the flag behind [table.Router.Heard]
	check   hopCheck
	life    life

	// rivals are the other next hops of its routes with standbys.
	rivals   []*nextHop
	place    place
	restored bool // true if it had a ticket under the previous agent, until its first checks end
	settling int  // the number of rounds until all nodes know the ticket
	rank     int  // the position in the queue
	first    bool // true if it is the first of a route with standbys, or has no rivals
	chosen   bool // true if it has stayed the first since this node last knew the places of all its rivals
}

// networkHops holds the next hops of one network.
type networkHops struct {
	all  []*nextHop          // in the order of [model.Network.NextHops]
	macs map[packet.MAC]bool // the MACs in the Neighbors of the next hops
	// contests holds the next hops of the routes with standbys.
	contests    [][]*nextHop
	routes      []model.NetworkRoute // the routes from which the contests were made
	nat         model.NAT
	natSettings string // the result of [model.Network.NATSettings]
	// pinned is true if an endpoint of this node has the address of a next hop, even if its port is gone.
	pinned bool
	// external is true if the network has an external port. Members then send to the next hops directly, so no node
	// watches them. The tables only need to know which members may send from a route's addresses.
	external bool
	// watched is true while pinned is, or this node has a port in the network. Only then does it check the next hops.
	watched  bool
	findings finding.List
	silences map[string]*silence // by node
}

// find returns the next hop with the given address, or nil.
func (x *networkHops) find(a netip.Addr) *nextHop {
	if i, ok := slices.BinarySearchFunc(x.all, a, func(h *nextHop, a netip.Addr) int { return h.address.Compare(a) }); ok {
		return x.all[i]
	}
	return nil
}

// onDesired updates the next hops of each network for which d changes the network itself or a binding of a
// next hop. The tables must already contain d.
func (m *Manager) onDesired(d *model.Delta) {
	changed := map[string]bool{}
	for name := range d.Networks {
		changed[name] = true
	}
	for k := range d.Neighbors {
		if x := m.networks[k.Network]; x != nil && x.find(k.IP.Addr()) != nil {
			changed[k.Network] = true
		}
	}
	for k := range d.FDB {
		if x := m.networks[k.Network]; x != nil && x.macs[k.MAC] {
			changed[k.Network] = true
		}
	}
	for name := range changed {
		m.resolveNextHops(name)
	}
}

// resolveNextHops finds the hosts that have the addresses of a network's next hops, and programs them.
func (m *Manager) resolveNextHops(network string) {
	n := m.tables.State().Networks[network]
	old := cmp.Or(m.networks[network], &networkHops{})
	if len(n.NextHops) == 0 {
		delete(m.networks, network)
		return
	}
	x := &networkHops{macs: map[packet.MAC]bool{}, watched: old.watched, routes: n.Routes, silences: map[string]*silence{}}
	x.external = n.External.Enabled()
	x.nat, x.natSettings = n.NAT, n.NATSettings()
	maps.Copy(x.silences, old.silences)
	for _, a := range n.NextHops {
		h := old.find(a)
		if h == nil {
			h = &nextHop{address: a, heard: new(atomic.Bool)}
		}
		x.all = append(x.all, h)
		var fdb *model.Binding
		neighbor := m.tables.State().Neighbors[model.AddrKey(network, a)]
		if neighbor != nil && !neighbor.MAC.IsZero() {
			fdb = m.tables.State().FDB[model.MACKey(network, neighbor.MAC)]
			x.macs[neighbor.MAC] = true
		}
		x.pinned = x.pinned || (fdb != nil && fdb.Static && fdb.Node == m.config.NodeName)
		former := *h
		switch {
		case fdb == nil:
			*h = nextHop{address: a, heard: h.heard, rivals: h.rivals, state: hopAbsent}
		// An agent that does not learn reads manifests, all of which an administrator has written.
		case m.config.Learns && !n.AcceptsNextHop(neighbor, fdb):
			*h = nextHop{address: a, heard: h.heard, rivals: h.rivals, state: hopRefused, owner: fdb.Endpoint.EndpointKey}
		case h.mac != neighbor.MAC:
			// The flows stay with an address that moves from one host to another, as a virtual address does.
			*h = nextHop{address: a, heard: h.heard, rivals: h.rivals, state: hopUnchecked, owner: fdb.Endpoint.EndpointKey, mac: neighbor.MAC, inUse: h.inUse}
			m.restore(network, h)
		default:
			h.owner = fdb.Endpoint.EndpointKey
		}
		if h.mac == former.mac && x.natSettings != old.natSettings && len(old.nat.Addresses) > 0 {
			h.life = outdated
		}
		if h.mac != former.mac {
			m.forgetAnswers(&n, &former)
		}
	}
	if model.SameRoutes(x.routes, old.routes) {
		x.contests = old.contests
	} else {
		x.findRivals(x.routes)
	}
	m.networks[network] = x
	m.setNextHops(&n, x)
}

// setNextHops decides which next hops of a network get packets, programs them, and updates the findings.
func (m *Manager) setNextHops(n *model.Network, x *networkHops) {
	for _, h := range x.all {
		h.inUse = h.state == hopAlive || (h.inUse && h.state.undecided())
	}
	var dead []*model.NetworkRoute
	for i := range n.Routes {
		if !x.serve(&n.Routes[i]) {
			dead = append(dead, &n.Routes[i])
		}
	}
	x.rank()
	routers := make([]table.Router, len(x.all))
	for i, h := range x.all {
		routers[i] = table.Router{
			Address: h.address, MAC: h.mac, Alive: h.inUse, LastResort: h.state.accepted() && h.state != hopPortDown,
			Rank: h.rank, Unsettled: h.unsettled(), Confirmed: h.place.Active || h.chosen,
			Unchecked: !x.watched, Reason: x.reason(h), Heard: h.heard,
		}
	}
	m.tables.SetRouters(n.Name, routers)
	x.noteWorkingRouters()
	x.setFindings(n.Name, dead)
	m.changed = true
	m.unsaved = true
}

// serve puts the undecided next hops of a route into use if none is alive. It reports whether the route has a next
// hop in use.
func (x *networkHops) serve(r *model.NetworkRoute) (served bool) {
	if slices.ContainsFunc(r.Via, func(a netip.Addr) bool {
		h := x.find(a)
		return h != nil && h.state == hopAlive
	}) {
		return true
	}
	for _, a := range r.Via {
		if h := x.find(a); h != nil && h.state.undecided() {
			h.inUse, served = true, true
		}
	}
	return served
}

// reason explains the state of a next hop to the user.
func (x *networkHops) reason(h *nextHop) string {
	if x.external {
		return "the network has an external port, so members send to the next hop directly"
	}
	if !x.watched {
		return "this node has no port in the network"
	}
	switch h.state {
	case hopUnchecked:
		return "its first check has not finished"
	case hopStarting:
		return "it has only just begun to answer"
	case hopAlive:
		return "it answers " + requestName(h.address)
	case hopUnready:
		return "its pod is not ready"
	case hopPortDown:
		return "its port is down or missing"
	case hopNoAnswer:
		return "it does not answer " + requestName(h.address)
	case hopNodeSilent:
		why := "its node " + h.check.node + " does not answer"
		if len(h.rivals) > 0 && h.first {
			why += "; it keeps its flows for now, because only that node's agent may have stopped"
		}
		return why
	case hopNotThere:
		return "its node " + h.check.node + " does not check it, because that agent has other routes"
	case hopRefused:
		return "NetworkEndpoint " + h.owner.String() + " has the address, and may not be a next hop"
	}
	if x.nat.Reserves(h.address) {
		return "no router of spec.nat has the address"
	}
	return "no host has the address"
}

func requestName(a netip.Addr) string {
	if a.Is4() {
		return "ARP requests"
	}
	return "Neighbor Solicitations"
}

// rows returns the next hops of the networks in which this node has a port.
func (m *Manager) rows() (all []status.NextHop) {
	for network, x := range m.networks {
		if !x.watched {
			continue
		}
		for _, h := range x.all {
			router := table.Router{MAC: h.mac, Alive: h.inUse}
			all = append(all, status.NextHop{Network: network, Address: h.address.String(), State: router.State(), Reason: x.reason(h)})
		}
	}
	slices.SortStableFunc(all, func(a, b status.NextHop) int { return cmp.Compare(a.Network, b.Network) })
	return all
}
