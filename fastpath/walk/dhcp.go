// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"slices"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// The walk passes DHCP requests, DHCPv6 requests and Router Solicitations to the agent, which answers them. It
// looks for them only among the frames that it would otherwise drop, so other frames pay nothing.

// These are the UDP ports of DHCP (RFC 2131 section 4.1) and DHCPv6 (RFC 8415 section 7.2).
const (
	dhcpServer  = 67
	dhcpClient  = 68
	dhcp6Client = 546
	dhcp6Server = 547
)

// bootp is a BOOTP or DHCP message from an Ethernet host, at least up to its options (RFC 2131 section 2).
type bootp []byte

const (
	udpLen      = 8
	bootpLen    = 236
	bootRequest = 1
	bootReply   = 2
)

// bootpOf returns the message in a UDP packet. It returns nil unless that is a BOOTP message with operation op.
func bootpOf(b []byte, l *packet.Layout, op byte) bootp {
	at := l.L4 + udpLen
	if !l.IsIPv4() || l.L4 == 0 || at+bootpLen > l.End() || b[at] != op {
		return nil
	}
	return b[at:l.End()]
}

// client returns the client's MAC (chaddr).
func (m bootp) client() packet.MAC { return packet.MAC(m[28:34]) }

// noRequest is the result of requestKind for a frame that is not a request.
const noRequest = NumPunts

// requestKind returns the kind of request in frame b, or noRequest.
func requestKind(b []byte, l *packet.Layout) Punt {
	switch {
	case l.Fragment || l.L4 == 0 || l.L4+udpLen > l.End() || len(b) > MaxPuntLen:
	case l.Proto == packet.ProtoICMPv6 && l.IsIPv6() && b[l.L4] == packet.ICMPv6RouterSolicit:
		return RouterSolicitation
	case l.Proto != packet.ProtoUDP:
	case l.IsIPv6() && udpDestination(b, l) == dhcp6Server:
		return DHCPv6
	case udpDestination(b, l) == dhcpServer && bootpOf(b, l, bootRequest) != nil:
		return DHCPv4
	}
	return noRequest
}

// answers reports whether picot itself answers this kind of request from port p.
func answers(n *table.NetworkView, p *table.Port, kind Punt) bool {
	switch kind {
	case DHCPv4:
		return !n.DHCP.ServerInNetwork && slices.ContainsFunc(p.IPs, packet.IP.Is4)
	case DHCPv6:
		return !n.DHCP.ServerInNetwork && p.Guest.AutoconfigureIPv6 && n.Has6()
	case RouterSolicitation:
		return !n.DHCP.RouterInNetwork && p.Guest.AutoconfigureIPv6 && n.Has6()
	}
	return false
}

// HasLease reports whether picot's server has an IPv4 or IPv6 address for the client with this MAC at port p.
func HasLease(n *table.NetworkView, p *table.Port, client packet.MAC, ipv6 bool) bool {
	if client != p.MAC || (ipv6 && !p.Guest.AutoconfigureIPv6) {
		return false
	}
	for _, a := range p.Addresses {
		if a.Is6() == ipv6 && n.PrefixOf(a).IsValid() {
			return true
		}
	}
	return false
}

// seeksLease reports whether the request b asks all servers for an address. A DHCPv6 client does that with a Solicit.
// Its other messages can ask for name servers alone.
func seeksLease(kind Punt, b []byte, l *packet.Layout) bool {
	const solicit = 1 // RFC 8415 section 7.3
	message := l.L4 + udpLen
	isSolicit := kind == DHCPv6 && message < l.End() && b[message] == solicit
	return b[0]&1 != 0 && (kind == DHCPv4 || isSolicit)
}

// forServer reports whether frame b is addressed to picot's DHCP server, or to all servers or routers. A guest
// that has its lease from KubeVirt's server sends its renewal through the gateway, so picot answers that, too.
func forServer(n *table.NetworkView, b []byte, l *packet.Layout) bool {
	if b[0]&1 != 0 {
		return true
	}
	ip, _ := destination(b, l)
	const broadcast = 1<<32 - 1
	if packet.MAC(b) != n.ServerMAC() {
		return false
	}
	if ip.IsMulticast() || ip == packet.IPFrom4(broadcast) {
		return true
	}
	return n.IsServerIP(ip) || n.Gateway.Has(ip.Addr()) || model.IsKubeVirtServer(ip.Addr())
}

// renewsForeignLease reports whether the DHCPv4 request in frame b renews an address outside the network. A guest that
// has migrated from another network sends that to its former server. picot refuses it, so that the guest starts again.
func renewsForeignLease(n *table.NetworkView, p *table.Port, b []byte, l *packet.Layout) bool {
	return packet.MAC(b) == n.ServerMAC() && l.Source.IsRoutable() && !n.IsOnLink(l.Source) && bootpOf(b, l, bootRequest).client() == p.MAC
}

// passToAgent sets the verdict of f and returns true if f is a request that the agent answers.
func (w *Walk) passToAgent(p *table.Port, f *Frame, in *ingress) bool {
	b, l := f.Bytes(), &in.layout
	kind := requestKind(b, l)
	if !answers(in.network, p, kind) {
		return false
	}
	client := packet.MAC(b[6:12])
	if kind == DHCPv4 && bootpOf(b, l, bootRequest).client() == p.MAC {
		client = p.MAC // a guest's bridge may have sent the request
	}
	if seeksLease(kind, b, l) && !HasLease(in.network, p, client, kind == DHCPv6) {
		return false // the caller drops the request, so that its sender gets an Event
	}
	if !forServer(in.network, b, l) && (kind != DHCPv4 || !renewsForeignLease(in.network, p, b, l)) {
		return false
	}
	w.punt(kind, p, f)
	return true
}
