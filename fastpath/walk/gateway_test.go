// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// viaGateway returns a UDP frame from host A to the gateway's MAC, with the given TTL or hop limit.
func viaGateway(t testing.TB, to netip.Addr, hops byte) []byte {
	b := UDPTo(t, GatewayMAC, to, 9)
	if to.Is6() {
		b[14+7] = hops
		return b
	}
	h := packet.IPv4(b[14:])
	b[14+8] = hops
	h.SetChecksum(0)
	h.SetChecksum(h.ComputeChecksum())
	return b
}

// The gateway decrements the TTL or hop limit, and forwards the packet with its own source MAC. If the packet has no
// hop left, the sender gets an ICMP Time Exceeded (RFC 1812 section 5.3.1, RFC 8200 section 3).
func TestGatewayTakesOneHop(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	for _, family := range Families {
		for to, want := range map[netip.Addr]walk.Verdict{family.B: walk.Local, family.D: walk.Remote} {
			for _, hops := range []byte{0, 1, 2, 64} {
				frame := viaGateway(t, to, hops)
				f := Run(t, s, s.Ports[n.PortA.Index()], walk.New(16, walk.DefaultLimits()), Case{Frame: frame})
				if hops < 2 {
					if f.Reason != walk.ReasonGatewayTTL || !f.SendsError() {
						t.Errorf("%v with %d hops: got %v %v, ICMP error %t; want a drop for the TTL with an ICMP error", to, hops, f.Verdict, f.Reason, f.SendsError())
					}
					continue
				}
				if f.Verdict != want {
					t.Errorf("%v with %d hops: got %v %v, want the packet forwarded", to, hops, f.Verdict, f.Reason)
					continue
				}
				b := f.Bytes()
				if want == walk.Remote {
					b = b[srv6.BaseOverhead:]
				}
				expected := viaGateway(t, to, hops-1)
				dst := map[walk.Verdict]packet.MAC{walk.Local: MACB, walk.Remote: MACD}[want]
				copy(expected, dst[:])
				copy(expected[6:], GatewayMAC[:])
				if !bytes.Equal(b, expected) {
					t.Errorf("%v with %d hops:\n got %x\nwant %x", to, hops, b, expected)
				}
			}
		}
	}
}

// pings returns a frame from host A to the gateway's own address, with an ICMP message of the given type, code and
// body.
func pings(t testing.TB, v6 bool, typ, code byte, body []byte) []byte {
	if v6 {
		ip := IP6(IP6A, GatewayIP6, layers.IPProtocolICMPv6)
		ip.HopLimit = 3
		icmp := &layers.ICMPv6{TypeCode: layers.CreateICMPv6TypeCode(typ, code)}
		_ = icmp.SetNetworkLayerForChecksum(ip)
		return Serialize(t, Ether(GatewayMAC, MACA, layers.EthernetTypeIPv6), ip, icmp, gopacket.Payload(body))
	}
	ip := IP4(IPA, GatewayIP, layers.IPProtocolICMPv4)
	ip.TTL = 3
	// The first four bytes of body are the identifier and the sequence number of the ICMP header.
	icmp := &layers.ICMPv4{TypeCode: layers.CreateICMPv4TypeCode(typ, code), Id: binary.BigEndian.Uint16(body), Seq: binary.BigEndian.Uint16(body[2:])}
	return Serialize(t, Ether(GatewayMAC, MACA, layers.EthernetTypeIPv4), ip, icmp, gopacket.Payload(body[4:]))
}

// On its own addresses, the gateway answers only echo requests that are complete, unfragmented and have code 0.
func TestGatewayAnswersEchoRequestsOnly(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	run := func(frame []byte) walk.Frame {
		return Run(t, s, s.Ports[n.PortA.Index()], walk.New(16, walk.DefaultLimits()), Case{Frame: frame})
	}
	body := []byte{1, 2, 3, 4, 'p', 'i', 'n', 'g', '!'}
	for _, v6 := range []bool{false, true} {
		request := byte(8)
		reply := byte(0)
		hop := 14 + 8
		l4 := 14 + 20
		if v6 {
			request = 128
			reply = 129
			hop = 14 + 7
			l4 = 14 + 40
		}
		f := run(pings(t, v6, request, 0, body))
		if f.Verdict != walk.Answered {
			t.Fatalf("v6=%t: got %v %v, want an echo reply", v6, f.Verdict, f.Reason)
		}
		want := pings(t, v6, reply, 0, body)
		copy(want, MACA[:])
		copy(want[6:], GatewayMAC[:])
		if v6 {
			copy(want[14+8:], slices.Concat(GatewayIP6.AsSlice(), IP6A.AsSlice()))
			want[hop] = 64
		} else {
			copy(want[14+12:], slices.Concat(GatewayIP.AsSlice(), IPA.AsSlice()))
			want[hop] = 64
			h := packet.IPv4(want[14:])
			h.SetChecksum(0)
			h.SetChecksum(h.ComputeChecksum())
		}
		if !bytes.Equal(f.Bytes(), want) {
			t.Errorf("v6=%t:\n got %x\nwant %x", v6, f.Bytes(), want)
		}
		short := pings(t, v6, request, 0, body[:4])
		short = append(short[:l4+7], make([]byte, 32)...) // the IP packet ends within the ICMP header, and padding follows
		if v6 {
			short[14+5] = 7
		} else {
			short[14+3] = 27
		}
		for name, frame := range map[string][]byte{
			"reply": pings(t, v6, reply, 0, body), "code 1": pings(t, v6, request, 1, body), "7 bytes of ICMP": short,
			"UDP": UDPTo(t, GatewayMAC, map[bool]netip.Addr{false: GatewayIP, true: GatewayIP6}[v6], 9),
		} {
			if f := run(frame); f.Verdict != walk.Dropped || f.Reason != walk.ReasonGatewayNotIP {
				t.Errorf("v6=%t, %s: got %v %v, want a drop", v6, name, f.Verdict, f.Reason)
			}
		}
	}
	fragment := pings(t, false, 8, 0, body)
	fragment[14+6] = 0x20 // set the More Fragments flag
	if f := run(fragment); f.Reason != walk.ReasonGatewayNotIP {
		t.Errorf("first fragment: got %v %v, want a drop", f.Verdict, f.Reason)
	}
}

// The gateway does not route packets to multicast or link-local addresses (RFC 4291 section 2.5.6).
func TestGatewayRoutesNoLocalScope(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	for _, to := range []string{"224.0.0.9", "ff0e::9", "fe80::ff:fe00:b"} {
		f := Run(t, s, s.Ports[n.PortA.Index()], walk.New(16, walk.DefaultLimits()), Case{Frame: viaGateway(t, Addr(to), 64)})
		if f.Verdict != walk.Dropped || f.Reason != walk.ReasonGatewayNotIP {
			t.Errorf("to %s: got %v %v, want a drop", to, f.Verdict, f.Reason)
		}
	}
}
