// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// nat validates spec.nat against the prefixes, the gateway and the routes. It reports only the first mistake, and none
// if the Network has another problem, which is often the cause. A valid spec.nat stays usable beside a wrong route.
func (p *problems) nat(s *v1alpha1.NetworkSpec, n *model.Network) model.NAT {
	if s.NAT == nil {
		return model.NAT{}
	}
	own := problems{object: p.object}
	addresses := own.natAddresses(s, n)
	if len(own.list) == 0 {
		return model.NAT{Addresses: addresses}
	}
	if !slices.ContainsFunc(p.list, func(x model.Problem) bool { return x.Field != "spec.id" }) {
		own.list[0].Is = model.ErrNAT
		p.list = append(p.list, own.list[0])
	}
	return model.NAT{}
}

func (p *problems) natAddresses(s *v1alpha1.NetworkSpec, n *model.Network) []netip.Addr {
	const list = "spec.nat.addresses"
	in := s.NAT.Addresses
	if s.External != nil {
		p.invalid("spec.nat", "remove nat, and name the LAN's router in spec.routes", "picot runs no routers in a network with an external port")
	}
	if len(in) == 0 {
		p.invalid(list, "list three free addresses of the network, or remove nat", "the routers have no address")
	}
	p.atMost(list, len(in), v1alpha1.MaxNATAddresses)
	addresses := p.distinct(list, in[:min(len(in), v1alpha1.MaxNATAddresses)], nil)
	for i, a := range addresses {
		field := fmt.Sprintf("%s[%d]", list, i)
		switch wrong := AddressProblem(p.object, field, a, n); {
		case !n.PrefixOf(a).IsValid():
			p.invalid(field, "list a free address inside them", "%s is outside spec.prefixes", a)
		case wrong != nil:
			p.invalid(field, "list a free address that a host can have", "%s", wrong.Cause)
		case !slices.ContainsFunc(n.Gateway.Addresses, func(g netip.Addr) bool { return g.Is4() == a.Is4() }):
			p.invalid(field, "add one to spec.gateway.addresses", "%s needs a gateway address of its family", a)
		case slices.ContainsFunc(s.Routes, func(r v1alpha1.NetworkRoute) bool { return isDefaultRouteOf(r, a) }):
			p.invalid(field, "remove that route, or the addresses of its family from spec.nat",
				"nat adds a route to %s, and spec.routes has one too", netip.PrefixFrom(a, 0).Masked())
		}
	}
	return addresses
}

// isDefaultRouteOf reports whether a route, which may be invalid, is the default route in the family of an address.
func isDefaultRouteOf(r v1alpha1.NetworkRoute, a netip.Addr) bool {
	if !strings.HasSuffix(string(r.To), "/0") { // there can be thousands of routes
		return false
	}
	to, err := netip.ParsePrefix(string(r.To))
	return err == nil && to.Contains(a)
}
