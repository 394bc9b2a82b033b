// SPDX-License-Identifier: Apache-2.0

package icmperr

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

const (
	// MinMTU4 and MinMTU6 are the smallest MTUs that an ICMP error may report (RFC 791 section 3.2, RFC 8200
	// section 5). IPv6 hosts ignore a Packet Too Big with a smaller MTU.
	MinMTU4 = 68
	MinMTU6 = 1280

	maxError4 = 576  // the maximum length of an ICMPv4 error with its IP header (RFC 1812 section 4.3.2.3)
	maxError6 = 1280 // the maximum length of an ICMPv6 error with its IP header (RFC 4443 section 2.4 c)
	icmpLen   = 8
	hopLimit  = 64
)

// Source holds the MAC and IP address from which an ICMP error is sent. picot uses the addresses of the
// network's gateway if it can. Otherwise it uses the destination addresses of the frame that caused the
// error.
type Source struct {
	MAC packet.MAC
	IP  packet.IP // must have the same IP version as the frame that caused the ICMP error
}

// The following functions replace the frame in chunk[:n], whose layout is l, with an ICMP error about it, and
// return the new length. They use at most l.L3 + 1280 bytes of chunk's capacity. They return 0 and leave the
// frame unchanged if Allowed forbids an error, if src.IP has the wrong IP version, or if the error does not
// fit into chunk.
//
// The error quotes the IP packet exactly as it was received, even if the sender left its checksum incomplete.

// PacketTooBig writes an ICMPv6 Packet Too Big that reports mtu as the maximum length of the inner packet. It
// returns 0 if mtu is below MinMTU6.
func PacketTooBig(chunk []byte, n int, l *packet.Layout, src Source, mtu int) int {
	if !l.IsIPv6() || mtu < MinMTU6 || uint64(mtu) > 0xffffffff {
		return 0
	}
	return write(chunk, n, l, src, 2, 0, uint32(mtu))
}

// FragNeeded writes an ICMPv4 Fragmentation Needed that reports mtu as the maximum length of the inner
// packet. It also does so for a packet without the DF flag, which picot could not fragment. It returns 0
// if mtu is below MinMTU4 or above 65535.
func FragNeeded(chunk []byte, n int, l *packet.Layout, src Source, mtu int) int {
	if !l.IsIPv4() || mtu < MinMTU4 || mtu > 0xffff {
		return 0
	}
	return write(chunk, n, l, src, 3, 4, uint32(mtu))
}

// TooBig calls FragNeeded for an IPv4 frame and PacketTooBig for an IPv6 frame.
func TooBig(chunk []byte, n int, l *packet.Layout, src Source, mtu int) int {
	if l.IsIPv4() {
		return FragNeeded(chunk, n, l, src, mtu)
	}
	return PacketTooBig(chunk, n, l, src, mtu)
}

// TimeExceeded writes the ICMP error for a packet whose TTL or hop limit expired in transit.
func TimeExceeded(chunk []byte, n int, l *packet.Layout, src Source) int {
	if l.IsIPv4() {
		return write(chunk, n, l, src, 11, 0, 0)
	}
	return write(chunk, n, l, src, 3, 0, 0)
}

// HostUnreachable writes the ICMP error for a packet whose destination address is unknown.
func HostUnreachable(chunk []byte, n int, l *packet.Layout, src Source) int {
	if l.IsIPv4() {
		return write(chunk, n, l, src, 3, 1, 0)
	}
	return write(chunk, n, l, src, 1, 3, 0)
}

// NetUnreachable writes the ICMP error for a packet whose destination has no route (RFC 1812 section 5.2.7.1,
// RFC 4443 section 3.1).
func NetUnreachable(chunk []byte, n int, l *packet.Layout, src Source) int {
	if l.IsIPv4() {
		return write(chunk, n, l, src, 3, 0, 0)
	}
	return write(chunk, n, l, src, 1, 0, 0)
}

// BeyondScope writes the ICMPv6 error for a packet from a link-local source to another link (RFC 4443 section
// 3.1). It returns 0 for IPv4, which has no such error.
func BeyondScope(chunk []byte, n int, l *packet.Layout, src Source) int {
	if l.IsIPv4() {
		return 0
	}
	return write(chunk, n, l, src, 1, 2, 0)
}

// write replaces the frame with an ICMP error of the given type and code. rest is the second 32-bit word of
// the ICMP header.
func write(chunk []byte, n int, l *packet.Layout, src Source, icmpType, code byte, rest uint32) int {
	if n > cap(chunk) {
		return 0
	}
	chunk = chunk[:cap(chunk)]
	if !Allowed(chunk[:n], l) || src.IP.Is4() != l.IsIPv4() {
		return 0
	}
	header := packet.IPv6Len
	limit := maxError6
	least := packet.IPv6Len + 8
	if l.IsIPv4() {
		header, limit = packet.IPv4MinLen, maxError4
		// An ICMPv4 error must quote at least the original IP header and 8 bytes of its payload (RFC 792).
		least = l.L4 - l.L3 + 8
	}
	start := header + icmpLen
	quote := min(n-l.L3, l.L3Len, limit-start, len(chunk)-l.L3-start)
	if quote < min(least, l.L3Len) {
		return 0
	}
	ip := chunk[l.L3 : l.L3+start+quote]
	dst := ip6At(ip[8:])
	if l.IsIPv4() {
		dst = packet.IPFrom4(binary.BigEndian.Uint32(ip[12:]))
	}
	copy(ip[start:], ip[:quote])
	icmp := ip[header:]
	binary.BigEndian.PutUint64(icmp, uint64(icmpType)<<56|uint64(code)<<48|uint64(rest))
	sum := packet.Sum(icmp)
	if l.IsIPv4() {
		putIPv4(ip, src.IP.V4(), dst.V4())
	} else {
		putIPv6(ip, src.IP, dst)
		sum = packet.Add(sum, packet.PseudoHeader6(src.IP, dst, packet.ProtoICMPv6, len(icmp)))
	}
	binary.BigEndian.PutUint16(icmp[2:], ^packet.Fold(sum))
	copy(chunk[0:6], chunk[6:12])
	copy(chunk[6:12], src.MAC[:])
	return l.L3 + len(ip)
}

// putIPv4 writes the IPv4 header of an ICMP error into ip. It uses the precedence that RFC 1812 section
// 4.3.2.5 requires. It sets DF and the ID 0, because the error is never fragmented (RFC 6864 section 4.1).
func putIPv4(ip []byte, src, dst uint32) {
	const internetworkControl = 6 << 5
	binary.BigEndian.PutUint64(ip, 0x45<<56|internetworkControl<<48|uint64(len(ip))<<32|0x4000)
	binary.BigEndian.PutUint32(ip[8:], hopLimit<<24|packet.ProtoICMP<<16)
	binary.BigEndian.PutUint32(ip[12:], src)
	binary.BigEndian.PutUint32(ip[16:], dst)
	binary.BigEndian.PutUint16(ip[10:], ^packet.Fold(packet.Sum(ip[:packet.IPv4MinLen])))
}

// putIPv6 writes the IPv6 header of an ICMPv6 error into ip, with traffic class and flow label 0.
func putIPv6(ip []byte, src, dst packet.IP) {
	payload := uint64(len(ip) - packet.IPv6Len)
	binary.BigEndian.PutUint64(ip, 6<<60|payload<<16|packet.ProtoICMPv6<<8|hopLimit)
	src.Put((*[16]byte)(ip[8:]))
	dst.Put((*[16]byte)(ip[24:]))
}
