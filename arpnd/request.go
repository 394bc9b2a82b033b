// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// BuildRequest writes a request to dst with which picot asks the hosts behind the external port of network n for the
// MAC of ip. The frame goes to the MAC "to", or to all hosts if that is zero. BuildRequest returns the frame's
// length, or 0 if dst is shorter than ProbeLen.
//
// The sender is the gateway's address in the prefix of ip, because routers ignore requests from other prefixes.
// Without one it is 0.0.0.0, or the link-local address of [model.Network.ServerMAC]. A Neighbor Solicitation always
// has the solicited-node group as its IPv6 destination, so that the answer must name the MAC (RFC 4861 section
// 7.2.4, RFC 6085).
func BuildRequest(dst []byte, n *model.Network, ip packet.IP, to packet.MAC) int {
	if len(dst) < ProbeLen {
		return 0
	}
	mac, prefix := n.ServerMAC(), n.PrefixOf(ip.Addr())
	src := mac.LinkLocal()
	if ip.Is4() {
		src = packet.IPFrom4(0)
	}
	for _, a := range n.Gateway.Addresses {
		if prefix.Contains(a) {
			src = packet.IPFromAddr(a)
		}
	}
	if ip.Is4() {
		if to.IsZero() {
			to = packet.Broadcast
		}
		return buildProbe(dst, Prober{MAC: mac, IP: src}, ip, to)
	}
	return buildSolicitation(dst, mac, src, ip, to)
}

// buildSolicitation writes a Neighbor Solicitation for ip to its solicited-node group. The frame goes to the MAC
// "to", or to the group's if that is zero.
func buildSolicitation(dst []byte, mac packet.MAC, src, ip packet.IP, to packet.MAC) int {
	group := GroupOf(ip).IP()
	if to.IsZero() {
		to = groupMAC(group)
	}
	putEther(dst, to, mac, packet.EtherTypeIPv6)
	putND(dst[packet.EthernetLen:], icmpNS, 0, src, group, ip, optSLLAO, mac)
	return ProbeLen
}
