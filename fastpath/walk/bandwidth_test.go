// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"testing"
	"time"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// testRate allows 1000 frames of the minimum size per second. burstFrames is the number of frames that may pass at
// once.
const (
	testRate    model.Rate = 1000 * 84 * 8
	burstFrames            = 128 << 10 / 84
)

// passed sends a frame repeatedly until picot drops it. passed returns how often the frame passed, and the drop reason.
func (x scene) passed(c Case) (int, walk.DropReason) {
	s := x.Snapshot()
	for n := range 2 * burstFrames {
		if f := Run(x.T, s, s.Ports[x.PortA.Index()], x.w, c); f.Verdict == walk.Dropped {
			return n, f.Reason
		}
	}
	return 2 * burstFrames, walk.ReasonNone
}

func (x scene) limit(id table.PortID, b model.Bandwidth) {
	x.changePort(id, func(p *table.Port) { p.Bandwidth = b })
}

// atTheirLimits returns tables in which three rate limits are used up: both limits of port A, and the ingress limit of
// port B.
func atTheirLimits(n *Node) *table.Snapshot {
	x := scene{Node: n}
	x.limit(n.PortA, model.Bandwidth{Ingress: model.MinRate, Egress: model.MinRate})
	x.limit(n.PortB, model.Bandwidth{Ingress: model.MinRate})
	s := n.Snapshot()
	a, b := &s.Ports[n.PortA.Index()], &s.Ports[n.PortB.Index()]
	for _, p := range []*table.Policer{a.Ingress, a.Egress, b.Ingress} {
		p.Take(0, 128<<10, false)
	}
	return s
}

func TestRateLimitsHold(t *testing.T) {
	in := model.Bandwidth{Ingress: testRate}
	out := model.Bandwidth{Egress: testRate}
	local := UDPFrame(MACB, MACA, false, 9, 1)
	remote := UDPFrame(MACD, MACA, false, 9, 1)
	arp := func(to, from packet.MAC) []byte { return ARPFrame(t, to, from, 2, IPA, IPB) }
	fromNode := func(inner []byte) Case { return Case{Uplink: true, Frame: Outer(t, inner, nil, uint32(Red), 7)} }
	for _, c := range []struct {
		name           string
		a, b           model.Bandwidth
		data, neighbor Case
		want           walk.DropReason
	}{
		{"to a port", out, model.Bandwidth{}, Case{Frame: local}, Case{Frame: arp(MACB, MACA)}, walk.ReasonEgressLimit},
		{"to a node", out, model.Bandwidth{}, Case{Frame: remote}, Case{Frame: arp(MACD, MACA)}, walk.ReasonEgressLimit},
		{"by the gateway", out, model.Bandwidth{}, Case{Frame: viaGateway(t, IPD, 9)}, Case{Frame: arp(MACD, MACA)}, walk.ReasonEgressLimit},
		{"from a port", model.Bandwidth{}, in, Case{Frame: local}, Case{Frame: arp(MACB, MACA)}, walk.ReasonIngressLimit},
		{"from a node", model.Bandwidth{}, in, fromNode(UDPFrame(MACB, MACD, false, 9, 1)), fromNode(arp(MACB, MACD)), walk.ReasonIngressLimit},
		{"the other direction", in, out, Case{Frame: local}, Case{}, walk.ReasonNone},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := newScene(t)
			x.limit(x.PortA, c.a)
			x.limit(x.PortB, c.b)
			n, reason := x.passed(c.data)
			if reason != c.want || (reason != walk.ReasonNone && n != burstFrames) {
				t.Fatalf("%d frames passed before %v, want %d before %v", n, reason, burstFrames, c.want)
			}
			if reason == walk.ReasonNone {
				return
			}
			x.w.Now += int64(100 * time.Millisecond)
			if n, _ := x.passed(c.data); n != 100 {
				t.Errorf("%d frames passed after 100 ms, want 100", n)
			}
			if f := x.fromPort(ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPB)); f.Verdict != walk.Answered {
				t.Errorf("an ARP request at the limit was dropped as %v", f.Reason)
			}
			if n, reason := x.passed(c.neighbor); n < 100 || reason != c.want {
				t.Errorf("%d unicast ARP messages passed before %v, want a bounded reserve", n, reason)
			}
		})
	}
}

func TestAPacketCountsAsItsSegments(t *testing.T) {
	for _, c := range []struct{ segment, charged int }{{43, 84}, {1000, 1024}} {
		x := newScene(t)
		x.limit(x.PortA, model.Bandwidth{Egress: testRate})
		s := x.Snapshot()
		frame := UDPFrame(MACB, MACA, false, 9, c.segment-42)
		frames := []walk.Frame{{Buf: frame, Len: c.segment, More: 63, MoreBytes: uint32(63 * c.segment)}}
		x.w.FromPort(s, &s.Ports[x.PortA.Index()], frames)
		want := (128<<10 - 64*c.charged) / 84
		if n, _ := x.passed(Case{Frame: UDPFrame(MACB, MACA, false, 9, 1)}); n != want {
			t.Errorf("%d frames passed after 64 segments of %d bytes, want %d", n, c.segment, want)
		}
	}
}

// When a port's settings change, picot refills the port's token bucket only if the rate has changed. Otherwise a
// workload could refill the bucket, for example by setting its link down.
func TestOnlyANewRateRefillsTheBucket(t *testing.T) {
	x := newScene(t)
	c := Case{Frame: UDPFrame(MACD, MACA, false, 9, 1)}
	x.limit(x.PortA, model.Bandwidth{Egress: testRate})
	x.passed(c)
	x.limit(x.PortA, model.Bandwidth{Egress: testRate, Ingress: testRate})
	if n, _ := x.passed(c); n != 0 {
		t.Errorf("%d frames passed after another change of the port", n)
	}
	x.limit(x.PortA, model.Bandwidth{Egress: 2 * testRate})
	if n, _ := x.passed(c); n != burstFrames {
		t.Errorf("%d frames passed at the new rate, want %d", n, burstFrames)
	}
	x.limit(x.PortA, model.Bandwidth{})
	if _, reason := x.passed(c); reason != walk.ReasonNone {
		t.Errorf("a frame was dropped as %v without a limit", reason)
	}
}

func TestTraceLeavesTheBucketAlone(t *testing.T) {
	x := newScene(t)
	x.limit(x.PortA, model.Bandwidth{Egress: testRate})
	s, frame := x.Snapshot(), UDPFrame(MACD, MACA, false, 9, 1)
	for _, want := range []int{burstFrames, 0} {
		if got, err := walk.TracePort(s, &s.Ports[x.PortA.Index()], walk.DefaultLimits(), frame); err != nil || got.Verdict != walk.Remote {
			t.Errorf("trace: got %v %v, %v; want the frame forwarded to another node", got.Verdict, got.Reason, err)
		}
		if n, _ := x.passed(Case{Frame: frame}); n != want {
			t.Errorf("%d frames passed after a trace, want %d", n, want)
		}
	}
}

func TestRateLimitsDoNotAllocate(t *testing.T) {
	x := newScene(t)
	x.limit(x.PortA, model.Bandwidth{Egress: testRate})
	s, frame := x.Snapshot(), UDPFrame(MACB, MACA, false, 9, 1)
	frames := []walk.Frame{{Buf: frame, Len: len(frame)}}
	allocs := testing.AllocsPerRun(20, func() {
		// One second is enough to refill the token bucket.
		x.w.Now += int64(time.Second)
		for range burstFrames * 4 / 3 {
			x.w.FromPort(s, &s.Ports[x.PortA.Index()], frames)
		}
	})
	if allocs != 0 || frames[0].Reason != walk.ReasonEgressLimit {
		t.Errorf("%v allocations; the last frame's drop reason is %v", allocs, frames[0].Reason)
	}
}

func TestCopiesCountAgainstEachReceiversOwnRate(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	c.change('b', func(p *table.Port) { p.Bandwidth.Ingress = 1e6 })
	c.change('c', func(p *table.Port) { p.Bandwidth.Ingress = 1e6 })
	c.Snapshot().PortByID(c.ports['c']).Ingress.Charge(0, 1<<20)
	c.want("c is at its limit", 'a', c.to(c.group, 'a', udp(1, 2)), "b "+walk.ReasonIngressLimit.String()+" node2")
}
