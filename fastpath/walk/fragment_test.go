// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// longIP returns a frame from host A with an IPv4 packet that has n bytes of data. "field" holds the packet's flags and
// fragment offset.
func longIP(t testing.TB, dst packet.MAC, field uint16, n int, options ...layers.IPv4Option) []byte {
	ip, data := IP4(IPA, IPD, 253), make([]byte, n)
	ip.Id = 77
	ip.Flags = layers.IPv4Flag(field >> 13)
	ip.FragOffset = field & 0x1fff
	ip.Options = options
	for i := range data {
		data[i] = byte(i * 7 >> 3)
	}
	return Serialize(t, Ether(dst, MACA, layers.EthernetTypeIPv4), ip, gopacket.Payload(data))
}

// unfinished returns a copy of the frame with a partial transport checksum at the given offset. A kernel with checksum
// offload sends such frames.
func unfinished(frame []byte, at int) []byte {
	var l packet.Layout
	packet.Parse(frame, &l)
	pseudo, _ := packet.PseudoHeader(frame, &l, l.End()-l.L4)
	frame = bytes.Clone(frame)
	binary.BigEndian.PutUint16(frame[l.L4+at:], packet.Fold(pseudo))
	return frame
}

// cut returns the fragments of f, without their outer headers. It checks that each fragment is valid and fits f.MTU,
// and that the fragments reassemble to the packet in f.
func cut(t *testing.T, f walk.Frame) (all [][]byte) {
	t.Helper()
	inner := func(f walk.Frame) []byte {
		if f.Verdict != walk.Remote {
			return bytes.Clone(f.Bytes())
		}
		var o srv6.Outer
		if r := srv6.Decap(f.Bytes(), OtherLocator, srv6.DefaultFunction, &o); r != srv6.OK || o.End != f.Len {
			t.Fatalf("%v: the outer packet ends at %d of %d bytes", r, o.End, f.Len)
		}
		return bytes.Clone(f.Bytes()[o.Inner:])
	}
	var l packet.Layout
	var x walk.Fragmenter
	var data []byte
	whole := inner(f)
	if !packet.Parse(whole, &l) || f.MTU == 0 {
		t.Fatalf("%v %v: not fragmented", f.Verdict, f.Reason)
	}
	want := packet.IPv4(whole[l.L3:l.End()])
	for n := x.Begin(&f); n > 0; n-- {
		b := inner(x.Next())
		ip := packet.IPv4(b[l.L3:])
		field := int(binary.BigEndian.Uint16(want[6:]))
		if n > 1 {
			field |= 0x2000
		}
		switch got := int(binary.BigEndian.Uint16(ip[6:])); {
		case !ip.Valid() || ip.TotalLen() != len(ip) || len(ip) > int(f.MTU) || packet.Fold(packet.Sum(ip[:ip.HeaderLen()])) != 0xffff:
			t.Fatalf("fragment %d of %d bytes has the wrong header %x", len(all), len(ip), ip[:20])
		case got>>13 != field>>13 || got&0x1fff*8 != field&0x1fff*8+len(data):
			t.Fatalf("fragment %d, after %d bytes, has the wrong flags or offset %#x", len(all), len(data), got)
		case !bytes.Equal(b[:l.L3+2], whole[:l.L3+2]) || ip.ID() != want.ID() || !bytes.Equal(ip[8:10], want[8:10]) || !bytes.Equal(ip[12:20], want[12:20]):
			t.Fatalf("fragment %d has other headers: %x", len(all), b[:l.L3+20])
		}
		all, data = append(all, b), append(data, ip[ip.HeaderLen():]...)
	}
	if !bytes.Equal(data, want[want.HeaderLen():]) {
		t.Fatal("the data changed")
	}
	return all
}

func TestIPv4WithoutDFIsFragmented(t *testing.T) {
	x := newWire(t)
	x.changeRed(func(n *model.Network) { n.MTU = 1364 })
	x.changePort(x.PortB, func(p *table.Port) { p.MTU = 1300 })
	s := x.Snapshot()
	fromX := func(dst packet.MAC) []byte {
		return Serialize(t, Ether(dst, macX, layers.EthernetTypeIPv4), IP4(ipX, IPD, 253), gopacket.Payload(make([]byte, 1480)))
	}
	for name, c := range map[string]struct {
		port  table.PortID // the ingress port, or 0 for the uplink
		frame []byte
		want  []int // the lengths of the fragments, without the 14 bytes of the Ethernet header
	}{
		"to a port":               {x.PortA, longIP(t, MACB, 0, 1480), []int{1300, 220}},
		"to a node":               {x.PortA, longIP(t, MACD, 0, 3000), []int{1364, 1364, 332}},
		"through the gateway":     {x.PortA, longIP(t, GatewayMAC, 0, 1480), []int{1364, 156}},
		"from a node":             {0, Outer(t, longIP(t, MACB, 0, 1344), nil, uint32(Red), 7), []int{1300, 84}},
		"to the outside":          {x.PortA, longIP(t, macX, 0, 2964), []int{1500, 1500, 24}},
		"from outside to a port":  {x.port, fromX(MACB), []int{1300, 220}},
		"a first fragment":        {x.PortA, longIP(t, MACB, 0x2000, 1480), []int{1300, 220}},
		"a middle fragment":       {x.PortA, longIP(t, MACB, 0x2000|185, 1480), []int{1300, 220}},
		"a last fragment":         {x.PortA, longIP(t, MACB, 185, 1479), []int{1300, 219}},
		"two tags":                {x.PortA, Tagged(longIP(t, MACB, 0, 1480), 5, 6), []int{8 + 1292, 8 + 228}},
		"too long by its padding": {x.PortA, append(longIP(t, MACB, 0, 100), make([]byte, 1400)...), []int{120}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []int
			for _, b := range cut(t, Run(t, s, s.Ports[c.port.Index()], x.w, Case{Frame: c.frame, Uplink: c.port == 0})) {
				got = append(got, len(b)-packet.EthernetLen)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got the lengths %v, want %v", got, c.want)
			}
		})
	}
}

func TestOnlyTheFirstFragmentHasAllOptions(t *testing.T) {
	x := newScene(t)
	s := x.Snapshot()
	recordRoute := layers.IPv4Option{OptionType: 7, OptionLength: 7, OptionData: []byte{4, 0, 0, 0, 0}}
	routerAlert := layers.IPv4Option{OptionType: 148, OptionLength: 4, OptionData: []byte{0, 0}}
	want := []byte{7, 7, 4, 0, 0, 0, 0, 148, 4, 0, 0, 0}
	for i, b := range cut(t, Run(t, s, s.Ports[x.PortA.Index()], x.w, Case{Frame: longIP(t, MACD, 0, 3000, recordRoute, routerAlert)})) {
		if got := b[34:46]; !bytes.Equal(got, want) {
			t.Errorf("fragment %d has the options %x, want %x", i, got, want)
		}
		want = []byte{1, 1, 1, 1, 1, 1, 1, 148, 4, 0, 0, 0}
	}
}

func TestAChecksumIsFinishedBeforeItsPacketIsFragmented(t *testing.T) {
	x := newScene(t)
	s := x.Snapshot()
	for _, to := range []packet.MAC{MACB, MACD} {
		frame := UDPFrame(to, MACA, false, 1, 2000)
		if got := cut(t, Run(t, s, s.Ports[x.PortA.Index()], x.w, Case{Frame: unfinished(frame, 6)})); !bytes.Equal(got[0][34:42], frame[34:42]) {
			t.Errorf("to %v: got the UDP header %x, want %x", to, got[0][34:42], frame[34:42])
		}
	}
}

func TestPacketsThatAreNotFragmented(t *testing.T) {
	x := newScene(t)
	x.changePort(x.PortB, func(p *table.Port) { p.MTU = 551 })
	s := x.Snapshot()
	damaged := longIP(t, MACD, 0, 1480)
	damaged[packet.EthernetLen+8]++
	for name, c := range map[string]struct {
		frame []byte
		want  walk.DropReason
	}{
		"with DF":                 {longIP(t, MACD, 0x4000, 1480), walk.ReasonTooBig},
		"a wrong header checksum": {damaged, walk.ReasonTooBig},
		"the offset would wrap":   {longIP(t, MACD, 0x2000-1424/8, 1480), walk.ReasonTooBig},
		"a tiny MTU":              {longIP(t, MACB, 0, 1480), walk.ReasonTooBig},
		"to a closed segment":     {longIP(t, MACDenied, 0, 1480), walk.ReasonSegment},
		"to a closed local one":   {longIP(t, MACDeniedHere, 0, 2000), walk.ReasonSegment},
	} {
		if f := Run(t, s, s.Ports[x.PortA.Index()], x.w, Case{Frame: c.frame}); f.Reason != c.want || f.MTU != 0 {
			t.Errorf("%s: got the wrong result %v %v, with the fragment MTU %d", name, f.Verdict, f.Reason, f.MTU)
		}
	}
}

func TestRateLimitsCountTheHeadersOfFragments(t *testing.T) {
	const want = 128 << 10 / (3000 + 3*(14+20+24))
	for _, to := range []packet.MAC{MACB, MACD} {
		x := newScene(t)
		x.limit(x.PortA, model.Bandwidth{Egress: testRate})
		if n, reason := x.passed(Case{Frame: longIP(t, to, 0, 3000)}); n != want || reason != walk.ReasonEgressLimit {
			t.Errorf("to %v: %d packets passed before %v, want %d", to, n, reason, want)
		}
	}
}

func TestTheFirstErrorHasTheFinalMTU(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		for _, c := range []struct{ underlay, want int }{{1500, 1364}, {1400, 1346}} {
			x := newWire(t)
			x.changeRed(func(n *model.Network) { n.MTU = 1364 })
			x.SetNode2(c.underlay)
			for _, dst := range []packet.MAC{MACD, GatewayMAC} {
				typ := layers.EthernetTypeIPv6
				ip := gopacket.SerializableLayer(IP6(f.a, f.d, 253))
				if f.a.Is4() {
					typ, ip = layers.EthernetTypeIPv4, IP4(f.a, f.d, 253)
				}
				got := x.fromPort(DontFragment(Serialize(t, Ether(dst, MACA, typ), ip, gopacket.Payload(make([]byte, 1460)))))
				if mtu := int(binary.BigEndian.Uint16(UDPOf(got.Bytes())[6:])); !got.SendsError() || mtu != c.want {
					t.Errorf("to %v: %s with the MTU %d, want %d", dst, x.where(got), mtu, c.want)
				}
			}
		}
	})
}

// FuzzFragmenter checks every frame that the Walk marks for fragmentation. The frame's fragments must be valid, and
// must reassemble to the original packet.
func FuzzFragmenter(f *testing.F) {
	for _, dst := range []packet.MAC{MACB, MACD, GatewayMAC} {
		f.Add(longIP(f, dst, 0, 1480), uint16(0))
		f.Add(Tagged(longIP(f, dst, 0x2000|100, 3000, layers.IPv4Option{OptionType: 7, OptionLength: 3, OptionData: []byte{4}}), 5, 6), uint16(801))
	}
	x := newScene(f)
	s := x.Snapshot()
	f.Fuzz(func(t *testing.T, frame []byte, more uint16) {
		frame = bytes.Clone(frame[:min(len(frame), 3800)])
		// Correct the IPv4 header checksum. picot fragments only packets with a correct checksum, and the fuzzer would
		// rarely produce one.
		if l := new(packet.Layout); packet.Parse(frame, l) && l.IsIPv4() {
			packet.IPv4(frame[l.L3:]).SetChecksum(packet.IPv4(frame[l.L3:]).ComputeChecksum())
		}
		s.Ports[x.PortB.Index()].MTU = 552 + int(more)%1000
		s.Nodes[1].PathMTU = 606 + int(more)%1000
		if got := Run(t, s, s.Ports[x.PortA.Index()], x.w, Case{Frame: frame}); got.MTU != 0 {
			cut(t, got)
		}
	})
}

func TestFragmentsOfAnotherPortChangeNoPath(t *testing.T) {
	x := newScene(t)
	first := x.fromPort(udp(1, 2).part(0, true).frame(t, MACD, MACA, IPA, IPD))
	to := ipX
	for range 32 {
		to = to.Next()
		x.from(x.PortB, udp(1, 2).part(0, true).frame(t, MACD, MACB, IPB, to))
	}
	last := x.fromPort(udp(1, 2).part(8, false).frame(t, MACD, MACA, IPA, IPD))
	if last.Verdict != walk.Remote || last.Hash != first.Hash {
		t.Error("the fragments of one packet take two paths")
	}
}
