// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
)

// setNextHopsAside removes the next hops of the network's routes from the allocatable addresses. There can be
// thousands, so it passes over them in order, once for each range.
func (p *Pool) setNextHopsAside(n *model.Network) {
	for i := range n.Grants {
		if g := &n.Grants[i]; g.Roles&model.RoleRouter != 0 {
			p.withRouters = append(p.withRouters, g.Namespaces...)
		}
	}
	p.nextHops = map[netip.Addr]bool{}
	for _, ip := range n.NextHops {
		p.nextHops[ip] = p.Allocates(ip)
	}
	for i := range p.families {
		f := &p.families[i]
		var left []span
		for _, s := range f.spans {
			left = append(left, s)
			for _, ip := range n.NextHops {
				if s.contains(ip) {
					last := len(left) - 1
					left = append(left[:last], left[last].without(span{ip, ip})...)
				}
			}
		}
		f.spans, f.size = left, 0
		for _, s := range left {
			f.size += s.size()
		}
	}
}

// hasRouters reports whether any pods of a namespace have the role Router.
func (p *Pool) hasRouters(namespace string) bool {
	return p.nat.Trusts(namespace) || slices.Contains(p.withRouters, namespace) || slices.Contains(p.withRouters, model.AllNamespaces)
}

// reserveNextHops reserves one next hop of each route, unless wanted contains one already. It returns wanted with
// these addresses. The list "has" holds the addresses that the endpoint has now.
func (r *request) reserveNextHops(ctx context.Context, wanted, has []netip.Addr) ([]netip.Addr, error) {
	for _, route := range r.routes {
		inRoute := func(ip netip.Addr) bool { return slices.Contains(route.Via, ip) }
		if slices.ContainsFunc(wanted, inRoute) {
			continue
		}
		if i := slices.IndexFunc(has, inRoute); i >= 0 {
			wanted = append(slices.Clip(wanted), has[i])
			continue
		}
		ip, err := r.reserveNextHop(ctx, route)
		if err != nil {
			return nil, err
		}
		wanted = append(slices.Clip(wanted), ip)
	}
	return wanted, nil
}

// reserveNextHop reserves the first free next hop of a route. It takes a learned address only if none is free.
func (r *request) reserveNextHop(ctx context.Context, route model.NetworkRoute) (netip.Addr, error) {
	var owners []string
	for _, takeLearned := range []bool{false, true} {
		owners = nil
		for _, ip := range route.Via {
			if r.pool.external && !r.pool.nextHops[ip] {
				owners = append(owners, ip.String()+" is outside spec.allocation, and so is left to a host behind the external port")
				continue
			}
			if r.pool.nat.Withholds(ip, r.endpoint.Namespace) {
				owners = append(owners, ip.String()+" is for a router in spec.nat")
				continue
			}
			if err := r.pool.grants(ip, r.endpoint.Namespace); err != nil {
				return ip, err
			}
			err := r.reserve(ctx, ip, takeLearned)
			var taken *TakenError
			if !errors.As(err, &taken) {
				return ip, err
			}
			owners = append(owners, fmt.Sprintf("%s belongs to %s", ip, taken.holder))
		}
	}
	remedy := "add an address to its via, or run fewer pods at once (maxSurge: 0)"
	if r.pool.nat.Serves(&route) {
		remedy = "list more free addresses in spec.nat.addresses"
	}
	return netip.Addr{}, fmt.Errorf("%w among the next hops of the route to %s (%s): %s", ErrFull, route.To, strings.Join(owners, ", "), remedy)
}
