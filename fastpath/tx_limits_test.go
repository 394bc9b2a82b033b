// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

func TestStalledUplinkCostsOnlyTheSendersRemoteFrames(t *testing.T) {
	for _, c := range []struct {
		name                string
		worker, ports, size int
	}{
		{"full shard", 0, fullShard, 1400},
		{"shard with chunks to borrow", 0, 3, 1400},
		{"uplink of another worker", 1, fullShard, 1400},
		{"jumbo frames", 0, fullShard, 8900},
		{"jumbo frames, uplink of another worker", 1, fullShard, 8900},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStepped(t, 2)
			var ports []*steppedPort
			for range c.ports {
				ports = append(ports, s.port(c.worker))
			}
			a := ports[0]
			b := ports[1]
			d := ports[2]
			far := s.port(1 - c.worker)
			s.uplink.HoldCompletions()
			s.flood(a, c.size)
			s.receives("from another node to the sender", a)
			s.passes("from the sender to its shard", a.queues[0], b.queues[0], a.frame(b.mac, 30), 200)
			s.passes("from the sender to another worker", a.queues[0], far.queues[0], a.frame(far.mac, 30), 200)
			s.passes("between other ports of the shard", b.queues[0], d.queues[0], b.frame(d.mac, 30), 512)
			s.passes("from another port to the uplink", b.queues[0], s.uplink, b.frame(MACD, 30), batch)
			s.losesOnlyTo(a, walk.ReasonUplinkBacklog)
			// Let every port flood the stalled uplink, so that every port has frames that wait at the uplink.
			for _, p := range ports {
				s.flood(p, c.size)
			}
			s.receives("from another node while all ports wait", b)
			s.recovers(a)
		})
	}
}

// A port's frames may wait forever at a stalled uplink. When the port's traffic moves to another uplink, the waiting
// frames must not block that traffic.
func TestStalledUplinkLeavesTheOtherUplinkUsable(t *testing.T) {
	for workers := 1; workers <= 2; workers++ {
		s := newStepped(t, workers)
		healthy, p := s.addUplink(1), s.port(0)
		for range fullShard - 1 {
			s.port(0)
		}
		s.uplink.HoldCompletions()
		s.flood(p, 1400)
		encap, err := srv6.NewEncap(srv6.EncapConfig{
			SrcMAC: UplinkMAC, DstMAC: RouterMAC, Source: SelfLocator, Dest: OtherLocator, Function: srv6.DefaultFunction,
		})
		s.Must(err)
		s.Must(s.SetNode(table.Node{Name: "node2", Locator: OtherLocator, Alive: true, NextHops: []table.NextHop{{Uplink: 1, Encap: encap, MTU: 1500}}}))
		s.Publish(s.Snapshot())
		s.passes("to the healthy uplink", p.queues[0], healthy, p.frame(MACD, 30), 200)
	}
}

func TestSegmentsOfWholePacketsHaveTheSameBound(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1, ChunksPerShard: 256, PortsPerShard: 4})
	a, sent := r.plugTap(r.PortA, 0), uint64(0)
	r.uplinks[0].HoldCompletions()
	frame, _ := tcpTo(t, MACD, false, 60_000)
	for range 20 {
		a.write(whole(frame, 1200), frame)
		sent += 50
		r.accounted(r.PortA, sent)
	}
	if c := r.Counters(r.PortA.Index()); c.Drops[walk.ReasonUplinkBacklog] == 0 || c.Drops[walk.ReasonUplinkBacklog] != c.Verdicts[walk.Dropped] {
		t.Errorf("%d segments were dropped as uplink_backlog, %d in all", c.Drops[walk.ReasonUplinkBacklog], c.Verdicts[walk.Dropped])
	}
	r.deliver(r.uplinks[0], Outer(t, UDPFrame(MACB, MACD, false, 7, 30), nil, uint32(Red), 7))
	testkit.Until(t, "another port of the shard receives", func() bool { return len(r.kernels[r.PortB].Sent()) == 1 })
}

// A worker sleeps only briefly while its uplink is sending, because no event reports that the device has finished.
// Until the worker checks the device again, the sent frames still count against their port's limit of waiting frames.
func TestWorkerSleepsBrieflyWhileItsUplinkSendsABurst(t *testing.T) {
	s := newStepped(t, 2)
	p := s.port(1)
	s.uplink.HoldCompletions()
	s.passes("to the uplink", p.queues[0], s.uplink, p.frame(MACD, 30), 200)
	if got := s.workers[0].sleepLimit(idleTick); got != kickTick {
		t.Errorf("the worker sleeps for %v, want %v", got, kickTick)
	}
}

// Each flooding port has enough buffers to fill most of the uplink's tx ring. A quiet port's frames must still fit.
func TestSendersLeaveRoomInTheUplinksRing(t *testing.T) {
	s := newStepped(t, 3)
	heavy := []*steppedPort{s.port(0), s.port(1), s.port(2)}
	quiet := s.port(1)
	s.uplink.SetBudget(0) // the device takes no frame from the ring
	for _, p := range heavy {
		s.flood(p, 1400)
		s.losesOnlyTo(p, walk.ReasonUplinkBacklog)
	}
	offer(quiet.queues[0], quiet.frame(MACD, 30), 10)
	s.run()
	if c := s.Counters(quiet.id.Index()); c.Verdicts[walk.Remote] != 10 {
		t.Errorf("%d of 10 frames of the quiet port entered the ring", c.Verdicts[walk.Remote])
	}
}

func TestSenderLeavesRoomInTheRingToASlowWorker(t *testing.T) {
	s := newStepped(t, 2)
	heavy := s.port(0)
	quiet := s.port(0)
	target := s.port(1)
	for range 8 {
		offer(heavy.queues[0], heavy.frame(target.mac, 30), burst)
		s.run(s.workers[0])
	}
	offer(quiet.queues[0], quiet.frame(target.mac, 30), batch)
	s.run(s.workers[0])
	s.run()
	if c := s.Counters(quiet.id.Index()); c.Verdicts[walk.Local] != batch {
		t.Errorf("%d of %d frames of the quiet port arrived", c.Verdicts[walk.Local], batch)
	}
}

// A new port may reuse the index and the buffers of a removed port. The removed port's unsent frames must not reduce the
// buffers for local or incoming traffic.
func TestWaitingFramesOfARemovedPort(t *testing.T) {
	s := newStepped(t, 1)
	a, b := s.port(0), s.port(0)
	s.port(0)
	s.port(0)
	s.uplink.HoldCompletions()
	for range 3 {
		s.flood(a, 1400)
		s.Must(s.RemovePort(a.id.Index()))
		a.queues = nil
		s.addQueue(a, 0)
		s.passes("from the new port", a.queues[0], b.queues[0], a.frame(b.mac, 30), 512)
		s.receives("from another node", b)
	}
	s.recovers(a)
}

func TestStalledUplinkKeepsRoomAndRecoversAfterATakeover(t *testing.T) {
	s := newStepped(t, 2)
	a := s.port(1)
	b := s.port(1)
	d := s.port(1)
	s.port(1)
	s.uplink.HoldCompletions()
	s.flood(a, 1400)

	h, _ := s.Offer()
	n, err := h.StateLen()
	s.Must(err)
	state := make([]byte, n)
	s.Freeze(state, func() {})
	fd, err := unix.FcntlInt(uintptr(s.Memory().FD()), unix.F_DUPFD_CLOEXEC, 0)
	s.Must(err)
	o, err := h.Config.MemoryOptions()
	s.Must(err)
	mem, err := xsk.MemoryFromFD(fd, o)
	s.Must(err)
	e, err := build(h.Config, mem)
	s.Must(err)
	e.clock = s.clock
	e.slots = make([]*slot, len(s.slots))
	for i := range h.Sockets {
		s.Must(e.reserve(&h.Sockets[i], &sock{xs: s.slots[h.Sockets[i].Slot].sock.xs}))
	}
	_, err = e.readState(h, state)
	s.Must(err)
	old := s.Engine
	defer func() { s.Must(old.close()) }()
	s.Engine = e
	s.Publish(s.Snapshot())

	s.flood(a, 1400)
	s.passes("from another port to the uplink", b.queues[0], s.uplink, b.frame(MACD, 30), batch)
	s.passes("between other ports of the shard", b.queues[0], d.queues[0], b.frame(d.mac, 30), 512)
	s.recovers(a)
}

// A probe gets a send time even if it does not fit into the ring of a stalled uplink. So the agent counts the probe as
// lost, and changes to another transport.
func TestProbesOnAStalledUplinkAreLostAndHarmless(t *testing.T) {
	s := newStepped(t, 1)
	p := s.port(0)
	s.uplink.HoldCompletions()
	for i := range 3000 {
		at, err := s.SendUplink(0, 0, make([]byte, 64))
		s.Must(err)
		if at.Load() == 0 {
			t.Fatalf("probe %d has no send time", i)
		}
	}
	s.receives("from another node", p)
}

func TestUplinkIsStalledOnlyWithoutProgress(t *testing.T) {
	const ticks = int(StallAfter / idleTick)
	for _, c := range []struct {
		name     string
		waiting  int
		tick     time.Duration // the time between two runs of the worker
		ticks    int
		progress bool
		want     bool
	}{
		{"the device finishes no frame", 200, idleTick, ticks + 1, false, true},
		{"the stall is shorter than the limit", 200, idleTick, ticks - 20, false, false},
		{"the device is slow but makes progress", 200, idleTick, 2 * ticks, true, false},
		{"the driver reports sent frames late", 8, idleTick, 2 * ticks, false, false},
		{"the worker gets no CPU", 200, time.Minute, 3, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStepped(t, 1)
			p, w := s.port(0), s.workers[0]
			s.uplink.HoldCompletions()
			for i := range c.ticks {
				if i == 0 || (c.progress && i%(ticks/2) == 0) {
					s.uplink.Release(false)
					s.uplink.HoldCompletions()
					offer(p.queues[0], p.frame(MACD, 30), c.waiting)
					w.loadSnapshot()
					w.round()
				}
				s.time.advance(c.tick)
				w.tick()
				w.housekeeping()
			}
			if got := s.Stalled(0); got != c.want {
				t.Errorf("stalled is %v, want %v", got, c.want)
			}
			s.recovers(p)
			if s.Stalled(0) {
				t.Error("the uplink is still stalled after it has finished its frames")
			}
		})
	}
}

func TestTinySegmentsForASlowWorkerLeaveChunksForOtherPorts(t *testing.T) {
	s := newStepped(t, 2)
	sender := s.port(1)
	victim := s.port(1)
	s.port(1)
	s.port(1)
	s.Must(s.RemovePort(sender.id.Index()))
	xs, ring := xsktest.New(t, s.Memory(), s.Memory().Shard(1), xsk.Options{MultiBuffer: true, Fill: 2048, RX: 2048})
	unused, err := unix.Eventfd(0, unix.EFD_CLOEXEC) // a real packet socket would need root
	s.Must(err)
	s.Must(s.AddWholePort(sender.id.Index(), Place{Worker: 1, Shard: 1}, xs, xsk.PacketFromFD(unused)))
	frame, _ := tcpTo(t, MACD, false, 1000)
	copy(frame[6:], sender.mac[:])
	offer(ring, described(frame, 1), 1)
	s.run(s.workers[1]) // the uplink belongs to the other worker
	k := s.workers[1].byPort[sender.id.Index()]
	if k.waiting() < batch || k.shard.Spare() < k.shard.SendLimit(0)/2 {
		t.Errorf("%d segments wait, and leave %d of the shard's %d chunks for sending", k.waiting(), k.shard.Spare(), k.shard.SendLimit(0))
	}
	s.receives("a port of the same shard", victim)
}

// Two slow ports never finish sending their frames. The engine drops the frames beyond each port's backlog limit, and
// counts the drops with that reason. Meanwhile a third port forwards bursts and loses nothing, although all three ports
// use the same pool of buffers (shard).
func TestSlowTargetsLeaveRoomForOthers(t *testing.T) {
	for _, workers := range []int{1, 2} { // with 2 workers, another worker owns the slow ports
		for _, f := range Families {
			t.Run(fmt.Sprint(f.Name, " ", workers), func(t *testing.T) {
				r := newRig(t, Config{Workers: workers, Uplinks: 1, ChunksPerShard: 1024, PortsPerShard: 16})
				macs := []packet.MAC{{2, 0, 0, 0, 2, 1}, {2, 0, 0, 0, 2, 2}, {2, 0, 0, 0, 2, 3}}
				var more [3]table.PortID
				for i := range more {
					more[i] = r.AddEndpoint(fmt.Sprint("more", i), Red, macs[i])
					r.plug(more[i])
				}
				slow := more[0]
				from := more[1]
				to := more[2]
				a := r.places[r.PortB]
				b := r.places[slow]
				c := r.places[to]
				if a.Shard != b.Shard || b.Shard != c.Shard {
					t.Fatalf("the target ports are at %v, %v and %v, want them in one shard", a, b, c)
				}
				r.kernels[r.PortB].HoldCompletions()
				r.kernels[slow].HoldCompletions()
				toB := UDPTo(t, MACB, f.B, 9)
				toSlow := UDPTo(t, macs[0], f.B, 9)
				innocent := UDPTo(t, macs[2], f.B, 9)
				copy(innocent[6:12], macs[1][:])
				sent, flooded := uint64(0), uint64(0)
				for range 100 {
					for range 16 {
						r.deliver(r.kernels[r.PortA], toB)
						r.deliver(r.kernels[r.PortA], toSlow)
						flooded += 2
					}
					for range 16 {
						if !r.kernels[from].Deliver(innocent) {
							t.Fatalf("the unrelated port has no receive buffer after %d frames", sent)
						}
						sent++
					}
					r.accounted(from, sent)
				}
				if c := r.Counters(from.Index()); c.Verdicts[walk.Local] != sent {
					t.Errorf("%d frames of the unrelated port arrived, want %d; drops %v", c.Verdicts[walk.Local], sent, c.Drops)
				}
				if c := r.accounted(r.PortA, flooded); c.Drops[walk.ReasonReceiverBacklog] == 0 || c.Drops[walk.ReasonReceiverBacklog] != c.Verdicts[walk.Dropped] {
					t.Errorf("%d frames to slow targets dropped for their backlog, %d in all", c.Drops[walk.ReasonReceiverBacklog], c.Verdicts[walk.Dropped])
				}
				for _, id := range []table.PortID{r.PortB, slow} {
					if n, most := r.kernels[id].InFlight(), 1024*3/16/2; n == 0 || n > most {
						t.Errorf("port %d holds %d frames, want 1 to %d", id.Index(), n, most)
					}
				}
			})
		}
	}
}

// Port B never completes a transmission, so the frames from port A pile up. Every socket that shares the pool of
// buffers (shard) must still keep its minimum of receive buffers.
func TestPortKeepsItsFloor(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	r.kernels[r.PortB].HoldCompletions()
	r.uplinks[0].HoldCompletions()
	for i := range 2000 {
		dst := MACB
		if i%2 == 0 {
			dst = MACD
		}
		r.deliver(r.kernels[r.PortA], UDPTo(t, dst, IPD, 9))
	}
	c := r.accounted(r.PortA, 2000)
	if c.Drops[walk.ReasonReceiverBacklog] == 0 || c.Drops[walk.ReasonUplinkBacklog] == 0 {
		t.Errorf("A's frames did not pile up at both targets: %+v", c.Drops)
	}
	testkit.Until(t, "every fill ring has its minimum of buffers", func() bool {
		all, err := r.Sockets()
		r.Must(err)
		for _, s := range all {
			if s.Filled < minShare {
				return false
			}
		}
		return true
	})
}
