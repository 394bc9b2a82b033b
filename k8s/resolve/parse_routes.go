// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// routes validates spec.routes against the prefixes and the gateway of n. It reports only the first mistake,
// because one wrong prefix or next hop can make thousands of routes wrong. For the same reason it checks
// nothing while the fields that the routes depend on have a problem.
func (p *problems) routes(in []v1alpha1.NetworkRoute, n *model.Network) (out []model.NetworkRoute) {
	if slices.ContainsFunc(p.list, func(x model.Problem) bool { return x.Field != "spec.id" }) {
		return nil
	}
	before := len(p.list)
	p.atMost("spec.routes", len(in), v1alpha1.MaxRoutes)
	listed := make(map[netip.Prefix]int, len(in))
	for i := 0; i < len(in) && len(p.list) == before; i++ {
		field := fmt.Sprintf("spec.routes[%d]", i)
		to := p.destination(field+".to", string(in[i].To), n)
		if first, twice := listed[to]; twice {
			p.invalid(field+".to", "list all its next hops in one route", "%s is also the destination of spec.routes[%d]", to, first)
		}
		listed[to] = i
		out = append(out, model.NetworkRoute{To: to, Via: p.nextHops(field+".via", in[i].Via, to, n), Spread: in[i].Spread})
	}
	if len(p.list) > before {
		p.list = p.list[:before+1]
		return nil
	}
	return out
}

// keepWithoutRoutes reports whether the only problem of a Network is a wrong route or spec.nat, and then marks it as not
// fatal. A node that has no valid state of a network in use, as after a reboot, can so still connect the network's members.
func keepWithoutRoutes(list []model.Problem) bool {
	switch {
	case len(list) != 1:
		return false
	case errors.Is(list[0].Is, model.ErrNAT):
		list[0].Cause += ", so a node without an earlier state ignores spec.nat"
	case strings.HasPrefix(list[0].Field, "spec.routes"):
		list[0].Cause += ", so a node without earlier routes uses none"
	default:
		return false
	}
	list[0].Kept = true
	return true
}

// listedNextHops returns each next hop of a spec that may be invalid once, in ascending order.
func listedNextHops(s *v1alpha1.NetworkSpec) (list []netip.Addr) {
	add := func(texts []v1alpha1.IPAddress) {
		for _, text := range texts {
			if ip, err := netip.ParseAddr(string(text)); err == nil {
				list = append(list, ip)
			}
		}
	}
	for _, r := range s.Routes {
		add(r.Via)
	}
	if s.NAT != nil {
		add(s.NAT.Addresses)
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list)
}

// destination parses the destination of a route in the network n.
func (p *problems) destination(field, s string, n *model.Network) netip.Prefix {
	to := p.prefix(field, s)
	if !to.IsValid() {
		return to
	}
	for _, own := range n.Prefixes {
		if own.Bits() <= to.Bits() && own.Contains(to.Addr()) {
			p.invalid(field, "remove the route; the gateway reaches the network's own hosts directly", "%s is inside the network's prefix %s", to, own)
		}
	}
	switch a := to.Addr(); {
	case a.IsLinkLocalUnicast() && to.Overlaps(model.ServerRange4()):
		p.invalid(field, "name only the addresses that you need, such as 169.254.169.254/32", "%s overlaps %s, the link-local range of picot's DHCP server", to, model.ServerRange4())
	case a.IsLinkLocalUnicast() && a.Is6() && !isFreeLinkLocal6(to, n):
		p.invalid(field, "name one address that no MAC implies, such as fe80::a9fe:a9fe/128", "%s has link-local addresses of the network's hosts or its gateway", to)
	case a.IsUnspecified() && to.IsSingleIP(), a.Is4() && a.As4()[0] == 0 && to.Bits() >= 8:
		p.invalid(field, "write 0.0.0.0/0 or ::/0 for a default route", "%s contains no host addresses", to)
	case n.External.Enabled(): // the members send to the next hop directly
	case !slices.ContainsFunc(n.Gateway.Addresses, func(g netip.Addr) bool { return g.Is4() == a.Is4() }):
		p.invalid(field, "add one to spec.gateway.addresses", "the route to %s needs a gateway address of its family", to)
	}
	return to
}

// isFreeLinkLocal6 reports whether the link-local prefix "to" is one address that neither a host nor the gateway has
// by default.
func isFreeLinkLocal6(to netip.Prefix, n *model.Network) bool {
	ip := packet.IPFromAddr(to.Addr())
	_, derived := ip.LinkLocalMAC()
	return to.IsSingleIP() && !derived && ip.Lo != 0 && !n.Gateway.Has(to.Addr())
}

// nextHops parses the next hops of the route to the destination "to" in the network n.
func (p *problems) nextHops(field string, in []v1alpha1.IPAddress, to netip.Prefix, n *model.Network) []netip.Addr {
	if len(in) == 0 {
		p.invalid(field, "list the address of a router in the network, or remove the route", "the route to %s has no next hop", to)
	}
	if len(in) > 1 && n.External.Enabled() {
		p.invalid(field, "list one, such as the virtual address of your routers", "with an external port, picot does not choose among next hops")
	}
	p.atMost(field, len(in), v1alpha1.MaxNextHops)
	via := p.distinct(field, in[:min(len(in), v1alpha1.MaxNextHops)], nil)
	for i, a := range via {
		if a.Is4() != to.Addr().Is4() {
			p.invalid(fmt.Sprintf("%s[%d]", field, i), "give a next hop of the same address family", "%s cannot be the next hop to %s", a, to)
		} else if wrong := AddressProblem(p.object, field, a, n); wrong != nil {
			p.invalid(fmt.Sprintf("%s[%d]", field, i), "give the address that the router has in this network", "%s", wrong.Cause)
		}
	}
	return via
}
