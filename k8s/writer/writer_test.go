// SPDX-License-Identifier: Apache-2.0

package writer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// world is a fake with two roles: it decides what the Writer must write, and it acts as the API server. For each key it
// holds three numbers: the desired, the stored and the cached value.
type world struct {
	mu     sync.Mutex
	want   map[int]int
	stored map[int]int
	cache  map[int]int
	writes []int        // the written keys, in order
	fail   func() error // if set, returns the error of each write
	delay  time.Duration
	lazy   bool // if true, a write does not update the cache
	busy   map[int]bool
	t      *testing.T
}

func newWorld(t *testing.T) *world {
	return &world{t: t, want: map[int]int{}, stored: map[int]int{}, cache: map[int]int{}, busy: map[int]bool{}}
}

func (w *world) Decide(k int) Op {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.want[k] == w.cache[k] {
		return Op{}
	}
	return Op{Verb: Create, Name: fmt.Sprint(k), Object: &v1alpha1.FDBEntry{
		ResourceVersion: fmt.Sprint(w.cache[k]),
		Spec:            v1alpha1.FDBEntrySpec{Network: v1alpha1.NetworkName(fmt.Sprint(w.want[k]))}}}
}

func (w *world) Shows(k int, r Result) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return fmt.Sprint(w.cache[k]) == r.ResourceVersion
}

var gr = schema.GroupResource{Resource: "things"}

func (w *world) Create(_ context.Context, _ client.Resource, obj runtime.Object) error {
	o := obj.(*v1alpha1.FDBEntry)
	var k, value int
	w.mu.Lock()
	for key := range w.want { // the write does not name its key, so find the key by its desired value
		if fmt.Sprint(w.want[key]) == string(o.Spec.Network) {
			k, value = key, w.want[key]
		}
	}
	if w.busy[k] {
		w.t.Errorf("two writes of key %d at once", k)
	}
	w.busy[k] = true
	w.writes = append(w.writes, k)
	fail := w.fail
	w.mu.Unlock()
	time.Sleep(w.delay)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.busy[k] = false
	if fail != nil {
		if err := fail(); err != nil {
			return err
		}
	}
	if o.ResourceVersion != fmt.Sprint(w.stored[k]) {
		return apierrors.NewConflict(gr, "x", errors.New("stale"))
	}
	w.stored[k] = value
	o.ResourceVersion = fmt.Sprint(value)
	if !w.lazy {
		w.cache[k] = value
	}
	return nil
}

func (w *world) Patch(context.Context, client.Resource, string, string, []byte, runtime.Object) error {
	return errors.New("the fake does not support this request")
}

func (w *world) Delete(context.Context, client.Resource, string, string, string) error {
	return errors.New("the fake does not support this request")
}

// run calls f with a running Writer, in simulated time.
func run(t *testing.T, o Options, f func(t *testing.T, w *world, q *Writer[int])) {
	t.Helper()
	apisim.Test(t, func(t *testing.T) {
		w := newWorld(t)
		o.API = w
		q := New[int](o)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { q.Run(ctx, w) })
		f(t, w, q)
		cancel()
		wg.Wait()
	})
}

func (w *world) set(q *Writer[int], k, value int, c Class) {
	w.mu.Lock()
	w.want[k] = value
	w.mu.Unlock()
	q.Enqueue(k, c)
}

func (w *world) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.writes)
}

func TestCoalesces(t *testing.T) {
	run(t, Options{}, func(t *testing.T, w *world, q *Writer[int]) {
		w.delay = 10 * time.Millisecond
		for v := 1; v <= 1000; v++ {
			w.set(q, 1, v, Static)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if w.stored[1] != 1000 || w.count() > 3 {
			t.Errorf("stored the value %d with %d writes, want 1000 with at most 3", w.stored[1], w.count())
		}
		if q.Len(Static) != 0 {
			t.Errorf("%d keys are still queued, want none", q.Len(Static))
		}
	})
}

// After the Writer has written a key, it waits until the cache shows that write. Only then does it decide whether the
// key needs another write.
func TestWaitsForItsOwnWrite(t *testing.T) {
	run(t, Options{}, func(t *testing.T, w *world, q *Writer[int]) {
		w.lazy = true
		w.set(q, 1, 5, Static)
		for range 50 { // further events for the key must not cause a write
			time.Sleep(10 * time.Millisecond)
			q.Enqueue(1, Static)
		}
		synctest.Wait()
		if w.count() != 1 {
			t.Errorf("%d writes, want 1", w.count())
		}
		w.mu.Lock()
		w.cache[1] = 5
		w.mu.Unlock()
		q.Enqueue(1, Static)
		synctest.Wait()
		if w.count() != 1 || q.Len(Static) != 0 {
			t.Errorf("got %d writes and %d queued keys, want 1 and 0", w.count(), q.Len(Static))
		}
	})
}

func TestConflictIsDecidedAgainFromTheCache(t *testing.T) {
	run(t, Options{}, func(t *testing.T, w *world, q *Writer[int]) {
		w.stored[1] = 3 // another process changes the value, and the cache does not show that yet
		w.set(q, 1, 5, Static)
		time.Sleep(5 * time.Millisecond)
		synctest.Wait()
		if n := w.count(); n != 1 {
			t.Errorf("%d writes before the cache was updated, want 1", n)
		}
		w.mu.Lock()
		w.cache[1] = 3
		w.mu.Unlock()
		q.Enqueue(1, Static) // the watch event for the other process's write arrives
		synctest.Wait()
		if w.stored[1] != 5 || w.count() != 2 {
			t.Errorf("stored the value %d with %d writes, want 5 with 2", w.stored[1], w.count())
		}
	})
}

func TestBacksOffWithACap(t *testing.T) {
	run(t, Options{BackoffMin: 100 * time.Millisecond, BackoffMax: 10 * time.Second}, func(t *testing.T, w *world, q *Writer[int]) {
		w.fail = func() error { return apierrors.NewForbidden(gr, "x", errors.New("denied")) }
		w.set(q, 1, 5, Static)
		for range 600 {
			time.Sleep(100 * time.Millisecond)
			q.Enqueue(1, Static) // new events must not shorten the backoff
		}
		synctest.Wait()
		n := w.count()
		// Expect about 7 tries until the backoff reaches its maximum, and then one try every 5 to 10 s.
		if n < 10 || n > 25 {
			t.Errorf("%d tries in a minute, want 10 to 25", n)
		}
		w.mu.Lock()
		w.fail = nil
		w.mu.Unlock()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if w.stored[1] != 5 || q.Len(Static) != 0 {
			t.Errorf("stored the value %d with %d keys still queued, want 5 and none", w.stored[1], q.Len(Static))
		}
	})
}

func TestRateIsTheNodesBudget(t *testing.T) {
	run(t, Options{Rate: 50, Burst: 10}, func(t *testing.T, w *world, q *Writer[int]) {
		for k := range 200 {
			w.set(q, k+1, 1000+k, Static)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if n := w.count(); n < 105 || n > 115 {
			t.Errorf("%d writes in 2 s, want about 110 for a rate of 50 per second and a burst of 10", n)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if w.count() != 200 {
			t.Errorf("%d writes, want 200", w.count())
		}
	})
}

// A static key is written before the learned keys that are already queued.
func TestStaticGoesFirst(t *testing.T) {
	run(t, Options{Rate: 10, Burst: 1, Workers: 4}, func(t *testing.T, w *world, q *Writer[int]) {
		for k := range 500 {
			w.set(q, k+1, 1000+k, Learned)
		}
		time.Sleep(time.Second)
		before := w.count()
		w.set(q, 9000, 9000, Static)
		time.Sleep(time.Second)
		synctest.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		for i, k := range w.writes {
			if k == 9000 {
				if i > before+1 { // one learned write may already be in progress
					t.Errorf("the static key was written after %d more learned writes, want at most 1", i-before)
				}
				return
			}
		}
		t.Error("the static key was never written")
	})
}

func TestLearnedClassIsBounded(t *testing.T) {
	run(t, Options{Rate: 1, Burst: 1, MaxLearned: 10}, func(t *testing.T, w *world, q *Writer[int]) {
		// Use up the rate limiter's only token. The Writer then removes no key from the queue while the simulated time
		// stands still.
		w.set(q, 1000, 1, Static)
		synctest.Wait()
		refused := 0
		for k := range 100 {
			w.mu.Lock()
			w.want[k+1] = 1000 + k
			w.mu.Unlock()
			if !q.Enqueue(k+1, Learned) {
				refused++
			}
		}
		if refused != 90 || q.Len(Learned) != 10 {
			t.Errorf("%d keys were refused and %d queued, want 90 and 10", refused, q.Len(Learned))
		}
		if !q.Enqueue(1, Learned) {
			t.Error("a key that is already queued was refused")
		}
		for k := range 100 {
			if !q.Enqueue(200+k, Static) {
				t.Error("a static key was refused")
			}
		}
		if !q.Enqueue(1, Static) || q.Len(Learned) != 9 {
			t.Errorf("after a learned key became static, %d learned keys are queued, want 9", q.Len(Learned))
		}
	})
}

// When many writes fail with the same cause, the Writer logs only a few of them. It still logs a failure with a
// different cause.
func TestOneCauseIsLoggedNowAndThen(t *testing.T) {
	var lines atomic.Int32
	log := slog.New(slog.NewTextHandler(lineCounter{&lines}, nil))
	run(t, Options{Log: log, BackoffMin: 100 * time.Millisecond, BackoffMax: time.Second}, func(t *testing.T, w *world, q *Writer[int]) {
		w.fail = func() error { return apierrors.NewInternalError(errors.New("database space exceeded")) }
		for k := range 100 {
			w.set(q, k+1, 1000+k, Static)
		}
		time.Sleep(65 * time.Second)
		synctest.Wait()
		tries := w.count()
		if n := lines.Load(); n < 2 || n > 7 || tries < 1000 {
			t.Errorf("%d log lines for %d failures in 65 s, want 2 to 7 lines for at least 1000", n, tries)
		}
		before := lines.Load()
		w.mu.Lock()
		w.fail = func() error { return apierrors.NewForbidden(gr, "x", errors.New("no")) }
		w.mu.Unlock()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if lines.Load() == before {
			t.Error("another cause is not logged")
		}
	})
}

type lineCounter struct{ n *atomic.Int32 }

func (c lineCounter) Write(b []byte) (int, error) {
	c.n.Add(1)
	return len(b), nil
}

// Refreshes have the lowest priority. Even when refreshes use up the rate limit, a key of any other class is written
// next. A queued refresh is also written next if it is enqueued again with a higher priority.
func TestNothingWaitsBehindRefreshes(t *testing.T) {
	run(t, Options{Rate: 10, Burst: 1, Workers: 4}, func(t *testing.T, w *world, q *Writer[int]) {
		for k := range 500 {
			w.set(q, k+1, 1000+k, Refresh)
		}
		time.Sleep(time.Second + 50*time.Millisecond)
		synctest.Wait()
		before := w.count()
		w.set(q, 400, 9400, Learned) // this key is already queued as a refresh, far from the front
		w.set(q, 9001, 9001, Learned)
		w.set(q, 9002, 9002, Static)
		time.Sleep(300 * time.Millisecond)
		synctest.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		if got := fmt.Sprint(w.writes[before:]); got != "[9002 400 9001]" {
			t.Errorf("the next writes are %v, want [9002 400 9001]", got)
		}
	})
}

// After a write fails with a conflict, the Writer decides again at once if the cache changed during the write. The
// cache then already shows the change that caused the conflict.
func TestConflictIsDecidedAgainOnceTheCacheChanged(t *testing.T) {
	for name, changed := range map[string]bool{"cache changed": true, "cache did not": false} {
		t.Run(name, func(t *testing.T) {
			run(t, Options{BackoffMin: time.Second}, func(t *testing.T, w *world, q *Writer[int]) {
				w.delay = 10 * time.Millisecond
				failed := false
				w.fail = func() error {
					if failed {
						return nil
					}
					failed = true
					return apierrors.NewConflict(gr, "x", errors.New("stale"))
				}
				w.set(q, 1, 7, Static)
				time.Sleep(5 * time.Millisecond)
				if changed {
					q.Touch(1)
				}
				time.Sleep(20 * time.Millisecond)
				synctest.Wait()
				if got := w.count() == 2; got != changed {
					t.Errorf("%d writes in 25 ms, want a second one only if the cache changed", w.count())
				}
				time.Sleep(2 * time.Second)
				synctest.Wait()
				if w.stored[1] != 7 {
					t.Error("the desired value was never stored")
				}
			})
		})
	}
}

// staleCache is a fake with one object to delete. Its cache never shows the deletion.
type staleCache struct {
	world
	answer  error // the API server's answer to a delete
	deletes atomic.Int32
}

func (c *staleCache) Decide(int) Op          { return Op{Verb: Delete, Name: "x", UID: "u"} }
func (c *staleCache) Shows(int, Result) bool { return false }
func (c *staleCache) Delete(context.Context, client.Resource, string, string, string) error {
	c.deletes.Add(1)
	return c.answer
}

// The Writer does not repeat a delete while the watch reconnects. Reconnecting after an outage is slow: the watch backs
// off for up to 20 s, is refused with status 410, and backs off again. After that time the Writer does repeat the
// delete, because a restore of etcd can bring the object back.
func TestDeleteIsNotRepeatedWhileTheWatchReconnects(t *testing.T) {
	for name, answer := range map[string]error{"deleted": nil, "already gone": apierrors.NewNotFound(gr, "x")} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				c := &staleCache{answer: answer}
				q := New[int](Options{API: c})
				go q.Run(t.Context(), c)
				q.Enqueue(1, Static)
				for want := int32(1); want <= 2; want++ {
					time.Sleep(2 * 20 * time.Second)
					if n := c.deletes.Load(); n != want {
						t.Errorf("%d deletes after %d s, want %d", n, want*40, want)
					}
				}
			})
		})
	}
}

// A key whose priority is raised while it is queued is written only once.
func TestRaisedKeyHasOneTurn(t *testing.T) {
	run(t, Options{Workers: 2}, func(t *testing.T, w *world, q *Writer[int]) {
		w.delay = time.Second
		w.set(q, 1, 1, Static)
		w.set(q, 2, 2, Static)
		synctest.Wait()
		w.set(q, 3, 3, Refresh)
		q.Enqueue(3, Learned)
		if q.Len(Refresh) != 0 || q.Len(Learned) != 1 {
			t.Errorf("%d refreshes and %d learned keys are queued, want 0 and 1", q.Len(Refresh), q.Len(Learned))
		}
		time.Sleep(time.Minute)
		if w.count() != 3 || q.Len(Learned) != 0 {
			t.Errorf("got %d writes and %d queued keys, want 3 and 0", w.count(), q.Len(Learned))
		}
	})
}

// racing is a fake API server in which the desired value changes while the Writer makes its first decision.
type racing struct {
	*world
	change func()
}

func (r *racing) Decide(k int) Op {
	defer r.change()
	return r.world.Decide(k)
}

func TestChangeDuringADecisionIsNotLost(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		w := &racing{world: newWorld(t)}
		q := New[int](Options{API: w})
		w.change = sync.OnceFunc(func() { w.set(q, 1, 5, Static) })
		q.Enqueue(1, Static)
		go q.Run(t.Context(), w)
		synctest.Wait()
		if w.count() != 1 {
			t.Errorf("%d writes, want 1", w.count())
		}
	})
}
