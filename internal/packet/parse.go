// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// These are the EtherTypes that the data path handles.
const (
	EtherTypeMin  = 0x0600 // a lower value in the EtherType field is an IEEE 802.3 frame length
	EtherTypeIPv4 = 0x0800
	EtherTypeARP  = 0x0806
	EtherTypeRARP = 0x8035
	EtherTypeVLAN = 0x8100 // announces a VLAN tag (IEEE 802.1Q)
	EtherTypeIPv6 = 0x86dd
	EtherTypeQinQ = 0x88a8 // announces a service VLAN tag (IEEE 802.1ad)
)

// These are the IP protocol numbers that the data path handles (IANA protocol-numbers).
const (
	ProtoHopByHop = 0
	ProtoICMP     = 1
	ProtoIGMP     = 2
	ProtoTCP      = 6
	ProtoUDP      = 17
	ProtoRouting  = 43
	ProtoFragment = 44
	ProtoGRE      = 47
	ProtoAH       = 51
	ProtoICMPv6   = 58
	ProtoNone     = 59
	ProtoDestOpts = 60
	ProtoSCTP     = 132
	ProtoUDPLite  = 136
	ProtoEthernet = 143 // the IP payload is an Ethernet frame (RFC 8986 section 10.1)
)

// These are the lengths in bytes of the protocol headers, without options.
const (
	EthernetLen = 14
	VLANLen     = 4
	IPv4MinLen  = 20
	IPv6Len     = 40
)

// maxExtensions limits how many IPv6 extension headers the parser follows. Real stacks send at most four; the
// parser treats a longer chain as broken.
const maxExtensions = 8

// Layout holds the positions of the headers in one Ethernet frame. Offsets count from the frame's first byte.
// A Layout is valid only for the frame that it was parsed from.
type Layout struct {
	L3  int // offset of the header after the Ethernet header and VLAN tags: 14, 18 or 22
	Len int // length of the whole frame in bytes
	// L4 is the offset of the transport header. It is 0 if the frame has no such header, is an IP fragment
	// other than the first, or has truncated IPv6 extension headers.
	L4            int
	Source        IP     // IP source address; zero if the frame is not IP
	L3Len         int    // length of the IP packet with its header, without Ethernet padding; 0 if the frame is not IP
	EtherType     uint16 // EtherType after the VLAN tags; a value below 0x600 is an IEEE 802.3 length
	Tags          uint8  // number of VLAN tags, 0 to 2
	Proto         uint8  // transport protocol, after any IPv6 extension headers; 0 if the frame is not IP
	Fragment      bool   // true if the IP packet is a fragment
	FirstFragment bool   // true if the IP packet is the first fragment, which has offset 0
	ChainBroken   bool   // true if the IPv6 extension headers do not end inside the packet (RFC 7112)
	// Plain is set by [Parse] for the most common frames: untagged, unfragmented IP packets without options
	// or extension headers, which hold a complete TCP header or exactly one UDP datagram. All headers of such
	// a frame are at fixed offsets.
	Plain bool
}

// IsIPv4 reports whether the frame holds an IPv4 packet.
func (l *Layout) IsIPv4() bool { return l.EtherType == EtherTypeIPv4 && l.L3Len != 0 }

// IsIPv6 reports whether the frame holds an IPv6 packet.
func (l *Layout) IsIPv6() bool { return l.EtherType == EtherTypeIPv6 && l.L3Len != 0 }

// End returns the offset of the first byte after the IP packet, or the frame's length if the frame is not IP.
func (l *Layout) End() int {
	if l.L3Len != 0 {
		return l.L3 + l.L3Len
	}
	return l.Len
}

// Parse finds the headers of a frame with up to two VLAN tags and overwrites all of l. It returns false if
// the Ethernet header, a tag or the IP header is truncated, or if the IP version or lengths do not match the
// frame; the caller must not use l then. Parse does not inspect the payload of other EtherTypes, and verifies
// no checksum.
func Parse(frame []byte, l *Layout) bool {
	// This fast path reads the most common frames a word at a time. All other frames are passed to parse,
	// which checks each field separately.
	if len(frame) < plain4+udpLen {
		return parse(frame, l)
	}
	h := (*[plain4 + udpLen]byte)(frame)
	// Read the EtherType and the first 6 bytes of the IP header with a single load.
	first := binary.BigEndian.Uint64(h[12:20])
	var l4, total int
	var proto uint8
	var transport uint64
	var source IP
	switch {
	case first>>40 == EtherTypeIPv4<<8|0x45:
		l4 = plain4
		total = int(first >> 16 & 0xffff)
		proto = h[23]
		transport = binary.BigEndian.Uint64(h[plain4:])
		source = IPFrom4(binary.BigEndian.Uint32(h[26:30]))
		if binary.BigEndian.Uint16(h[20:22])&0x3fff != 0 {
			// Clear the protocol number of an IPv4 fragment, so that the switch below passes the frame to the
			// general parser.
			proto = 0
		}
	case first>>44 == EtherTypeIPv6<<4|6 && len(frame) >= plain6+udpLen:
		l4 = plain6
		total = IPv6Len + int(first&0xffff)
		proto = h[20]
		transport = binary.BigEndian.Uint64(frame[plain6 : plain6+udpLen])
		source = IPFrom16((*[16]byte)(h[22:38]))
	}
	size := total - (l4 - EthernetLen) // length of the transport header and its data
	switch {
	case total > len(frame)-EthernetLen:
		return parse(frame, l)
	case proto == ProtoUDP && size >= udpLen && size == int(transport>>16&0xffff):
	case proto == ProtoTCP && size >= tcpLen:
	// ICMPv6 is parsed on the fast path too, because it carries Neighbor Discovery.
	case proto == ProtoICMPv6 && l4 == plain6 && size > 0:
	default:
		return parse(frame, l)
	}
	l.L3 = EthernetLen
	l.Len = len(frame)
	l.L4 = l4
	l.L3Len = total
	l.Source = source
	l.EtherType = uint16(first >> 48)
	l.Tags = 0
	l.Proto = proto
	l.Fragment = false
	l.FirstFragment = false
	l.ChainBroken = false
	l.Plain = proto != ProtoICMPv6
	return true
}

// These are the offsets of the transport header in a frame whose Layout.Plain is set, and the minimum lengths
// of the TCP and UDP headers.
const (
	plain4 = EthernetLen + IPv4MinLen
	plain6 = EthernetLen + IPv6Len
	tcpLen = 20
	udpLen = 8
)

func parse(frame []byte, l *Layout) bool { return parseFrame(frame, l, false) }

// parseFrame is the general parser. If "cut" is true, it accepts a frame that ends before its IP packet does.
func parseFrame(frame []byte, l *Layout, cut bool) bool {
	if len(frame) < EthernetLen {
		return false
	}
	l3, tags := EthernetLen, uint8(0)
	etherType := binary.BigEndian.Uint16(frame[12:14])
	for (etherType == EtherTypeVLAN || etherType == EtherTypeQinQ) && tags < 2 {
		tag := frame[l3:]
		if len(tag) < VLANLen {
			return false
		}
		etherType = binary.BigEndian.Uint16(tag[2:4])
		l3 += VLANLen
		tags++
	}
	*l = Layout{L3: l3, Len: len(frame), EtherType: etherType, Tags: tags}
	switch etherType {
	case EtherTypeIPv4:
		return parseIPv4(frame[l3:], l, cut)
	case EtherTypeIPv6:
		return parseIPv6(frame[l3:], l, cut)
	}
	return true
}

// parseIPv4 fills in l from the IPv4 header at the start of p (RFC 791 section 3.1).
func parseIPv4(p []byte, l *Layout, quote bool) bool {
	if len(p) < IPv4MinLen {
		return false
	}
	h := (*[IPv4MinLen]byte)(p)
	header := int(h[0]&15) * 4
	total := int(binary.BigEndian.Uint16(h[2:4]))
	if h[0]>>4 != 4 || header < IPv4MinLen || total < header {
		return false
	}
	if total > len(p) && !quote {
		return false
	}
	l.L3Len = total
	l.Proto = h[9]
	l.Source = IPFrom4(binary.BigEndian.Uint32(h[12:16]))
	if frag := binary.BigEndian.Uint16(h[6:8]); frag&0x3fff != 0 {
		l.Fragment = true
		l.FirstFragment = frag&0x1fff == 0
	}
	if total > header && (!l.Fragment || l.FirstFragment) {
		l.L4 = l.L3 + header
	}
	return true
}

// parseIPv6 fills in l from the IPv6 header at the start of p (RFC 8200 section 3).
func parseIPv6(p []byte, l *Layout, quote bool) bool {
	if len(p) < IPv6Len {
		return false
	}
	h := (*[IPv6Len]byte)(p)
	total := IPv6Len + int(binary.BigEndian.Uint16(h[4:6]))
	if h[0]>>4 != 6 || (total > len(p) && !quote) {
		return false
	}
	l.L3Len = total
	l.Proto = h[6]
	l.Source = IPFrom16((*[16]byte)(h[8:24]))
	if isExtension(h[6]) {
		walkExtensions(p[:min(total, len(p))], l)
		return true
	}
	if total > IPv6Len && h[6] != ProtoNone {
		l.L4 = l.L3 + IPv6Len
	}
	return true
}

// isExtension reports whether a Next Header value is an IPv6 extension header (RFC 8200 section 4) or the
// Authentication Header (RFC 4302).
func isExtension(next uint8) bool {
	switch next {
	case ProtoHopByHop, ProtoRouting, ProtoFragment, ProtoAH, ProtoDestOpts:
		return true
	}
	return false
}

// walkExtensions follows the extension headers of the IPv6 packet p, and sets L4, Proto and the fragment
// fields of l.
func walkExtensions(p []byte, l *Layout) {
	next, at := p[6], IPv6Len
	for range maxExtensions {
		if !isExtension(next) {
			l.Proto = next
			if next != ProtoNone && at < len(p) {
				l.L4 = l.L3 + at
			}
			// The first fragment of an IPv6 packet must hold all headers, including the transport header (RFC
			// 7112).
			l.ChainBroken = next != ProtoNone && at >= len(p)
			return
		}
		h := p[at:]
		if len(h) < 8 {
			l.ChainBroken = true
			l.Proto = next
			return
		}
		size := extensionLen(next, h)
		if next == ProtoFragment {
			// Every packet with an IPv6 Fragment header counts as a fragment, so picot never changes its
			// checksum. That includes an atomic fragment (RFC 6946), which has neither an offset nor the More
			// Fragments flag.
			l.Fragment = true
			l.FirstFragment = binary.BigEndian.Uint16(h[2:4])&0xfff8 == 0
			if !l.FirstFragment {
				l.Proto = h[0]
				return
			}
		}
		if size > len(h) {
			l.ChainBroken = true
			l.Proto = next
			return
		}
		next, at = h[0], at+size
	}
	l.ChainBroken = true
	l.Proto = next
}

// HasSegmentsLeft reports whether the IPv6 packet p has a Routing header that names further destinations (RFC 8200
// section 4.4). It reads the headers that [Parse] reads.
func HasSegmentsLeft(p []byte) bool {
	for next, h := p[6], p[IPv6Len:]; isExtension(next) && len(h) >= 8; {
		if next == ProtoRouting && h[3] != 0 {
			return true
		}
		if next == ProtoFragment && binary.BigEndian.Uint16(h[2:4])&0xfff8 != 0 {
			break
		}
		next, h = h[0], h[min(extensionLen(next, h), len(h)):]
	}
	return false
}

// extensionLen returns the length in bytes of the extension header h, which has the given type.
func extensionLen(kind uint8, h []byte) int {
	switch kind {
	case ProtoFragment:
		return 8
	case ProtoAH:
		return 8 + int(h[1])*4
	}
	return 8 + int(h[1])*8
}
