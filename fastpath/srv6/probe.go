// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// A probe is an Ethernet frame in network 0, with the same outer headers as a workload's frame. No port
// belongs to network 0, so workloads can neither send nor receive probes. docs/reference/wire.md specifies it, and
// the queries and notices that share its header.
const (
	probeMAC       = "\x02\x00\x00\x00\x00\x00"
	probeEtherType = 0x88b5 // the EtherType "Local Experimental 1" of IEEE 802
	probeLen       = packet.EthernetLen + 5
)

// These are the types of the messages in network 0. The first two equal the types of an ICMPv6 echo request and reply,
// so that [EchoAnswer.Type] serves both.
const (
	typeProbe  = 128
	typeReply  = 129
	typeNotice = 130
)

const icmpHeader = 8

// An agent uses an ICMPv6 echo request to find out whether another node supports picot's probes. The
// request's payload begins with echoQuestion. A node that supports probes replaces that text with echoYes in
// its reply. Other SRv6 implementations, such as that of Linux, return the payload unchanged.
//
// RFC 4443 wants the payload unchanged. But if only echo requests are answered, either a firewall drops next header
// 143, or the other node does not run picot. The changed payload distinguishes these two cases.
const echoQuestion, echoYes = "picot probes?", "picot probes!"

// ProbeLen returns the minimum length of a frame for [Encap.Probe].
func (e *Encap) ProbeLen() int { return e.overhead + probeLen }

// Probe fills b with a probe that takes the same path to the node as inner flows with this hash. len(b) must
// be at least ProbeLen.
func (e *Encap) Probe(b []byte, hash uint64, token uint32) {
	clear(b)
	e.Push(b, len(b)-e.overhead, 0, 0, hash, 0)
	putProbe(b[e.overhead:], typeProbe, token)
}

func putProbe(inner []byte, kind byte, token uint32) {
	copy(inner, probeMAC)
	copy(inner[6:], probeMAC)
	binary.BigEndian.PutUint16(inner[12:], probeEtherType)
	inner[packet.EthernetLen] = kind
	binary.BigEndian.PutUint32(inner[packet.EthernetLen+1:], token)
}

// readProbe returns the type and token of a probe, a probe's answer or a notice, or false if inner is none of these.
func readProbe(inner []byte) (kind byte, token uint32, ok bool) {
	if len(inner) < probeLen || binary.BigEndian.Uint16(inner[12:]) != probeEtherType {
		return 0, 0, false
	}
	kind = inner[packet.EthernetLen]
	known := kind == typeProbe || kind == typeReply || kind == typeNotice
	return kind, binary.BigEndian.Uint32(inner[packet.EthernetLen+1:]), known
}

// ParseProbe parses a frame that [Decap] accepted with the outer headers o. It returns false unless the frame
// is a probe (Type is packet.ICMPv6Echo), the answer to a probe (packet.ICMPv6EchoReply) or a notice.
func ParseProbe(frame []byte, o *Outer) (a EchoAnswer, ok bool) {
	if o.Network != 0 {
		return a, false
	}
	a.Type, a.Token, ok = readProbe(frame[o.Inner:o.End])
	a.From = packet.IPv6(frame[packet.EthernetLen:]).Source()
	return a, ok
}

// ProbeReply rewrites a probe that [ParseProbe] accepted into its answer, and returns the answer's length.
// The answer's outer addresses have the same form as those of a workload's frame.
//
// The answer is short and goes back to the neighbour that delivered the probe. So this node's MTU and next
// hops cannot cause its loss, and the probing node can blame a missing answer on its own MTU or next hop.
func ProbeReply(frame []byte, o *Outer, token uint32) (n int, ok bool) {
	if !answerable(frame) {
		return 0, false
	}
	ip := packet.IPv6(frame[packet.EthernetLen:])
	from, to := ip.Source(), ip.Destination()
	writeReplyHeaders(frame, probeLen)
	ip.SetVersion(0, o.FlowLabel)
	ip.SetNextHeader(packet.ProtoEthernet)
	ip.SetSource(packet.IP{Hi: to.Hi, Lo: from.Lo & 0xffff})
	ip.SetDestination(packet.IP{Hi: from.Hi, Lo: sidLow(o.Function, 0, 0)})
	putProbe(frame[BaseOverhead:], typeReply, token)
	return BaseOverhead + probeLen, true
}

// EchoLen returns the minimum length of a frame for [Encap.EchoRequest].
func (e *Encap) EchoLen() int { return e.overhead + icmpHeader + len(echoQuestion) }

// EchoRequest fills b with an ICMPv6 echo request (RFC 4443 section 4.1) to the node's SID, which takes the
// same path as inner flows with this hash. The token forms the identifier and sequence number. len(b) must be
// at least EchoLen.
func (e *Encap) EchoRequest(b []byte, hash uint64, token uint32) {
	clear(b)
	e.Push(b, len(b)-e.overhead, 0, 0, hash, 0)
	ip := packet.IPv6(b[packet.EthernetLen:])
	m := packet.ICMPv6(b[e.overhead:])
	to := ip.Destination()
	if e.srh == nil {
		ip.SetNextHeader(packet.ProtoICMPv6)
	} else {
		srh := packet.SRH(b[BaseOverhead:])
		// With an SRH, the ICMPv6 checksum is computed with the last SID as the destination address (RFC 8200
		// section 8.1).
		srh[0], to = packet.ProtoICMPv6, srh.Segment(0)
	}
	m.SetType(packet.ICMPv6Echo, 0)
	m.SetRest(token)
	copy(m[icmpHeader:], echoQuestion)
	m.SetChecksum(^packet.Fold(packet.Add(packet.PseudoHeader6(ip.Source(), to, packet.ProtoICMPv6, len(m)), packet.Sum(m))))
}

// echoBegins reports whether the payload of an echo message begins with s.
func echoBegins(m packet.ICMPv6, s string) bool {
	return len(m) >= icmpHeader+len(s) && string(m[icmpHeader:icmpHeader+len(s)]) == s
}

// EchoAnswer is the reply to a probe or an echo request, or an ICMPv6 error about one. Anyone can forge an
// answer, so trust it only if its token matches a request.
//
// An EchoAnswer whose Type is packet.ICMPv6Echo is not an answer. It describes a probe that another node sent
// to this one.
type EchoAnswer struct {
	Token      uint32
	Type, Code byte
	EchoOnly   bool      // true if the replying node answers only ICMPv6 echo requests, not SRv6 probes
	MTU        uint32    // the MTU that a router reported, if the answer is a Packet Too Big
	From       packet.IP // the address of the node that replied, or of the router that sent the error
	To         packet.IP // in an error, the final destination of the quoted packet
}

// ParseEchoAnswer parses a frame that is addressed to a SID of this node. It returns false unless the frame
// is an echo reply, an ICMPv6 error that quotes a probe or an echo request, or a Packet Too Big. If the latter
// quotes another packet, its token is 0.
func ParseEchoAnswer(frame []byte) (a EchoAnswer, ok bool) {
	next, at, end, ok := upperLayer(frame)
	if !ok || next != packet.ProtoICMPv6 || end-at < icmpHeader {
		return a, false
	}
	m := packet.ICMPv6(frame[at:end])
	if (!m.IsError() && m.Type() != packet.ICMPv6EchoReply) || icmpSum(frame, m) != 0xffff {
		return a, false
	}
	a = EchoAnswer{Token: m.Rest(), Type: m.Type(), Code: m.Code(), From: packet.IPv6(frame[packet.EthernetLen:]).Source()}
	if !m.IsError() {
		a.EchoOnly = !echoBegins(m, echoYes)
		return a, true
	}
	// Check the quoted IPv6 header by hand. An ICMPv6 error may quote only the start of a packet, which
	// IPv6.Valid would reject as truncated.
	quote := packet.IPv6(m[icmpHeader:])
	if len(quote) < packet.IPv6Len || quote[0]>>4 != 6 {
		return a, false
	}
	a.Token = 0
	a.MTU = m.Rest()
	a.To = quote.Destination()
	if srh := packet.SRH(quote[packet.IPv6Len:]); quote.NextHeader() == packet.ProtoRouting && srh.Valid() {
		a.To = srh.Segment(0)
	}
	token, ok := quotedToken(quote, a.To)
	if ok {
		a.Token = token
	}
	return a, ok || a.Type == packet.ICMPv6PacketTooBig
}

// quotedToken returns the token of the probe or echo request to the SID final that an ICMPv6 error quotes.
func quotedToken(quote packet.IPv6, final packet.IP) (token uint32, ok bool) {
	c := walkChain(quote)
	rest := quote[c.at:]
	if c.next == packet.ProtoICMPv6 && len(rest) >= icmpHeader {
		return packet.ICMPv6(rest).Rest(), packet.ICMPv6(rest).Type() == packet.ICMPv6Echo
	}
	// The ICMPv6 error quotes the packet that caused it. Accept that packet as a probe only if its SID has
	// network ID 0. A workload can imitate a probe's inner frame, but cannot send with that network ID.
	if c.next != packet.ProtoEthernet || final.Lo>>24&MaxNetwork != 0 {
		return 0, false
	}
	kind, token, ok := readProbe(rest)
	return token, ok && kind == typeProbe
}
