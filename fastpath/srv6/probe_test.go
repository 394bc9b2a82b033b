// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/internal/packet"
)

// errorAbout returns the ICMPv6 error that a router would send about a frame.
func errorAbout(frame []byte, kind, code byte, rest uint32, quoted int) []byte {
	quote := frame[packet.EthernetLen:min(len(frame), packet.EthernetLen+quoted)]
	b := make([]byte, BaseOverhead+icmpHeader+len(quote))
	copy(b, frame[:packet.EthernetLen])
	ip := packet.IPv6(b[packet.EthernetLen:])
	m := packet.ICMPv6(b[BaseOverhead:])
	ip.SetVersion(0, 0)
	ip.SetPayloadLen(len(m))
	ip.SetNextHeader(packet.ProtoICMPv6)
	ip.SetSource(packet.IPFromAddr(netip.MustParseAddr("2001:db8:ff::1")))
	ip.SetDestination(packet.IPv6(frame[packet.EthernetLen:]).Source())
	copy(m[icmpHeader:], quote)
	m.SetType(kind, code)
	m.SetRest(rest)
	m.SetChecksum(^icmpSum(b, m))
	return b
}

// A peer answers an echo request of any length that fits, with or without intermediate SIDs. The reply contains the
// token that identifies the request. A router's ICMP error about the request also contains that token.
func TestEchoRequestIsAnswered(t *testing.T) {
	const token = 0xdeadbeef
	self := locator(t, "2001:db8:0:1::/64")
	peer := locator(t, "2001:db8:0:2::/64")
	for name, via := range map[string][]netip.Addr{"direct": nil, "via": {netip.MustParseAddr("2001:db8:0:9::1")}} {
		e, err := NewEncap(EncapConfig{SrcMAC: uplinkMAC, DstMAC: nextHopMAC, Source: self, Dest: peer, Function: DefaultFunction, Via: via})
		if err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{e.EchoLen(), e.EchoLen() + 1, 1514, 9014} {
			b := make([]byte, size)
			e.EchoRequest(b, 0x1234_5678_9abc_def0, token)
			if b[packet.EthernetLen] != 0x60 || b[packet.EthernetLen+1]&0xf0 != 0 {
				t.Errorf("%s: traffic class in %x", name, b[packet.EthernetLen:][:4])
			}

			for kind, quoted := range map[byte]int{packet.ICMPv6Unreachable: 1232, packet.ICMPv6PacketTooBig: e.overhead - 14 + icmpHeader} {
				a, ok := ParseEchoAnswer(errorAbout(b, kind, 1, 1400, quoted))
				rightHeader := a.Type == kind && a.Code == 1 && a.MTU == 1400
				if !ok || a.Token != token || !rightHeader || a.From.String() != "2001:db8:ff::1" {
					t.Errorf("%s, %d bytes: ICMP error type %d was parsed wrongly: %+v, %t", name, size, kind, a, ok)
				}
			}
			if _, ok := ParseEchoAnswer(errorAbout(b, packet.ICMPv6Unreachable, 0, 0, e.overhead-14+icmpHeader-1)); ok {
				t.Errorf("%s: accepted an error that quotes no token", name)
			}
			if _, ok := ParseEchoAnswer(errorAbout(b, packet.ICMPv6Unreachable, 0, 0, packet.IPv6Len-1)); ok {
				t.Errorf("%s: accepted an error that quotes less than a header", name)
			}
			four := bytes.Clone(b)
			four[packet.EthernetLen] = 0x45
			if _, ok := ParseEchoAnswer(errorAbout(four, packet.ICMPv6Unreachable, 0, 0, e.overhead-14+icmpHeader)); ok {
				t.Errorf("%s: accepted an error about an IPv4 packet", name)
			}

			if via != nil { // rewrite the packet as the last intermediate SID would
				srh := packet.SRH(b[BaseOverhead:])
				srh.SetSegmentsLeft(0)
				packet.IPv6(b[packet.EthernetLen:]).SetDestination(srh.Segment(0))
			}
			var o Outer
			if r := Decap(b, peer, DefaultFunction, &o); r != ICMP {
				t.Fatalf("%s, %d bytes: the peer's Decap returned %v, want ICMP", name, size, r)
			}
			if _, ok := ParseEchoAnswer(b); ok {
				t.Errorf("%s: a request was taken for an answer", name)
			}
			n, ok := EchoReply(b)
			if !ok || n != size-(e.overhead-BaseOverhead) {
				t.Fatalf("%s, %d bytes: reply of %d bytes, %t", name, size, n, ok)
			}
			reply := b[:n]
			if r := Decap(reply, self, DefaultFunction, &o); r != ICMP {
				t.Errorf("%s: Decap of the reply returned %v, want ICMP", name, r)
			}
			if a, ok := ParseEchoAnswer(reply); !ok || a.Token != token || a.Type != packet.ICMPv6EchoReply || a.EchoOnly {
				t.Errorf("%s, %d bytes: the reply was parsed wrongly: %+v, %t", name, size, a, ok)
			}
			wrong := bytes.Clone(reply)
			wrong[len(wrong)-1] ^= 1
			if _, ok := ParseEchoAnswer(wrong); ok {
				t.Errorf("%s: a wrong checksum was accepted", name)
			}
		}
	}
}

// A node that returns the data of an echo request unchanged runs another SRv6 implementation, such as that of
// Linux, which does not support probes.
func TestUnchangedEchoReplyIsOfAnotherImplementation(t *testing.T) {
	b := errorAbout(append(make([]byte, packet.EthernetLen), echoQuestion+strings.Repeat(" ", packet.IPv6Len)...), packet.ICMPv6EchoReply, 0, 7, 100)
	b[12], b[13] = 0x86, 0xdd
	if a, ok := ParseEchoAnswer(b); !ok || !a.EchoOnly {
		t.Errorf("ParseEchoAnswer = %+v, %t; want an answer with EchoOnly", a, ok)
	}
}

// A probe and its answer have the same outer headers as a workload's frame, except for the network ID. The answer
// contains the token that identifies the probe. A router's ICMP error about the probe also contains that token.
func TestProbeLooksLikeData(t *testing.T) {
	const token, hash = 0xdeadbeef, 0x1234_5678_9abc_def0
	self := locator(t, "2001:db8:0:1::/64")
	peer := locator(t, "2001:db8:0:2::/64")
	back, err := NewEncap(EncapConfig{SrcMAC: nextHopMAC, DstMAC: uplinkMAC, Source: peer, Dest: self, Function: DefaultFunction})
	if err != nil {
		t.Fatal(err)
	}
	for name, via := range map[string][]netip.Addr{"direct": nil, "via": {netip.MustParseAddr("2001:db8:0:9::ffff:ffff")}} {
		e, err := NewEncap(EncapConfig{SrcMAC: uplinkMAC, DstMAC: nextHopMAC, Source: self, Dest: peer, Function: DefaultFunction, Via: via})
		if err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{e.ProbeLen(), 1514, 9014} {
			b := make([]byte, size)
			e.Probe(b, hash, token)
			if data := pushed(e, b[e.overhead:], 0, 0, hash, 0); !bytes.Equal(b, data) {
				t.Errorf("%s: outer headers %x, want %x", name, b[:e.overhead], data[:e.overhead])
			}
			if a, ok := ParseEchoAnswer(errorAbout(b, packet.ICMPv6PacketTooBig, 0, 1400, 1232)); !ok || a.Token != token || a.MTU != 1400 {
				t.Errorf("%s, %d bytes: Packet Too Big was parsed wrongly: %+v, %t", name, size, a, ok)
			}
			imitation := pushed(e, b[e.overhead:], 1, 0, hash, 0)
			if _, ok := ParseEchoAnswer(errorAbout(imitation, packet.ICMPv6Unreachable, 0, 0, 1232)); ok {
				t.Errorf("%s: accepted an error about a workload's frame", name)
			}
			if a, ok := ParseEchoAnswer(errorAbout(imitation, packet.ICMPv6PacketTooBig, 0, 1400, 1232)); !ok || a.Token != 0 || !peer.Contains(a.To.Hi) {
				t.Errorf("%s: Packet Too Big about a workload's frame: %+v, %t", name, a, ok)
			}
			if via != nil { // rewrite the packet as the last intermediate SID would
				srh := packet.SRH(b[BaseOverhead:])
				srh.SetSegmentsLeft(0)
				packet.IPv6(b[packet.EthernetLen:]).SetDestination(srh.Segment(0))
			}
			var o Outer
			if r := Decap(b, peer, DefaultFunction, &o); r != OK {
				t.Fatalf("%s, %d bytes: the peer's Decap returned %v, want OK", name, size, r)
			}
			a, ok := ParseProbe(b, &o)
			if !ok || a.Type != packet.ICMPv6Echo {
				t.Fatalf("%s, %d bytes: the probe was parsed wrongly: %+v, %t", name, size, a, ok)
			}
			n, _ := ProbeReply(b, &o, a.Token)
			if data := pushed(back, b[BaseOverhead:n], 0, 0, hash, 0); !bytes.Equal(b[:n], data) || Decap(b[:n], self, DefaultFunction, &o) != OK {
				t.Fatalf("%s: answer %x, want %x", name, b[:n], data)
			}
			if a, ok := ParseProbe(b[:n], &o); !ok || a.Type != packet.ICMPv6EchoReply || a.Token != token || a.From.Hi != peer.Hi {
				t.Errorf("%s, %d bytes: the answer was parsed wrongly: %+v, %t", name, size, a, ok)
			}
		}
	}
}
