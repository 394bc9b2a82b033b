// SPDX-License-Identifier: Apache-2.0

package request

import (
	"cmp"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// NetworkRoutes returns the routes of a Network for the pod of an endpoint, in the address families that it has.
func NetworkRoutes(n *model.Network, spec *v1alpha1.NetworkEndpointSpec) (routes []cniapi.Route) {
	var addresses []netip.Addr
	for _, text := range slices.Concat(spec.Addresses, spec.VirtualAddresses) {
		if a, err := netip.ParseAddr(string(text)); err == nil {
			addresses = append(addresses, a)
		}
	}
	own := addresses[:min(len(spec.Addresses), len(addresses))]
	gateways := map[int]netip.Addr{} // by the length of the family's addresses
	for _, a := range own {
		for _, g := range n.Gateway.Addresses {
			// The pod can use any address of the gateway, but one in its own prefix needs no further route.
			if g.Is4() == a.Is4() && (!gateways[a.BitLen()].IsValid() || n.PrefixOf(a).Contains(g)) {
				gateways[a.BitLen()] = g
			}
		}
	}
	for to, via := range hostroutes.Destinations(n, addresses) {
		g := cmp.Or(via, gateways[to.Addr().BitLen()])
		if slices.ContainsFunc(own, func(a netip.Addr) bool { return a.BitLen() == g.BitLen() }) {
			routes = append(routes, cniapi.Route{Dst: to, GW: g})
		}
	}
	return routes
}
