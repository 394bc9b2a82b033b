// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
)

// OwnRoutes returns the routes that the pod requested, including its default routes. Each prefix of the network in
// which the pod has no address also gets a route via the gateway.
func (a *Attachment) OwnRoutes() (routes []Route) {
	hops := a.NextHops()
	for _, r := range a.Routes {
		if i := slices.IndexFunc(hops, func(g netip.Addr) bool { return g.Is4() == r.Dst.Addr().Is4() }); !r.GW.IsValid() && i >= 0 {
			r.GW = hops[i]
		}
		routes = append(routes, r)
	}
	for _, g := range hops {
		for _, p := range a.Prefixes {
			if p.Addr().Is4() == g.Is4() && !a.HasAddressIn(p.Addr()) {
				routes = append(routes, Route{Dst: p, GW: g})
			}
		}
		if a.DefaultRoute {
			routes = append(routes, Route{Dst: netip.PrefixFrom(g, 0).Masked(), GW: g})
		}
	}
	return routes
}

// NextHops returns at most one gateway per address family. It prefers one that the pod reaches directly.
func (a *Attachment) NextHops() (list []netip.Addr) {
	for _, is := range []func(netip.Addr) bool{netip.Addr.Is4, netip.Addr.Is6} {
		i := slices.IndexFunc(a.Addresses, func(p netip.Prefix) bool { return is(p.Addr()) })
		if i < 0 {
			continue
		}
		family, own := a.Addresses[i].Addr(), a.Addresses
		if a.Assigned { // the first gateway of an IPAM plugin wins
			own = []netip.Prefix{netip.PrefixFrom(family, 0)}
		}
		// With an external port, the pod itself may be the router.
		g := model.GatewayFor(family, a.Gateways, own)
		if g.IsValid() && !slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return p.Addr() == g }) {
			list = append(list, g)
		}
	}
	return list
}

// HasAddressIn reports whether ip is in the prefix of one of the pod's addresses.
func (a *Attachment) HasAddressIn(ip netip.Addr) bool {
	return slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return p.Masked().Contains(ip) })
}
