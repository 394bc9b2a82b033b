// SPDX-License-Identifier: Apache-2.0

package icmperr

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// PTB is an ICMPv6 Packet Too Big message about an outer SRv6 packet. Any of its fields may be forged. The
// caller may lower a node's path MTU only if Src is this node's outer source, Final is a SID of that node,
// and FlowLabel matches the keyed hash of the quoted inner frame.
type PTB struct {
	MTU       uint32    // the MTU for the outer IPv6 packet, at least MinMTU6
	Router    packet.IP // the address of the router that claims to have sent the Packet Too Big
	Src, Dst  packet.IP // the source and destination of the SRv6 packet that the Packet Too Big quotes
	Final     packet.IP // the quoted packet's final SID: taken from its SRH, or Dst if it has no SRH
	FlowLabel uint32    // the 20-bit flow label of the quoted outer header
	Length    int       // the full length of the packet that was too big, including its IPv6 header
	// Inner and End are offsets in the frame that carries the Packet Too Big message. The bytes between them
	// are the start of the encapsulated Ethernet frame, as far as the message quotes it. This range may be
	// empty. packet.ParseQuote can parse it.
	Inner, End int
}

const (
	typePacketTooBig = 2
	routingTypeSRH   = 4 // the routing type of a Segment Routing Header (RFC 8754 section 2)
)

// ParsePTB parses a Packet Too Big about an SRv6 packet that carries an Ethernet frame, with or without an
// SRH. l must come from a successful packet.Parse of frame. ParsePTB returns false for any other message, for
// a wrong checksum or a quote that is too short, and for an MTU below MinMTU6 (RFC 8201 section 4). It
// ignores the ICMPv6 code (RFC 4443 section 3.2).
func ParsePTB(frame []byte, l *packet.Layout) (p PTB, ok bool) {
	if !l.IsIPv6() || l.Proto != packet.ProtoICMPv6 || l.Fragment || l.L4 == 0 || l.End() > len(frame) {
		return PTB{}, false
	}
	icmp := frame[l.L4:l.End()]
	if len(icmp) < icmpLen+packet.IPv6Len || icmp[0] != typePacketTooBig {
		return PTB{}, false
	}
	p.Router = ip6At(frame[l.L3+8:])
	p.MTU = binary.BigEndian.Uint32(icmp[4:])
	if p.MTU < MinMTU6 {
		return PTB{}, false
	}
	pseudo := packet.PseudoHeader6(p.Router, ip6At(frame[l.L3+24:]), packet.ProtoICMPv6, len(icmp))
	if packet.Fold(packet.Add(pseudo, packet.Sum(icmp))) != 0xffff {
		return PTB{}, false
	}
	p.Inner, p.End = l.L4+icmpLen, l.End()
	return p, p.parseQuote(frame[p.Inner:p.End])
}

// parseQuote reads the outer IPv6 header and SRH from q, the packet that the ICMPv6 error quotes, and
// advances p.Inner to the inner frame.
func (p *PTB) parseQuote(q []byte) bool {
	word := binary.BigEndian.Uint32(q)
	if word>>28 != 6 {
		return false
	}
	p.FlowLabel = word & 0xfffff
	p.Length = packet.IPv6Len + int(binary.BigEndian.Uint16(q[4:]))
	p.Src, p.Dst = ip6At(q[8:]), ip6At(q[24:])
	p.Final = p.Dst
	// A router may quote the original packet together with its link-layer padding. Ignore the padding.
	if p.Length < len(q) {
		q, p.End = q[:p.Length], p.Inner+p.Length
	}
	next, at := q[6], packet.IPv6Len
	if next == packet.ProtoRouting {
		srh := q[at:]
		if len(srh) < 24 || srh[2] != routingTypeSRH || srh[1] < 2 {
			return false
		}
		p.Final = ip6At(srh[8:]) // an SRH lists the last SID of the path first
		next, at = srh[0], at+8+int(srh[1])*8
	}
	p.Inner += at
	return next == packet.ProtoEthernet && at <= len(q)
}
