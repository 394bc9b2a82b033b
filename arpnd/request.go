// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"cmp"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Senders returns the addresses from which picot asks for ip in network n. Both are the gateway's address in the
// prefix of ip, if there is one.
//
// Otherwise they are two addresses that no host may have, because neither works for all hosts. Linux before 5.14
// ignores the prefix's network address. A host with a reverse path filter and no default route ignores picot's
// link-local address. In IPv6 the link-local address is enough. Because no host may have these addresses, they displace
// nothing in a neighbour table.
func Senders(n *model.Network, ip packet.IP) [2]packet.IP {
	if a := n.GatewayFor(ip.Addr()); a.IsValid() {
		gateway := packet.IPFromAddr(a)
		return [2]packet.IP{gateway, gateway}
	}
	if !ip.Is4() {
		linkLocal := n.ServerMAC().LinkLocal()
		return [2]packet.IP{linkLocal, linkLocal}
	}
	return [2]packet.IP{networkAddress(n, ip), packet.IPFromAddr(n.ServerLinkLocal4())}
}

// networkAddress returns the first address in the prefix of the IPv4 address ip. If a host may have that address, as
// in a /31, it returns picot's link-local address.
func networkAddress(n *model.Network, ip packet.IP) packet.IP {
	prefix := n.PrefixOf(ip.Addr())
	first := prefix.Masked().Addr()
	if model.NonHostAddress(first, prefix) == "" {
		return packet.IPFromAddr(n.ServerLinkLocal4())
	}
	return packet.IPFromAddr(first)
}

// BuildRequest writes a request to dst with which picot asks the hosts of network n for the
// MAC of ip. The frame goes to the MAC "to", or to all hosts if that is zero. BuildRequest returns the frame's
// length, or 0 if dst is shorter than ProbeLen.
//
// The sender is the first of [Senders], because routers ignore requests from other prefixes. A Neighbor Solicitation
// always has the solicited-node group as its IPv6 destination, so that the answer must name the MAC (RFC 4861 section
// 7.2.4, RFC 6085).
func BuildRequest(dst []byte, n *model.Network, ip packet.IP, to packet.MAC) int {
	from := Prober{MAC: n.ServerMAC(), IP: Senders(n, ip)[0]}
	return BuildSearch(dst, from, ip, to)
}

// BuildSearch is like [BuildProbe] for a host whose MAC is not known: the frame goes to the MAC "to", or to all hosts if
// that is zero, and a Neighbor Solicitation has the solicited-node group as its IPv6 destination.
func BuildSearch(dst []byte, p Prober, ip packet.IP, to packet.MAC) int {
	if ip.Is4() {
		return BuildProbe(dst, p, ip, cmp.Or(to, packet.Broadcast))
	}
	if len(dst) < ProbeLen+p.Tags.Len() {
		return 0
	}
	return insertTags(dst, p.Tags, buildSolicitation(dst[p.Tags.Len():], p.MAC, p.source6(), ip, to))
}

// buildSolicitation writes a Neighbor Solicitation for ip to its solicited-node group. The frame goes to the MAC
// "to", or to the group's if that is zero.
func buildSolicitation(dst []byte, mac packet.MAC, src, ip packet.IP, to packet.MAC) int {
	group := solicitedGroup(ip)
	if to.IsZero() {
		to = groupMAC(group)
	}
	putEther(dst, to, mac, packet.EtherTypeIPv6)
	putND(dst[packet.EthernetLen:], icmpNS, 0, src, group, ip, optSLLAO, mac)
	return ProbeLen
}

// BuildDAD writes the request with which the host at mac checks that ip is free (RFC 5227 section 2.1.1, RFC 4862
// section 5.4.2). It returns the frame's length, or 0 if dst is shorter than ProbeLen.
func BuildDAD(dst []byte, ip packet.IP, mac packet.MAC) int {
	const optNonce = 14 // RFC 7527 section 4.1
	if len(dst) < ProbeLen {
		return 0
	}
	if ip.Is4() {
		putEther(dst, packet.Broadcast, mac, packet.EtherTypeARP)
		putARP(dst[packet.EthernetLen:], 1, mac, 0, packet.MAC{}, ip.V4())
		return GARPLen
	}
	group := solicitedGroup(ip)
	putEther(dst, groupMAC(group), mac, packet.EtherTypeIPv6)
	putND(dst[packet.EthernetLen:], icmpNS, 0, packet.IP{}, group, ip, optNonce, mac)
	return ProbeLen
}

// solicitedGroup returns the solicited-node group of an IPv6 address (RFC 4291 section 2.7.1).
func solicitedGroup(ip packet.IP) packet.IP {
	return packet.IP{Hi: allNodes.Hi, Lo: 0x1ff<<24 | ip.Lo&0xffffff}
}

// groupMAC returns the MAC of an IPv6 multicast address (RFC 2464 section 7).
func groupMAC(ip packet.IP) packet.MAC { return packet.MACFromUint64(0x3333<<32 | ip.Lo&0xffffffff) }
