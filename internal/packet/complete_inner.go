// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// These IP protocols encapsulate another packet (IANA protocol-numbers).
const (
	protoIPv4 = 4   // IPv4 inside IPv4 or IPv6 (RFC 2003, RFC 2473)
	protoIPv6 = 41  // IPv6 inside IPv4 or IPv6 (RFC 4213, RFC 2473)
	protoMPLS = 137 // MPLS inside IPv4 or IPv6 (RFC 4023)
)

// etherTypeTEB (transparent Ethernet bridging) announces an Ethernet frame after a GRE or Geneve header (RFC
// 7637, RFC 8926).
const etherTypeTEB = 0x6558

// These EtherTypes announce a stack of MPLS labels (RFC 5332 section 4).
const (
	etherTypeMPLS         = 0x8847
	etherTypeMPLSUpstream = 0x8848
)

// MaxNesting is how many levels of nested tunnels are searched for work that the sender left to its device.
const MaxNesting = 3

// completeInner finishes a partial TCP or UDP checksum inside the sender's own tunnels, which [InnerPacket] lists. It
// returns ChecksumCompleted or ChecksumNotNeeded.
//
// A Linux tunnel device leaves the inner checksum partial. Its outer UDP or GRE checksum becomes correct once
// the inner one is finished (local checksum offload, Linux Documentation/networking/checksum-offloads.rst).
// If the outer checksum is still wrong then, the payload only looked like a tunnel, and completeInner undoes
// its change.
//
// A veth cannot offload only the checksums outside tunnels, so the worker looks into up to three levels of them. It
// recognises them by their headers, and MPLS in UDP by the port 6635. A datagram that contains a captured packet stays
// unchanged, unless it has no checksum and the exact form of a tunnel. Other tunnels stay unchanged too.
func completeInner(frame []byte, l *Layout) Checksum {
	if field, _ := finishInner(frame, l, MaxNesting); field != nil {
		return ChecksumCompleted
	}
	return ChecksumNotNeeded
}

// finishInner finishes a partial checksum inside at most depth tunnels. It returns the checksum field, as a
// slice of frame, and the field's previous value. The field is nil if no checksum was finished.
func finishInner(frame []byte, l *Layout, depth int) (field []byte, was uint16) {
	var in Layout
	inner := InnerPacket(frame, l, &in)
	if inner == nil {
		return nil, 0
	}
	if at := in.L4; in.Proto == ProtoTCP && at+18 <= len(inner) {
		field = inner[at+16 : at+18]
	} else if in.Proto == ProtoUDP && at+8 <= len(inner) {
		field = inner[at+6 : at+8]
	}
	if field != nil {
		was = binary.BigEndian.Uint16(field)
	}
	if field == nil || complete(inner, &in) != ChecksumCompleted {
		if depth == 1 {
			return nil, 0
		}
		field, was = finishInner(inner, &in, depth-1)
		if field == nil {
			return nil, 0
		}
	}
	if !outerChecksumOK(frame, l) {
		binary.BigEndian.PutUint16(field, was)
		return nil, 0
	}
	return field, was
}

// InnerPacket returns the frame or packet that a tunnel packet carries, or nil if it carries no complete one.
// l is the layout of the outer frame. The result is a part of frame, and its layout is stored in *in. The tunnel
// may be MPLS, GRE, IP in IP, or one of the tunnels in UDP: VXLAN, Geneve, FOU, GUE and GTP-U.
//
// The result can be a tunnel packet itself. GRE in UDP counts as two tunnels, because each header has a checksum. The
// layout of the second one has no IP header.
func InnerPacket(frame []byte, l *Layout, in *Layout) []byte {
	if l.IsMPLS() {
		return mplsPayload(frame[l.L3:], in)
	}
	if l.L3Len == 0 || l.L4 == 0 || l.Fragment || l.End() > len(frame) {
		return nil
	}
	t := frame[l.L4:l.End()]
	switch l.Proto {
	case ProtoGRE:
		return grePayload(t, in)
	case ProtoUDP:
		return udpTunnelPayload(t, in)
	}
	return parseInner(t, etherTypeOf(l.Proto), in)
}

// IsMPLS reports whether the frame holds a stack of MPLS labels.
func (l *Layout) IsMPLS() bool {
	return l.EtherType == etherTypeMPLS || l.EtherType == etherTypeMPLSUpstream
}

// etherTypeOf returns the EtherType of the packet that an IP protocol encapsulates without a header, or 0.
func etherTypeOf(proto uint8) uint16 {
	switch proto {
	case protoIPv4:
		return EtherTypeIPv4
	case protoIPv6:
		return EtherTypeIPv6
	case protoMPLS:
		return etherTypeMPLS
	}
	return 0
}

// parseInner stores the layout of p in *in. It returns p if that has a transport header or MPLS labels, and else nil.
func parseInner(p []byte, etherType uint16, in *Layout) []byte {
	*in = Layout{Len: len(p), EtherType: etherType}
	ok := in.IsMPLS()
	switch etherType {
	case EtherTypeIPv4:
		ok = parseIPv4(p, in, false)
	case EtherTypeIPv6:
		ok = parseIPv6(p, in, false)
	case etherTypeTEB:
		ok = parse(p, in)
	}
	if !ok || (in.L4 == 0 && !in.IsMPLS()) {
		return nil
	}
	return p
}

// parseIP is like parseInner, for an IP packet of either version.
func parseIP(p []byte, in *Layout) []byte {
	if len(p) > 0 && p[0]>>4 == 6 {
		return parseInner(p, EtherTypeIPv6, in)
	}
	return parseInner(p, EtherTypeIPv4, in)
}

// mplsPayload returns the payload after a stack of labels (RFC 3032 section 2.1). No label tells its type: it is an IP
// packet, or an Ethernet frame with or without a control word (RFC 4448 section 4.6).
func mplsPayload(p []byte, in *Layout) []byte {
	const labelLen, controlWordLen = 4, 4
	for bottom := false; !bottom; p = p[labelLen:] {
		if len(p) < labelLen+IPv4MinLen {
			return nil
		}
		bottom = p[2]&1 != 0
	}
	if parseIP(p, in) != nil {
		return p
	}
	if p[0]>>4 == 0 && parseInner(p[controlWordLen:], etherTypeTEB, in) != nil {
		return p[controlWordLen:]
	}
	return parseInner(p, etherTypeTEB, in)
}

// grePayload returns the payload of a GRE packet of version 0, after the optional checksum, key and sequence
// number (RFC 2784, RFC 2890).
func grePayload(t []byte, in *Layout) []byte {
	if len(t) < 4 {
		return nil
	}
	flags := binary.BigEndian.Uint16(t)
	if flags&^(greChecksum|greKey|greSequence) != 0 {
		return nil
	}
	at := 4
	for _, f := range [...]uint16{greChecksum, greKey, greSequence} {
		if flags&f != 0 {
			at += 4
		}
	}
	if at > len(t) {
		return nil
	}
	return parseInner(t[at:], binary.BigEndian.Uint16(t[2:]), in)
}

const (
	greChecksum = 1 << 15
	greKey      = 1 << 13
	greSequence = 1 << 12
)

// outerChecksumOK reports whether the checksum of the outer UDP or GRE header is correct or absent.
func outerChecksumOK(frame []byte, l *Layout) bool {
	t := frame[l.L4:l.End()]
	switch l.Proto {
	case ProtoGRE:
		return binary.BigEndian.Uint16(t)&greChecksum == 0 || Fold(Sum(t)) == 0xffff
	case ProtoUDP:
		if UDP(t).Checksum() == 0 {
			return true
		}
		// The length in the UDP header can be trusted here, because udpTunnelPayload has already checked it
		// against the frame.
		n := UDP(t).Len()
		pseudo, ok := PseudoHeader(frame, l, n)
		return ok && Fold(Add(pseudo, Sum(t[:n]))) == 0xffff
	}
	return true
}
