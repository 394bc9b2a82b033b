// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// These IP protocols encapsulate another packet (IANA protocol-numbers).
const (
	protoIPv4 = 4  // IPv4 inside IPv4 or IPv6 (RFC 2003, RFC 2473)
	protoIPv6 = 41 // IPv6 inside IPv4 or IPv6 (RFC 4213, RFC 2473)
)

// etherTypeTEB (transparent Ethernet bridging) announces an Ethernet frame after a GRE or Geneve header (RFC
// 7637, RFC 8926).
const etherTypeTEB = 0x6558

// maxNesting is how many levels of nested tunnels completeInner searches for a checksum that the sender left
// unfinished.
const maxNesting = 3

// completeInner finishes a partial TCP or UDP checksum inside the sender's own tunnels: VXLAN, Geneve, GRE
// and IP in IP. It returns ChecksumCompleted or ChecksumNotNeeded.
//
// A Linux tunnel device leaves the inner checksum partial. Its outer UDP or GRE checksum becomes correct once
// the inner one is finished (local checksum offload, Linux Documentation/networking/checksum-offloads.rst).
// If the outer checksum is still wrong then, the payload only looked like a tunnel, and completeInner undoes
// its change.
func completeInner(frame []byte, l *Layout) Checksum {
	if field, _ := finishInner(frame, l, maxNesting); field != nil {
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
// may be VXLAN, Geneve, GRE or IP in IP.
func InnerPacket(frame []byte, l *Layout, in *Layout) []byte {
	if l.L3Len == 0 || l.L4 == 0 || l.Fragment || l.End() > len(frame) {
		return nil
	}
	t := frame[l.L4:l.End()]
	switch l.Proto {
	case protoIPv4:
		return parseInner(t, EtherTypeIPv4, in)
	case protoIPv6:
		return parseInner(t, EtherTypeIPv6, in)
	case ProtoGRE:
		return grePayload(t, in)
	case ProtoUDP:
		return udpTunnelPayload(t, in)
	}
	return nil
}

func parseInner(p []byte, etherType uint16, in *Layout) []byte {
	*in = Layout{Len: len(p), EtherType: etherType}
	ok := false
	switch etherType {
	case EtherTypeIPv4:
		ok = parseIPv4(p, in, false)
	case EtherTypeIPv6:
		ok = parseIPv6(p, in, false)
	case etherTypeTEB:
		ok = parse(p, in)
	}
	if !ok || in.L4 == 0 {
		return nil
	}
	return p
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

// udpTunnelPayload returns the payload of a VXLAN or Geneve datagram. It recognizes the tunnel by its header,
// because the UDP port is configurable.
func udpTunnelPayload(t []byte, in *Layout) []byte {
	if len(t) < udpLen+tunnelLen {
		return nil
	}
	n := UDP(t).Len()
	if n < udpLen+tunnelLen || n > len(t) {
		return nil
	}
	t = t[:n]
	h := binary.BigEndian.Uint64(t[udpLen:])
	t = t[udpLen+tunnelLen:]
	switch {
	case isVXLAN(h):
		return parseInner(t, vxlanEtherType(h), in)
	case isGeneve(h):
		options := int(h>>56&0x3f) * 4
		if options > len(t) {
			return nil
		}
		return parseInner(t[options:], uint16(h>>32), in)
	}
	return nil
}

// tunnelLen is the length of a VXLAN header and of a Geneve header without options.
const tunnelLen = 8

// mayBeTunnel reports whether the UDP payload at offset data could begin with a VXLAN or Geneve header. This
// cheap check spares nearly all datagrams the search for a tunnel.
func mayBeTunnel(frame []byte, data int) bool {
	if len(frame) < data+4 {
		return false
	}
	w := binary.BigEndian.Uint32(frame[data : data+4])
	p := w & 0xffff
	return w>>24&0x7b == 0x08 || p == etherTypeTEB || p == EtherTypeIPv4 || p == EtherTypeIPv6
}

// isVXLAN reports whether h, the first 8 bytes of a UDP payload, is a VXLAN header: the I flag is set and the
// reserved bytes are zero (RFC 7348 section 5). It also accepts the G flag of draft-smith-vxlan-group-policy
// and the P flag of draft-ietf-nvo3-vxlan-gpe.
func isVXLAN(h uint64) bool {
	const (
		flagI = 0x08
		flagG = 0x80
		flagP = 0x04
	)
	switch h >> 56 {
	case flagI:
		return h>>32&0xffffff == 0 && h&0xff == 0
	case flagI | flagG:
		return h&0xff == 0
	case flagI | flagP:
		return h>>40&0xffff == 0 && vxlanEtherType(h) != 0 && h&0xff == 0
	}
	return false
}

// vxlanEtherType returns the EtherType of the payload after the VXLAN header h, or 0 if the type is unknown.
func vxlanEtherType(h uint64) uint16 {
	if h>>56 != 0x0c {
		return etherTypeTEB
	}
	// In a VXLAN-GPE header, the Next Protocol field gives the type of the payload.
	switch h >> 32 & 0xff {
	case 1:
		return EtherTypeIPv4
	case 2:
		return EtherTypeIPv6
	case 3:
		return etherTypeTEB
	}
	return 0
}

// isGeneve reports whether h, the first 8 bytes of a UDP payload, is a Geneve header of version 0 whose
// reserved bits are zero and whose payload is Ethernet or IP (RFC 8926 section 3.4).
func isGeneve(h uint64) bool {
	if h>>62 != 0 || h>>48&0x3f != 0 || h&0xff != 0 {
		return false
	}
	switch h >> 32 & 0xffff {
	case etherTypeTEB, EtherTypeIPv4, EtherTypeIPv6:
		return true
	}
	return false
}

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
