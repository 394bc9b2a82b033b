// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"slices"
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
		if !slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return is(p.Addr()) }) {
			continue
		}
		i := slices.IndexFunc(a.Gateways, func(g netip.Addr) bool {
			return is(g) && (a.Assigned || g.IsLinkLocalUnicast() || a.HasAddressIn(g))
		})
		if i < 0 {
			i = slices.IndexFunc(a.Gateways, is)
		}
		// With an external port, the pod itself may be the router.
		if i >= 0 && !slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return p.Addr() == a.Gateways[i] }) {
			list = append(list, a.Gateways[i])
		}
	}
	return list
}

// HasAddressIn reports whether ip is in the prefix of one of the pod's addresses.
func (a *Attachment) HasAddressIn(ip netip.Addr) bool {
	return slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return p.Masked().Contains(ip) })
}
