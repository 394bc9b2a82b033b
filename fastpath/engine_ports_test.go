// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk/xsktest"
)

func TestReplacingAPortResetsOnlyThatPort(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	for _, id := range []table.PortID{r.PortA, r.PortC} {
		r.deliver(r.kernels[id], UDPFrame(MACUnknown, MACA, false, 5, 30))
		r.accounted(id, 1)
	}
	r.Must(r.RemovePort(r.PortA.Index()))
	if fds := r.PortSockets(r.PortA.Index()); len(fds) != 0 {
		t.Errorf("the removed port has the sockets %v", fds)
	}
	r.plug(r.PortA)
	if r.Counters(r.PortA.Index()).RX != 0 || r.Counters(r.PortC.Index()).RX != 1 {
		t.Error("want new counters only for the replaced port")
	}
}

// The test adds and removes ports while two workers forward IPv4 and IPv6 frames. The rig's cleanup then checks that
// no buffer was lost.
func TestPlugAndUnplugUnderTraffic(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1}).withQueues(2)
	rng := rand.New(rand.NewPCG(1, 1))
	for round := range 60 {
		f := Families[round%2]
		frame, remote := UDPTo(t, MACB, f.B, 9), UDPTo(t, MACD, f.D, 9)
		for range 20 {
			r.kernels[r.PortA].Deliver(frame)
			r.kernels[r.PortA].Deliver(remote)
			r.uplinks[rng.IntN(2)].Deliver(Outer(t, UDPFrame(MACB, MACD, f.B.Is6(), uint16(rng.Uint32()), 30), nil, uint32(Red), 7))
		}
		r.Must(r.RemovePort(r.PortB.Index()))
		r.kernels[r.PortA].Deliver(frame)
		r.plug(r.PortB)
	}
	testkit.Until(t, "accounted", func() bool { return unaccounted(r.Counters(r.PortA.Index())) == 0 })
}

// A worker adds up the unsent frames of a shard's sockets, but another goroutine closes a removed socket. The race
// detector fails this test if the worker still reads that socket.
func TestPortsComeAndGoBesideBusyPortsOfFourWorkers(t *testing.T) {
	r := newRig(t, Config{Workers: 4, Uplinks: 1}).withQueues(4)
	a, b := r.kernels[r.PortA], r.kernels[r.PortB]
	ctx, stop := context.WithCancel(t.Context())
	var traffic sync.WaitGroup
	defer traffic.Wait()
	defer stop()
	traffic.Go(func() {
		for ctx.Err() == nil {
			a.Deliver(UDPFrame(MACB, MACA, false, 7, 30))
			b.Deliver(UDPFrame(MACA, MACB, false, 7, 30))
			a.Sent()
			b.Sent()
		}
	})
	const visitor = 16
	for range 10 {
		for _, at := range []Place{r.places[r.PortA], r.places[r.PortB]} {
			xs, _ := xsktest.New(t, r.Memory(), r.Memory().Shard(at.Shard), r.options)
			r.Must(r.AddPort(visitor, 0, at, xs))
			before := r.Counters(r.PortB.Index()).TX
			testkit.Until(t, "frames pass", func() bool { return r.Counters(r.PortB.Index()).TX > before })
			r.Must(r.RemovePort(visitor))
		}
	}
}

// smallBurst is the number of answers and observations that onEachWorker allows.
const smallBurst = 10

// onEachWorker runs a test with 1, 2 and 8 workers, each of which reads one queue of port A. Half of the queues appear
// only after the call of Snoop.
func onEachWorker(t *testing.T, start func(*testing.T, Config) *rig, test func(r *rig, queues []*xsktest.Kernel)) {
	for _, workers := range []int{1, 2, 8} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			limits := walk.Limits{AnswerRate: 1, AnswerBurst: smallBurst}
			r := start(t, Config{Workers: workers, Uplinks: 1, Limits: limits})
			network := r.Snapshot().Networks[r.Snapshot().PortByID(r.PortA).Net].Network
			network.Learning.Enabled = true
			r.Must(r.SetNetwork(network))
			r.Publish(r.Snapshot())
			r.Must(r.Quiesce(t.Context(), r.Published().Version))
			options := snoop.DefaultSuppressorOptions()
			options.Rate = 1
			options.Burst = smallBurst
			queues := []*xsktest.Kernel{r.kernels[r.PortA]}
			for q := range workers {
				if q > 0 {
					worker := (r.places[r.PortA].Worker + q) % workers
					xs, k := xsktest.New(t, r.Memory(), r.Memory().Shard(worker), r.options)
					r.Must(r.AddPort(r.PortA.Index(), q, Place{Worker: worker, Shard: worker}, xs))
					queues = append(queues, k)
				}
				if q == (workers-1)/2 {
					r.Must(r.Snoop(r.PortA, options))
				}
			}
			test(r, queues)
		})
	}
}

func TestAPortsWorkersShareItsLimits(t *testing.T) {
	onEachWorker(t, newStillRig, func(r *rig, queues []*xsktest.Kernel) {
		const frames = 160
		for i := range frames {
			r.deliver(queues[i%len(queues)], ARPFrame(r.t, packet.Broadcast, packet.MAC{2, 9, 5: byte(i)}, 1, IPVM, IPD))
		}
		if got := r.accounted(r.PortA, frames).Drops[walk.ReasonAnswerRate]; got != frames-smallBurst {
			r.t.Errorf("%d requests exceed the limit, want %d", got, frames-smallBurst)
		}
		reported, _ := r.Observations().Counts()
		if reported < smallBurst || int(reported) >= smallBurst+len(queues) {
			r.t.Errorf("%d observations, want %d and at most one for each further worker", reported, smallBurst)
		}
		if got := r.Limited()[r.PortA]; got != frames-reported {
			r.t.Errorf("%d frames count as limited, want %d", got, frames-reported)
		}
	})
}

func TestLastSeenIsTheLatestOfAllWorkers(t *testing.T) {
	onEachWorker(t, newRig, func(r *rig, queues []*xsktest.Kernel) {
		for i, k := range queues {
			var sent int64
			r.paused(func() { sent = r.clock() }) // each worker reads the clock again after the pause
			r.deliver(k, UDPFrom(r.t, MACVM, IPVM, IPD))
			r.accounted(r.PortA, uint64(i+1))
			q := []Sighting{{Port: r.PortA, MAC: MACVM}}
			r.LastSeen(q)
			if !q[0].OK || q[0].At < sent {
				r.t.Errorf("queue %d: got %+v, want a time from %d", i, q[0], sent)
			}
		}
	})
}

func TestEachWorkerOfAPortAnswersLate(t *testing.T) {
	onEachWorker(t, newRig, func(r *rig, queues []*xsktest.Kernel) {
		for _, k := range queues {
			r.deliver(k, ARPFrame(r.t, packet.Broadcast, MACA, 1, IPA, IPVM))
		}
		r.accounted(r.PortA, uint64(len(queues)))
		BindVM(r.Node, r.PortB)
		r.Publish(r.Snapshot())
		r.Must(r.Quiesce(r.t.Context(), r.Published().Version))
		r.RetryUnanswered()
		answers := 0
		for _, k := range queues {
			answers += len(k.Sent())
		}
		if answers != len(queues) {
			r.t.Errorf("%d answers, want %d", answers, len(queues))
		}
	})
}
