// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
)

// A worker under load never sleeps. So the worker must also do its housekeeping between batches of frames: retry a
// socket whose device was down, and refill an empty fill ring.
func TestRoundsAloneTendSockets(t *testing.T) {
	r := newStillRig(t, Config{Workers: 1, Uplinks: 1})
	resume := r.pause()
	defer resume()
	w := r.workers[0]
	k := w.byPort[r.PortB.Index()]
	// Mark the socket as idle. The worker then waits for the socket with epoll and does not poll it, so polling cannot
	// refill the ring.
	k.active = false
	w.active = slices.DeleteFunc(w.active, func(a *sock) bool { return a == k })
	w.setState(k, SocketDown)
	// Empty the fill ring: hold all chunks of the shard for a moment.
	share := k.quota.Filled()
	var held []xsk.Addr
	for k.quota.Filled() > 0 {
		offset, _ := r.kernels[r.PortB].Peer().TakeFill()
		at := k.shard.Region.Base() + xsk.Addr(offset)
		k.quota.Received([]xsk.Desc{{Addr: at, Len: 60}}, w.walk.Now, false)
		held = append(held, at)
	}
	for _, at := range held {
		w.chunks.Free(at)
	}
	r.time.advance(idleTick)
	w.round()
	if k.state != SocketUp || k.quota.Filled() != share {
		t.Fatalf("the socket is %v and has %d of %d chunks, after rounds without a sleep", k.state, k.quota.Filled(), share)
	}
}

func TestWorkerAsksForAShortSliceAndKeepsAnotherPolicy(t *testing.T) {
	testkit.RequireRoot(t)
	for name, c := range map[string]struct {
		policy    uint32
		nice      int32
		wantNice  int32
		wantShort bool
	}{
		"default":         {unix.SCHED_NORMAL, 0, -15, true},
		"higher priority": {unix.SCHED_NORMAL, -20, -20, true},
		"batch":           {unix.SCHED_BATCH, 0, -15, false},
	} {
		t.Run(name, func(t *testing.T) {
			runtime.LockOSThread() // never unlocked: the thread ends with the test
			set := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: c.policy, Nice: c.nice}, 0)
			before, err := unix.SchedGetAttr(0, 0)
			testkit.Must(t, errors.Join(set, err))
			raisePriority(-15)
			got, err := unix.SchedGetAttr(0, 0)
			testkit.Must(t, err)
			want := *before
			want.Nice = c.wantNice
			if c.wantShort && before.Runtime > 0 { // the kernel reports no time slice before Linux 6.12
				want.Runtime = uint64(timeSlice)
			}
			if *got != want {
				t.Errorf("got %+v, want %+v", *got, want)
			}
		})
	}
}

// A worker's round allocates no memory, with or without a capture.
func TestRoundDoesNotAllocate(t *testing.T) {
	for name, frame := range map[string][]byte{
		"local": UDPFrame(MACB, MACA, false, 1, 22), "remote": UDPFrame(MACD, MACA, true, 1, 22),
		"dropped": UDPFrame(MACUnknown, MACA, false, 1, 22), "answered": ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD),
	} {
		r := newRound(t, frame)
		if n := testing.AllocsPerRun(50, func() { r.burst() }); n != 0 {
			t.Errorf("%s: %v allocations a round", name, n)
		}
		c, err := r.StartCapture(ledger.CaptureOptions{})
		r.Must(err)
		if n := testing.AllocsPerRun(50, func() { r.burst() }); n != 0 {
			t.Errorf("%s, captured: %v allocations a round", name, n)
		}
		if n := missedOf(c); n != 0 {
			t.Errorf("%s: the capture missed %d frames although the test read all records", name, n)
		}
		r.EndCapture(c)
	}
}

// BenchmarkRound measures a worker's whole round for a burst of frames from a port to another port or to the uplink.
// It excludes system calls and the kernel's side of the rings.
func BenchmarkRound(b *testing.B) {
	b.Run("local", func(b *testing.B) { benchmarkRound(b, UDPFrame(MACB, MACA, false, 1, 22)) })
	b.Run("remote", func(b *testing.B) { benchmarkRound(b, UDPFrame(MACD, MACA, false, 1, 22)) })
	b.Run("answer", func(b *testing.B) { benchmarkRound(b, ARPFrame(b, packet.Broadcast, MACA, 1, IPA, IPD)) })
	b.Run("captured", func(b *testing.B) {
		r := newRound(b, UDPFrame(MACB, MACA, false, 1, 22))
		_, err := r.StartCapture(ledger.CaptureOptions{})
		r.Must(err)
		r.bench(b)
	})
}

func benchmarkRound(b *testing.B, frame []byte) { newRound(b, frame).bench(b) }

// round is an engine with one worker that is not started. The test calls each round itself, and simulates the kernel
// between the rounds.
type round struct {
	*Engine
	*Node
	w      *worker
	time   *stillClock
	frame  []byte
	source *xsk.Peer
	base   uint64 // the address at which the source port's shard begins
	kicks  time.Duration
	spent  time.Duration // the time spent in rounds, without the simulated system calls
}

func newRound(b testing.TB, frame []byte) *round {
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: 1, MaxPorts: 16, Uplinks: 1, Limits: optiontest.Override(walk.DefaultLimits(), walk.Limits{AnswerRate: 1 << 31, AnswerBurst: 1 << 31})}))
	if err != nil {
		b.Fatal(err)
	}
	r := &round{Engine: e, Node: NewNode(b), w: e.workers[0], time: stopClock(e), frame: frame}
	b.Cleanup(func() { r.Must(e.Stop()) })
	peers := map[table.PortID]*xsk.Peer{}
	open := func(region xsk.Region) (*xsk.Socket, *xsk.Peer) {
		xs, peer, err := xsk.NewPeer(e.Memory(), region, xsk.Options{TX: 512}, 0)
		r.Must(err)
		peer.OnKick = func() unix.Errno {
			start := time.Now()
			for {
				addr, _, _, ok := peer.TakeTX()
				if !ok {
					break
				}
				peer.PutCompletion(addr)
			}
			r.kicks += time.Since(start)
			return 0
		}
		return xs, peer
	}
	xs, _ := open(e.UplinkRegion(0, 0))
	r.Must(e.AddUplink(0, 0, xs))
	for _, id := range []table.PortID{r.PortA, r.PortB} {
		at, err := e.Place()
		r.Must(err)
		xs, peer := open(e.Memory().Shard(at.Shard))
		r.Must(e.AddPort(id.Index(), 0, at, xs))
		peers[id] = peer
	}
	p := r.Snapshot().Ports[r.PortA.Index()]
	p.Security = model.SecurityMACAndIP
	r.Must(r.SetPort(p))
	e.Publish(r.Snapshot())
	r.w.loadSnapshot()
	r.source = peers[r.PortA]
	r.base = uint64(e.Memory().ShardBase(r.w.byPort[r.PortA.Index()].shard.Index))
	for bursts := 0; r.burst() < maxStaged; bursts++ { // warm up until the fill ring has the depth of a busy port
		r.time.advance(minRateInterval / 16)
		if bursts == 1000 {
			b.Fatal("the fill ring stays short")
		}
	}
	return r
}

// burst delivers a full burst of frames, or as many as the fill ring allows, and lets the worker process them.
func (r *round) burst() (frames int) {
	for ; frames < maxStaged; frames++ {
		addr, ok := r.source.TakeFill()
		if !ok {
			break
		}
		addr += headroom
		copy(r.Memory().Frame(xsk.Addr(r.base+addr), len(r.frame)), r.frame)
		r.source.PutRX(addr, uint32(len(r.frame)), 0)
	}
	r.kicks = 0
	start := time.Now()
	r.w.round()
	r.spent += time.Since(start) - r.kicks
	if r.capture.Capture != nil {
		r.capture.Drain(func(*ledger.Captured) {})
	}
	return frames
}

func (r *round) bench(b *testing.B) {
	// Reading the real clock is part of a round's cost.
	start := time.Now().Add(-time.Duration(r.clock()))
	r.clock = func() int64 { return int64(time.Since(start)) }
	r.spent = 0
	b.ReportAllocs()
	b.ResetTimer()
	for done, empty := 0, 0; done < b.N; {
		n := r.burst()
		// If the thread loses its CPU in a turn, the socket pays for that time, and sits out a few rounds.
		empty++
		if n > 0 {
			empty = 0
		}
		if empty == 1000 {
			b.Fatal("the fill ring stays empty")
		}
		done += n
	}
	b.ReportMetric(float64(r.spent.Nanoseconds())/float64(b.N), "ns/frame")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkWorkers gives each worker a port that sends to a port of the same worker, or of the next worker. One or two
// threads run the workers' rounds and simulate the kernel. The result ns/frame is per thread. If no frame passes
// between workers, a second thread should not raise that result. A higher result means that the workers share cache
// lines.
func BenchmarkWorkers(b *testing.B) {
	for _, workers := range []int{1, 2, 4, 8, 16} {
		for handoff := range min(workers, 2) {
			for threads := 1; threads <= min(workers, 2); threads++ {
				b.Run(fmt.Sprintf("workers=%d/handoff=%d/threads=%d", workers, handoff, threads), func(b *testing.B) {
					e, steps := busyWorkers(b, workers, handoff)
					var group sync.WaitGroup
					var over atomic.Bool
					b.ResetTimer()
					for thread := range threads {
						group.Go(func() {
							for i, n := thread, 0; n < b.N && !over.Load(); i = (i + threads) % workers {
								n += steps[i]()
							}
							over.Store(true)
						})
					}
					group.Wait()
					var delivered uint64
					for port := range e.config.MaxPorts {
						delivered += e.Counters(port).TX
					}
					b.ReportMetric(float64(threads)*float64(b.Elapsed())/float64(max(delivered, 1)), "ns/frame")
					b.ReportMetric(0, "ns/op")
				})
			}
		}
	}
}

// busyWorkers returns one function for each worker. Each function delivers a batch of frames, runs one round of its
// worker, and returns the batch's size.
func busyWorkers(b *testing.B, workers, handoff int) (e *Engine, steps []func() int) {
	n := NewNode(b)
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: workers, MaxPorts: 8 * workers}))
	n.Must(err)
	b.Cleanup(func() { n.Must(e.Stop()) })
	mac := func(port int) packet.MAC { return packet.MAC{2, 1, 5: byte(port)} }
	for port := range 2 * workers { // first the sending ports, then the receiving ones
		at, err := e.Place()
		n.Must(err)
		id := n.AddEndpoint(fmt.Sprint(port), Red, mac(port))
		p := n.Snapshot().Ports[id.Index()]
		p.Worker = at.Worker
		xs, peer, err := xsk.NewPeer(e.Memory(), e.Memory().Shard(at.Shard), xsk.Options{TX: 512}, 0)
		n.Must(errors.Join(err, n.SetPort(p), e.AddPort(id.Index(), 0, at, xs)))
		peer.OnKick = func() unix.Errno {
			for addr, _, _, ok := peer.TakeTX(); ok; addr, _, _, ok = peer.TakeTX() {
				peer.PutCompletion(addr)
			}
			return 0
		}
		w := e.workers[at.Worker]
		frame := UDPFrame(mac(workers+(port+handoff)%workers), mac(port), false, 1, 22)
		steps = append(steps, func() (sent int) {
			ring := w.out[(w.id+handoff)%workers]
			for fits := ring == nil || ring.Free() >= handoffRing-2*batch; fits && sent < batch; sent++ {
				addr, ok := peer.TakeFill()
				if !ok {
					break
				}
				copy(e.mem.Frame(e.mem.ShardBase(at.Shard)+xsk.Addr(addr+headroom), len(frame)), frame)
				peer.PutRX(addr+headroom, uint32(len(frame)), 0)
			}
			w.loadSnapshot()
			w.activate(w.byPort[id.Index()])
			w.round()
			return sent
		})
	}
	e.Publish(n.Snapshot())
	n.Must(e.mem.Populate())
	return e, steps[:workers]
}
