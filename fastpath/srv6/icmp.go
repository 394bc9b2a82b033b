// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// minMTU is the minimum MTU of IPv6 (RFC 8200 section 5), which is also the maximum length of an ICMPv6 error
// (RFC 4443 section 2.4 c).
const minMTU = 1280

// These are the ICMPv6 codes that [ParameterProblem] sends.
const (
	// CodeErroneousHeader reports an erroneous header field (RFC 4443 section 3.4). picot sends it if a
	// Routing header's Segments Left is not 0 (RFC 8986 section 4.11).
	CodeErroneousHeader = 0
	// CodeOption reports an unrecognised IPv6 option (RFC 8200 section 4.2).
	CodeOption = 2
	// CodeUpperLayer reports a payload type that the SID does not accept ("SR Upper-layer Header Error", RFC
	// 8986 section 4.1.1).
	CodeUpperLayer = 4
)

// upperLayer returns the protocol and offset of the header that follows the outer extension headers, and the
// offset of the packet's end. It returns false if the frame is not IPv6 or a header is truncated.
func upperLayer(frame []byte) (next byte, at, end int, ok bool) {
	if len(frame) < BaseOverhead {
		return 0, 0, 0, false
	}
	ip := packet.IPv6(frame[packet.EthernetLen:])
	if binary.BigEndian.Uint16(frame[12:]) != packet.EtherTypeIPv6 || !ip.Valid() {
		return 0, 0, 0, false
	}
	end = BaseOverhead + ip.PayloadLen()
	c := walkChain(ip[:packet.IPv6Len+ip.PayloadLen()])
	return c.next, packet.EthernetLen + c.at, end, c.reason != HeaderCut
}

// answerable reports whether this node may reply to the frame: both MACs must be unicast, and the source IP
// address must identify a single node (RFC 4443 section 2.4 e).
func answerable(frame []byte) bool {
	eth := packet.Ethernet(frame)
	src := packet.IPv6(frame[packet.EthernetLen:]).Source()
	return !eth.Destination().IsGroup() && !eth.Source().IsGroup() && !src.IsUnspecified() && !src.IsMulticast()
}

// writeReplyHeaders rewrites the frame's Ethernet and IPv6 headers for an ICMPv6 reply, swapping source and
// destination (RFC 4443 section 2.2 a).
func writeReplyHeaders(frame []byte, payload int) {
	eth := packet.Ethernet(frame)
	ip := packet.IPv6(frame[packet.EthernetLen:])
	src, dst := eth.Source(), eth.Destination()
	eth.SetSource(dst)
	eth.SetDestination(src)
	from, to := ip.Source(), ip.Destination()
	ip.SetVersion(0, 0)
	ip.SetPayloadLen(payload)
	ip.SetNextHeader(packet.ProtoICMPv6)
	ip.SetHopLimit(hopLimit)
	ip.SetSource(to)
	ip.SetDestination(from)
}

// EchoReply rewrites an ICMPv6 echo request to a SID into its reply (RFC 9259 section 3, RFC 4443 section
// 4.2), and returns the reply's length. The reply has no SRH. EchoReply returns false and leaves the frame
// unchanged if the frame is not a valid echo request or its sender must not be answered.
func EchoReply(frame []byte) (n int, ok bool) {
	next, at, end, ok := upperLayer(frame)
	if !ok || next != packet.ProtoICMPv6 || end-at < 8 || !answerable(frame) {
		return 0, false
	}
	m := packet.ICMPv6(frame[at:end])
	if m.Type() != packet.ICMPv6Echo || m.Code() != 0 || icmpSum(frame, m) != 0xffff {
		return 0, false
	}
	size := copy(frame[BaseOverhead:], m)
	writeReplyHeaders(frame, size)
	m = packet.ICMPv6(frame[BaseOverhead : BaseOverhead+size])
	m.SetType(packet.ICMPv6EchoReply, 0)
	if echoBegins(m, echoQuestion) {
		copy(m[icmpHeader:], echoYes)
	}
	m.SetChecksum(0)
	m.SetChecksum(^icmpSum(frame, m))
	return BaseOverhead + size, true
}

// icmpSum returns the folded checksum of the ICMPv6 message m and the frame's pseudo-header.
func icmpSum(frame []byte, m []byte) uint16 {
	ip := packet.IPv6(frame[packet.EthernetLen:])
	pseudo := packet.PseudoHeader6(ip.Source(), ip.Destination(), packet.ProtoICMPv6, len(m))
	return packet.Fold(packet.Add(pseudo, packet.Sum(m)))
}

// ParameterProblem rewrites a frame that is addressed to a SID of this node into an ICMPv6 Parameter Problem
// (RFC 4443 section 3.4), and returns the new length. pointer is the offset of the error, as in
// [Outer.Pointer]. The message uses at most room bytes from the start of the frame.
//
// ParameterProblem returns false and leaves the frame unchanged if the frame is an ICMPv6 error or Redirect,
// if its sender must not be answered, if its destination is outside self, or if room is too small.
func ParameterProblem(frame []byte, code byte, pointer uint32, self Locator, room int) (n int, ok bool) {
	const header = packet.IPv6Len + 8
	next, at, end, ok := upperLayer(frame)
	room = min(room, cap(frame), packet.EthernetLen+minMTU)
	if !ok || !answerable(frame) || room < packet.EthernetLen+header+packet.IPv6Len {
		return 0, false
	}
	ip := packet.IPv6(frame[packet.EthernetLen:])
	if !self.Contains(ip.Destination().Hi) {
		return 0, false
	}
	if next == packet.ProtoICMPv6 && (at >= end || frame[at] < 128 || frame[at] == packet.ICMPv6Redirect) {
		return 0, false
	}
	frame = frame[:max(room, len(frame))]
	quote := min(end-packet.EthernetLen, room-packet.EthernetLen-header)
	copy(frame[packet.EthernetLen+header:], frame[packet.EthernetLen:packet.EthernetLen+quote])
	writeReplyHeaders(frame, 8+quote)
	m := packet.ICMPv6(frame[BaseOverhead : BaseOverhead+8+quote])
	m.SetType(packet.ICMPv6ParamProblem, code)
	m.SetRest(pointer)
	m.SetChecksum(0)
	m.SetChecksum(^icmpSum(frame, m))
	return BaseOverhead + len(m), true
}
