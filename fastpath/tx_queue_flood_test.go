// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/esp"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
)

// In these tests, frames from another node arrive while the worker delivers earlier ones. All times are simulated.

// A flood is traffic from another node to ports that all take the same time for a frame.
type flood struct {
	cost  time.Duration
	rate  int // frames per second
	ports int
	lanes int // the number of lanes of the UDP transport that it uses; 0 for a native uplink
	// others is the number of other threads that get as much time on the worker's CPU.
	others int
}

// floodRig runs a flood, and records the delays of the frames for one ordinary port of another Network.
type floodRig struct {
	*timedRig
	flood
	peer     *udpPeer
	targets  []*timedReceiver
	frames   map[*timedReceiver][]byte
	ordinary *timedReceiver
	sentAt   []int64 // the times at which the frames for the ordinary port arrived
	delays   []time.Duration
}

func newFloodRig(t *testing.T, f flood) *floodRig {
	r := &floodRig{timedRig: newTimedRig(t), flood: f, frames: map[*timedReceiver][]byte{}}
	if f.lanes > 0 {
		r.peer = useUDP(t, r.Engine, r.Node)
	}
	r.ordinary = r.receiverIn(Blue, ordinaryFrame)
	for range f.ports {
		r.targets = append(r.targets, r.receiver(f.cost))
	}
	for _, p := range r.receivers {
		p.others = f.others
		r.frames[p] = r.fromNode(p, UDPFrame(p.mac, MACD, false, 7, 300))
	}
	return r
}

// arrive passes the frame number i for the port to the first worker.
func (r *floodRig) arrive(to *timedReceiver, i int) {
	if r.lanes == 0 {
		r.uplink.Deliver(r.frames[to])
		return
	}
	lane := i % r.lanes * len(r.workers) % esp.Lanes
	r.peer.send(ownPort, seal(r.peer.session, lane, r.frames[to]))
}

// send runs the flood until it has sent the given number of frames and the worker has read them. From the time
// ordinaryFrom on, the ordinary port also gets a frame every 5 ms. send returns how many frames the flood's ports got
// until the queues were empty, or all their ports rested.
func (r *floodRig) send(frames int, ordinaryFrom time.Duration) (got int) {
	began := r.time.now.Load()
	sent := 0
	r.advanced = func(now int64) {
		for len(r.delays) < r.ordinary.packets {
			r.delays = append(r.delays, time.Duration(now-r.sentAt[len(r.delays)]))
		}
		for ; sent < frames; sent++ {
			due := time.Duration(sent) * time.Second / time.Duration(r.rate)
			if began+int64(due) > now {
				return
			}
			r.arrive(r.targets[sent%r.ports], sent)
			if due >= ordinaryFrom+time.Duration(len(r.sentAt))*5*time.Millisecond {
				r.sentAt = append(r.sentAt, began+int64(due))
				r.arrive(r.ordinary, 0)
			}
		}
	}
	w := r.workers[0]
	testkit.Until(r.t, "the worker has read all frames", func() bool {
		for did := 1; did > 0 || sent < frames; {
			r.time.advance(lookEvery)
			r.clock()
			w.loadSnapshot()
			w.pollIdle()
			did = w.round()
		}
		// The kernel may still be passing datagrams to their sockets.
		return r.lanes == 0 || r.UplinkCounters(r.UDPUplink()).RX == uint64(frames+len(r.sentAt))
	})
	for _, p := range r.targets {
		got += p.packets
	}
	return got
}

// wantUnharmed fails the test unless the ordinary port got all its frames, and most of them soon.
func (r *floodRig) wantUnharmed() {
	r.t.Helper()
	if len(r.delays) != len(r.sentAt) || len(r.delays) == 0 {
		r.t.Fatalf("the ordinary port got %d of %d frames", len(r.delays), len(r.sentAt))
	}
	slices.Sort(r.delays)
	if median := r.delays[len(r.delays)/2]; median > 25*time.Millisecond {
		r.t.Errorf("the median delay of the ordinary port is %v, want at most 25ms", median)
	}
}

func TestSlowReceiverDelaysNoOtherPort(t *testing.T) {
	for _, f := range []flood{
		{cost: 75 * time.Microsecond, rate: 25_000, ports: 1},
		{cost: 75 * time.Microsecond, rate: 25_000, ports: 1, lanes: 1},
		{cost: 75 * time.Microsecond, rate: 15_000, ports: 1, lanes: 8},
		{cost: 75 * time.Microsecond, rate: 6_000, ports: 1, lanes: 4, others: 3},
		{cost: 75 * time.Microsecond, rate: 6_000, ports: 1, others: 11},
		{cost: 75 * time.Microsecond, rate: 25_000, ports: 12},
		{cost: 95 * time.Microsecond, rate: 60_000, ports: 1},
		{cost: 10 * time.Microsecond, rate: 120_000, ports: 2},
		{cost: 150 * time.Microsecond, rate: 10_000, ports: 3, others: 1},
		{cost: 900 * time.Microsecond, rate: 10_000, ports: 12},
	} {
		t.Run(fmt.Sprintf("%+v", f), func(t *testing.T) {
			r := newFloodRig(t, f)
			got := r.send(f.rate*3/4, 0)
			r.wantUnharmed()
			if possible := int(3 * time.Second / 4 / f.cost / time.Duration(1+f.others)); got < possible/10 {
				t.Errorf("the slow ports got %d frames, but the worker had time for %d", got, possible)
			}
		})
	}
}

// The worker cannot see the frames of another port before they reach the front of the queue.
func TestSlowReceiverLeavesRoomForALaterPort(t *testing.T) {
	for _, c := range []struct {
		flood
		later time.Duration
	}{
		{flood{cost: 75 * time.Microsecond, rate: 25_000, ports: 1}, 300 * time.Millisecond},
		{flood{cost: 75 * time.Microsecond, rate: 15_000, ports: 1, lanes: 1}, 1200 * time.Millisecond},
	} {
		t.Run(fmt.Sprintf("%+v", c.flood), func(t *testing.T) {
			r := newFloodRig(t, c.flood)
			r.send(int((c.later+200*time.Millisecond).Seconds()*float64(c.rate)), c.later)
			r.wantUnharmed()
		})
	}
}

func TestBurstsToASlowReceiverLoseNothing(t *testing.T) {
	for _, c := range []struct {
		name string
		flood
		frames int
	}{
		{"500 firewall rules", flood{cost: 12 * time.Microsecond, rate: 200_000, ports: 1, lanes: 1}, 9000},
		{"2,000 firewall rules", flood{cost: slowFrame, rate: 50_000, ports: 1, lanes: 1}, 5000},
		{"30,000 firewall rules", flood{cost: 600 * time.Microsecond, rate: 50_000, ports: 1}, 5000},
		{"a slow port on a busy machine", flood{cost: slowFrame, rate: 50_000, ports: 1, lanes: 4, others: 3}, 5000},
		{"an ordinary port on a busy machine", flood{cost: 5 * time.Microsecond, rate: 50_000, ports: 1, lanes: 1, others: 11}, 5000},
		{"a slow port with which the worker keeps up", flood{cost: slowFrame, rate: 11_000, ports: 1}, 22_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newFloodRig(t, c.flood)
			if got := r.send(c.frames, 0); got != c.frames || r.lost() != 0 {
				t.Errorf("the port got %d of %d frames", got, c.frames)
			}
		})
	}
}

// The ordinary port also receives slowly, so it has to share the time of the queues.
func TestHostileReceiversCostOnlyThemselves(t *testing.T) {
	for _, cost := range []time.Duration{slowFrame, 900 * time.Microsecond, costlyFrame} {
		for _, ports := range []int{1, 12} {
			t.Run(fmt.Sprint(ports, " ports take ", cost), func(t *testing.T) {
				r := newFloodRig(t, flood{cost: cost, rate: 25_000, ports: ports})
				r.ordinary.cost = 750 * time.Microsecond
				r.send(30_000, 0)
				r.wantUnharmed()
				if lost := r.LostToSlowness(r.ordinary.id.Index()); lost != 0 {
					t.Errorf("the ordinary port lost %d frames", lost)
				}
			})
		}
	}
}

func TestSlowReceiverLeavesTimeForOtherSendersOfItsNode(t *testing.T) {
	for _, cost := range []time.Duration{slowFrame, costlyFrame} {
		r := newTimedRig(t)
		slow := r.receiver(cost)
		ordinary := r.receiver(turnTime / batch)
		other := r.port(0)
		toOrdinary := other.frame(ordinary.mac, 300)
		passed := r.repeat(time.Second/2, func() {
			r.sendTo(slow, batch)
			offer(other.queues[0], toOrdinary, burst)
		})
		if queued := r.workers[0].byPort[ordinary.id.Index()].backlog.Len(); queued > burst {
			t.Errorf("%d frames wait for the ordinary port", queued)
		}
		if used := time.Duration(ordinary.packets) * ordinary.cost; used < passed*2/3 || slow.packets == 0 {
			t.Errorf("beside a port that takes %v and got %d frames, the ordinary one got %v of %v", cost, slow.packets, used, passed)
		}
	}
}

func TestLocalBurstToASlowReceiverLosesNothingBesideTrafficFromOtherNodes(t *testing.T) {
	r := newFloodRig(t, flood{cost: 75 * time.Microsecond, ports: 1})
	slow, w := r.targets[0], r.workers[0]
	senders, sent := r.stepped.ports(0, 6), 0
	for round := range 100 {
		for _, p := range senders {
			if round < 10 {
				sent += offer(p.queues[0], p.frame(slow.mac, 300), batch/2)
				w.activate(w.byPort[p.id.Index()])
			}
		}
		r.arrive(r.ordinary, 0)
		w.loadSnapshot()
		w.activate(w.uplinks[0])
		w.round()
	}
	r.finish()
	if slow.packets != sent || r.ordinary.packets != 100 {
		t.Errorf("the slow port got %d of %d frames, and the other one %d of 100", slow.packets, sent, r.ordinary.packets)
	}
}
