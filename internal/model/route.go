// SPDX-License-Identifier: Apache-2.0

package model

import (
	"net/netip"
	"slices"
)

// NetworkRoute is a route of a network's gateway.
type NetworkRoute struct {
	To  netip.Prefix
	Via []netip.Addr // the next hops, which are in the network and have the address family of To
	// Spread is true if all next hops that are alive share the flows. Otherwise one of them gets all.
	Spread bool
}

// HasStandby reports whether the route uses one of several next hops at a time.
func (r *NetworkRoute) HasStandby() bool { return !r.Spread && len(r.Via) > 1 }

// SetRoutes sets Routes, and derives NextHops from them.
func (n *Network) SetRoutes(routes []NetworkRoute) {
	var hops []netip.Addr
	for _, r := range routes {
		hops = append(hops, r.Via...)
	}
	slices.SortFunc(hops, netip.Addr.Compare)
	n.Routes = routes
	n.NextHops = slices.Clone(slices.Compact(hops))
}

// IsNextHop reports whether a route of the network has ip as a next hop.
func (n *Network) IsNextHop(ip netip.Addr) bool {
	_, found := slices.BinarySearchFunc(n.NextHops, ip, netip.Addr.Compare)
	return found
}

// SameRoutes reports whether a and b hold the same routes in the same order.
func SameRoutes(a, b []NetworkRoute) bool {
	return slices.EqualFunc(a, b, func(x, y NetworkRoute) bool {
		return x.To == y.To && x.Spread == y.Spread && slices.Equal(x.Via, y.Via)
	})
}
