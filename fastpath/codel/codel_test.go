// SPDX-License-Identifier: Apache-2.0

package codel

import (
	"slices"
	"testing"
	"time"
)

const (
	ringSize = 1775                 // the most frames that a port's ring holds
	perFrame = 5 * time.Microsecond // at this cost, the reader forwards 200,000 frames per second
)

// queue simulates a ring with one sender and one reader. The reader drops a frame each time that CoDel signals
// congestion.
type queue struct {
	Controller
	now, cpu  time.Duration   // the wall clock, and the reader's CPU time
	next      time.Duration   // the time at which the sender sends its next frame
	frames    []time.Duration // the arrival time of each waiting frame
	waits     []time.Duration // how long each forwarded frame waited in the ring
	dropped   int
	overflown int
}

// pass advances the time by d. Meanwhile the sender sends at "load" times the rate that the reader can forward.
func (q *queue) pass(d time.Duration, load float64) {
	for q.now += d; load > 0 && q.next < q.now; q.next += time.Duration(float64(perFrame) / load) {
		q.add(1, q.next)
	}
	q.next = max(q.next, q.now)
}

func (q *queue) add(n int, at time.Duration) {
	fit := min(n, ringSize-len(q.frames))
	q.frames = append(q.frames, slices.Repeat([]time.Duration{at}, fit)...)
	q.overflown = q.overflown + n - fit
}

// run lets the reader work for the duration d.
func (q *queue) run(d time.Duration, load float64) {
	for end := q.now + d; q.now < end; {
		n := min(len(q.frames), 256)
		drop := min(n, q.Signals(len(q.frames), Target, q.cpu))
		q.Read(n)
		for i, at := range q.frames[drop:n] {
			q.waits = append(q.waits, q.now+time.Duration(i)*perFrame-at)
		}
		q.frames = q.frames[n:]
		q.dropped = q.dropped + drop
		took := time.Duration(n-drop+1) * perFrame
		q.cpu += took
		q.pass(took, load)
	}
}

func TestOverloadLeavesAShortQueueAndTheFullRate(t *testing.T) {
	for _, load := range []float64{1.02, 1.1, 1.4} {
		var q queue
		q.run(8*Interval, load)
		q.waits = nil
		q.run(time.Second, load)
		slices.Sort(q.waits)
		if median, n := q.waits[len(q.waits)/2], len(q.waits); median > 2*Target || n < 195_000 {
			t.Errorf("load %v: %d frames forwarded with a median wait of %v", load, n, median)
		}
	}
}

func TestHeavyOverloadIsLeftToTheFullRing(t *testing.T) {
	var q queue
	q.run(time.Second, 3)
	if q.dropped == 0 || q.dropped > len(q.waits)/2 {
		t.Errorf("%d frames dropped, %d forwarded", q.dropped, len(q.waits))
	}
}

func TestQueueThatDrainsLosesNothing(t *testing.T) {
	for name, step := range map[string]func(*queue){
		"bursts that fill the ring": func(q *queue) {
			q.add(ringSize, q.now)
			q.run(10*time.Millisecond, 0)
		},
		"a steady load of 99 %": func(q *queue) { q.run(Interval, 0.99) },
		"a pause at 80 % load": func(q *queue) {
			q.pass(11*time.Millisecond, 0.8)
			q.run(Interval, 0.8)
		},
	} {
		var q queue
		for range 50 {
			step(&q)
		}
		if q.dropped+q.overflown > 0 {
			t.Errorf("%s: %d frames dropped, %d found the ring full", name, q.dropped, q.overflown)
		}
	}
}

func TestBurstAfterAnOverloadLosesNothing(t *testing.T) {
	var q queue
	q.run(time.Second, 1.2)
	q.run(5*time.Millisecond, 0)
	q.dropped = 0
	q.add(ringSize, q.now)
	q.run(time.Second, 0)
	if q.dropped > 0 {
		t.Errorf("%d frames of the burst were dropped, want 0", q.dropped)
	}
}

// CoDel signals congestion only for a queue that is both long and slow. The sender keeps a constant number of frames
// in the queue, as TCP does with its window.
func TestStandingQueueIsSignalledOnlyIfLongAndSlow(t *testing.T) {
	for name, c := range map[string]struct {
		window int
		round  time.Duration // the time that the reader needs to read 256 frames
		want   int           // the expected number of congestion signals within 1.6 CoDel intervals
	}{
		"long and slow":  {1000, Target, 2},
		"long but fast":  {1000, Target / 8, 0},
		"slow but short": {MinQueue, 10 * Target, 0},
	} {
		var q Controller
		got := 0
		for now := time.Duration(0); now < Interval*16/10; now += c.round {
			got += q.Signals(c.window, Target, now)
			q.Read(256)
		}
		if got != c.want {
			t.Errorf("%s: %d signals, want %d", name, got, c.want)
		}
	}
}

func TestQueueStandsOnlyWhileItIsOverloaded(t *testing.T) {
	var q queue
	q.add(ringSize, 0)
	for range 100 {
		q.run(time.Millisecond, 0.5)
		if q.Standing() {
			t.Fatalf("after %v, a backlog that shrinks counts as a standing queue", q.now)
		}
	}
	q.run(4*Interval, 2)
	if !q.Standing() {
		t.Error("an overloaded queue does not stand")
	}
	q.run(4*Interval, 0.8)
	if q.Standing() {
		t.Errorf("the queue still stands after the overload, with %d frames", len(q.frames))
	}
}
