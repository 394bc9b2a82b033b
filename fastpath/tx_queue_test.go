// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/fifo"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// All times in these tests are simulated.

// waysIn has a function for each way by which frames reach a port. It returns a function that sends some, and their number.
func waysIn() map[string]func(r *timedRig, to *timedReceiver) (send func() int) {
	const n = 16
	return map[string]func(*timedRig, *timedReceiver) func() int{
		"tx ring": func(r *timedRig, to *timedReceiver) func() int {
			return func() int { return r.sendTo(to, n) }
		},
		"jumbo frames": func(r *timedRig, to *timedReceiver) func() int {
			frame := r.sender.frame(to.mac, 8900)
			return func() int { return offer(r.sender.queues[0], frame, 2) }
		},
		"from another worker": func(r *timedRig, to *timedReceiver) func() int {
			from := r.port(1)
			return func() int { return offer(from.queues[0], from.frame(to.mac, 30), n) }
		},
		"from another node": func(r *timedRig, to *timedReceiver) func() int {
			frame := r.fromNode(to, UDPFrame(to.mac, MACD, false, 7, 30))
			return func() int { return offer(r.uplink, frame, n) }
		},
		"from another node, read by another worker": func(r *timedRig, to *timedReceiver) func() int {
			r.usePacketSocket(to)
			uplink := r.addUplink(1)
			frame := r.fromNode(to, UDPFrame(to.mac, MACD, false, 7, 30))
			return func() int { return offer(uplink, frame, n) }
		},
		"copies for a group": func(r *timedRig, to *timedReceiver) func() int {
			joinGroup(r.Node, to.id)
			r.Publish(r.Snapshot())
			frame := groupFrame(r.t, r.sender.mac, 30, 1)
			return func() int { return offer(r.sender.queues[0], frame, n) }
		},
		"packet socket": func(r *timedRig, to *timedReceiver) func() int {
			r.usePacketSocket(to)
			frame := r.tcpFromSender(to, 10)
			return func() int { return offer(r.sender.queues[0], frame, n) }
		},
		"merged segments": func(r *timedRig, to *timedReceiver) func() int {
			r.usePacketSocket(to)
			segments := r.mergeableSegments(to, n)
			return func() int { return offerEach(r.sender.queues[0], segments) }
		},
		"merged tunnel": func(r *timedRig, to *timedReceiver) func() int {
			r.usePacketSocket(to)
			var frames [][]byte
			for id := range n {
				frames = append(frames, r.fromNode(to, tunnelFrame(r.t, to.mac, MACD, id, vxlanTCP(r.t, 1000))))
			}
			return func() int { return offerEach(r.uplink, frames) }
		},
		"whole TCP packets": func(r *timedRig, to *timedReceiver) func() int {
			r.usePacketSocket(to)
			from := r.wholeSender()
			frame := described(r.tcpFromSender(to, n*1448), 1448)
			return func() int { return n * offer(from.queues[0], frame, 1) }
		},
		"whole UDP packets": func(r *timedRig, to *timedReceiver) func() int {
			r.usePacketSocket(to)
			from := r.wholeSender()
			frame := from.wholeUDP(to.mac, n, 100)
			return func() int { return n * offer(from.queues[0], frame, 1) }
		},
	}
}

func offerEach(k *xsktest.Kernel, frames [][]byte) (taken int) {
	for _, frame := range frames {
		taken += offer(k, frame, 1)
	}
	return taken
}

// wholeSender lets the rig's sender deliver whole packets.
func (r *timedRig) wholeSender() *steppedPort {
	r.makeWholeWith(r.sender, 0, r.fakePacketSocket(&timedReceiver{}))
	return r.sender
}

func (r *timedRig) tcpFromSender(to *timedReceiver, payload int) []byte {
	frame, _ := tcpTo(r.t, to.mac, false, payload)
	copy(frame[6:], r.sender.mac[:])
	return frame
}

func (r *timedRig) mergeableSegments(to *timedReceiver, n int) (segments [][]byte) {
	frame := r.tcpFromSender(to, (n+2)*1448)
	var p offload.Packet
	h := whole(frame, 1448)
	p.Accept(&h, frame)
	for i := 1; i <= n; i++ { // the first and the last segment have flags that prevent merging
		segment := make([]byte, p.Len(i))
		p.Cut(i, segment)
		segments = append(segments, segment)
	}
	return segments
}

// fillQueue sends frames until some wait in the port's queue.
func (r *timedRig) fillQueue(p *timedReceiver, frames int) (sent int) {
	r.t.Helper()
	for sent < frames {
		sent += r.sendTo(p, batch)
		r.round()
	}
	if r.queues.pool.Empty() {
		r.t.Fatal("no frame waits in a queue")
	}
	return sent
}

func TestQueuedFramesArriveByEveryWay(t *testing.T) {
	for name, way := range waysIn() {
		t.Run(name, func(t *testing.T) {
			r := newTimedRig(t)
			p := r.receiver(900 * time.Microsecond)
			send := way(r, p)
			sent, queued := 0, false
			for range 15 {
				for range 6 {
					sent += send()
				}
				r.round()
				queued = queued || !r.queues.pool.Empty()
			}
			lost := r.lost()
			if got := r.Counters(p.id.Index()).TX; got != uint64(sent) || lost != 0 || !queued {
				t.Errorf("the port got %d of %d frames and lost %d; its queue was used: %v", got, sent, lost, queued)
			}
			wantChunksBack(t, r.Engine)
		})
	}
}

// The worker cannot interrupt a delivery, so every frame of another port would wait for one.
func TestCostlyReceiverGetsABoundedShareByEveryWay(t *testing.T) {
	for name, way := range waysIn() {
		t.Run(name, func(t *testing.T) {
			r := newTimedRig(t)
			p := r.receiver(10 * costlyFrame)
			send := way(r, p)
			r.repeat(2*time.Second, r.paced(func() { send() }))
			r.cpu = 0
			p.longest = 0
			passed := r.repeat(6*time.Second, r.paced(func() { send() }))
			if r.cpu < passed/20 || r.cpu > passed/4 || p.longest != 1 {
				t.Errorf("the port took %v of %v, and up to %d packets at once; want about a tenth, and single packets", r.cpu, passed, p.longest)
			}
			if r.lost() == 0 {
				t.Error("a lasting overload has dropped no frame")
			}
		})
	}
}

// A pod that forwards to a device without TSO takes its time for each segment.
func TestReceiverThatIsCostlyForEachSegmentGetsShortPackets(t *testing.T) {
	for _, name := range []string{"merged segments", "merged tunnel", "whole TCP packets"} {
		for _, cost := range []time.Duration{costlyFrame, 20 * costlyFrame} {
			r := newTimedRig(t)
			p := r.receiver(0)
			p.perKiB = cost
			send, longest := waysIn()[name](r, p), 0
			r.repeat(4*time.Second, r.paced(func() { send() }))
			r.cpu = 0
			p.got = func(b []byte) { longest = max(longest, len(b)) }
			if passed := r.repeat(6*time.Second, r.paced(func() { send() })); r.cpu > passed/3 || longest > carefulSegments*1500 {
				t.Errorf("%s: the port took %v of %v, and got a packet of %d bytes", name, r.cpu, passed, longest)
			}
		}
	}
}

func TestDeliveriesOfSecondsCauseRests(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(time.Second)
	if passed := r.repeat(20*time.Second, r.paced(func() { r.sendTo(p, 1) })); r.cpu > passed/2 {
		t.Errorf("the port took %v of %v", r.cpu, passed)
	}
}

func TestCostlyPortsOfANetworkShareOneLimit(t *testing.T) {
	r := newTimedRig(t)
	for range 12 {
		r.receiver(costlyFrame)
	}
	send := func() {
		for _, p := range r.receivers {
			r.sendTo(p, 1)
		}
	}
	r.repeat(time.Second, send)
	r.cpu = 0
	if passed := r.repeat(2*time.Second, send); r.cpu > passed/4 || r.cpu == 0 {
		t.Errorf("the ports took %v of %v, want at most a quarter", r.cpu, passed)
	}
}

func TestNetworksGetEqualSharesHoweverManyPortsTheyHave(t *testing.T) {
	r := newTimedRig(t)
	lone := r.receiverIn(Blue, slowFrame)
	for range 10 {
		r.receiver(10 * slowFrame)
	}
	frames := map[*timedReceiver][]byte{}
	for _, p := range r.receivers {
		frames[p] = r.fromNode(p, UDPFrame(p.mac, MACD, false, 7, 30))
	}
	r.repeat(time.Second/2, func() {
		for _, p := range r.receivers {
			offer(r.uplink, frames[p], 16)
		}
	})
	if used := time.Duration(lone.packets) * lone.cost; used < r.cpu*2/5 || used > r.cpu*3/5 {
		t.Errorf("the only port of one Network got %v of %v, want half", used, r.cpu)
	}
}

func TestSlowReceiverRecoversAtOnce(t *testing.T) {
	for _, cost := range []time.Duration{slowFrame, costlyFrame} {
		r := newTimedRig(t)
		p := r.receiver(cost)
		r.repeat(time.Second, func() { r.sendTo(p, batch) })
		p.cost = ordinaryFrame
		// Its traffic continues, and keeps the worker busy.
		r.repeat(time.Second/5, func() { r.sendTo(p, burst) })
		if !r.queues.pool.Empty() {
			t.Errorf("the port that took %v still has a queue", cost)
		}
		r.repeat(time.Second, func() {})
		p.longest = 0
		r.repeat(kickTick, func() { r.sendTo(p, batch) })
		if p.longest < xsk.KernelTXBudget {
			t.Errorf("the port that took %v gets only %d frames at once", cost, p.longest)
		}
	}
}

// A port with many firewall rules takes the same time for a packet of many segments as for one frame.
func TestSlowReceiverStillGetsMergedPackets(t *testing.T) {
	for _, name := range []string{"merged segments", "merged tunnel", "whole TCP packets", "whole UDP packets"} {
		r := newTimedRig(t)
		p := r.receiver(600 * time.Microsecond)
		send := waysIn()[name](r, p)
		sent, singles := 0, 0
		for range 16 {
			singles += offer(r.uplink, r.fromNode(p, UDPFrame(p.mac, MACD, false, 7, 30)), batch)
			r.round()
		}
		for range 100 {
			sent += send() + send()
			r.round()
		}
		if lost := r.lost(); p.packets-singles > sent/8 || lost != 0 {
			t.Errorf("%s: the port got %d frames in %d packets, and lost %d", name, sent, p.packets-singles, lost)
		}
	}
}

// Nothing that an engine measures at its start may decide how it treats a port.
func TestEveryStartTreatsASlowPortAlike(t *testing.T) {
	first := 0
	for start := range testkit.CoreSize(2, 5) {
		r := newTimedRig(t)
		p := r.receiver(400 * time.Microsecond)
		r.repeat(time.Second, func() { r.sendTo(p, batch) })
		if start == 0 {
			first = p.packets
		}
		if p.packets != first {
			t.Errorf("the port got %d frames after start %d, and %d after the first", p.packets, start, first)
		}
	}
}

func TestWaitForACPUMakesNoPortLookSlow(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(ordinaryFrame)
	p.preempted = 300 * time.Millisecond
	sent := 0
	r.repeat(20*time.Second, func() {
		sent += r.sendTo(p, burst)
		if !r.queues.pool.Empty() {
			t.Fatal("the port has a queue")
		}
	})
	if r.lost() != 0 || p.packets != sent || p.longest < xsk.KernelTXBudget {
		t.Errorf("the port got %d of %d frames, and up to %d at once", p.packets, sent, p.longest)
	}
}

// A hypervisor may stop the machine without telling the kernel, which then counts the pause as CPU time.
func TestOneLongDeliveryDelaysNoLaterFrame(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(time.Minute)
	r.sendTo(p, 1)
	r.round()
	p.cost = ordinaryFrame
	r.sendTo(p, batch)
	r.repeat(2*idleTick, func() {})
	if p.packets != 1+batch {
		t.Errorf("the port got %d of %d frames", p.packets, 1+batch)
	}
}

func TestQueuedFramesDoNotAgeWhileTheWorkerIsStopped(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(slowFrame)
	sent := r.fillQueue(p, 3000)
	r.time.advance(10 * maxWait)
	if r.lost() != 0 || p.packets != sent {
		t.Errorf("the port got %d of %d frames", p.packets, sent)
	}
}

func TestOverloadedReceiverGetsItsFramesInOrderAndNoOldOnes(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(costlyFrame)
	frame := r.sender.frame(p.mac, 30)
	var last, oldest time.Duration
	p.got = func(b []byte) {
		sentAt := time.Duration(binary.BigEndian.Uint64(b[len(b)-8:]))
		if sentAt < last {
			t.Errorf("the frame of the time %v came after that of %v", sentAt, last)
		}
		last = sentAt
		oldest = max(oldest, time.Duration(r.time.now.Load())-sentAt)
	}
	sent := 0
	r.repeat(3*maxWait, func() {
		binary.BigEndian.PutUint64(frame[len(frame)-8:], uint64(r.time.now.Load()))
		sent += offer(r.sender.queues[0], frame, 4)
	})
	if lost := int(r.lost()); oldest > maxWait+idleTick || lost != sent-p.packets {
		t.Errorf("the oldest frame had waited %v; of %d frames, the port got %d and lost %d", oldest, sent, p.packets, lost)
	}
}

func TestQueuePassesOrDropsADatagramAsAWhole(t *testing.T) {
	for name, c := range map[string]struct {
		cost     time.Duration
		duration time.Duration
	}{"a full queue": {slowFrame, time.Second}, "an old queue": {costlyFrame, 2 * maxWait}} {
		t.Run(name, func(t *testing.T) {
			r := newTimedRig(t)
			p := r.receiver(c.cost)
			datagram := r.sender.frame(p.mac, 8000)
			got, each := map[uint16]int{}, 0
			p.got = func(b []byte) { got[packet.IPv4(b[packet.EthernetLen:]).ID()]++ }
			id := uint16(0)
			r.repeat(c.duration, func() {
				if c.cost == costlyFrame && id%16 == 0 {
					r.time.advance(restTick) // so that the queue does not fill
				}
				for range 4 {
					id++
					fragments := Fragments(datagram, id, 1480)
					each = len(fragments)
					offerEach(r.sender.queues[0], fragments)
				}
			})
			if r.lost() == 0 || len(got) == 0 {
				t.Fatalf("the port got %d datagrams, and lost %d frames", len(got), r.lost())
			}
			for id, n := range got {
				if n != each {
					t.Fatalf("the port got %d of the %d fragments of datagram %d", n, each, id)
				}
			}
		})
	}
}

func TestBulkTCPGetsSignalsBeforeItsQueueIsFull(t *testing.T) {
	for _, name := range []string{"merged segments", "whole TCP packets"} {
		r := newTimedRig(t)
		send := waysIn()[name](r, r.receiver(900*time.Microsecond))
		for r.dropped(walk.ReasonQueueDelay) == 0 && r.dropped(walk.ReasonReceiverCost) == 0 {
			for range 4 {
				send()
			}
			r.round()
		}
		if lost := r.lost(); lost != 0 {
			t.Errorf("%s: the port lost %d frames before the first signal", name, lost)
		}
	}
}

func TestQueuedPacketIsCutIfItsDeviceRefusesIt(t *testing.T) {
	const segments = 40
	r := newTimedRig(t)
	p := r.receiver(900 * time.Microsecond)
	r.usePacketSocket(p)
	from := r.wholeSender()
	frame, payload := tcpTo(t, p.mac, false, segments*1448)
	copy(frame[6:], from.mac[:])
	var got []byte
	p.got = func(b []byte) {
		if packet.IsTCP(b) {
			got = append(got, b[len(frame)-len(payload):]...)
		}
	}
	offer(from.queues[0], described(from.frame(p.mac, 30), 0), batch)
	offer(from.queues[0], described(frame, 1448), 1)
	r.round()
	r.workers[0].byPort[p.id.Index()].sendGSO = func(*worker, *sock, [][]byte) unix.Errno { return unix.EINVAL }
	if r.lost() != 0 || p.packets != batch+segments || !bytes.Equal(got, payload) {
		t.Errorf("the port got %d packets with %d of %d bytes", p.packets, len(got), len(payload))
	}
}

// A worker sends whole UDP packets itself, and passes single datagrams to the receiver's worker.
func TestWholeUDPPacketsOvertakeNoQueuedDatagram(t *testing.T) {
	const segments = 4
	r := newTimedRig(t)
	p := r.receiver(300 * time.Microsecond)
	r.usePacketSocket(p)
	from := r.port(1)
	r.makeWholeWith(from, 1, r.fakePacketSocket(&timedReceiver{}))
	single := from.frame(p.mac, 30)
	var want, got []bool // true for a single datagram
	p.got = func(b []byte) {
		if isSingle := len(b) == len(single); len(got) == 0 || got[len(got)-1] != isSingle {
			got = append(got, isSingle)
		}
	}
	for range 3 {
		merged := int(r.Counters(p.id.Index()).TXMerged)
		for range 8 {
			offer(from.queues[0], described(single, 0), batch)
			r.round()
		}
		for range 400 {
			offer(from.queues[0], from.wholeUDP(p.mac, segments, 100), 1)
			r.round()
		}
		r.repeat(skipRingsFor, func() {})
		if int(r.Counters(p.id.Index()).TXMerged) == merged {
			t.Error("all packets were cut")
		}
		want = append(want, true, false)
	}
	if r.lost() != 0 || len(got) != len(want) {
		t.Errorf("the datagrams arrived in %d runs, want %d; %d were lost", len(got), len(want), r.lost())
	}
}

func TestBurstForASlowPortOfAnotherWorkerDoesNotWaitForThatWorker(t *testing.T) {
	const frames = 5000
	r := newTimedRig(t)
	p := r.receiver(slowFrame)
	r.usePacketSocket(p)
	from := r.port(1)
	frame := from.frame(p.mac, 30)
	p.got = func(b []byte) {
		if n := int(binary.BigEndian.Uint16(b[len(b)-2:])); n != p.packets-1 {
			t.Fatalf("frame %d arrived in place of %d", n, p.packets-1)
		}
	}
	for i := range frames {
		binary.BigEndian.PutUint16(frame[len(frame)-2:], uint16(i))
		if offer(from.queues[0], frame, 1) != 1 {
			t.Fatalf("the sender's ring is full at frame %d", i)
		}
		if i%burst < burst-1 {
			continue
		}
		r.workers[1].pollIdle()
		r.run(r.workers[1])
		if i < 4*burst { // the receiver's worker runs only at first
			r.round()
		}
	}
	if r.lost() != 0 || p.packets != frames {
		t.Errorf("the port got %d of %d frames", p.packets, frames)
	}
}

func TestCaptureShowsWhatBecameOfQueuedFrames(t *testing.T) {
	for _, name := range []string{"tx ring", "whole TCP packets"} {
		for _, ofSender := range []bool{false, true} {
			r := newTimedRig(t)
			p := r.receiver(900 * time.Microsecond)
			send, device := waysIn()[name](r, p), p.id
			if ofSender {
				device = r.sender.id
			}
			c, err := r.StartCapture(ledger.CaptureOptions{Device: ledger.PortDevice(device), Snaplen: 100})
			r.Must(err)
			sent := 0
			for range 12 {
				sent += send()
			}
			r.round()
			r.round()
			delivered := int(r.Counters(p.id.Index()).TX)
			r.Must(r.RemovePort(p.id.Index()))
			verdicts := map[walk.Verdict]int{}
			c.Drain(func(x *ledger.Captured) { verdicts[x.Verdict] += max(x.Segments, 1) })
			r.EndCapture(c)
			if verdicts[walk.Local] != delivered || verdicts[walk.Dropped] != sent-delivered || delivered == sent {
				t.Errorf("%s: the port got %d of %d frames, but the capture of port %d has the verdicts %v", name, delivered, sent, device, verdicts)
			}
		}
	}
}

func TestRemovedPortLeavesNoQueueAtAnyWorker(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(costlyFrame)
	fromOtherWorker := waysIn()["from another node, read by another worker"](r, p)
	sent := 0
	r.repeat(time.Second/10, func() { sent += r.sendTo(p, 16) + fromOtherWorker() })
	r.round()
	r.Must(r.RemovePort(p.id.Index()))
	if dropped := int(r.dropped(walk.ReasonNoSocket)); !r.queues.pool.Empty() || dropped != sent-p.packets || r.lost() != 0 {
		t.Errorf("the port got %d of %d frames, and %d count as dropped", p.packets, sent, dropped)
	}
}

func TestQueuedFramesOfARemovedPortDoNotCountForItsSuccessor(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(slowFrame)
	sent := r.fillQueue(p, 1000)
	r.wholeSender() // replaces the port's socket
	if r.lost() != 0 || p.packets != sent {
		t.Errorf("the port got %d of %d frames", p.packets, sent)
	}
}

func TestFreezeDeliversQueuedFramesForALimitedTime(t *testing.T) {
	for frames, wantAll := range map[int]bool{256: true, fifo.MaxPackets / 2: false} {
		r := newTimedRig(t)
		p := r.receiver(slowFrame)
		sent := r.fillQueue(p, frames)
		offered, _ := r.Offer()
		n, err := offered.StateLen()
		r.Must(err)
		began := r.clock()
		r.Freeze(make([]byte, n), func() {})
		pause := time.Duration(r.clock() - began)
		if lost := int(r.lost()); (p.packets == sent) != wantAll || lost != sent-p.packets || pause > finalDelivery+time.Millisecond {
			t.Errorf("after %v, the port has got %d of %d frames and lost %d", pause, p.packets, sent, lost)
		}
	}
}

func TestQueuesDoNotAllocate(t *testing.T) {
	r := newTimedRig(t)
	p := r.receiver(slowFrame)
	r.fillQueue(p, 3000)
	// The fake kernel allocates for each frame that it sends, so the frames only enter the queue and expire.
	w := r.workers[0]
	k := w.byPort[p.id.Index()]
	pieces := [][]byte{Fragments(r.sender.frame(p.mac, 8000), 1, 1480)[0]}
	allocations := testing.AllocsPerRun(1000, func() {
		w.enqueueFrame(k, labelOf(ledger.Injected()), pieces)
		w.mayServe(k)
		w.frontMustGo(k)
		w.dropFront(k, walk.ReasonReceiverCost)
	})
	if allocations != 0 {
		t.Errorf("a queued frame causes %v allocations", allocations)
	}
}

func TestQueuesStaySmallNearTheMemoryLimit(t *testing.T) {
	for free, wantLoss := range map[int]bool{fifo.PoolSize: false, 0: true} {
		r := newTimedRig(t)
		p := r.receiver(slowFrame)
		r.config.MemoryLimit = func(need, _ int) error {
			if need > r.config.memoryReserve()+free {
				return ErrFull
			}
			return nil
		}
		r.Must(r.ReleaseMemory())
		for range 4000 / batch {
			offer(r.sender.queues[0], r.sender.frame(p.mac, 1400), batch)
			r.round()
		}
		if lost := r.lost(); (lost > 0) != wantLoss {
			t.Errorf("with %d bytes beyond the reserve, a burst of 6 MB lost %d frames", free, lost)
		}
	}
}
