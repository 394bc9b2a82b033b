// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"
	"hash/crc32"
)

// Checksum is the result of [CompleteChecksum].
type Checksum uint8

const (
	// ChecksumNotNeeded means that the frame's checksum was already complete, or that the frame is not TCP,
	// UDP or SCTP.
	ChecksumNotNeeded Checksum = iota
	// ChecksumCompleted means that the sender had left the checksum unfinished, and that CompleteChecksum has
	// finished it.
	ChecksumCompleted
	// ChecksumSkipped means that CompleteChecksum left the frame unchanged, because it is an IP fragment or
	// its transport header is truncated.
	ChecksumSkipped
)

// castagnoli is the CRC32c table for SCTP checksums. It is read-only.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CompleteChecksum finishes a transport checksum that the sending stack left to its device (CHECKSUM_PARTIAL,
// Linux Documentation/networking/checksum-offloads.rst). A partial TCP or UDP checksum is the folded,
// uncomplemented sum of the pseudo-header, and a partial SCTP checksum is zero. Recognizing a partial
// checksum costs one pseudo-header sum.
//
// A complete checksum that happens to look partial is recomputed to the same value, which is harmless. A UDP
// checksum of 0 means "no checksum" (RFC 768) and stays; a computed 0 is stored as 0xffff. Fragments are
// never changed, because their checksum covers bytes in other frames. A checksum inside a tunnel of the
// sender is finished too; see completeInner.
//
// The value must decide, because AF_XDP does not mark a partial checksum, and XDP cannot read the checksum's place,
// which is in the skb. Leaving the checksum to the sending device (XDP_TXMD_FLAGS_CHECKSUM) would save too little to
// justify a second code path.
func CompleteChecksum(frame []byte, l *Layout) Checksum {
	if !l.Plain {
		// If the frame is a tunnel packet, finish the checksum of the inner packet first, because the outer
		// checksum covers the inner one.
		inner := completeInner(frame, l)
		if c := complete(frame, l); c != ChecksumNotNeeded {
			return c
		}
		return inner
	}
	// This is the fast path for ordinary TCP and UDP frames. It reads only the pseudo-header and the checksum
	// field, which is enough to see that a checksum is already complete, as nearly all are.
	var sum uint64
	if l.L4 == plain4 {
		a := binary.BigEndian.Uint64(frame[plain4-8 : plain4])
		sum = a>>32 + a&0xffffffff + uint64(l.L3Len-IPv4MinLen) + uint64(l.Proto)
	} else {
		h := (*[IPv6Len]byte)(frame[EthernetLen:])
		sum = PseudoHeader6(IPFrom16((*[16]byte)(h[8:24])), IPFrom16((*[16]byte)(h[24:40])), l.Proto, l.L3Len-IPv6Len)
	}
	inner := ChecksumNotNeeded
	if l.Proto == ProtoUDP && mayBeTunnel(frame, l.L4) {
		inner = completeInner(frame, l)
	}
	if checksumField(frame, l) != Fold(sum) {
		return inner
	}
	return complete(frame, l)
}

func complete(frame []byte, l *Layout) Checksum {
	if (l.Proto != ProtoTCP && l.Proto != ProtoUDP && l.Proto != ProtoSCTP) || l.L3Len == 0 {
		return ChecksumNotNeeded
	}
	end := l.L3 + l.L3Len
	if l.Fragment || l.L4 == 0 || l.L4 > end || end > len(frame) {
		return ChecksumSkipped
	}
	t := frame[l.L4:end]
	switch l.Proto {
	case ProtoTCP:
		if len(t) < 20 {
			return ChecksumSkipped
		}
		pseudo, ok := PseudoHeader(frame, l, len(t))
		if !ok {
			return ChecksumSkipped
		}
		if binary.BigEndian.Uint16(t[16:18]) != Fold(pseudo) {
			return ChecksumNotNeeded
		}
		binary.BigEndian.PutUint16(t[16:18], ^Fold(Sum(t)))
		return ChecksumCompleted
	case ProtoUDP:
		return completeUDP(frame, l, t)
	}
	return completeSCTP(t)
}

func completeUDP(frame []byte, l *Layout, t []byte) Checksum {
	if len(t) < 8 {
		return ChecksumSkipped
	}
	field := binary.BigEndian.Uint16(t[6:8])
	length := int(binary.BigEndian.Uint16(t[4:6]))
	if field == 0 {
		return ChecksumNotNeeded
	}
	if length < 8 || length > len(t) {
		return ChecksumSkipped
	}
	pseudo, ok := PseudoHeader(frame, l, length)
	if !ok {
		return ChecksumSkipped
	}
	if field != Fold(pseudo) {
		return ChecksumNotNeeded
	}
	sum := ^Fold(Sum(t[:length]))
	if sum == 0 {
		sum = 0xffff
	}
	binary.BigEndian.PutUint16(t[6:8], sum)
	return ChecksumCompleted
}

// completeSCTP computes the CRC32c of an SCTP packet whose checksum is zero, and stores it with the least
// significant byte first (RFC 9260 section 6.8 and appendix A).
func completeSCTP(t []byte) Checksum {
	if len(t) < 12 {
		return ChecksumSkipped
	}
	if binary.LittleEndian.Uint32(t[8:12]) != 0 {
		return ChecksumNotNeeded
	}
	binary.LittleEndian.PutUint32(t[8:12], crc32.Checksum(t, castagnoli))
	return ChecksumCompleted
}

// PseudoHeader returns the unfolded sum of the packet's pseudo-header, for length bytes of transport header
// and data. It returns false if the packet's final destination is unknown.
func PseudoHeader(frame []byte, l *Layout, length int) (uint64, bool) {
	p := frame[l.L3:]
	if l.EtherType == EtherTypeIPv4 {
		if len(p) < IPv4MinLen {
			return 0, false
		}
		h := (*[IPv4MinLen]byte)(p)
		return PseudoHeader4(binary.BigEndian.Uint32(h[12:16]), binary.BigEndian.Uint32(h[16:20]), l.Proto, length), true
	}
	if len(p) < IPv6Len {
		return 0, false
	}
	h := (*[IPv6Len]byte)(p)
	src := IPFrom16((*[16]byte)(h[8:24]))
	dst := IPFrom16((*[16]byte)(h[24:40]))
	if l.L4 != l.L3+IPv6Len {
		var ok bool
		dst, ok = finalDestination(p[:l.L4-l.L3], dst)
		if !ok {
			return 0, false
		}
	}
	return PseudoHeader6(src, dst, l.Proto, length), true
}

// finalDestination returns the destination address for the pseudo-header. It differs from dst if a Routing
// header has segments left (RFC 8200 section 8.1). p holds the IPv6 header and all extension headers, which
// Parse has checked.
func finalDestination(p []byte, dst IP) (IP, bool) {
	next, at := p[6], IPv6Len
	for at+8 <= len(p) {
		h := p[at:]
		size := 8 + int(h[1])*8
		if next == ProtoAH {
			size = 8 + int(h[1])*4
		}
		if size > len(h) {
			return IP{}, false
		}
		if next == ProtoRouting && h[3] != 0 {
			if size < 24 {
				return IP{}, false
			}
			switch h[2] {
			// A Segment Routing header (routing type 4) lists the final destination first (RFC 8754 section
			// 2).
			case 4:
				return IPFrom16((*[16]byte)(h[8:24])), true
			// Routing headers of types 0 and 2 list the final destination last (RFC 2460 section 4.4, RFC
			// 6275 section 6.4).
			case 0, 2:
				return IPFrom16((*[16]byte)(h[size-16 : size])), true
			}
			return IP{}, false
		}
		next, at = h[0], at+size
	}
	return dst, true
}
