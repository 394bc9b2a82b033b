// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// In these tests a burst arrives while the receiver's worker has no CPU. One worker would lose none of it.

// udpHeader returns the virtio header that asks to cut a UDP packet over IPv4 into datagrams of the given size.
func udpHeader(size int) (h offload.Header) {
	h.SetUDP(34, size)
	return h
}

func TestMoreWorkersLoseNoFrameOfABurst(t *testing.T) {
	for _, size := range testkit.CoreSize([]int{1400}, []int{30, 1400, 8900}) {
		for _, senders := range []int{1, fullShard - 1, fullShard} {
			forAnyWorkers(t, fmt.Sprint(senders, " ports send ", size, " bytes"), func(s *stepped, last int) {
				from := s.ports(0, senders)
				to := s.port(last)
				s.deepen(from[0])
				for range 3 {
					taken := 0
					for _, p := range from {
						taken += offer(p.queues[0], p.frame(to.mac, size), fillRingSize)
					}
					s.runLate(last)
					s.wantSent(to.queues[0], taken)
				}
			})
		}
		forAnyWorkers(t, fmt.Sprint("an uplink receives ", size, " bytes"), func(s *stepped, last int) {
			to := s.tapPort(last)
			taken := offer(s.uplink, Outer(s.t, UDPFrame(to.mac, MACD, false, 7, size), nil, uint32(Red), 7), fillRingSize)
			s.runLate(last)
			s.wantDelivered(to, taken)
		})
		forAnyWorkers(t, fmt.Sprint("an uplink with one queue sends ", size, " bytes"), func(s *stepped, last int) {
			from := s.port(last)
			s.deepen(from)
			taken := offer(from.queues[0], from.frame(MACD, size), fillRingSize)
			s.runLate(0)
			s.wantSent(s.uplink, taken)
		})
	}
	t.Run("more senders than the ring between two workers has batches", func(t *testing.T) {
		s := newStepped(t, 2)
		to := s.port(1)
		taken := 0
		for i := range 24 {
			p := s.port(0)
			s.Must(s.RemovePort(p.id.Index()))
			at := Place{Worker: 0, Shard: i / fullShard * 2}
			xs, ring := xsktest.New(t, s.Memory(), s.Memory().Shard(at.Shard), xsk.Options{Fill: 256, RX: 256})
			s.Must(s.AddPort(p.id.Index(), 0, at, xs))
			taken += offer(ring, p.frame(to.mac, 1400), 2*batch)
		}
		s.runLate(1)
		s.wantSent(to.queues[0], taken)
	})
	forAnyWorkers(t, "both directions", func(s *stepped, last int) {
		a := s.port(0)
		b := s.port(last)
		s.deepen(a)
		s.deepen(b)
		toB := offer(a.queues[0], a.frame(b.mac, 1400), fillRingSize)
		toA := offer(b.queues[0], b.frame(a.mac, 1400), fillRingSize)
		s.runLate(last)
		s.wantSent(a.queues[0], toA)
		s.wantSent(b.queues[0], toB)
	})
	forAnyWorkers(t, "a group with a member at each worker", func(s *stepped, last int) {
		from := s.ports(0, fullShard-1)[0]
		var members []*steppedPort
		var ids []table.PortID
		for worker := range s.workers {
			members = append(members, s.port(worker))
			ids = append(ids, members[worker].id)
		}
		joinGroup(s.Node, ids...)
		s.Publish(s.Snapshot())
		taken := offer(from.queues[0], groupFrame(s.t, from.mac, 1400, 1), 512)
		s.runLate(last)
		for _, p := range members {
			s.wantSent(p.queues[0], taken)
		}
	})
}

func TestMoreWorkersLoseNoDatagramOfWholePackets(t *testing.T) {
	for _, c := range []struct{ size, segments, senders int }{{1400, 45, 1}, {1400, 45, 3}, {100, 128, 1}, {8000, 8, 1}} {
		forAnyWorkers(t, fmt.Sprintf("%+v", c), func(s *stepped, last int) {
			from := s.ports(0, fullShard-1)[:c.senders]
			to := s.port(last)
			if last > 0 {
				s.port(0) // the shard is now full
			}
			h := udpHeader(c.size)
			prefix := offload.Prefix{h[4], h[5], h[1]} // the segment size and the type
			const packets = 12
			for _, p := range from {
				s.makeWhole(p, 0)
				offer(p.queues[0], append(prefix[:], p.frame(to.mac, c.size*c.segments)...), packets)
			}
			s.runLate(last)
			s.wantSent(to.queues[0], c.senders*packets*c.segments)
		})
	}
}

// mergedBurst sends numbered frames for the port "to" in lane 0. Each message has the given number of datagrams, and each
// datagram ten frames.
func (p *udpPeer) mergedBurst(to tapPort, messages, datagrams int) (frames [][]byte) {
	const size = 30
	for range messages {
		var message []byte
		length := 0
		for range datagrams {
			var some [][]byte
			for range 10 {
				frame := UDPFrame(to.mac, MACD, false, 7, size)
				binary.BigEndian.PutUint16(frame[len(frame)-2:], uint16(len(frames)+len(some)))
				some = append(some, frame)
			}
			frames = append(frames, some...)
			datagram := p.datagrams(some...)[0]
			length = len(datagram)
			message = append(message, datagram...)
		}
		raw, err := p.conn.SyscallConn()
		testkit.Must(p.t, err)
		testkit.Must(p.t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_SEGMENT, length) }))
		testkit.Must(p.t, err)
		p.send(ownPort, message)
	}
	return frames
}

func TestMoreWorkersLoseNoFrameOfTheUDPTransport(t *testing.T) {
	forAnyWorkers(t, "one read", func(s *stepped, last int) {
		to := s.tapPort(last)
		want := useUDP(s.t, s.Engine, s.Node).mergedBurst(to, 4, 40)
		testkit.Until(s.t, "the worker has read the datagrams", func() bool {
			s.workers[0].waitEvents(0)
			s.runLate(last)
			return s.UplinkCounters(s.UDPUplink()).RX == uint64(len(want))
		})
		got := to.queues[0].Sent()
		for range s.delivered(to) - len(got) {
			_, frame := to.guest.read()
			got = append(got, bytes.Clone(frame))
		}
		if !slices.EqualFunc(got, want, bytes.Equal) {
			s.t.Errorf("%d frames arrived, want %d in their order", len(got), len(want))
		}
	})
}

func TestFramesOfAPacketPortNeedNoHandoff(t *testing.T) {
	const size, segments = 1000, 50
	r := newRig(t, Config{Workers: 2, ChunksPerShard: 2432})
	a := r.plugTap(r.PortA, 0)
	_, b := r.plugWhole(r.PortB)
	a.write(udpHeader(size), UDPFrame(MACB, MACA, false, 7, size*segments))
	if c := r.accounted(r.PortA, segments); c.Verdicts[walk.Local] != segments || slices.Max(r.Handoffs()) != 0 {
		t.Fatalf("got the verdicts %v and the handoffs %v, want no drop and no handoff", c.Verdicts, r.Handoffs())
	}
	for range segments {
		b.read()
	}
}

func TestABlockedPortLeavesTheOthersAlone(t *testing.T) {
	s := newStepped(t, 3)
	ports := s.ports(0, fullShard)
	stuck := s.port(1)
	far := s.port(2)
	taken := offer(ports[0].queues[0], ports[0].frame(stuck.mac, 1400), fillRingSize)
	toNear := offer(ports[1].queues[0], ports[1].frame(ports[3].mac, 1400), 512)
	toFar := offer(ports[2].queues[0], ports[2].frame(far.mac, 1400), 512)
	s.run(s.workers[0], s.workers[2])
	s.wantSent(ports[3].queues[0], toNear)
	s.wantSent(far.queues[0], toFar)
	if did := s.workers[0].round(); did != 0 {
		t.Errorf("the worker reports %d frames while it waits, so it would not sleep", did)
	}
	s.run()
	s.wantSent(stuck.queues[0], taken)
}

func TestASlowReceiverBlocksNoSender(t *testing.T) {
	forAnyWorkers(t, "a port", func(s *stepped, last int) {
		from := s.port(0)
		slow := s.port(last)
		other := s.port(last)
		slow.queues[0].HoldCompletions()
		for range 4 {
			offer(from.queues[0], from.frame(slow.mac, 1400), burst)
			s.passes("to another port", from.queues[0], other.queues[0], from.frame(other.mac, 1400), burst)
		}
		s.losesOnlyTo(from, walk.ReasonReceiverBacklog)
	})
}

// A queue that stands must still get signals of congestion, although its socket is blocked in most rounds.
func TestAStandingQueueForAnotherWorkerIsBoundedByTime(t *testing.T) {
	s := newStepped(t, 2)
	from := s.port(0)
	to := s.port(1)
	s.deepen(from)
	for range 300 {
		offer(from.queues[0], from.frame(to.mac, 1400), fillRingSize)
		for _, worker := range []int{0, 0, 1} {
			s.time.advance(200 * time.Microsecond)
			s.workers[worker].loadSnapshot()
			s.workers[worker].round()
		}
		to.queues[0].Sent()
	}
	if c := s.Counters(from.id.Index()); c.Drops[walk.ReasonQueueDelay] == 0 || c.Drops[walk.ReasonHandoffFull] != 0 {
		t.Errorf("the drops are %v, want some for the delay and none at the handoff", c.Drops)
	}
}

func TestTheWaitForAnotherWorkersCPUIsNoDelay(t *testing.T) {
	s := newStepped(t, 2)
	from := s.port(0)
	to := s.port(1)
	s.deepen(from)
	taken := offer(from.queues[0], from.frame(to.mac, 1400), fillRingSize)
	for range 10 {
		for range 1000 {
			s.time.advance(turnTime)
			s.workers[0].round()
		}
		s.run(s.workers[1])
	}
	s.wantSent(to.queues[0], taken)
}

// The port has no frames while its chunks return, and its worker does no housekeeping before the next burst.
func TestReturnedChunksRefillTheRingAtOnce(t *testing.T) {
	s := newStepped(t, 2)
	from := s.ports(0, fullShard)[0]
	to := s.port(1)
	offer(from.queues[0], from.frame(to.mac, 1400), 3*batch)
	s.run(s.workers[0])
	for _, worker := range []int{0, 0, 0, 1, 0} {
		s.time.advance(2 * idleAfter)
		s.workers[worker].loadSnapshot()
		s.workers[worker].round()
	}
	if taken := offer(from.queues[0], from.frame(to.mac, 1400), 512); taken != 512 {
		t.Errorf("the ring took %d of 512 frames", taken)
	}
}

// The chunks that a growing fill ring borrows must leave room for the frames of the same turn.
func TestARingThatGrowsDuringABurstLosesNoFrame(t *testing.T) {
	s := newStepped(t, 2)
	from := s.port(0)
	to := s.port(1)
	s.makeWhole(from, 0)
	s.workers[0].loadSnapshot()
	taken := 0
	for _, frames := range []int{3 * batch, batch} {
		taken += offer(from.queues[0], described(from.frame(to.mac, 1400), 0), frames)
		s.time.advance(minRateInterval)
		s.workers[0].round()
	}
	s.run()
	s.wantSent(to.queues[0], taken)
}
