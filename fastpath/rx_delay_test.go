// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/codel"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// overload keeps port A's rx ring full for a number of rounds, and calls the function "between" after each round. It
// returns the port's counters.
func (r *round) overload(rounds int, between func()) ledger.Counters {
	for range rounds {
		for addr, ok := r.source.TakeFill(); ok; addr, ok = r.source.TakeFill() {
			copy(r.Memory().Frame(xsk.Addr(r.base+addr+headroom), len(r.frame)), r.frame)
			r.source.PutRX(addr+headroom, uint32(len(r.frame)), 0)
		}
		r.w.round()
		between()
	}
	r.w.flushAll()
	return r.Counters(r.PortA.Index())
}

func TestStandingQueueIsMarkedOrDroppedAndCounted(t *testing.T) {
	for _, ecn := range []bool{false, true} {
		frame := UDPFrame(MACB, MACA, true, 1, 300)
		if ecn {
			frame[15] |= 0x20 // mark the packet as ECN-capable, ECT(0)
		}
		r := newRound(t, frame)
		c := r.overload(15, func() { r.w.worked += codel.Interval / 10 })
		dropped := c.Drops[walk.ReasonQueueDelay]
		if (c.Marked > 0) != ecn || (dropped > 0) == ecn || c.Verdicts[walk.Local]+dropped != c.RX {
			t.Errorf("ECN %t: of %d frames, %d were forwarded, %d marked and %d dropped", ecn, c.RX, c.Verdicts[walk.Local], c.Marked, dropped)
		}
	}
}

// A slow CPU forwards fewer small frames than smallFrameLimit. Dropping the excess as late would take even more of its
// time.
func TestFloodOfSmallFramesIsLeftToTheKernel(t *testing.T) {
	r := newRound(t, UDPFrame(MACB, MACA, true, 1, 60))
	slowRound := func() {
		r.time.advance(2 * codel.Target)
		r.w.worked += 2 * codel.Target
	}
	before := r.overload(300, slowRound)
	after := r.overload(100, slowRound)
	read := after.RX - before.RX
	forwarded := after.Verdicts[walk.Local] - before.Verdicts[walk.Local]
	if read == 0 || forwarded != read {
		t.Errorf("the worker read %d frames of the flood, and forwarded %d", read, forwarded)
	}
}

// TCP in both directions mixes segments with runs of acknowledgements. A short ring would drop many segments at once.
func TestStandingQueueWithLargeFramesKeepsItsRing(t *testing.T) {
	r := newRound(t, UDPFrame(MACB, MACA, true, 1, 60))
	k := r.w.byPort[r.PortA.Index()]
	small, large := r.frame, UDPFrame(MACB, MACA, true, 1, 1400)
	for i := range 300 {
		r.frame = small
		if i%2 == 0 {
			r.frame = large
		}
		r.overload(1, func() {
			r.time.advance(2 * codel.Target)
			r.w.worked += 2 * codel.Target
		})
		if k.quota.LacksShare() {
			t.Fatalf("round %d: the ring has shrunk to %d buffers", i, k.quota.Filled())
		}
	}
	if !k.delay.Standing() {
		t.Error("the queue does not stand, so the ring had no reason to shrink")
	}
}

func TestStandingQueueIsSignalledWhateverTheLengthsOfItsFrames(t *testing.T) {
	for name, sizes := range map[string][]int{
		"frames of several chunks": {5000},
		"alternating lengths":      {300, 301},
		"long and alternating":     {5000, 5001},
	} {
		s := newStepped(t, 1)
		p, w := s.port(0), s.workers[0]
		w.loadSnapshot()
		k, n := w.byPort[p.id.Index()], 0
		for range 30 {
			for k.xs.Received() < 3*burst && p.queues[0].Deliver(p.frame(MACD, sizes[n%len(sizes)])) {
				n++
			}
			w.activate(k)
			w.round()
			s.uplink.Sent()
			w.worked += codel.Interval / 5
		}
		if c := s.Counters(p.id.Index()); c.Drops[walk.ReasonQueueDelay] == 0 || unaccounted(c) != 0 {
			t.Errorf("%s: of %d frames, %d have no verdict, and the drops are %v", name, c.RX, unaccounted(c), c.Drops)
		}
	}
}

func TestWholePacketsMayWaitLongerThanSingleFrames(t *testing.T) {
	for perRound, late := range map[time.Duration]bool{codel.Target: false, packetTarget: true} {
		s := newStepped(t, 1)
		p, w := s.port(0), s.workers[0]
		s.makeWhole(p, 0)
		s.deepen(p)
		k, packet := w.byPort[p.id.Index()], p.wholeUDP(MACD, 2, 1400)
		for range 4 * codel.Interval / perRound {
			for k.xs.Received() < 3*burst && p.queues[0].Deliver(packet) {
			}
			w.activate(k)
			worked := w.worked
			w.round()
			s.uplink.Sent()
			w.worked = worked + perRound
		}
		if dropped := s.Counters(p.id.Index()).Drops[walk.ReasonQueueDelay]; (dropped > 0) != late {
			t.Errorf("the packets waited for three rounds of %v, and %d frames were dropped as late", perRound, dropped)
		}
	}
}

func TestSingleRequestInAStandingQueueIsSpared(t *testing.T) {
	s := newStepped(t, 1)
	p, w := s.port(0), s.workers[0]
	w.loadSnapshot()
	// The worker moves short frames ahead in the queue. Both frames here are too long for that.
	bulk, request := p.frame(MACD, 1400), p.frame(MACD, 1100)
	k, requests := w.byPort[p.id.Index()], 0
	for range 30 {
		for k.xs.Received() < 3*burst && offer(p.queues[0], bulk, 9) == 9 {
			requests += offer(p.queues[0], request, 1)
		}
		w.activate(k)
		w.round()
		w.worked += codel.Interval / 5
	}
	s.run()
	for _, f := range s.uplink.Sent() {
		if len(f) == srv6.BaseOverhead+len(request) {
			requests--
		}
	}
	if dropped := s.Counters(p.id.Index()).Drops[walk.ReasonQueueDelay]; dropped == 0 || requests != 0 {
		t.Errorf("%d frames were dropped as late, and %d requests were lost", dropped, requests)
	}
}

func TestFramesDoNotAgeWhileTheWorkerHasNoCPU(t *testing.T) {
	r := newRound(t, UDPFrame(MACB, MACA, true, 1, 300))
	c := r.overload(15, func() { r.time.advance(codel.Interval / 10) })
	if c.Verdicts[walk.Local] != c.RX {
		t.Errorf("%d of %d frames were forwarded", c.Verdicts[walk.Local], c.RX)
	}
}

func TestStandingQueueOfAKernelSocketIsBoundedToo(t *testing.T) {
	for _, kind := range []string{"af_packet", "udp"} {
		r := newStillRig(t, Config{Workers: 1, Uplinks: 1, ChunksPerShard: 2432})
		w := r.workers[0]
		var send func()
		var k *sock
		if kind == "udp" {
			p := useUDP(t, r.Engine, r.Node)
			r.publish()
			frame := UDPFrame(MACA, MACD, false, 1, 1000)
			send = func() { p.send(ownPort, p.datagram(Red, frame)) }
			k = w.udp.lanes[0]
		} else {
			a := r.plugTap(r.PortA, 0)
			frame := UDPFrame(MACB, MACA, false, 1, 1000)
			send, k = func() { a.write(offload.Header{}, frame) }, w.byPort[r.PortA.Index()]
		}
		resume := r.pause()
		w.loadSnapshot()
		for range 3 * burst {
			send()
		}
		for range 20 {
			for range burst {
				send()
			}
			w.activate(k)
			w.round()
			w.worked += 2 * packetTarget
		}
		var c ledger.Counters
		k.row.AddTo(&c)
		resume()
		if dropped := c.Drops[walk.ReasonQueueDelay]; dropped == 0 || dropped > c.RX/3 || c.Verdicts[walk.Local]+dropped != c.RX {
			t.Errorf("%s: of %d frames, %d were forwarded and the drops are %v", kind, c.RX, c.Verdicts[walk.Local], c.Drops)
		}
	}
}

// flowRig sends numbered UDP frames of several flows through one rx ring. The worker treats the ring's frames as slow
// to process.
type flowRig struct {
	*stepped
	k        *sock
	from, to *xsktest.Kernel
	frame    func(flow uint16, size int) []byte // builds a frame as a workload sends it
	wrap     func([]byte) []byte                // adds the outer headers if the ring belongs to an uplink
	skip     int                                // the length of the outer headers of a sent frame
}

// forBothRings runs f twice: with the rx ring of a port, and with the rx ring of an uplink.
func forBothRings(t *testing.T, f func(t *testing.T, r *flowRig)) {
	t.Run("port", func(t *testing.T) {
		s := newStepped(t, 1)
		p := s.port(0)
		f(t, &flowRig{s, s.workers[0].byPort[p.id.Index()], p.queues[0], s.uplink,
			func(flow uint16, size int) []byte { return UDPFrame(MACD, p.mac, false, flow, size) },
			func(b []byte) []byte { return b }, srv6.BaseOverhead})
	})
	t.Run("uplink", func(t *testing.T) {
		s := newStepped(t, 1)
		p := s.port(0)
		f(t, &flowRig{s, s.workers[0].uplinkSock(0), s.uplink, p.queues[0],
			func(flow uint16, size int) []byte { return UDPFrame(p.mac, MACD, false, flow, size) },
			func(b []byte) []byte { return Outer(t, b, nil, uint32(Red), 7) }, 0})
	})
}

// turn lets the worker read the rx ring once, as if the ring's earlier frames had been slow to process. turn returns
// the frames that the worker sent.
func (r *flowRig) turn() (sent [][]byte) {
	w := r.workers[0]
	w.loadSnapshot()
	r.k.busy = true
	r.k.used = 0
	r.k.cost = codel.Target
	r.k.sockDelay = sockDelay{}
	w.activate(r.k)
	w.turn(r.k)
	w.flushAll()
	for _, f := range r.to.Sent() {
		sent = append(sent, f[r.skip:])
	}
	return sent
}

// lightFlowBeside returns the number of a flow whose hash class differs from the hash class of the flow "heavy".
func (r *flowRig) lightFlowBeside(heavy uint16) uint16 {
	class := func(flow uint16) uint8 {
		var l packet.Layout
		b := r.frame(flow, 30)
		packet.Parse(b, &l)
		return max(1, uint8(packet.FlowHash(&r.Snapshot().HashKey, b, &l)))
	}
	flow := heavy
	for class(flow) == class(heavy) {
		flow++
	}
	return flow
}

func TestLightFlowPassesAHeavyOneInTheSameRing(t *testing.T) {
	for name, size := range map[string]int{"short frames": 1000, "frames of several chunks": 5000} {
		t.Run(name, func(t *testing.T) {
			forBothRings(t, func(t *testing.T, r *flowRig) {
				offer(r.from, r.wrap(r.frame(1, size)), 100)
				r.turn()
				light := r.frame(r.lightFlowBeside(1), 30)
				offer(r.from, r.wrap(light), 3)
				if sent := slices.DeleteFunc(r.turn(), func(f []byte) bool { return len(f) != len(light) }); len(sent) != 3 {
					t.Errorf("the next turn sent %d of the light flow's 3 frames", len(sent))
				}
			})
		})
	}
}

func TestNoFramePassesAFragment(t *testing.T) {
	forBothRings(t, func(t *testing.T, r *flowRig) {
		light := r.frame(r.lightFlowBeside(1), 30)
		fragment := r.frame(r.lightFlowBeside(1), 64)
		fragment[packet.EthernetLen+6] = 0x20 // set the More Fragments flag
		offer(r.from, r.wrap(r.frame(1, 1000)), 100)
		offer(r.from, r.wrap(fragment), 1)
		offer(r.from, r.wrap(light), 1)
		var sent [][]byte
		for range 102 {
			sent = append(sent, r.turn()...)
		}
		if len(sent) != 102 || len(sent[100]) != len(fragment) || len(sent[101]) != len(light) {
			t.Errorf("%d frames were sent, and the last two are not the fragment and the frame after it", len(sent))
		}
	})
}

func TestPromotionKeepsEachFlowWholeAndInOrder(t *testing.T) {
	const flows = 40
	sendingSteps := testkit.CoreSize(250, 2500)
	forBothRings(t, func(t *testing.T, r *flowRig) {
		random := rand.New(rand.NewPCG(1, 2))
		var waiting [flows][][]byte
		var number, last, passed uint32
		for step := range sendingSteps + 500 {
			for step < sendingSteps && r.k.xs.Received() < 200 {
				flow := random.IntN(flows) * random.IntN(2) // half of the frames are of flow 0
				f := r.frame(uint16(flow), []int{30, 1000, 5000}[random.IntN(3)])
				number++
				binary.BigEndian.PutUint32(f[len(f)-8:], number)
				binary.BigEndian.PutUint32(f[len(f)-4:], uint32(flow))
				if offer(r.from, r.wrap(f), 1) != 1 {
					t.Fatal("the ring is full")
				}
				waiting[flow] = append(waiting[flow], f)
			}
			for _, f := range r.turn() {
				n := binary.BigEndian.Uint32(f[len(f)-8:])
				flow := binary.BigEndian.Uint32(f[len(f)-4:]) % flows
				if len(waiting[flow]) == 0 || !bytes.Equal(f, waiting[flow][0]) {
					t.Fatalf("frame %d is not the next of flow %d", n, flow)
				}
				waiting[flow] = waiting[flow][1:]
				if n < last {
					passed++
				}
				last = n
			}
		}
		if left := slices.Concat(waiting[:]...); len(left) > 0 || passed == 0 {
			t.Errorf("%d frames were not sent, and %d were overtaken; want all sent and some overtaken", len(left), passed)
		}
	})
}
