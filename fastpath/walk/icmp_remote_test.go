// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
)

// tooLongFrom returns an encapsulated frame from node2 to host A, whose inner IP packet has 1,501 bytes. The inner
// source MAC is src.
func tooLongFrom(t testing.TB, src packet.MAC, from, to netip.Addr) []byte {
	if from.Is4() {
		inner := Serialize(t, Ether(MACA, src, layers.EthernetTypeIPv4), IP4(from, to, 253), gopacket.Payload(make([]byte, 1481)))
		return Outer(t, DontFragment(inner), nil, uint32(Red), 7)
	}
	return Outer(t, Serialize(t, Ether(MACA, src, layers.EthernetTypeIPv6), IP6(from, to, 253), gopacket.Payload(make([]byte, 1461))), nil, uint32(Red), 7)
}

// If a frame from another node is too long for its port, the sender gets an ICMP error with the port's MTU. This also
// holds if the sender's node has routed the frame.
func TestSenderOnAnotherNodeLearnsThePortsMTU(t *testing.T) {
	s := FullNode(t).Snapshot()
	for _, v6 := range []bool{false, true} {
		for _, src := range []packet.MAC{MACD, GatewayMAC} {
			from := IPD
			to := IPA
			icmp := 34
			kind := byte(3)
			if v6 {
				from = IP6D
				to = IP6A
				icmp = 54
				kind = 2
			}
			f := Run(t, s, table.Port{}, walk.New(16, walk.DefaultLimits()), Case{Uplink: true, Frame: tooLongFrom(t, src, from, to)})
			if f.Verdict != walk.Dropped || f.Reason != walk.ReasonTooBig || !f.SendsError() {
				t.Fatalf("v6=%t from %v: got %v %v, ICMP error %t; want too_big with an ICMP error", v6, src, f.Verdict, f.Reason, f.SendsError())
			}
			var o srv6.Outer
			if r := srv6.Decap(f.Bytes(), OtherLocator, srv6.DefaultFunction, &o); r != srv6.OK {
				t.Fatal(r)
			}
			in := f.Bytes()[o.Inner:o.End]
			if !bytes.Equal(in[:6], MACD[:]) || o.Network != uint32(Red) || o.Arg != 7 {
				t.Errorf("v6=%t from %v: the error goes to %x in network %d with segment %d, want host D in red with segment 7", v6, src, in[:6], o.Network, o.Arg)
			}
			if mtu := binary.BigEndian.Uint16(in[icmp+6:]); in[icmp] != kind || mtu != 1500 {
				t.Errorf("v6=%t from %v: got ICMP type %d with MTU %d, want a too-big error with 1500", v6, src, in[icmp], mtu)
			}
		}
	}
}

// An ICMP error to another node leaves through the next hop to that node, and not through the uplink on which the
// original frame arrived. The two directions between two nodes may use different transports.
// The sender's node applies the isolation rules to the error, as to a frame of the port.
func TestErrorToANodeHasTheSegmentOfThePort(t *testing.T) {
	n := FullNode(t)
	id := n.AddEndpoint("narrow", Red, MACUnknown, Addr("10.0.0.98"))
	p := *n.Snapshot().PortByID(id)
	p.Segment = 1234
	n.Must(n.SetPort(p))
	n.Must(n.SetFDB(Red, table.FDBEntry{MAC: MACUnknown, Port: id, Segment: p.Segment}))
	inner := Serialize(t, Ether(MACUnknown, MACD, layers.EthernetTypeIPv4), IP4(IPD, Addr("10.0.0.98"), 253), gopacket.Payload(make([]byte, 1481)))
	frame := Outer(t, DontFragment(inner), nil, uint32(Red), 7)
	f := Run(t, n.Snapshot(), table.Port{}, walk.New(16, walk.DefaultLimits()), Case{Uplink: true, Frame: frame})
	var o srv6.Outer
	if r := srv6.Decap(f.Bytes(), OtherLocator, srv6.DefaultFunction, &o); r != srv6.OK || o.Arg != uint32(p.Segment) {
		t.Errorf("got %v (%v) with the segment %d, want an error with %d", f.Reason, r, o.Arg, p.Segment)
	}
}

func TestErrorToANodeLeavesByItsNextHop(t *testing.T) {
	s := FullNode(t).Snapshot()
	for ingress, next := range []walk.Next{walk.Back, walk.Uplink} {
		frame := tooLongFrom(t, MACD, IPD, IPA)
		f := []walk.Frame{{Buf: append(make([]byte, walk.Headroom), frame...), Off: walk.Headroom, Len: len(frame)}}
		walk.New(16, walk.DefaultLimits()).FromUplink(s, ingress, f)
		if !f[0].SendsError() || f[0].Next != next || f[0].Uplink != 0 {
			t.Errorf("from uplink %d: reply=%t, next=%d, uplink %d", ingress, f[0].SendsError(), f[0].Next, f[0].Uplink)
		}
	}
}

// If a port's MTU is below the IPv6 minimum of 1280, picot sends no Packet Too Big. That message must not report an MTU
// below 1280.
func TestNoErrorBelowTheLeastMTU(t *testing.T) {
	n := FullNode(t)
	p := n.Snapshot().Ports[n.PortA.Index()]
	p.MTU = 1000
	n.Must(n.SetPort(p))
	f := Run(t, n.Snapshot(), table.Port{}, walk.New(16, walk.DefaultLimits()), Case{Uplink: true, Frame: tooLongFrom(t, MACD, IP6D, IP6A)})
	if f.Reason != walk.ReasonTooBig || f.SendsError() {
		t.Errorf("got %v %v, ICMP error %t; want too_big without an ICMP error", f.Verdict, f.Reason, f.SendsError())
	}
}

// The uplinks' rate limit applies to ICMP errors that go to other nodes. picot sends no error to a host whose node is
// unknown.
func TestErrorsToOtherNodesAreBounded(t *testing.T) {
	s := FullNode(t).Snapshot()
	w := walk.New(16, optiontest.Override(walk.DefaultLimits(), walk.Limits{ErrorRate: 1, ErrorBurst: 3}))
	for i := range 5 {
		f := Run(t, s, table.Port{}, w, Case{Uplink: true, Frame: tooLongFrom(t, MACD, IPD, IPA)})
		if f.SendsError() != (i < 3) {
			t.Errorf("frame %d: ICMP error %t, want one for the first 3 frames only", i, f.SendsError())
		}
	}
	for _, src := range []packet.MAC{MACB, MACUnknown, MACUnresolved} {
		f := Run(t, s, table.Port{}, walk.New(16, walk.DefaultLimits()), Case{Uplink: true, Frame: tooLongFrom(t, src, IPD, IPA)})
		if f.Reason != walk.ReasonTooBig || f.SendsError() {
			t.Errorf("from %v: got %v, ICMP error %t; want too_big without an ICMP error", src, f.Reason, f.SendsError())
		}
	}
}

// Echo replies and ICMP errors that picot sends for its own SIDs are subject to one rate limit for all uplinks.
func TestAnswersOfASIDAreBounded(t *testing.T) {
	s := FullNode(t).Snapshot()
	for _, c := range UplinkCases(t) {
		if (c.Verdict != walk.Answered && (!c.Reply || c.Reason == walk.ReasonTooBig)) || c.Name == "probe" { // probes have their own limit; see TestDefaultRatesAndBursts
			continue
		}
		c.Uplink = true
		w := walk.New(16, optiontest.Override(walk.DefaultLimits(), walk.Limits{ErrorRate: 1, ErrorBurst: 3}))
		for i := range 5 {
			f := Run(t, s, table.Port{}, w, c)
			if answered := f.Verdict == walk.Answered || f.SendsError(); answered != (i < 3) {
				t.Errorf("%s, frame %d: got %v %v, ICMP error %t; want an answer for the first 3 frames only", c.Name, i, f.Verdict, f.Reason, f.SendsError())
			}
		}
	}
}

// No ICMP error is sent about an ICMP error (RFC 1122 section 3.2.2, RFC 4443 section 2.4 e) or about a frame that is
// not IP. This holds for frames from ports and from uplinks.
func TestWhatNoErrorIsSentAbout(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	long := make([]byte, 1600)
	for name, frame := range map[string]func(dst, src packet.MAC) []byte{
		"ICMPv4 error": func(dst, src packet.MAC) []byte {
			return DontFragment(Serialize(t, Ether(dst, src, layers.EthernetTypeIPv4), IP4(IPA, IPD, layers.IPProtocolICMPv4),
				&layers.ICMPv4{TypeCode: layers.CreateICMPv4TypeCode(3, 1)}, gopacket.Payload(long)))
		},
		"ICMPv6 error": func(dst, src packet.MAC) []byte { return ICMP6Frame(t, dst, src, IP6A, IP6D, 1, long) },
		"no IP": func(dst, src packet.MAC) []byte {
			return append(append(append([]byte{}, dst[:]...), src[:]...), append([]byte{0x12, 0x34}, long...)...)
		},
	} {
		for _, c := range []Case{{Frame: frame(MACB, MACA)}, {Frame: Outer(t, frame(MACA, MACD), nil, uint32(Red), 7), Uplink: true}} {
			f := Run(t, s, s.Ports[n.PortA.Index()], walk.New(16, walk.DefaultLimits()), c)
			if f.Reason != walk.ReasonTooBig || f.SendsError() {
				t.Errorf("%s, from an uplink: %t: got %v %v, ICMP error %t; want too_big without an ICMP error", name, c.Uplink, f.Verdict, f.Reason, f.SendsError())
			}
		}
	}
}
