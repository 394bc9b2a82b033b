// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

var macGuest = packet.MAC{2, 0, 0, 0, 7, 7}

// newSignalWire returns a test setup with an external port, and with a guest on node2 that has the learned address f.y.
// f.d is a virtual address, which both endpoint D and port A may use.
func newSignalWire(t testing.TB, f outsideFamily) wire {
	x := newWire(t)
	x.Must(x.SetFDB(Red, table.FDBEntry{MAC: macGuest, Node: "node2", Segment: 7}))
	x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: f.y, MAC: macGuest}))
	x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: f.d, MAC: MACD, Static: true, Virtual: true}))
	x.changePort(x.PortA, func(p *table.Port) {
		p.Security = model.SecurityNone
		p.Virtual = []netip.Addr{f.d}
	})
	s, err := snoop.NewSuppressor(snoop.DefaultSuppressorOptions())
	x.Must(err)
	x.w.Snoop(x.PortA, s)
	return x
}

func TestFramesThatMakePicotAskTheOwner(t *testing.T) {
	const none = snoop.SignalKind(255)
	var probe netip.Addr
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		for name, c := range map[string]struct {
			outside bool
			frame   []byte
			kind    snoop.SignalKind
			ip      netip.Addr
			toAgent bool
		}{
			"request for a learned address":     {false, request(t, MACA, f.a, f.y), snoop.Request, f.y, false},
			"request for a virtual address":     {false, request(t, MACA, f.a, f.d), snoop.Request, f.d, false},
			"unicast request":                   {false, withMACs(request(t, MACA, f.a, f.y), macGuest, MACA), snoop.Request, f.y, false},
			"routed packet":                     {false, datagram(t, GatewayMAC, MACA, f.a, f.y), snoop.Routed, f.y, false},
			"switched packet":                   {false, datagram(t, macX, MACA, f.a, f.x), none, probe, false},
			"probe for a learned address":       {false, request(t, MACA, probe, f.y), snoop.Check, f.y, true},
			"request from a virtual address":    {false, request(t, MACA, f.d, f.gateway), snoop.Claim, f.d, false},
			"answer for another host's address": {false, reply(t, GatewayMAC, MACA, f.y), snoop.Answer, f.y, false},
			"outside request":                   {true, request(t, macX, f.x, f.y), snoop.Request, f.y, false},
			"outside request, static address":   {true, request(t, macX, f.x, f.a), none, probe, false},
			"outside probe":                     {true, request(t, macY, probe, f.y), snoop.Request, f.y, false},
			"outside probe, virtual address":    {true, request(t, macY, probe, f.d), snoop.Request, f.d, false},
			"outside claim":                     {true, announcement(t, macY, f.y), snoop.Request, f.y, false},
			"outside claim of a static address": {true, announcement(t, macY, f.a), none, probe, false},
		} {
			x := newSignalWire(t, f)
			send := x.fromPort
			if c.outside {
				send = x.fromOutside
			}
			sent := send(c.frame)
			got := x.w.Signals.Take()
			oneRightSignal := len(got) == 1 && got[0].Kind == c.kind && got[0].IP.Addr() == c.ip
			if (c.kind == none && len(got) > 0) || (c.kind != none && !oneRightSignal) {
				t.Errorf("%s: got the wrong signals %+v", name, got)
			}
			if learned := x.learned(); sent.ToAgent() != c.toAgent || len(learned) > 0 {
				t.Errorf("%s: %s, passed to the agent: %t, learned %v", name, x.where(sent), sent.ToAgent(), learned)
			}
		}
	})
}

func TestSignalsAreLimitedAndDoNotAllocate(t *testing.T) {
	f := outsideFamily{IPA, IPD, ipX, ipY, GatewayIP, Addr("192.0.2.1")}
	for name, c := range map[string]struct {
		frame       []byte
		least, most int // the expected range for the number of signals (reports to address learning) in ten seconds
	}{
		"requests": {request(t, MACA, f.a, f.y), 70, 80},
		"claims":   {request(t, MACA, f.d, f.gateway), 70, 80},
		"packets":  {datagram(t, GatewayMAC, MACA, f.a, f.y), 5, 6},
		"probes":   {request(t, MACA, netip.Addr{}, f.y), 1000, 1256},
	} {
		x := newSignalWire(t, f)
		s := x.Snapshot()
		frames := []walk.Frame{{}}
		buf := make([]byte, 2048)
		// AllocsPerRun adds one warm-up run, so the function runs 10 times.
		allocations := testing.AllocsPerRun(9, func() {
			for range 1000 {
				x.w.Now += int64(time.Millisecond)
				frames[0] = walk.Frame{Buf: buf, Off: walk.Headroom, Len: copy(buf[walk.Headroom:], c.frame)}
				x.w.FromPort(s, &s.Ports[x.PortA.Index()], frames)
			}
		})
		if n := len(x.w.Signals.Take()); n < c.least || n > c.most || allocations != 0 {
			t.Errorf("%s: %d signals, %v allocations, want 0", name, n, allocations)
		}
	}
}

func TestNoticeOfAnotherNodeBecomesASignal(t *testing.T) {
	x := newWire(t)
	s := x.Snapshot()
	i, _ := s.NodeBySource(OtherLocator.Hi)
	encap := s.Nodes[i].NextHops[0].Encap
	inner := encap.Notice(0, srv6.Notice{Kind: uint8(snoop.Silent), Network: uint32(Red), IP: ipOf(ip6X), MAC: macX, Tags: 7})[encap.Overhead():]
	want := []snoop.Signal{{Kind: snoop.Silent, Network: x.red().Name, IP: ipOf(ip6X), MAC: macX, Tags: 7, Node: "node2"}}
	x.expect(x.fromUplink(Outer(t, inner, nil, 0, 0)), "outer_probe")
	if got := x.w.Signals.Take(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for n := range inner {
		x.fromUplink(Outer(t, inner[:n], nil, 0, 0))
	}
	// The same bytes in a workload's frame must cause no signal (a report to address learning).
	x.fromUplink(Outer(t, inner, nil, uint32(Red), 7))
	if got := x.w.Signals.Take(); len(got) > 0 {
		t.Errorf("got %+v from short notices and from a workload", got)
	}
}

// newSnoopedScene returns a scene in which ports A, B and C report to address learning. In both Networks, the guest on
// node2 has the learned addresses ipX and ipY.
func newSnoopedScene(t *testing.T) scene {
	x := newScene(t)
	for id, name := range map[table.NetworkID]string{Red: "red", Blue: "blue"} {
		n := x.red()
		n.ID = uint32(id)
		n.Name = name
		n.Learning.Enabled = true
		x.Must(x.SetNetwork(n))
		x.Must(x.SetMember(id, "node2", 7, Member("open")))
		x.Must(x.SetFDB(id, table.FDBEntry{MAC: macGuest, Node: "node2", Segment: 7}))
		x.Must(x.SetNeighbor(id, table.NeighborEntry{IP: ipX, MAC: macGuest}))
		x.Must(x.SetNeighbor(id, table.NeighborEntry{IP: ipY, MAC: macGuest}))
	}
	for _, id := range []table.PortID{x.PortA, x.PortB, x.PortC} {
		s, err := snoop.NewSuppressor(snoop.DefaultSuppressorOptions())
		x.Must(err)
		x.w.Snoop(id, s)
	}
	return x
}

func TestSignalSuppressesOnlyItsOwnRepeats(t *testing.T) {
	x := newSnoopedScene(t)
	for _, c := range []struct {
		name    string
		port    table.PortID
		frame   []byte
		network string
	}{
		{"a request", x.PortA, request(t, MACA, IPA, ipY), "red"},
		{"another port", x.PortB, request(t, MACB, IPB, ipY), "red"},
		{"another address", x.PortA, request(t, MACA, IPA, ipX), "red"},
		{"a routed packet", x.PortA, datagram(t, GatewayMAC, MACA, IPA, ipY), "red"},
		{"another Network", x.PortC, datagram(t, GatewayMAC, MACA, IPA, ipY), "blue"},
	} {
		x.from(c.port, c.frame)
		x.from(c.port, c.frame)
		got := x.w.Signals.Take()
		if len(got) != 1 || got[0].Port != c.port || got[0].Network != c.network {
			t.Errorf("%s: got the signals %+v, want one", c.name, got)
		}
	}
}

func TestIsolatedPortCausesNoProbeOfAnOwner(t *testing.T) {
	x := newSnoopedScene(t)
	x.changePort(x.PortA, func(p *table.Port) { p.Member = Member("mute") })
	x.from(x.PortA, request(t, MACA, IPA, ipY))
	x.from(x.PortB, request(t, MACB, IPB, ipY))
	if got := x.w.Signals.Take(); len(got) != 1 || got[0].Port != x.PortB {
		t.Errorf("got the signals %+v, want only that of port B", got)
	}
}

func fromNode3(c *srv6.EncapConfig) { c.Source = MustLocator("2001:db8:0:3::/64") }

func TestNoticeKeepsItsNetworkAndNodeDuringAScan(t *testing.T) {
	x := newScene(t)
	s := x.Snapshot()
	encap := s.Nodes[1].NextHops[0].Encap
	notice := func(kind snoop.SignalKind, network table.NetworkID) []byte {
		inner := encap.Notice(0, srv6.Notice{Kind: uint8(kind), Network: uint32(network)})[encap.Overhead():]
		return Outer(t, inner, fromNode3, 0, 0)
	}
	for range 2000 {
		x.fromUplink(notice(snoop.Scan, Red))
	}
	x.w.Signals.Take()
	x.fromUplink(notice(snoop.Silent, Blue))
	x.fromUplink(notice(snoop.Silent, Blue+1))
	want := []snoop.Signal{{Kind: snoop.Silent, Network: "blue", Node: "node3"}}
	if got := x.w.Signals.Take(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
