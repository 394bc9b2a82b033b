// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// Fragment holds the header fields that place an IP fragment in its datagram (RFC 791 section 3.2, RFC 8200 section 4.5).
type Fragment struct {
	ID     uint32 // the Identification field
	Offset int    // the position of the fragment's data in the datagram, in bytes
	Len    int    // the length of that data
	More   bool   // false for the last fragment
}

// FragmentOf reads the fields of a fragment. l.Fragment must be true, and l.ChainBroken false.
func FragmentOf(frame []byte, l *Layout) Fragment {
	if l.IsIPv4() {
		ip := IPv4(frame[l.L3:])
		field := binary.BigEndian.Uint16(ip[6:])
		return Fragment{ID: uint32(ip.ID()), Offset: int(field&0x1fff) * 8, Len: l.L3Len - ip.HeaderLen(), More: field&0x2000 != 0}
	}
	next, at := IPv6(frame[l.L3:]).NextHeader(), l.L3+IPv6Len
	for next != ProtoFragment {
		next, at = frame[at], at+extensionLen(next, frame[at:])
	}
	field := binary.BigEndian.Uint16(frame[at+2:])
	return Fragment{ID: binary.BigEndian.Uint32(frame[at+4:]), Offset: int(field &^ 7), Len: l.End() - at - 8, More: field&1 != 0}
}

// FragmentKey returns a hash of the addresses and the Identification field, which all fragments of one packet
// share. l.Fragment must be true, and l.ChainBroken false.
func FragmentKey(frame []byte, l *Layout) uint64 {
	return (hashEnd(l.Source, 0) + hashEnd(Destination(frame, l), 1)) ^ uint64(FragmentOf(frame, l).ID)
}

// MayBeFragment returns false for most frames that hold no IP fragment, and true for all that do. It is inlined, and
// reads only two fields.
func MayBeFragment(frame []byte) bool {
	if len(frame) < plain4 {
		return false
	}
	if frame[12] == EtherTypeIPv4>>8 { // or ARP
		return frame[20]&0x3f|frame[21] != 0
	}
	return frame[12] != EtherTypeIPv6>>8 || (frame[20] != ProtoTCP && frame[20] != ProtoUDP)
}

// ParseFragment is like [Parse], but returns true only for an IP fragment whose headers can be read. It needs only the
// beginning of the frame, up to the first byte after the IP headers, so the offsets in l may lie beyond head.
func ParseFragment(head []byte, l *Layout) bool {
	return parseFrame(head, l, true) && l.Fragment && !l.ChainBroken
}
