// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
)

// client is a workload's port and its network. Both belong to a snapshot of the tables, and must not be changed.
type client struct {
	port    *table.Port
	network *model.Network
}

// clientAt returns the client at port p. It returns false if p is nil or its network does not exist.
func clientAt(tables *table.Snapshot, p *table.Port) (client, bool) {
	if p == nil || int(p.Net) >= len(tables.Networks) || !tables.Networks[p.Net].Known {
		return client{}, false
	}
	return client{p, &tables.Networks[p.Net].Network}, true
}

// family selects IPv4 or IPv6 addresses. Its values are netip.Addr.Is4 and netip.Addr.Is6.
type family func(netip.Addr) bool

func (is family) of(all []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool { return !is(a) })
}

// address returns the address to lease, or the zero Addr if the endpoint has none of that family. It is the
// endpoint's first one, because a DHCPv4 lease and most DHCPv6 clients hold only one address.
func (c client) address(is family) netip.Addr {
	for _, a := range c.port.Addresses {
		if is(a) && c.has(a) {
			return a
		}
	}
	return netip.Addr{}
}

// has reports whether the client may lease the address a.
func (c client) has(a netip.Addr) bool {
	return slices.Contains(c.port.Addresses, a) && c.network.PrefixOf(a).IsValid()
}

func (c client) guest() hostroutes.Guest {
	return hostroutes.Guest{Network: c.network, Addresses: slices.Concat(c.port.Addresses, c.port.Virtual), Requested: c.port.Guest.Routes}
}

// mtu returns the MTU that the guest must use, in bytes.
func (c client) mtu() int {
	return min(cmp.Or(c.network.MTU, c.port.MTU), cmp.Or(c.port.MTU, c.network.MTU))
}

func addrOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

func netIPs(list []netip.Addr) (ips []net.IP) {
	for _, a := range list {
		ips = append(ips, a.AsSlice())
	}
	return ips
}
