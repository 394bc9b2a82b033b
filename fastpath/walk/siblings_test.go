// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// siblings returns the Walks of several workers, which all report the source addresses of a port.
func siblings(n *Node, port table.PortID, workers int) (all []*walk.Walk) {
	first := walk.New(16, walk.DefaultLimits())
	suppressor, err := snoop.NewSuppressor(snoop.DefaultSuppressorOptions())
	n.Must(err)
	for range workers {
		w := first.Sibling()
		w.Snoop(port, suppressor.Sibling())
		all = append(all, w)
	}
	return all
}

// limitCase is a flood from host a of a club, which runs into one limit.
type limitCase struct {
	frame  func(i int) []byte
	change func(*table.Port)
	// count returns the number of limited events that a frame has caused. f is the frame's last copy.
	count func(w *walk.Walk, f *walk.Frame) int
	burst int
	// chargedLater is true if each further worker may exceed the burst by one event.
	chargedLater bool
}

func countSent(_ *walk.Walk, f *walk.Frame) int {
	if f.Next == walk.Free {
		return 0
	}
	return 1
}

func limitCases(t *testing.T, c *club) map[string]limitCase {
	mac, ip := hostMAC('a'), c.address('a')
	same := func(frame []byte) func(int) []byte { return func(int) []byte { return frame } }
	strict := func(p *table.Port) { p.Security = model.SecurityMACAndIP }
	toB := func(from packet.MAC, port int) []byte { return UDPFrame(hostMAC('b'), from, false, uint16(port), 1) }
	return map[string]limitCase{
		"bandwidth": {
			frame:  same(toB(mac, 1)),
			change: func(p *table.Port) { p.Bandwidth.Egress = testRate },
			count:  countSent, burst: burstFrames,
		},
		"ARP answers":         {frame: same(ARPFrame(t, packet.Broadcast, mac, 1, ip, c.address('b'))), count: countSent, burst: 1000},
		"ICMP errors":         {frame: same(DontFragment(UDPFrame(hostMAC('e'), mac, false, 1, 2000))), count: countSent, burst: 50},
		"frames to all hosts": {frame: same(c.to(Addr("224.0.0.251"), 'a', udp(5353, 5353))), count: countSent, burst: 200},
		"heartbeats":          {frame: same(c.to(Addr("224.0.0.102"), 'a', udp(1985, 1985))), count: countSent, burst: 2000},
		"a MAC that moves":    {frame: func(i int) []byte { return toB(MACVM, i) }, count: countSent, burst: movingBurst},
		// Of the 8,000 copies, each frame costs three for the further members and 1/32 for the sender.
		"copies": {frame: same(c.to(c.group, 'a', udp(1, 2))), count: countSent, burst: 2640, chargedLater: true},
		"DHCP requests": {
			frame: same(DHCPFrame(t, packet.Broadcast, mac, mac, noAddress, AllHosts, 67)),
			count: func(w *walk.Walk, _ *walk.Frame) int { return len(w.Punts[walk.DHCPv4].Take()) },
			burst: 50,
		},
		"MLD reports": {
			frame: same(mldReport(t, mac, "ff05::fb")),
			count: func(w *walk.Walk, _ *walk.Frame) int { return len(w.GroupReports.Take()) },
			burst: 8 * model.MaxGroups,
		},
		"refusals": {
			frame: same(toB(MACVM, 1)), change: strict,
			count: func(w *walk.Walk, _ *walk.Frame) int { return len(w.Refusals.Take()) },
			burst: 3,
		},
		"dropped flows": {
			frame: func(i int) []byte { return c.to(AllHosts, 'a', udp(1, uint16(20000+i))) },
			count: func(w *walk.Walk, _ *walk.Frame) int { return len(w.DroppedFlows.Take()) },
			burst: 16,
		},
		"probes of an owner": {
			frame: same(ARPFrame(t, packet.Broadcast, mac, 1, noAddress, IPVM)),
			count: func(w *walk.Walk, _ *walk.Frame) int { return len(w.Signals.Take()) },
			burst: 256,
		},
		"link-local addresses": {
			frame: func(i int) []byte {
				from := netip.AddrFrom16([16]byte{0xfe, 0x80, 13: 1, byte(i)})
				return udp(1, 2).frame(t, hostMAC('b'), mac, from, IP6B)
			},
			change: strict, count: countSent, burst: model.MaxLinkLocals,
		},
		"learning": {
			frame: func(i int) []byte { return toB(packet.MACFromUint64(0x0209<<32|uint64(i)), 1) },
			count: func(w *walk.Walk, _ *walk.Frame) int { return len(w.Observations.Take()) },
			burst: 1000, chargedLater: true,
		},
	}
}

// flood divides twice the burst among workers that run at the same time, and returns the number of events.
func (l limitCase) flood(c *club, workers []*walk.Walk) int {
	s := c.Snapshot()
	var events atomic.Int64
	var wg sync.WaitGroup
	for first, w := range workers {
		wg.Go(func() {
			own := *c
			own.w = w
			for i := first; i < 2*l.burst; i += len(workers) {
				var last walk.Frame
				own.each(s, 'a', l.frame(i), func(f *walk.Frame) { last = *f })
				events.Add(int64(l.count(w, &last)))
			}
		})
	}
	wg.Wait()
	return int(events.Load())
}

// newLearningClub returns a club that carries no broadcasts, and has learned one host on node2.
func newLearningClub(t *testing.T) *club {
	c := newClub(t, "239.1.1.1")
	c.network.Learning.Enabled = true
	c.network.Multicast.Broadcasts = false
	c.Must(c.SetNetwork(c.network))
	c.Must(c.SetFDB(Red, table.FDBEntry{MAC: MACVM, Node: "node2", Segment: 'e'}))
	c.Must(c.SetNeighbor(Red, table.NeighborEntry{IP: IPVM, MAC: MACVM}))
	return c
}

func TestAPortsLimitsHoldForAnyNumberOfWorkers(t *testing.T) {
	for name, l := range limitCases(t, newLearningClub(t)) {
		for _, n := range []struct{ busy, workers int }{{1, 1}, {2, 2}, {8, 8}, {1, 8}} {
			t.Run(fmt.Sprintf("%s, %d of %d workers", name, n.busy, n.workers), func(t *testing.T) {
				c := newLearningClub(t)
				if l.change != nil {
					c.change('a', l.change)
				}
				limit := l.burst
				if l.chargedLater {
					limit += n.busy - 1
				}
				workers := siblings(c.Node, c.ports['a'], n.workers)
				if got := l.flood(c, workers[:n.busy]); got < l.burst || got > limit {
					t.Errorf("%d events, want %d to %d", got, l.burst, limit)
				}
			})
		}
	}
}

// A repeated frame must not use up its port's limit, even if each worker reads it once.
func TestWorkersReportARepeatedFrameOnce(t *testing.T) {
	c := newLearningClub(t)
	flows, signals := 0, 0
	for _, c.w = range siblings(c.Node, c.ports['a'], 8) {
		c.fates('a', c.to(AllHosts, 'a', udp(1, 20000)))
		c.fates('a', ARPFrame(t, packet.Broadcast, hostMAC('a'), 1, c.address('a'), IPVM))
		flows += len(c.w.DroppedFlows.Take())
		signals += len(c.w.Signals.Take())
	}
	if flows != 1 || signals != 1 {
		t.Errorf("%d dropped flows and %d signals, want one of each", flows, signals)
	}
}

func TestAPreemptedWorkerDropsNothingBelowTheLimits(t *testing.T) {
	c := newLearningClub(t)
	c.change('a', func(p *table.Port) { p.Bandwidth.Egress = testRate })
	workers := siblings(c.Node, c.ports['a'], 2)
	workers[0].Now = int64(time.Minute)
	for _, c.w = range workers {
		c.want("a frame to a group", 'a', c.to(c.group, 'a', udp(1, 2)), "b c node2")
	}
}

func TestALoopEndsAlthoughAnotherWorkerSawTheMACMove(t *testing.T) {
	c := newLearningClub(t)
	workers := siblings(c.Node, c.ports['a'], 2)
	frame := UDPFrame(hostMAC('b'), MACVM, false, 1, 1)
	c.w = workers[0]
	c.fates('a', frame)
	c.Must(c.SetFDB(Red, table.FDBEntry{MAC: MACVM, Port: c.ports['a']}))
	c.w = workers[1]
	for range 127 {
		c.want("an early pass", 'a', frame, "b")
	}
	c.want("pass 128", 'a', frame, walk.ReasonMACFlapping.String())
}
