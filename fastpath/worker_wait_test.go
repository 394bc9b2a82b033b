// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"runtime"
	"testing"
	"time"

	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
)

// pollsBeforeSleep runs the worker's loop until the worker sleeps. It returns how many rounds without frames came
// before that, apart from the one in which the worker ran out of frames. Each round takes a microsecond.
func (s *stepped) pollsBeforeSleep(w *worker) (polls int) {
	for {
		s.time.advance(time.Microsecond)
		wasIdle := w.idleSince != 0
		w.step()
		if w.snapshotInUse.Load() == online {
			return polls
		}
		if wasIdle {
			polls++
		}
	}
}

func TestWorkerPollsOnlyAfterADeliveryToALocalPort(t *testing.T) {
	const fullSpin = int(spinFor/time.Microsecond) - 1
	type site struct {
		*stepped
		node2          *udpPeer
		a, b, onSecond *steppedPort
	}
	fromNode2 := func(s site) {
		s.node2.send(ownPort, s.node2.datagram(Red, UDPFrame(s.a.mac, MACD, false, 1, 30)))
		s.workers[0].waitEvents(-1)
	}
	for _, c := range []struct {
		name  string
		udp   bool
		send  func(s site)
		polls int
	}{
		{name: "between two ports", polls: fullSpin, send: func(s site) {
			offer(s.a.queues[0], s.a.frame(s.b.mac, 30), 1)
		}},
		{name: "to a port of another worker", polls: fullSpin, send: func(s site) {
			offer(s.a.queues[0], s.a.frame(s.onSecond.mac, 30), 1)
		}},
		{name: "from another node", polls: fullSpin, send: func(s site) {
			offer(s.uplink, Outer(s.t, UDPFrame(s.a.mac, MACD, false, 7, 30), nil, uint32(Red), 7), 1)
		}},
		{name: "from another node over UDP", udp: true, polls: fullSpin, send: fromNode2},
		{name: "to another node", send: func(s site) {
			offer(s.a.queues[0], s.a.frame(MACD, 30), 1)
		}},
		{name: "to another node over UDP", udp: true, send: func(s site) {
			offer(s.a.queues[0], s.a.frame(MACD, 30), 1)
		}},
		{name: "the answer has left for another node", udp: true, send: func(s site) {
			fromNode2(s)
			s.workers[0].step()
			offer(s.a.queues[0], s.a.frame(MACD, 30), 1)
		}},
		{name: "a dropped frame", send: func(s site) {
			offer(s.a.queues[0], s.a.frame(MACUnknown, 30), 1)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := site{stepped: newStepped(t, 2)}
			if c.udp {
				s.node2 = useUDP(t, s.Engine, s.Node)
			}
			s.a = s.port(0)
			s.b = s.port(0)
			s.onSecond = s.port(1)
			c.send(s)
			if got := s.pollsBeforeSleep(s.workers[0]); got != c.polls {
				t.Errorf("the worker polled %d times before it slept, want %d", got, c.polls)
			}
		})
	}
}

// An idle worker in polling mode never sleeps. Even so, the worker blocks neither the garbage collector nor an update
// of the tables.
func TestPollingWorkerNeverSleeps(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Polling: true})
	w := r.workers[0]
	// A worker that does not poll would fall asleep within this time and this number of rounds.
	began, rounds := time.Now(), w.beat.Load()
	testkit.Until(t, "the worker has been idle for a while", func() bool {
		if w.sleeping.Load() {
			t.Fatal("the worker sleeps")
		}
		return time.Since(began) > 5*idleTick && w.beat.Load() > rounds+5
	})
	runtime.GC()
	tables := r.Snapshot()
	r.Publish(tables)
	r.Must(r.Quiesce(testkit.Context(t), tables.Version))
	r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, Families[0].B, 9))
	r.accounted(r.PortA, 1)
	if sent := r.kernels[r.PortB].Sent(); len(sent) != 1 {
		t.Errorf("port B got %d frames, want 1", len(sent))
	}
}

func TestSpinningDoesNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(20, new(worker).spin); n > 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

func TestWorkerPausesOnlyIfThatKeepsTheRateOfSingleFrames(t *testing.T) {
	const us = time.Microsecond
	// round describes one pass of a worker over its sockets. The fields are the number of sockets with frames, the
	// number of frames per socket, and the time since the previous pass.
	type round struct {
		sockets, frames int
		after           time.Duration
	}
	for name, c := range map[string]struct {
		unpaused, paused round
		least, most      float64 // the expected range for the fraction of the time in which the worker pauses
	}{
		"a sender on another CPU":         {round{1, 1, 8 * us}, round{1, 15, 120 * us}, 0.95, 1},
		"a sender on the worker's CPU":    {round{1, 1, 40 * us}, round{1, 15, 120 * us}, 0.95, 1},
		"many ports with few frames each": {round{40, 1, 80 * us}, round{100, 1, 200 * us}, 0.95, 1},
		"conversations of many ports":     {round{40, 1, 80 * us}, round{40, 1, 200 * us}, 0, 0.04},
		"requests and answers":            {round{1, 1, 20 * us}, round{1, 1, 120 * us}, 0, 0.03},
		"eight such conversations":        {round{1, 2, 10 * us}, round{1, 8, 120 * us}, 0, 0.03},
		"few frames":                      {round{1, 1, 500 * us}, round{1, 1, 500 * us}, 0, 0},
		"very many frames":                {round{1, 2, 2 * us}, round{1, 120, 120 * us}, 0, 0},
		"bursts":                          {round{1, 45, 200 * us}, round{1, 45, 200 * us}, 0, 0},
	} {
		var m moderator
		var now, paused time.Duration
		for r := c.unpaused; now < 10*time.Second; {
			now += r.after
			for range r.sockets {
				m.noteTurn(r.frames, r.frames >= batch)
			}
			if m.shouldPause(now, r.sockets) {
				r, paused = c.paused, paused+c.paused.after
			} else {
				r = c.unpaused
			}
		}
		if share := paused.Seconds() / now.Seconds(); share < c.least || share > c.most {
			t.Errorf("%s: the worker pauses for %.3f of the time, want %v to %v", name, share, c.least, c.most)
		}
		m.noteTurn(batch, true)
		if m.shouldPause(now, 1) || m.shouldPause(now+time.Second, 1) {
			t.Errorf("%s: the worker pauses after a full batch, or after a second without frames", name)
		}
	}
	w := &worker{eng: &Engine{clock: monotonic}}
	if n := testing.AllocsPerRun(20, w.moderate); n > 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}
