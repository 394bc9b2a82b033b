// SPDX-License-Identifier: Apache-2.0

package table

import (
	"net/netip"
	"slices"
	"sync/atomic"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Router is the host that has the address of a next hop of a network's routes. It may send from the prefixes
// that are routed to it, and gets their packets while it is alive.
type Router struct {
	Address netip.Addr
	MAC     packet.MAC // zero if no host is accepted as this next hop
	Alive   bool
	// LastResort is true if the next hop gets packets although it is not alive, while its route has none that is.
	LastResort bool
	Unchecked  bool   // true if this node does not check whether the next hop is alive
	Reason     string // explains the state to the user
	// Heard, if it is not nil, is set to true by a worker that receives an ARP reply or a Neighbor Advertisement
	// from the next hop to the gateway. The agent clears it.
	Heard *atomic.Bool

	seed uint64 // the hash of Address, which is the same on all nodes
}

// State returns "alive", "down", "unchecked", or "absent" if no host is accepted as this next hop.
func (r *Router) State() string {
	switch {
	case r.MAC.IsZero():
		return "absent"
	case r.Unchecked:
		return "unchecked"
	case r.Alive:
		return "alive"
	}
	return "down"
}

// score returns a number below 2^63. A flow prefers the next hop with the highest one.
func (r *Router) score(flow uint64) uint64 { return packet.Scramble(flow^r.seed) >> 1 }

// routeTable is the compiled form of a network's routes. It does not hold the state of the next hops, so it is
// rebuilt only when the routes change.
type routeTable struct {
	v4, v6 prefixTable // the values are indexes into the network's Routes
	// via holds the next hops of all routes, as indexes into the network's NextHops. Those of route i are
	// via[first[i]:first[i+1]].
	via, first []int32
}

// Route is the result of [NetworkView.Route]. It is valid only with the same NetworkView.
type Route int32

// Route returns the index in Routes of the route with the longest prefix that contains ip. It returns false if
// there is none. No route, not even a default route, applies to an address of the network itself or to one that
// routers must not forward. The exception is a route whose destination is itself link-local.
func (v *NetworkView) Route(ip packet.IP) (Route, bool) {
	linkLocal := ip.IsLinkLocal()
	if v.routes == nil || v.Contains(ip) && !ip.IsLinkLocal6() || !ip.IsRoutable() && !linkLocal {
		return noMatch, false
	}
	family := &v.routes.v6
	if ip.Is4() {
		family = &v.routes.v4
	}
	r := family.lookup(ip)
	if r == noMatch || linkLocal && !v.Routes[r].To.Addr().IsLinkLocalUnicast() {
		return noMatch, false
	}
	return Route(r), true
}

// RoutesLinkLocal6 reports whether ip is an IPv6 link-local address that has a route. Hosts look for such an address
// on the link, so the gateway answers for it.
func (v *NetworkView) RoutesLinkLocal6(ip packet.IP) bool {
	if !ip.IsLinkLocal6() {
		return false
	}
	_, ok := v.Route(ip)
	return ok
}

func (v *NetworkView) via(r Route) []int32 {
	return v.routes.via[v.routes.first[r]:v.routes.first[r+1]]
}

// LeadsTo reports whether the host with this MAC is one of the next hops of r, alive or not.
func (v *NetworkView) LeadsTo(r Route, mac packet.MAC) bool {
	for _, i := range v.via(r) {
		if v.routers[i].MAC == mac {
			return !mac.IsZero()
		}
	}
	return false
}

// Choose returns the next hop of r for the flow with the given hash, or nil if none is alive or a last
// resort. The caller must not modify the result.
//
// Each next hop scores each flow, and the highest score wins (rendezvous hashing, RFC 2991 section 4). So a
// next hop that fails or is added changes the choice only for the flows that it loses or wins.
func (v *NetworkView) Choose(r Route, flow uint64) *Router {
	var best *Router
	var highest uint64
	for _, i := range v.via(r) {
		h := &v.routers[i]
		score := h.score(flow)
		if h.Alive {
			score |= 1 << 63
		}
		if (h.Alive || h.LastResort) && score >= highest {
			best, highest = h, score
		}
	}
	return best
}

// Router returns the state of the next hop with the given address.
func (v *NetworkView) Router(address netip.Addr) Router {
	if i, ok := slices.BinarySearchFunc(v.NextHops, address, netip.Addr.Compare); ok {
		return v.routers[i]
	}
	return Router{Address: address}
}

// SetRouters replaces the hosts that are the next hops of a network's routes, and reports whether they changed.
// A next hop that is not in the list gets no packets. SetRouters ignores addresses that no route names, and does
// nothing for a network that SetNetwork has not added.
func (b *Builder) SetRouters(id NetworkID, routers []Router) (changed bool) {
	n := b.networks[id]
	if n == nil || !n.known || slices.Equal(n.routers, routers) {
		return false
	}
	n.routers = slices.Clone(routers)
	b.dirtyNetworks = append(b.dirtyNetworks, n)
	return true
}

// compileRouters returns a Router for each of the network's NextHops.
func (n *network) compileRouters() []Router {
	out := make([]Router, len(n.spec.NextHops))
	for i, a := range n.spec.NextHops {
		ip := packet.IPFromAddr(a)
		out[i] = Router{Address: a, seed: packet.Scramble(packet.Scramble(ip.Hi) ^ ip.Lo)}
	}
	for _, r := range n.routers {
		if i, ok := slices.BinarySearchFunc(n.spec.NextHops, r.Address, netip.Addr.Compare); ok {
			r.Alive, r.LastResort, r.seed = r.Alive && !r.MAC.IsZero(), r.LastResort && !r.MAC.IsZero(), out[i].seed
			out[i] = r
		}
	}
	return out
}

func checkRoutes(c *model.Network) error {
	for _, r := range c.Routes {
		if !r.To.IsValid() || r.To.Masked() != r.To {
			return invalid("network %q: route to %s: must not have host bits", c.Name, r.To)
		}
		for _, a := range r.Via {
			if !c.IsNextHop(a) {
				return invalid("network %q: route to %s: %s is missing from the network's next hops", c.Name, r.To, a)
			}
		}
	}
	return nil
}

// compileRoutes returns nil for a network without routes.
func compileRoutes(c *model.Network) *routeTable {
	if len(c.Routes) == 0 {
		return nil
	}
	t := &routeTable{first: make([]int32, 1, len(c.Routes)+1)}
	var v4, v6 []prefixValue
	for i, r := range c.Routes {
		if e := (prefixValue{r.To, int32(i)}); r.To.Addr().Is4() {
			v4 = append(v4, e)
		} else {
			v6 = append(v6, e)
		}
		for _, a := range r.Via {
			at, _ := slices.BinarySearchFunc(c.NextHops, a, netip.Addr.Compare)
			t.via = append(t.via, int32(at))
		}
		t.first = append(t.first, int32(len(t.via)))
	}
	t.v4, t.v6 = newPrefixTable(v4), newPrefixTable(v6)
	return t
}
