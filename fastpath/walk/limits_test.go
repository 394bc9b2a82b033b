// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// These repeat the burst sizes in loops.go and echo.go.
const (
	movingBurst    = 100
	echoErrorBurst = 100
)

// scene is a test setup: a Walk with the tables of FullNode. A test may change the tables between frames.
type scene struct {
	*Node
	w *walk.Walk
}

func newScene(t testing.TB) scene { return scene{FullNode(t), walk.New(16, walk.DefaultLimits())} }

func (x scene) run(c Case) walk.Frame {
	s := x.Snapshot()
	return Run(x.T, s, s.Ports[x.PortA.Index()], x.w, c)
}

func (x scene) fromPort(frame []byte) walk.Frame   { return x.run(Case{Frame: frame}) }
func (x scene) fromUplink(frame []byte) walk.Frame { return x.run(Case{Frame: frame, Uplink: true}) }

func (x scene) changePort(id table.PortID, change func(*table.Port)) {
	p := x.Snapshot().Ports[id.Index()]
	change(&p)
	x.Must(x.SetPort(p))
}

var ownSID = srv6.NewSID(SelfLocator, srv6.DefaultFunction, 0, 0).Addr()

// Each default rate limit passes a full burst of frames at once, and then passes frames at the configured rate.
func TestDefaultRatesAndBursts(t *testing.T) {
	x := newScene(t)
	x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACVM, Node: "node2", Segment: 7}))
	s := x.Snapshot()
	encap := s.Node(s.FDB(s.Ports[x.PortA.Index()].Net, MACD.Uint64())).NextHops[0].Encap
	request := make([]byte, encap.EchoLen())
	encap.EchoRequest(request, 0, 1)
	icmp := func(from string, kind uint8, body []byte) Case {
		return Case{Uplink: true, Frame: UnderlayICMP(t, Addr(from), ownSID, kind, append(make([]byte, 4), body...))}
	}
	for name, c := range map[string]struct {
		Case
		rate, burst int
	}{
		"ARP answers":                {Case{Frame: ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD)}, 1000, 1000},
		"ICMP errors to a port":      {Case{Frame: viaGateway(t, IPD, 1)}, 100, 50},
		"frames of a MAC that moves": {Case{Frame: UDPFrom(t, MACVM, IPVM, IPD)}, 1000, movingBurst},
		"echo replies to others":     {icmp("2001:db8:ff::1", 128, nil), 100, 50},
		"echo replies to nodes":      {icmp("2001:db8:0:2::1", 128, nil), 10000, 5000},
		"answers to probes":          {Case{Uplink: true, Frame: Outer(t, ProbeFrame(packet.ICMPv6Echo), nil, 0, 0)}, 10000, 5000},
		"errors about echo requests": {icmp("2001:db8:ff::1", 1, request[14:]), 100, echoErrorBurst},
	} {
		w := walk.New(16, walk.DefaultLimits())
		// Add padding to make the frames differ, because identical frames have a separate limit.
		c.Frame = append(slices.Clip(c.Frame), 0, 0)
		count := c.Frame[len(c.Frame)-2:]
		passed := func() (n int) {
			for ; n <= c.burst; n++ {
				binary.BigEndian.PutUint16(count, binary.BigEndian.Uint16(count)+1)
				f := Run(t, s, s.Ports[x.PortA.Index()], w, c.Case)
				ok := f.Next != walk.Free
				if len(w.Echoes.Take()) == 0 && !ok {
					break
				}
			}
			return n
		}
		burst, rate := passed(), 0
		for range 20 {
			w.Now += int64(time.Second / 20)
			rate += passed()
		}
		if burst != c.burst || rate != c.rate {
			t.Errorf("%s: %d at once, then %d a second; want %d and %d", name, burst, rate, c.burst, c.rate)
		}
	}
}

// tooBigAboutAFrame returns a router's Packet Too Big about a frame that A has sent to D.
func (x scene) tooBigAboutAFrame() []byte {
	sent := x.fromPort(UDPTo(x.T, MACD, IPD, 9))
	return UnderlayICMP(x.T, Addr("2001:db8:ff::1"), ownSID, 2, append([]byte{0, 0, 5, 0}, sent.Bytes()[14:]...))
}

// Workers report echo replies and ICMP errors to the agent through a bounded queue. A full queue drops new reports. The
// agent gets each report only once.
func TestReportsAreBounded(t *testing.T) {
	x := newScene(t)
	tooBig := x.tooBigAboutAFrame()
	reply := UnderlayICMP(t, Addr("2001:db8:0:2::1"), ownSID, 129, make([]byte, 4))
	for range 3000 {
		x.fromUplink(tooBig)
		x.fromUplink(reply)
	}
	reports := slices.Concat(x.w.Echoes.Take(), x.w.Echoes.Take())
	aboutNode2 := 0
	for _, a := range reports {
		if OtherLocator.Contains(a.To.Hi) {
			aboutNode2++
		}
	}
	if len(reports) != 2048 || aboutNode2 != echoErrorBurst {
		t.Errorf("%d reports, of which %d are errors; want 2048 and %d", len(reports), aboutNode2, echoErrorBurst)
	}
}

// ICMP messages that need no answer do not use up the rate limit for answers.
func TestReportsCostNoAnswers(t *testing.T) {
	x := newScene(t)
	from := func(kind uint8) walk.Frame {
		return x.fromUplink(UnderlayICMP(t, Addr("2001:db8:ff::1"), ownSID, kind, make([]byte, 4)))
	}
	for range 60 {
		x.fromUplink(x.tooBigAboutAFrame())
		from(129)
	}
	if f := from(128); f.Verdict != walk.Answered {
		t.Errorf("the echo request was dropped as %v, want an answer", f.Reason)
	}
}

func (x scene) from(id table.PortID, frame []byte) walk.Frame {
	s := x.Snapshot()
	return Run(x.T, s, *s.PortByID(id), x.w, Case{Frame: frame})
}

// replacePort deletes a port, and gives its index to a new port like it.
func replacePort(n *Node, id table.PortID) table.PortID {
	p := *n.Snapshot().PortByID(id)
	n.DeletePort(id)
	n.Release(n.Snapshot().Version)
	p.ID = table.NewPortID(id.Index(), id.Generation()+1)
	n.Must(n.SetPort(p))
	return p.ID
}

func TestEachPortHasItsOwnLimits(t *testing.T) {
	forwards := func(_ scene, f walk.Frame) bool { return f.Verdict.Forwards() }
	for name, c := range map[string]struct {
		security model.PortSecurity
		frame    func(from packet.MAC, i int) []byte
		passed   func(scene, walk.Frame) bool
	}{
		"signals": {
			model.SecurityNone,
			func(from packet.MAC, _ int) []byte { return request(t, from, netip.Addr{}, ipY) },
			func(x scene, _ walk.Frame) bool { return len(x.w.Signals.Take()) > 0 },
		},
		"reports of port security": {
			model.SecurityMACAndIP,
			func(from packet.MAC, _ int) []byte { return datagram(t, MACD, from, ipY, IPD) },
			func(x scene, _ walk.Frame) bool { return len(x.w.Refusals.Take()) > 0 },
		},
		"reports of denied flows": {
			model.SecurityNone,
			func(from packet.MAC, i int) []byte { return udp(1, uint16(1000+i)).frame(t, MACDenied, from, ipY, IPD) },
			func(x scene, _ walk.Frame) bool { return len(x.w.DroppedFlows.Take()) > 0 },
		},
		"frames of a moving MAC": {
			model.SecurityNone,
			func(_ packet.MAC, i int) []byte { return UDPFrame(MACD, macGuest, false, uint16(i), 30) },
			forwards,
		},
		"new link-local addresses": {
			model.SecurityMACAndIP,
			func(from packet.MAC, i int) []byte {
				return datagram(t, MACD, from, Addr(fmt.Sprint("fe80::1:", i)), IP6D)
			},
			forwards,
		},
		"relayed DHCP requests": {
			model.SecurityNone,
			func(from packet.MAC, _ int) []byte {
				return DHCPFrame(t, packet.Broadcast, from, from, noAddress, AllHosts, 67)
			},
			forwards,
		},
		"broadcasts": {
			model.SecurityNone,
			func(from packet.MAC, _ int) []byte { return pppoe(packet.Broadcast, from) },
			forwards,
		},
	} {
		x := newSnoopedScene(t)
		red := x.red()
		red.Multicast.Enabled = true
		red.DHCP.ServerInNetwork = true
		x.Must(x.SetNetwork(red))
		x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACD, Node: "node2", Segment: 7, Roles: model.RoleDHCPServer}))
		x.changePort(x.PortA, func(p *table.Port) { p.Security = c.security })
		x.changePort(x.PortB, func(p *table.Port) { p.Security = c.security })
		sent := 0
		burst := func(id table.PortID, from packet.MAC) (passed int) {
			for range 300 {
				sent++
				if c.passed(x, x.from(id, c.frame(from, sent))) {
					passed++
				}
			}
			return passed
		}
		first := burst(x.PortA, MACA)
		other := burst(x.PortB, MACB)
		replacement := replacePort(x.Node, x.PortA)
		x.w.Snoop(replacement, x.w.Suppressor(x.PortA))
		next := burst(replacement, MACA)
		if first == 0 || first == 300 || other != first || next != first {
			t.Errorf("%s: a port gets %d of 300, another port %d, and the next port at its index %d", name, first, other, next)
		}
	}
}
