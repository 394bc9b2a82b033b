// SPDX-License-Identifier: Apache-2.0

// Package group tells which broadcast and multicast frames a Network with spec.multicast can carry, and how their
// copies are addressed between nodes. It also reads the membership reports of IGMP and of its IPv6 form MLD, and
// writes their queries. Only writing a query allocates.
//
//	version  RFC   report         leave
//	IGMPv1   1112  0x12           none
//	IGMPv2   2236  0x16           0x17
//	IGMPv3   3376  0x22: records  0x22
//	MLDv1    2710  131            132
//	MLDv2    3810  143: records   143
//
// picot keeps no source filters: a host that wants any source of a group gets all, and drops the others itself.
//
// A firewall that drops IGMP is common, and harmless on a switch, which forwards 224.0.0.0/24 to all ports (RFC 4541
// section 2.1.2). If picot waited for reports, both routers of a VRRP pair behind such a firewall would become master.
// So these link control groups reach every member. For IPv6 that RFC exempts only ff02::1 from snooping, because MLD is
// mandatory. picot also exempts ff02::/120 and ff02::1:0/120, where IANA assigns the groups of such protocols. In picot
// a join needs the API server, and a failover must not depend on that.
//
// Groups carry no TCP, SCTP, ARP, ND, DHCP, IGMP, MLD or ICMP error, and no IP behind a SNAP header or a third VLAN
// tag. Frames that are not IP reach only ports with port security None. picot cannot tell what such a frame does to a
// host, and a workload with port security has not agreed to trust the others.
package group

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// Kind says who gets a frame.
type Kind uint8

// These are the values of a Kind.
const (
	None      Kind = iota // no group carries the frame
	Joined                // the members that have joined its destination
	AllHosts              // every member of the network, because a switch needs no report for its group (RFC 4541 section 2.1.2)
	Broadcast             // every member, if the Network carries broadcasts
	NotIP                 // every member with port security None, if the sender is one

	// Package walk sets the following kinds for messages that it has validated. Of never returns them.

	Announcement // every member: a gratuitous ARP or an unsolicited Neighbor Advertisement
	OutsideQuery // every member: the IGMP or MLD query of a switch or router outside
	Request      // the local members that may use any address: a request on a LAN for an unknown address
	OwnerRequest // the owner: a member's request on a LAN for a learned address
)

const (
	linkScope = 0xff02 << 48
	siteScope = 0xff05 << 48
	headerLen = 8 // of UDP, ICMP and IGMP
)

// Of returns the kind of the frame b, and its IP destination.
//
// ARP, ND, DHCP, router discovery, IGMP and MLD have the kind None for every destination. So a member can neither
// read nor forge them through a group.
func Of(b []byte, l *packet.Layout) (k Kind, to packet.IP) {
	if l.L3Len == 0 && isBridged(b, l) {
		return NotIP, to
	}
	if l.L3Len == 0 || l.ChainBroken {
		return None, to
	}
	to = packet.Destination(b, l)
	switch {
	case !mayCarry(b, l) || to.Is4() != l.IsIPv4() || packet.MAC(b) != MAC(to) || isReserved(to):
	case to.IsLinkControl():
		k = AllHosts
	case to.IsMulticast():
		k = Joined
	case to.Is4():
		k = Broadcast
	}
	return k, to
}

// isBridged reports whether a group may carry the frame b, which is not IP.
func isBridged(b []byte, l *packet.Layout) bool {
	const (
		bridgeGroups = 0x0180c2000000 // no bridge forwards these 16 MACs (IEEE 802.1Q table 8-1)
		jumboLLC     = 0x8870
		snapLen      = 8
		lsapSNAP     = 0xaa
	)
	to := packet.MAC(b)
	if !to.IsGroup() || to.Uint64()&^0xf == bridgeGroups || to.Uint64()>>24 == narrowed {
		return false
	}
	etherType, payload := l.EtherType, b[l.L3:]
	isLLC := etherType < packet.EtherTypeMin || etherType == jumboLLC
	if isLLC && len(payload) >= snapLen && payload[0]&^1 == lsapSNAP {
		etherType = binary.BigEndian.Uint16(payload[snapLen-2:])
	}
	// Receivers remove a SNAP header and further VLAN tags. So ARP, ND or DHCP could hide behind them.
	switch etherType {
	case packet.EtherTypeIPv4, packet.EtherTypeIPv6, packet.EtherTypeARP, packet.EtherTypeRARP,
		packet.EtherTypeVLAN, packet.EtherTypeQinQ, 0x9100, 0x9200:
		return false
	}
	return true
}

// isReserved reports whether ip is a group that never leaves its host (RFC 4291 section 2.7), or one of ND or DHCPv6.
func isReserved(ip packet.IP) bool {
	const (
		solicitedNode = 0x1ff
		dhcpAgents    = 1<<16 | 2
		dhcpServers   = 1<<16 | 3
	)
	if !ip.Is4() && ip.Hi>>48&0xf < 2 {
		return true
	}
	return (ip.Hi == linkScope && (ip.Lo>>24 == solicitedNode || ip.Lo == dhcpAgents)) ||
		ip == packet.IP{Hi: siteScope, Lo: dhcpServers}
}

// mayCarry reports whether a group may carry the transport protocol of the frame b.
func mayCarry(b []byte, l *packet.Layout) bool {
	switch l.Proto {
	case packet.ProtoIGMP, packet.ProtoTCP, packet.ProtoSCTP:
		return false
	case packet.ProtoUDP, packet.ProtoICMP, packet.ProtoICMPv6:
	default:
		return true
	}
	if l.Fragment && !l.FirstFragment {
		return true // it cannot replace the first 8 bytes of its packet
	}
	if l.L4 == 0 || l.L4+headerLen > l.End() {
		return false
	}
	switch t := b[l.L4]; l.Proto {
	case packet.ProtoICMP:
		return t == packet.ICMPv4Echo
	case packet.ProtoICMPv6:
		const lastOfND = 153 // the types from 130 to here belong to MLD, ND and their extensions, or are unused
		return t == packet.ICMPv6Echo || t > lastOfND
	}
	port := binary.BigEndian.Uint16(b[l.L4+2:])
	if l.IsIPv4() {
		return port != 67 && port != 68 // DHCP
	}
	return port != 546 && port != 547 // DHCPv6
}

// MAC returns the destination MAC of frames to a group (RFC 1112 section 6.4, RFC 2464 section 7). For any other address
// it returns the broadcast MAC.
func MAC(ip packet.IP) packet.MAC {
	switch {
	case !ip.IsMulticast():
		return packet.Broadcast
	case ip.Is4():
		return packet.MACFromUint64(0x01005e<<24 | ip.Lo&(1<<23-1))
	}
	return packet.MACFromUint64(0x3333<<32 | ip.Lo&(1<<32-1))
}

// Between nodes, a copy normally keeps its destination MAC, and the receiving node gives it to all its members. A copy
// for one member alone has a MAC that consists of narrowed, a locally administered prefix, and the member's segment. The
// real MAC follows from the IP destination. A frame that is not IP has it in a trailer.
const narrowed = 0x037069

// TrailerLen is the number of bytes that [AppendTrailer] adds.
const TrailerLen = len(packet.MAC{})

// AppendTrailer appends the destination MAC to a frame of the kind NotIP. Call it before [Narrow].
func AppendTrailer(b []byte) []byte { return append(b, b[:TrailerLen]...) }

// Narrow addresses the frame b to the member with this segment. Of must have accepted the frame.
func Narrow(b []byte, segment uint32) {
	packet.Ethernet(b).SetDestination(packet.MACFromUint64(narrowed<<24 | uint64(segment)))
}

// Restore undoes [Narrow] and [AppendTrailer] in place, and returns the frame and the segment. For any other frame it
// returns false and changes nothing.
func Restore(b []byte, l *packet.Layout) (frame []byte, segment uint32, ok bool) {
	mac := packet.MAC(b).Uint64()
	switch end := len(b) - TrailerLen; {
	case mac>>24 != narrowed:
		return b, 0, false
	case l.L3Len != 0:
		packet.Ethernet(b).SetDestination(MAC(packet.Destination(b, l)))
	case end < l.L3 || !packet.MAC(b[end:]).IsGroup():
		return b, 0, false
	default:
		packet.Ethernet(b).SetDestination(packet.MAC(b[end:]))
		b = b[:end]
		l.Len = end
	}
	return b, uint32(mac) & (1<<24 - 1), true
}
