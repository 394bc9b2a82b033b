// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xsktest"
)

// In these tests, several senders share one slow port. All times are simulated.

// sharedRig checks that the frames of each sender reach the slow port in their order.
type sharedRig struct {
	*timedRig
	slow    *timedReceiver
	senders []*numberedSender
}

// A numberedSender ends each frame with its own number and that of the frame.
type numberedSender struct {
	*sharedRig
	mac     packet.MAC
	forged  []packet.MAC // if it is not empty, the frames have these source MACs in turn
	deliver func(frame []byte) bool
	number  int

	sentAt   []int // for each frame, the number of packets that the slow port had got before it was sent
	got      int
	next     int // the lowest number that the next frame may have
	overtook int // the most packets that the port has got while one frame was on its way
}

const (
	numbersLen = 8
	// A round that reads so few frames leaves the worker idle time, in which a slow port gets about three.
	fewFrames = batch / 2
)

func newSharedRig(t *testing.T, cost time.Duration) *sharedRig {
	r := &sharedRig{timedRig: newTimedRig(t)}
	r.slow = r.receiver(cost)
	r.usePacketSocket(r.slow)
	r.slow.got = func(b []byte) {
		numbers := b[len(b)-numbersLen:]
		sender, frame := int(binary.BigEndian.Uint32(numbers)), int(binary.BigEndian.Uint32(numbers[4:]))
		if sender == 0 || sender > len(r.senders) {
			return
		}
		s := r.senders[sender-1]
		if frame < s.next {
			t.Fatalf("frame %d of sender %d came after its frame %d", frame, sender, s.next-1)
		}
		s.next = frame + 1
		s.got++
		s.overtook = max(s.overtook, r.slow.packets-s.sentAt[frame]-1)
	}
	return r
}

func (r *sharedRig) newSender(mac packet.MAC, deliver func([]byte) bool) *numberedSender {
	s := &numberedSender{sharedRig: r, mac: mac, deliver: deliver, number: len(r.senders) + 1}
	r.senders = append(r.senders, s)
	return s
}

// local returns a sender without port security on a worker.
func (r *sharedRig) local(worker int) *numberedSender {
	p := r.port(worker)
	entry := r.Snapshot().Ports[p.id.Index()]
	entry.Security = model.SecurityNone
	r.Must(r.SetPort(entry))
	r.Publish(r.Snapshot())
	r.deepen(p)
	return r.newSender(p.mac, p.queues[0].Deliver)
}

// remote returns a further endpoint of the other node, whose frames arrive on the uplink.
func (r *sharedRig) remote(uplink *xsktest.Kernel) *numberedSender {
	segment := len(r.senders) + 100
	mac := packet.MAC{2, 8, 0, 0, byte(segment >> 8), byte(segment)}
	return r.newSender(mac, func(frame []byte) bool { return uplink.Deliver(Outer(r.t, frame, nil, uint32(Red), uint32(segment))) })
}

// places has a function for each place from which a sender can reach the slow port.
func places() map[string]func(*sharedRig) *numberedSender {
	return map[string]func(*sharedRig) *numberedSender{
		"the port's worker": func(r *sharedRig) *numberedSender { return r.local(0) },
		"another worker":    func(r *sharedRig) *numberedSender { return r.local(1) },
		"another node":      func(r *sharedRig) *numberedSender { return r.remote(r.uplink) },
	}
}

// forge makes the sender use 256 source MACs.
func (s *numberedSender) forge() {
	for i := range 256 {
		s.forged = append(s.forged, packet.MAC{2, 9, 0, 0, 0, byte(i)})
	}
}

// send offers n frames with a payload of the given size.
func (s *numberedSender) send(n, size int) {
	for range n {
		mac := s.mac
		if len(s.forged) > 0 {
			mac = s.forged[len(s.sentAt)%len(s.forged)]
		}
		frame := UDPFrame(s.slow.mac, mac, false, 7, size)
		binary.BigEndian.PutUint64(frame[len(frame)-numbersLen:], uint64(s.number)<<32|uint64(len(s.sentAt)))
		if !s.deliver(frame) {
			return
		}
		s.sentAt = append(s.sentAt, s.slow.packets)
	}
}

// overflow sends frames until some are lost.
func (s *numberedSender) overflow(size int) {
	s.until("the queue is full", func() bool {
		s.send(burst, size)
		return s.LostToSlowness(s.slow.id.Index()) > 0
	})
}

// until calls step before each round, until it returns true.
func (r *sharedRig) until(what string, step func() bool) {
	r.t.Helper()
	for range 2000 {
		if step() {
			return
		}
		r.round()
	}
	r.t.Fatalf("it did not happen that %s", what)
}

// wantAll fails the test unless the port has got all frames of the sender.
func (s *numberedSender) wantAll() {
	s.t.Helper()
	if s.got != len(s.sentAt) || s.got == 0 {
		s.t.Errorf("the port got %d of the %d frames of sender %d", s.got, len(s.sentAt), s.number)
	}
}

// wantAllSoon is wantAll for frames that must not wait for more than a few deliveries of other senders.
func (s *numberedSender) wantAllSoon() {
	s.t.Helper()
	s.wantAll()
	if s.overtook > fewFrames {
		s.t.Errorf("a frame of sender %d has waited for %d other packets", s.number, s.overtook)
	}
}

// drain lets the port receive the rest of its frames quickly, and checks the counters.
func (r *sharedRig) drain() {
	r.t.Helper()
	r.slow.cost = ordinaryFrame
	r.lost()
}

func TestFloodDelaysNoOtherSenderOfASlowPort(t *testing.T) {
	for floodPlace, newFlooder := range places() {
		for _, size := range []int{30, 1400} {
			t.Run(fmt.Sprint(size, " bytes from ", floodPlace), func(t *testing.T) {
				r := newSharedRig(t, slowFrame)
				flooder := newFlooder(r)
				flooder.forge()
				var others []*numberedSender
				for _, newOther := range places() {
					others = append(others, newOther(r))
				}
				// Only the flooder's own node knows where the MAC of another remote endpoint belongs.
				others = append(others, r.remote(r.uplink))
				flooder.forged[0] = others[len(others)-1].mac
				flooder.overflow(size)
				for i := range 20 {
					others[i%len(others)].send(1, size)
					for range 8 {
						flooder.send(fewFrames, size)
						r.round()
					}
				}
				r.drain()
				for _, s := range others {
					s.wantAllSoon()
				}
			})
		}
	}
}

func TestOwnChecksAndAnswersPassAnyFlood(t *testing.T) {
	for _, flooders := range []int{1, 2000} {
		r := newSharedRig(t, slowFrame)
		for range flooders {
			r.remote(r.uplink)
		}
		floods, turn := r.senders, 0
		flood := func(frames int) {
			for range frames {
				turn++
				floods[turn%flooders].send(1, 1400)
			}
		}
		r.until("the queue is full", func() bool {
			flood(burst)
			return r.LostToSlowness(r.slow.id.Index()) > 2000
		})
		checks := r.newSender(GatewayMAC, func(frame []byte) bool { return r.Send(r.slow.id.Index(), frame) == nil })
		numbered, answers := r.slow.got, 0
		r.slow.got = func(b []byte) {
			if binary.BigEndian.Uint16(b[12:]) == packet.EtherTypeARP {
				answers++
			} else {
				numbered(b)
			}
		}
		request := described(ARPFrame(t, packet.Broadcast, r.slow.mac, packet.ARPRequest, Addr("10.0.0.77"), IPD), 0)
		for i := range 5 {
			checks.send(1, 30)
			offer(r.slow.queues[0], request, 1)
			for range 8 {
				flood(fewFrames)
				r.round()
			}
			if checks.got != i+1 || answers != i+1 {
				t.Fatalf("beside %d floods, the port got %d checks and %d answers of %d", flooders, checks.got, answers, i+1)
			}
		}
	}
}

func TestForgedMACsGainNoShareOfASlowPort(t *testing.T) {
	for _, place := range []string{"the port's worker", "another node"} {
		r := newSharedRig(t, slowFrame)
		forger, honest := places()[place](r), r.local(0)
		forger.forge()
		forger.overflow(30)
		forger.got = 0
		r.until("the port has got 1,000 frames", func() bool {
			forger.send(fewFrames, 30)
			honest.send(fewFrames/4, 30)
			return honest.got+forger.got >= 1000
		})
		if honest.got < 450 || honest.got > 550 {
			t.Errorf("%s: the port got %d frames with forged MACs, and %d of the other sender", place, forger.got, honest.got)
		}
	}
}

func TestCostlyFramesGainNoShareOfASlowPort(t *testing.T) {
	r := newSharedRig(t, slowFrame)
	r.slow.perKiB = 10 * slowFrame
	costly, cheap := r.local(0), r.local(0)
	r.until("the port has got 500 short frames", func() bool {
		costly.send(fewFrames/4, 1400)
		cheap.send(fewFrames/4, 30)
		return cheap.got >= 500
	})
	if took := time.Duration(costly.got) * 11 * slowFrame; took > r.cpu*3/5 {
		t.Errorf("one of two senders has used %v of the port's %v", took, r.cpu)
	}
}

// The flood has filled the queue before the burst begins, so it must give up room.
func TestBurstBesideAFloodLosesNothing(t *testing.T) {
	for floodPlace, newFlooder := range places() {
		t.Run(floodPlace, func(t *testing.T) {
			r := newSharedRig(t, slowFrame)
			flooder, other := newFlooder(r), r.local(0)
			flooder.overflow(1400)
			r.until("the burst is sent", func() bool {
				flooder.send(batch, 1400)
				other.send(batch, 400)
				return len(other.sentAt) >= 5000
			})
			r.drain()
			other.wantAll()
		})
	}
}

func TestBurstBesideManyFloodsLosesNothing(t *testing.T) {
	r := newSharedRig(t, slowFrame)
	for range 8 {
		r.remote(r.uplink)
	}
	floods := r.senders
	other := r.local(0)
	flood := func(frames int) {
		for _, s := range floods {
			s.send(frames/len(floods), 1400)
		}
	}
	r.until("the queue is full", func() bool {
		flood(burst)
		return r.LostToSlowness(r.slow.id.Index()) > 0
	})
	r.until("the burst is sent", func() bool {
		flood(batch)
		other.send(batch, 30)
		return len(other.sentAt) >= 5000
	})
	r.drain()
	other.wantAll()
}

func TestBurstOfManySendersLosesNothing(t *testing.T) {
	for _, senders := range []int{100, 5000} {
		r := newSharedRig(t, slowFrame)
		for range senders {
			r.remote(r.uplink)
		}
		for i := range 5000 {
			r.senders[i%senders].send(1, 1472)
			if i%burst == 0 {
				r.round()
			}
		}
		r.drain()
		for _, s := range r.senders {
			s.wantAll()
		}
	}
}

// A system call for each sender would make an ordinary port look slow.
func TestOneDeliveryCarriesTheFramesOfManySenders(t *testing.T) {
	r := newSharedRig(t, ordinaryFrame)
	r.local(0).send(1, 30)
	r.round()
	r.workers[0].byPort[r.slow.id.Index()].account.Rest(r.clock() + int64(kickTick))
	for range batch {
		r.remote(r.uplink).send(1, 30)
	}
	r.finish()
	if r.slow.packets != 1+batch || r.slow.longest < batch/2 {
		t.Errorf("the port got %d frames, and at most %d at once", r.slow.packets, r.slow.longest)
	}
}

func TestFloodCausesNoCongestionSignalForAnotherSender(t *testing.T) {
	r := newSharedRig(t, slowFrame)
	flooder, tcp := r.local(0), r.tcpFromSender(r.slow, 1400)
	flooder.overflow(1400)
	r.repeat(2*signalAfter, func() {
		flooder.send(8, 1400)
		offer(r.sender.queues[0], tcp, 1)
	})
	r.drain()
	if c := r.Counters(r.sender.id.Index()); c.Verdicts[walk.Local] != c.RX || c.RX == 0 {
		t.Errorf("the port got %d of %d segments", c.Verdicts[walk.Local], c.RX)
	}
}

// The flooder's frames first wait at the port's worker. Its later ones, and only those, must follow them.
func TestFloodThatChangesItsWorkerDelaysNoOtherSender(t *testing.T) {
	r := newSharedRig(t, slowFrame)
	flooder, other := r.local(1), r.remote(r.addUplink(1))
	for range 40 {
		flooder.send(batch, 30)
		r.round()
	}
	w, row := r.workers[1], len(r.Snapshot().Ports)-1
	r.until("the flooder skips the tx rings", func() bool {
		flooder.send(burst, 30)
		r.run(w)
		return w.skipsRings(row)
	})
	for range 20 {
		flooder.send(fewFrames, 30)
		other.send(1, 30)
		r.round()
	}
	r.drain()
	flooder.wantAll()
	other.wantAllSoon()
}

func TestFreezeDeliversTheFramesOfOtherSendersBesideAFlood(t *testing.T) {
	r := newSharedRig(t, slowFrame)
	flooder, other := r.local(0), r.remote(r.uplink)
	flooder.overflow(1400)
	other.send(200, 30)
	r.round()
	if !r.workers[0].hasBursts() {
		t.Error("a takeover would not wait for the other sender")
	}
	offered, _ := r.Offer()
	n, err := offered.StateLen()
	r.Must(err)
	r.Freeze(make([]byte, n), func() {})
	r.lost()
	other.wantAll()
}

func TestFloodOfOneNetworkTakesNoQueuedFrameOfAnother(t *testing.T) {
	r := newSharedRig(t, 10*slowFrame)
	honest, other := r.local(0), r.remote(r.uplink)
	r.until("the burst is sent", func() bool {
		honest.send(burst/2, 1400)
		return len(honest.sentAt) >= 4400
	})
	r.round()
	target := r.receiverIn(Blue, slowFrame)
	r.until("the flood loses frames", func() bool {
		for i := range burst {
			r.uplink.Deliver(r.fromNode(target, UDPFrame(target.mac, packet.MAC{2, 9, 0, 0, 0, byte(i)}, false, 7, 1400)))
		}
		other.send(1, 30)
		return r.LostToSlowness(target.id.Index()) > 1000
	})
	r.repeat(idleTick, func() {})
	target.cost = ordinaryFrame
	r.drain()
	honest.wantAll()
	other.wantAll()
}
