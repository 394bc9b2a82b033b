// SPDX-License-Identifier: Apache-2.0

package writer

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/retry"
)

// Class is the priority with which a Writer handles an object. Each priority has its own queue.
type Class uint8

// These are the priorities of writes, most urgent first: Static is for static bindings and statuses, Learned
// for learned bindings, and Refresh for writes that may wait for all others.
const (
	Static Class = iota
	Learned
	Refresh
	classes
)

// Options configures a Writer. API is required; other fields have defaults for their zero value.
type Options struct {
	API API
	// Rate is the maximum number of writes per second. The default is DefaultRate.
	Rate float64
	// Burst is the number of writes that may be sent at once before Rate applies. The default is
	// DefaultBurst.
	Burst int
	// Workers is the maximum number of concurrent API requests. The default is 8.
	Workers int
	// MaxLearned is the maximum number of objects that may wait for a write at priority Learned. The same
	// limit applies separately to priority Refresh. The default is 16384.
	MaxLearned int
	// BackoffMin is the delay before a failed write is first retried. The default is 100 ms.
	BackoffMin time.Duration
	// BackoffMax is the longest delay between retries of a failed write. The default is 30 s.
	BackoffMax time.Duration
	// Observe, if set, is called after every API request with the request's resource, verb and outcome. The
	// outcome is "ok", "conflict" or the reason of the error. Observe must not block.
	Observe func(resource string, v Verb, reason string)
	// Log receives the warnings about failed writes. If it is nil, nothing is logged.
	Log *slog.Logger
}

// DefaultRate is the default limit of a node's API writes per second, and DefaultBurst is the default size of
// a burst.
//
// The rate lets a single node carry the expected load of a whole cluster: creating 25 endpoints and deleting
// 25 each second, with two addresses each, takes 225 writes per second. The burst covers the 550 writes of a
// node that starts 110 pods, the kubelet's default limit.
const (
	DefaultRate  = 300
	DefaultBurst = 600
)

// cacheTimeout returns how long the Writer waits for a successful write to appear in the watch cache.
//
// After a create or a patch the timeout is short. The object may never appear, because another client can
// delete it at once. After a deletion the timeout is long enough for a broken watch to reconnect, because a
// deletion always reaches the cache eventually.
func cacheTimeout(r Result) time.Duration {
	if r.Gone {
		return time.Minute
	}
	return 15 * time.Second
}

// Writer sends writes to the API server in the order of their priority. It queues keys of type K, each of
// which identifies an API object that may need a write. Create a Writer with [New].
type Writer[K comparable] struct {
	opts  Options
	limit *rate.Limiter
	// choosing is a lock that lets only one goroutine at a time choose the next write. Sending to the channel
	// acquires the lock, and receiving releases it.
	choosing chan struct{}
	logged   retry.Limiter[failureCause]

	mu sync.Mutex
	// wake wakes the goroutines that send the writes when an object is queued or Writer.Run ends.
	wake   sync.Cond
	ready  [classes][]K
	keys   map[K]*entry
	count  [classes]int
	closed bool
	// trial is the timer of retryStalled, or nil. recovered is true if a stalled write has since got an answer.
	trial     *time.Timer
	recovered bool
}

// entry is the Writer's state for one API object. It exists while the object is queued, is being written,
// waits for its last write to appear in the cache, or waits for a retry.
type entry struct {
	class    Class
	queued   bool
	inFlight bool
	// again is true if the API object was enqueued again while a goroutine was processing it.
	again    bool
	failures int
	stalled  bool // the last write failed because the API server was down or busy
	// hold is true if Enqueue and Touch must not shorten the current wait for the retry of a
	// failed write.
	hold  bool
	timer *time.Timer
	// cacheShows reports whether the API object's last write has appeared in the watch cache. It is nil if
	// the Writer is not waiting for that.
	cacheShows    func() bool
	cacheDeadline time.Time
}

// New returns a Writer. Objects can be enqueued at once, but no write is sent until Run is called.
func New[K comparable](o Options) *Writer[K] {
	o.Rate = cmp.Or(o.Rate, DefaultRate)
	o.Burst = cmp.Or(o.Burst, DefaultBurst)
	o.Workers = cmp.Or(o.Workers, 8)
	o.MaxLearned = cmp.Or(o.MaxLearned, 16384)
	o.BackoffMin = cmp.Or(o.BackoffMin, 100*time.Millisecond)
	o.BackoffMax = cmp.Or(o.BackoffMax, 30*time.Second)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Observe == nil {
		o.Observe = func(string, Verb, string) {}
	}
	w := &Writer[K]{opts: o, limit: rate.NewLimiter(rate.Limit(o.Rate), o.Burst), keys: map[K]*entry{},
		choosing: make(chan struct{}, 1), logged: retry.Limiter[failureCause]{Interval: logEvery}}
	w.wake.L = &w.mu
	return w
}

// Enqueue queues the object k with priority c. When its turn comes, the Writer asks each [Decider] whether
// the object needs a write. Enqueue never blocks. It returns false if k is not queued yet and the queue for
// priority c is full; the caller should then retry later.
func (w *Writer[K]) Enqueue(k K, c Class) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.keys[k]
	if e == nil {
		if c != Static && w.count[c] >= w.opts.MaxLearned {
			return false
		}
		e = &entry{class: c}
		w.keys[k] = e
		w.count[c]++
	}
	if c < e.class {
		w.count[e.class]--
		w.count[c]++
		e.class = c
		// Add an object whose priority was raised to the more urgent queue. It also stays in its old queue,
		// where Writer.next will skip it.
		if e.queued {
			w.ready[c] = append(w.ready[c], k)
		}
	}
	w.makeReady(k, e)
	return true
}

// Touch tells the Writer that the object k has changed in the watch cache. If the Writer was waiting for such
// a change after a write, it queues k again with the same priority as before. Unlike Enqueue, Touch ignores
// objects that the Writer is not already working on.
func (w *Writer[K]) Touch(k K) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e := w.keys[k]; e != nil {
		w.makeReady(k, e)
	}
}

// Len returns the number of objects of priority c that the Writer has not finished: those that are queued,
// are being written, or wait for the cache or for a retry.
func (w *Writer[K]) Len(c Class) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.count[c]
}

// makeReady appends the object k to the queue for its priority. It does nothing if k is already queued or is
// waiting for a retry. If a goroutine is processing k right now, makeReady only sets e.again, so that k is
// queued when that goroutine finishes.
func (w *Writer[K]) makeReady(k K, e *entry) {
	if e.inFlight {
		e.again = true
		return
	}
	if e.queued || e.hold {
		return
	}
	e.queued = true
	w.ready[e.class] = append(w.ready[e.class], k)
	w.wake.Signal()
}

// Run sends writes until ctx ends. For each queued object it asks the deciders in order which write the
// object needs, and sends the first write that one of them returns. Objects that are still queued remain for
// the next Run.
func (w *Writer[K]) Run(ctx context.Context, deciders ...Decider[K]) {
	w.mu.Lock()
	w.closed = false
	w.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.closed = true
		w.wake.Broadcast()
	})
	defer stop()
	var wg sync.WaitGroup
	for range w.opts.Workers {
		wg.Go(func() {
			for w.step(ctx, deciders) {
			}
		})
	}
	wg.Wait()
}

// job is a write that is about to be sent, together with the Writer's state for the object.
type job[K comparable] struct {
	key     K
	entry   *entry
	op      Op
	decider Decider[K]
}

// step sends one write. It returns false when Run must end.
func (w *Writer[K]) step(ctx context.Context, deciders []Decider[K]) bool {
	j, ok := w.choose(ctx, deciders)
	if !ok {
		return false
	}
	result, err := do(ctx, w.opts.API, j.op)
	w.opts.Observe(j.op.Resource.Name, j.op.Verb, reason(err))
	if j.op.Done != nil {
		j.op.Done(result, err)
	}
	w.done(&j, result, err)
	if err == nil && j.op.Then != nil {
		j.op.Then()
	}
	return true
}

// choose waits until the rate limit allows a write, and returns the most urgent one. It selects the write
// again after any wait, because a more urgent one may have arrived meanwhile.
func (w *Writer[K]) choose(ctx context.Context, deciders []Decider[K]) (j job[K], ok bool) {
	w.choosing <- struct{}{}
	defer func() { <-w.choosing }()
	for paid := false; ; {
		j.key, j.entry, ok = w.next()
		if !ok {
			return j, false
		}
		if !w.cacheCurrent(j.entry) {
			w.skip(j.key, j.entry, false)
			continue
		}
		j.op, j.decider = decide(deciders, j.key)
		if j.op.Verb == None {
			w.skip(j.key, j.entry, true)
			continue
		}
		if paid || w.limit.Allow() {
			return j, true
		}
		w.putBack(j.key, j.entry)
		if w.limit.Wait(ctx) != nil {
			return j, false
		}
		paid = true
	}
}

// putBack puts the object k, which was taken from its queue but not written, back at the head of that queue.
func (w *Writer[K]) putBack(k K, e *entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e.inFlight = false
	e.queued = true
	w.ready[e.class] = slices.Insert(w.ready[e.class], 0, k)
}

// next waits until an object is queued, and takes the first object from the most urgent queue that is not
// empty.
func (w *Writer[K]) next() (k K, e *entry, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		if w.closed {
			return k, nil, false
		}
		for c := range w.ready {
			for len(w.ready[c]) > 0 {
				k = w.ready[c][0]
				w.ready[c] = w.ready[c][1:]
				e = w.keys[k]
				if e == nil || !e.queued {
					// Skip an outdated queue entry. When an object's priority is raised, its entry stays in
					// the old queue. The object has already been taken from the more urgent queue.
					continue
				}
				e.queued = false
				e.inFlight = true
				e.again = false
				return k, e, true
			}
		}
		w.wake.Wait()
	}
}

// cacheCurrent reports whether the watch cache shows the Writer's last write of an object. It also returns
// true once the Writer has waited too long for the cache.
func (w *Writer[K]) cacheCurrent(e *entry) bool {
	w.mu.Lock()
	shown, until := e.cacheShows, e.cacheDeadline
	w.mu.Unlock()
	if shown == nil {
		return true
	}
	if !shown() && time.Now().Before(until) {
		return false
	}
	w.mu.Lock()
	e.cacheShows = nil
	w.mu.Unlock()
	return true
}

// skip ends the processing of the object k without a write. If the argument "idle" is true, the
// object needs no write and the Writer forgets it. Otherwise the Writer keeps waiting until the watch cache
// shows the object's previous write.
func (w *Writer[K]) skip(k K, e *entry, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e.inFlight = false
	if e.again {
		w.makeReady(k, e)
		return
	}
	if idle {
		if e.timer != nil {
			e.timer.Stop()
		}
		delete(w.keys, k)
		w.count[e.class]--
		return
	}
	if e.cacheShows != nil {
		w.retryAfter(k, e, time.Until(e.cacheDeadline), false)
	}
}

// done handles the result of a write. After a success the Writer waits for the write to appear in the cache,
// and after a failure it schedules a retry.
func (w *Writer[K]) done(j *job[K], result Result, err error) {
	k := j.key
	e := j.entry
	decider := j.decider
	w.mu.Lock()
	defer w.mu.Unlock()
	e.inFlight = false
	w.noteOutcome(e, unavailable(err) && !j.op.NoRetry)
	if err == nil || (j.op.Verb == Delete && apierrors.IsNotFound(err)) {
		e.failures = 0
		e.cacheShows = func() bool { return decider.Shows(k, result) }
		e.cacheDeadline = time.Now().Add(cacheTimeout(result))
		w.makeReady(k, e)
		return
	}
	if j.op.NoRetry {
		w.logFailure(&j.op, err)
		w.makeReady(k, e)
		return
	}
	e.failures++
	// A conflict means that the write was computed from an outdated cache. If the cache has changed since
	// then, retry at once. Otherwise retry when the cache changes, or at the latest after the backoff.
	if IsConflict(err) && e.again {
		w.makeReady(k, e)
		return
	}
	delay := retry.Backoff{Min: w.opts.BackoffMin, Max: w.opts.BackoffMax}.Jittered(e.failures)
	w.logFailure(&j.op, err, "failures", e.failures, "retry", delay)
	w.retryAfter(k, e, delay, !IsConflict(err))
}

// retryAfter queues the object k again after the delay d. If the argument "hold" is true, the object waits
// for the full delay. Otherwise a call of Enqueue or Touch may queue it earlier.
func (w *Writer[K]) retryAfter(k K, e *entry, d time.Duration, hold bool) {
	e.hold = hold
	if e.timer != nil {
		e.timer.Stop()
	}
	e.timer = time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		e.hold = false
		if w.keys[k] == e {
			w.makeReady(k, e)
		}
	})
}
