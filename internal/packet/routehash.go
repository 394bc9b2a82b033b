// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// RouteHash returns the hash by which a route that spreads its flows assigns an IP packet to a next hop. It differs
// from [FlowHash]:
//
//   - It has no key, so it is the same on every node, and after a restart or a live migration.
//   - It is the same for both directions of a connection.
//   - An ICMP error has the hash of the packet that it quotes.
//
// It covers the addresses, and the ports if the packet shows them. A fragment other than the first does not, so
// the caller must keep the fragments of a packet together (see [FragmentKey]). l must describe an IP packet.
//
// Because the hash has no key, a tenant can choose its next hop by its source port.
func RouteHash(frame []byte, l *Layout) uint64 {
	var quoted Layout
	if quote, ok := Quote(frame, l, &quoted); ok {
		return hashEnds(quote, &quoted)
	}
	return hashEnds(frame[:l.End()], l)
}

// Quote returns the part of an IP packet that an ICMP error quotes, and stores its layout in "quoted". It returns
// false if the frame holds no ICMP error, or if the quote is unreadable. l must describe an IP packet.
func Quote(frame []byte, l, quoted *Layout) (quote []byte, ok bool) {
	frame = frame[:l.End()]
	if !isICMPError(frame, l) {
		return nil, false
	}
	quote = frame[l.L4+icmpLen:]
	*quoted = Layout{EtherType: l.EtherType}
	return quote, (l.IsIPv4() && parseIPv4(quote, quoted, true)) || (l.IsIPv6() && parseIPv6(quote, quoted, true))
}

// icmpLen is the length of the header of an ICMP or ICMPv6 error.
const icmpLen = 8

// isICMPError reports whether the frame holds an error of RFC 792 or RFC 4443 section 3.
func isICMPError(frame []byte, l *Layout) bool {
	if (l.Proto != ProtoICMP && l.Proto != ProtoICMPv6) || l.L4 == 0 || l.L4+icmpLen > len(frame) {
		return false
	}
	if l.Proto == ProtoICMPv6 {
		return ICMPv6(frame[l.L4:]).IsError()
	}
	t := frame[l.L4]
	return t == ICMPv4Unreachable || t == ICMPv4TimeExceeded || t == ICMPv4ParamProblem
}

// hashEnds adds the hashes of a packet's source and destination, so their order does not matter.
func hashEnds(frame []byte, l *Layout) uint64 {
	var ports uint64
	if hasPorts(l.Proto) && l.L4 != 0 && l.L4+4 <= len(frame) {
		ports = uint64(binary.BigEndian.Uint32(frame[l.L4:]))
	}
	return hashEnd(l.Source, ports>>16) + hashEnd(Destination(frame, l), ports&0xffff)
}

func hashEnd(ip IP, port uint64) uint64 { return Mix(ip.Hi^port^pi0, ip.Lo^pi2) }

// Destination returns the destination address of a frame that holds an IP packet.
func Destination(frame []byte, l *Layout) IP {
	if l.EtherType == EtherTypeIPv4 {
		return IPv4(frame[l.L3:]).Destination()
	}
	return IPv6(frame[l.L3:]).Destination()
}
