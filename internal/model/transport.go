// SPDX-License-Identifier: Apache-2.0

package model

import (
	"fmt"
	"net/netip"
)

// Transport names a way to carry SRv6 packets between two nodes.
type Transport string

const (
	// Native sends the SRv6 packet as it is, through the AF_XDP socket of an uplink.
	Native Transport = "native"
	// UDP sends the SRv6 packet encrypted, as ESP in UDP (RFC 3948), to the other node's own address through a
	// socket of the kernel.
	UDP Transport = "udp"
)

// ParseTransport returns the transport that a setting names. Earlier versions had the setting "auto", which may
// still be stored in a cluster. It means UDP.
func ParseTransport(text string) (Transport, error) {
	switch t := Transport(text); t {
	case Native, UDP:
		return t, nil
	case "auto":
		return UDP, nil
	}
	return "", fmt.Errorf("unknown transport %.50q: use udp or native", text)
}

// DefaultUDPPort is the port of the UDP transport. It is not 4500, the usual port of ESP in UDP, because an IPsec
// daemon of the node may have that one.
const DefaultUDPPort = 4754

// These are the lengths in bytes of the headers that picot puts before a workload's IP packet.
const (
	// SRv6Overhead is the workload's Ethernet header and the IPv6 header with the SID. Both transports add it.
	SRv6Overhead = 14 + 40
	// UDPOverhead4 and UDPOverhead6 are the bytes of IP, UDP and ESP that the UDP transport adds to the SRv6
	// packet, between IPv4 nodes and between IPv6 nodes. ESP also pads the result to a multiple of 4.
	UDPOverhead4 = 20 + 8 + 34
	UDPOverhead6 = 40 + 8 + 34
)

// UDPOverhead returns the number of bytes that the UDP transport adds to an SRv6 packet for the address to.
func UDPOverhead(to netip.Addr) int {
	if to.Is4() {
		return UDPOverhead4
	}
	return UDPOverhead6
}

// UDPPadding returns how many bytes of an underlay's MTU stay unused, because the length of each UDP packet is a
// multiple of 4.
func UDPPadding(mtu int) int { return mtu % 4 }

// Receives lists the transports by which a node can receive packets, as its agent has published them.
type Receives struct {
	// UDP lists the addresses at which the node receives UDP packets, with the preferred address first. It is
	// empty if the node does not use the UDP transport.
	UDP []netip.AddrPort
	// Native is true if the node is set to native SRv6, and has begun to receive it.
	Native bool
	// LinkLocal is the IPv6 link-local address of the node's uplink, or the zero Addr. Nodes on the same link
	// use it as the next hop for native SRv6.
	LinkLocal netip.Addr
	// PublicKey is the key that the node's agent has.
	PublicKey PublicKey
}

// UDPAddresses returns the addresses that the node's agent has published for the UDP transport. If there are
// none, it returns the node's Addresses with the given port. The caller must not change the result.
func (n *Node) UDPAddresses(port uint16) []netip.AddrPort {
	if n.Receives != nil && len(n.Receives.UDP) > 0 {
		return n.Receives.UDP
	}
	list := make([]netip.AddrPort, len(n.Addresses))
	for i, a := range n.Addresses {
		list[i] = netip.AddrPortFrom(a, port)
	}
	return list
}
