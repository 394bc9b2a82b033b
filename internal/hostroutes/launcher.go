// SPDX-License-Identifier: Apache-2.0

package hostroutes

import (
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
)

// maxOptionLen is the length in bytes of the longest DHCP option. KubeVirt's server cannot split a longer one.
const maxOptionLen = 255

// ForLauncher returns the IPv4 routes for the interface of a launcher pod that has the given address. With the binding
// bridge, KubeVirt's DHCP server offers that interface's routes, and they must have the same effect as o.
//
// KubeVirt leaves out each route that contains the guest's address, except the default route. So such a route is
// split into the parts around the guest's prefix.
func (o Offer) ForLauncher(address netip.Prefix) Offer {
	out := Offer{Router: o.Router, LeftOut: o.LeftOut}
	for _, r := range o.Routes {
		parts := []model.Route{r}
		if r.To.Bits() > 0 && r.To.Contains(address.Addr()) {
			parts = o.around(r, address)
		}
		if encodedLen(out.Routes)+encodedLen(parts) > maxOptionLen {
			out.LeftOut = r.To
			break
		}
		out.Routes = append(out.Routes, parts...)
	}
	return out
}

// around returns the parts of r that do not contain the address, and to which no longer route applies.
func (o Offer) around(r model.Route, address netip.Prefix) (parts []model.Route) {
	for rest := r.To; rest != address.Masked() && !rest.IsSingleIP(); {
		part, other := halves(rest)
		if part.Contains(address.Addr()) {
			part, other = other, part
		}
		rest = other
		if !slices.ContainsFunc(o.Routes, func(x model.Route) bool {
			return x.To.Bits() > r.To.Bits() && x.To.Bits() <= part.Bits() && x.To.Contains(part.Addr())
		}) {
			parts = append(parts, model.Route{To: part, Via: r.Via})
		}
	}
	return parts
}
