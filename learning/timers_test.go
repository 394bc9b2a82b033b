// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"math/rand/v2"
	"testing"
)

// The heap keeps the earliest timer first, after any sequence of setting, moving and removing timers.
func TestTimersComeInOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var heap timers
	entries := make([]*entry, 40)
	for i := range entries {
		entries[i] = &entry{localState: &localState{}}
	}
	for range 5000 {
		e, at := entries[r.IntN(len(entries))], max(0, r.Int64N(100)-20)
		heap.set(e, at)
		if e.wake != at {
			t.Fatalf("the timer was set to %d, but is at %d", at, e.wake)
		}
		first := heap.due(r.Int64N(30))
		for i, e := range heap {
			if e == first || e.place != i || e.wake < max(1, heap[(i-1)/2].wake) {
				t.Fatalf("timer %d of %d is misplaced in the heap: %+v", i, len(heap), *e.localState)
			}
		}
	}
}

// The nodes share the rate limit for refreshes equally. After a pause, a node may send a burst of at most 8 extra
// refreshes.
func TestBudgetAfterAPause(t *testing.T) {
	for nodes, interval := range map[int]int64{0: second / 10, 1: second / 10, 5: second / 2} {
		var b budget
		b.share(10, nodes)
		n := 0
		for ; n < 100 && b.take(100*second); n++ {
		}
		if n != 1+8 || b.take(100*second+interval-1) || !b.take(100*second+interval) {
			t.Errorf("%d nodes: %d refreshes at once, want 9; the next is allowed at %d", nodes, n, b.next)
		}
	}
}

func TestBackoffNeverOverflows(t *testing.T) {
	c := Core{opt: Options{BackoffMin: 10 * sec, BackoffMax: 20*sec + 1}}
	for fails, want := range map[int]int64{0: 10 * second, 1: 20 * second, 2: 20*second + 1, 30: 20*second + 1, 100: 20*second + 1} {
		if got := c.backoff(fails); got != want {
			t.Errorf("after %d failures %d ns, want %d", fails, got, want)
		}
	}
}
