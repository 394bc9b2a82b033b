// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
)

// If the kernel leaves a frame in the tx ring (EAGAIN), the worker sleeps for only a millisecond and then retries. If
// the ring is empty or the device is down, the worker sleeps for the normal time.
func TestUndrainedRingShortensTheSleep(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	resume := r.pause()
	defer resume()
	w := r.workers[0]
	k, kernel := w.byPort[r.PortB.Index()], r.kernels[r.PortB]
	kernel.FailKicks(unix.EAGAIN, unix.EAGAIN)
	if !w.inject(k, UDPTo(t, MACB, IPB, 9)) {
		t.Fatal("the worker did not queue the frame")
	}
	for range 2 {
		if got := w.sleepLimit(restTick); got != kickTick {
			t.Errorf("sleeps %v with a frame in the tx ring, want %v", got, kickTick)
		}
		before := kernel.Kicks()
		w.reapAll()
		if n := kernel.Kicks() - before; n != 1 {
			t.Errorf("the worker made %d send calls in one round, want 1", n)
		}
	}
	if got := w.sleepLimit(restTick); got != restTick || len(kernel.Sent()) != 1 {
		t.Errorf("sleeps %v with an empty tx ring, want %v; %d frames sent", got, restTick, len(kernel.Sent()))
	}
	kernel.SetDown(true)
	w.inject(k, UDPTo(t, MACB, IPB, 9))
	if got := w.sleepLimit(idleTick); got != idleTick {
		t.Errorf("sleeps %v while the device is down, want %v", got, idleTick)
	}
	kernel.SetDown(false)
	w.setState(k, SocketUp)
	w.reapAll()
}

// If several ports send to one device in the same round, the worker makes one system call (kick) for all the frames.
// Each frame is counted at its ingress port.
func TestPortsShareAKick(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := newStillRig(t, Config{Workers: workers, Uplinks: 1})
		for _, id := range []table.PortID{r.PortA, r.PortB} {
			p := r.Snapshot().Ports[id.Index()]
			p.Segment = r.Snapshot().Ports[r.PortA.Index()].Segment
			r.Must(r.SetPort(p))
		}
		r.Publish(r.Snapshot())
		resume := r.pause()
		r.deliver(r.kernels[r.PortA], UDPFrame(MACD, MACA, false, 1, 22))
		for range 2 {
			r.deliver(r.kernels[r.PortB], UDPFrame(MACD, MACB, true, 1, 22))
		}
		before := r.uplinks[0].Kicks()
		// Run worker 0 last, because it owns the uplink and must send the frames of the other workers.
		for _, w := range slices.Backward(r.workers) {
			for _, k := range w.socks {
				w.activate(k)
			}
			w.loadSnapshot()
			w.round()
		}
		if kicks, sent := r.uplinks[0].Kicks()-before, len(r.uplinks[0].Sent()); kicks != 1 || sent != 3 {
			t.Errorf("%d workers: %d kicks for %d frames, want 1 for 3", workers, kicks, sent)
		}
		if a, b := r.Counters(r.PortA.Index()), r.Counters(r.PortB.Index()); a.Verdicts[walk.Remote] != 1 || b.Verdicts[walk.Remote] != 2 {
			t.Errorf("%d workers: verdicts %v and %v, want 1 and 2 remote ones", workers, a.Verdicts, b.Verdicts)
		}
		resume()
	}
}

// Some uplink queues only receive. The answer to a frame from such a queue leaves through the uplink's first queue,
// even if another worker owns the first queue.
func TestAnswersLeaveByAQueueThatSends(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1}).withQueues(4)
	r.UseQueues(0, 1)
	p := r.Snapshot().Ports[r.PortA.Index()]
	p.MTU = 1280
	r.Must(r.SetPort(p))
	r.Publish(r.Snapshot())
	r.Must(r.Quiesce(t.Context(), r.Published().Version))
	for _, u := range r.uplinks {
		r.deliver(u, Outer(t, DontFragment(UDPFrame(MACA, MACD, false, 5, 1300)), nil, uint32(Red), 7))
	}
	sent := 0
	testkit.Until(t, "an ICMP error for each on the first queue", func() bool {
		sent += len(r.uplinks[0].Sent())
		c := r.UplinkCounters(0)
		return sent == 4 && c.Errors == 4 && c.Drops[walk.ReasonTooBig] == 4 && unaccounted(c) == 0
	})
}

func TestFullTXRingDropsAndIsCounted(t *testing.T) {
	// With this many buffers, the target's tx ring fills before the target reaches its backlog limit.
	r := newRig(t, Config{Workers: 1, Uplinks: 1, ChunksPerShard: 4096})
	b := r.kernels[r.PortB]
	b.HoldCompletions()
	errs := make([]unix.Errno, 100000)
	for i := range errs {
		errs[i] = unix.EAGAIN
	}
	b.FailKicks(errs...)
	frame := UDPTo(t, MACB, IPB, 9)
	const n = 600
	for range n {
		r.deliver(r.kernels[r.PortA], frame)
	}
	c := r.accounted(r.PortA, n)
	if c.Drops[walk.ReasonTXFull]+c.Drops[walk.ReasonNoFreeFrame] == 0 || c.Verdicts[walk.Local] > 256 {
		t.Errorf("%d frames were forwarded, %d dropped for a full tx ring and %d for lack of buffers; want at most 256 forwarded, and some drops", c.Verdicts[walk.Local], c.Drops[walk.ReasonTXFull], c.Drops[walk.ReasonNoFreeFrame])
	}
}

func TestDeviceDownAndGone(t *testing.T) {
	for _, f := range Families {
		t.Run(f.Name, func(t *testing.T) { deviceDownAndGone(t, UDPTo(t, MACB, f.B, 9)) })
	}
}

func deviceDownAndGone(t *testing.T, frame []byte) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	b := r.kernels[r.PortB]
	b.SetDown(true)
	r.deliver(r.kernels[r.PortA], frame)
	r.accounted(r.PortA, 1)
	var e SocketEvent
	next := func() bool { return r.Events().Drain(1, func(got SocketEvent) { e = got }) == 1 }
	<-r.Events().Wait()
	if !next() || e.Port != r.PortB.Index() || e.State != SocketDown {
		t.Errorf("got the event %+v, want SocketDown for port B", e)
	}
	b.SetDown(false)
	n := uint64(1)
	testkit.Until(t, "B reachable again", func() bool {
		r.deliver(r.kernels[r.PortA], frame)
		n++
		r.accounted(r.PortA, n)
		return len(b.Sent()) > 0
	})
	b.Delete()
	testkit.Until(t, "the engine reports that port B is gone", func() bool {
		r.deliver(r.kernels[r.PortA], frame)
		n++
		return next() && e.State == SocketGone
	})
	r.Must(r.RemovePort(r.PortB.Index()))
	r.deliver(r.kernels[r.PortA], frame)
	if c := r.accounted(r.PortA, n+1); c.Drops[walk.ReasonNoSocket] == 0 {
		t.Errorf("the drops are %v, want some for the missing socket", c.Drops)
	}
}
