// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"net/netip"
	"slices"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
)

// defaults describes the default routes that a pod has from other CNI plugins. A pod gets the default route of a
// Network without asking only if it has none in that family.
type defaults struct {
	none4, none6 bool // the cluster's plugin has given it none
	unknown      bool // it has a further interface, which may have any
}

func (d defaults) none(to netip.Prefix) bool {
	if to.Addr().Is4() {
		return d.none4
	}
	return d.none6
}

// nextHops holds the next hop of each destination. That is the zero Addr if the destination is on the link.
type nextHops map[netip.Prefix]netip.Addr

// routeTable holds the routes that one interface has, and those that it would get in a new pod.
type routeTable struct {
	record     *records.Record
	network    *model.Network
	has, wants nextHops
	// routers holds the next hops of each route in the Network's spec.
	routers map[netip.Prefix][]netip.Addr
}

// routeTables has an element for each interface of a pod.
type routeTables []routeTable

// tables returns the routes of the pod's interfaces. networks has the Network of each.
func (p *routedPod) tables(networks []model.Network) (all routeTables) {
	for i, r := range p.interfaces {
		n, a := &networks[i], r.Routes.Attachment()
		t := routeTable{record: r, network: n, has: routesOf(a, p.defaults), routers: map[netip.Prefix][]netip.Addr{}}
		if n.Name != "" && len(a.Addresses) > 0 {
			renew(a, n, r)
			certain := p.defaults
			if certain.unknown {
				certain = defaults{}
			}
			t.wants = routesOf(a, certain)
			for _, x := range n.Routes {
				t.routers[x.To] = x.Via
			}
		}
		all = append(all, t)
	}
	return all
}

// renew changes an attachment to what a new pod with the same addresses and requests would get.
func renew(a *cniapi.Attachment, n *model.Network, r *records.Record) {
	a.NetworkRoutes = request.NetworkRoutes(n, &r.Endpoint.Spec)
	if a.Assigned {
		return // the IPAM plugin decides the rest
	}
	a.Addresses = slices.Clone(a.Addresses)
	for i, old := range a.Addresses {
		if p := n.PrefixOf(old.Addr()); p.IsValid() && slices.Contains(a.Prefixes, old.Masked()) {
			a.Addresses[i] = netip.PrefixFrom(old.Addr(), p.Bits())
		}
	}
	a.Gateways = hostroutes.Gateways(n)
	a.Prefixes = n.Prefixes
}

// routesOf returns the routes that an attachment gives to a pod. Of two to one destination, the earlier one wins.
func routesOf(a *cniapi.Attachment, d defaults) nextHops {
	routes := nextHops{}
	for _, r := range slices.Backward(a.NetworkRoutes) {
		if r.Dst.Bits() > 0 || d.none(r.Dst) {
			routes[r.Dst] = r.GW
		}
	}
	for _, r := range slices.Backward(slices.Concat(a.OwnRoutes(), a.IPAMRoutes)) {
		routes[r.Dst.Masked()] = r.GW
	}
	for _, p := range a.Addresses {
		routes[p.Masked()] = netip.Addr{}
	}
	return routes
}

// advertised reports whether the pod's kernel may learn the route to a destination from Router Advertisements.
func (t *routeTable) advertised(to netip.Prefix) bool {
	return to.Addr().Is6() && t.record.Endpoint.Spec.AutoconfigureIPv6
}

// serves reports whether a route via the next hop "via" does as well as the one that a new pod gets to a destination.
func (t *routeTable) serves(via netip.Addr, to netip.Prefix) bool {
	wanted, gateway := t.wants[to], &t.network.Gateway
	byGateway := gateway.Has(via) && (!wanted.IsValid() || gateway.Has(wanted))
	return !via.IsValid() || via == wanted || byGateway || slices.Contains(t.routers[to], via)
}

// isMissing reports whether the pod lacks the route to a destination that interface i would get in a new pod. A wider
// route that leads to the same place is as good.
func (all routeTables) isMissing(i int, to netip.Prefix) bool {
	t := &all[i]
	if t.advertised(to) {
		return false
	}
	for bits := to.Bits(); bits >= 0; bits-- {
		around := netip.PrefixFrom(to.Addr(), bits).Masked()
		found := false
		for j, other := range all {
			via, ok := other.has[around]
			// A new pod would also have the same route on another interface, and might prefer it.
			isElsewhere := j != i && around == to
			if ok && (isElsewhere || (other.network.Name == t.network.Name && t.serves(via, to))) {
				return false
			}
			found = found || ok
		}
		if found {
			break
		}
	}
	return true
}

// missing returns the sorted destinations of the routes that interface i lacks.
func (all routeTables) missing(i int) (list []netip.Prefix) {
	for to := range all[i].wants {
		if all.isMissing(i, to) {
			list = append(list, to)
		}
	}
	slices.SortFunc(list, netip.Prefix.Compare)
	return list
}

// missingFor returns the route that interface i lacks for a packet to an address.
func (all routeTables) missingFor(i int, to netip.Addr) (route netip.Prefix, missing bool) {
	for bits := to.BitLen(); bits >= 0; bits-- {
		route = netip.PrefixFrom(to, bits).Masked()
		if _, ok := all[i].wants[route]; ok {
			return route, all.isMissing(i, route)
		}
		if _, ok := all[i].has[route]; ok {
			break
		}
	}
	return route, false
}

// needsDefaultRoute reports whether only the Network's default route leads to an address, and the interface lacks it.
func (t *routeTable) needsDefaultRoute(to netip.Addr) bool {
	all := netip.PrefixFrom(to, 0).Masked()
	if _, offered := t.routers[all]; !offered || t.advertised(all) || t.record.Routes.Assigned {
		return false
	}
	for route := range t.has {
		if route.Contains(to) {
			return false
		}
	}
	return true
}
