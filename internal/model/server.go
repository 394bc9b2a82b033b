// SPDX-License-Identifier: Apache-2.0

package model

import (
	"net/netip"

	"picot.dev/picot/internal/packet"
)

// picot's DHCP server and its Router Advertisements use the same addresses on every node, so a client can renew
// its lease after a migration. Each node answers ARP and NDP for these addresses, and no endpoint may have them.

// ReservedMAC returns the MAC that picot itself uses in a network, unless spec.gateway.mac names another. It is
// locally administered, is the same on every node, and is never learned.
func ReservedMAC() packet.MAC { return packet.MAC{0x02, 'p', 'i', 'c', 'o', 't'} }

// ServerMAC returns the source MAC of picot's DHCP answers and Router Advertisements: the gateway's MAC, or
// [ReservedMAC] if the network has no gateway.
func (n *Network) ServerMAC() packet.MAC {
	if n.Gateway.MAC.IsZero() {
		return ReservedMAC()
	}
	return n.Gateway.MAC
}

// ServerLinkLocal6 returns the source address of picot's DHCPv6 answers and Router Advertisements. It resolves
// to [Network.ServerMAC], so a host that makes it its default router sends its packets to the gateway.
func (n *Network) ServerLinkLocal6() netip.Addr { return n.ServerMAC().LinkLocal().Addr() }

// ServerLinkLocal4 returns the address of picot's DHCP server for clients whose prefix has no gateway address.
// It depends on the network's ID, so that a guest in two networks sends each renewal through the right
// interface. It lies in 169.254.192.0/19, away from the addresses of KubeVirt's DHCP server (169.254.75.0/24)
// and of cloud metadata services (169.254.169.0/24, 169.254.170.0/24).
func (n *Network) ServerLinkLocal4() netip.Addr {
	return netip.AddrFrom4([4]byte{169, 254, byte(192 + n.ID/254%32), byte(1 + n.ID%254)})
}

// ServerRange4 returns the prefix that contains [Network.ServerLinkLocal4] of all networks.
func ServerRange4() netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{169, 254, 192, 0}), 19)
}

// ServerID returns the DHCP server identifier (RFC 2132 section 9.7) for the client with the given IPv4
// address: the gateway's address in the client's prefix, or else [Network.ServerLinkLocal4]. In the second case
// needsRoute is true, and the lease must contain an on-link route to the identifier.
func (n *Network) ServerID(client netip.Addr) (id netip.Addr, needsRoute bool) {
	prefix := n.PrefixOf(client)
	for _, a := range n.Gateway.Addresses {
		if prefix.Contains(a) {
			return a, false
		}
	}
	return n.ServerLinkLocal4(), true
}

// IsServer reports whether ip is one of the two link-local addresses of picot's DHCP server.
func (n *Network) IsServer(ip netip.Addr) bool {
	return ip == n.ServerLinkLocal4() || ip == n.ServerLinkLocal6()
}

// IsKubeVirtServer reports whether ip can belong to the DHCP server that KubeVirt's binding bridge runs in a pod.
func IsKubeVirtServer(ip netip.Addr) bool {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{169, 254, 75, 0}), 24).Contains(ip)
}
