// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"net/netip"
	"slices"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
)

// A Network can have far more routes than a guest can be sent. The guest's default route leads to the gateway too,
// so the routes that do not fit matter only to a guest that prefers another default route.
const (
	// maxRoutesLen4 is the length in bytes up to which the Network's routes may fill option 121. A longer option must
	// be split (RFC 3396), and not all clients join the parts.
	maxRoutesLen4 = 255
	// maxRoutes4 is the largest number of routes that can fit into that length.
	maxRoutes4 = maxRoutesLen4 / 6
	// maxRoutes6 is the number of the Network's routes in a Router Advertisement (RFC 4191 section 4).
	maxRoutes6 = 17
)

func (c client) allAddresses() []netip.Addr { return slices.Concat(c.port.Addresses, c.port.Virtual) }

// networkRoutes returns at most "limit" destinations of one family that the client reaches through the gateway, in
// the order of the Network's routes. It leaves the default route out.
func (c client) networkRoutes(is family, limit int) (list []netip.Prefix) {
	for to := range hostroutes.Destinations(c.network, c.allAddresses()) {
		if is(to.Addr()) && to.Bits() > 0 {
			if list = append(list, to); len(list) == limit {
				break
			}
		}
	}
	return list
}

// servesDefault reports whether the client is a next hop of the Network's default route in the family of a. Its own
// default route must then not lead to the gateway.
func (c client) servesDefault(a netip.Addr) bool {
	return hostroutes.ServesDefault(c.network, c.allAddresses(), a)
}

// hasDefault6 reports whether one of the routes is the IPv6 default route of the network's gateway.
func hasDefault6(routes []model.NetworkRoute) bool {
	return slices.ContainsFunc(routes, func(r model.NetworkRoute) bool { return r.To.Bits() == 0 && r.To.Addr().Is6() })
}
