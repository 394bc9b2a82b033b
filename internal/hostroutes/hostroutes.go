// SPDX-License-Identifier: Apache-2.0

// Package hostroutes selects the routes of a Network that one of its hosts must get. The CNI plugin, DHCP and
// Router Advertisements all use it, so pods and guests agree. Any goroutine may call its functions.
package hostroutes

import (
	"iter"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
)

// Destinations yields the prefixes that a host with the given addresses reaches by the network's routes, in their
// order. With an external port it also yields each next hop. Otherwise that is the zero Addr, which means the gateway.
//
// A next hop gets no route that leads to itself. It must also keep these destinations from a wider route, so that
// route is split into the parts around them. A default route is never split, because the host's other routes
// already take precedence over it.
func Destinations(n *model.Network, addresses []netip.Addr) iter.Seq2[netip.Prefix, netip.Addr] {
	return func(yield func(netip.Prefix, netip.Addr) bool) {
		own := served(n, addresses)
		seen := map[netip.Prefix]bool{}
		var via netip.Addr
		var visit func(netip.Prefix) bool
		visit = func(p netip.Prefix) bool {
			i, isOwn := slices.BinarySearchFunc(own, p, netip.Prefix.Compare)
			if isOwn || seen[p] {
				return true
			}
			if len(own) > 0 { // only a split can repeat a prefix
				seen[p] = true
			}
			if p.Bits() == 0 || i == len(own) || !p.Contains(own[i].Addr()) {
				return yield(p, via)
			}
			lower, upper := halves(p)
			return visit(lower) && visit(upper)
		}
		for _, r := range n.Routes {
			if a := r.To.Addr(); a.Is6() && a.IsLinkLocalUnicast() {
				continue // a host finds it on the link, where the gateway answers for it
			}
			if n.External.Enabled() {
				via = r.Via[0]
			}
			if !visit(r.To) {
				return
			}
		}
	}
}

// Gateways returns the next hops for a host's routes that name none: the addresses of the network's gateway. With an
// external port, they are the next hops of the network's default routes.
func Gateways(n *model.Network) (list []netip.Addr) {
	if !n.External.Enabled() {
		return n.Gateway.Addresses
	}
	for _, r := range n.Routes {
		if r.To.Bits() == 0 {
			list = append(list, r.Via[0])
		}
	}
	return list
}

// served returns the sorted destinations of the routes that have one of the addresses as a next hop.
func served(n *model.Network, addresses []netip.Addr) (own []netip.Prefix) {
	if !slices.ContainsFunc(addresses, n.IsNextHop) {
		return nil
	}
	for _, r := range n.Routes {
		if slices.ContainsFunc(r.Via, func(a netip.Addr) bool { return slices.Contains(addresses, a) }) {
			own = append(own, r.To)
		}
	}
	slices.SortFunc(own, netip.Prefix.Compare) // the prefixes inside a prefix follow it directly
	return own
}

// halves splits a prefix of more than one address into two. The host bits of p must be zero.
func halves(p netip.Prefix) (lower, upper netip.Prefix) {
	b := p.Addr().AsSlice()
	b[p.Bits()/8] |= 0x80 >> (p.Bits() % 8)
	a, _ := netip.AddrFromSlice(b)
	return netip.PrefixFrom(p.Addr(), p.Bits()+1), netip.PrefixFrom(a, p.Bits()+1)
}

// Groups returns the destinations of the groups and broadcasts that a network carries, in the family of the address
// a. A host needs an on-link route to them for each program that names no interface.
func Groups(n *model.Network, a netip.Addr) (list []netip.Prefix) {
	switch {
	case !n.Multicast.Enabled:
		return nil
	case a.Is6():
		return []netip.Prefix{netip.PrefixFrom(netip.AddrFrom16([16]byte{0xff}), 8)}
	case n.Multicast.Broadcasts:
		list = append(list, netip.PrefixFrom(netip.AddrFrom4([4]byte{255, 255, 255, 255}), 32))
	}
	return append(list, netip.PrefixFrom(netip.AddrFrom4([4]byte{224}), 4))
}
