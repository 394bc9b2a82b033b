// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"sync/atomic"
	"time"

	"picot.dev/picot/internal/retry"
)

// loop runs one reconciler by calling fn: when the method kick requests it, once per period, and with backoff
// after an error. After each call it pauses for half as long as the call took, at most 100 ms. A burst of
// events thus causes few calls, while a single event is handled at once.
type loop struct {
	period time.Duration
	fn     func(ctx context.Context, periodic bool) error
	// between is an optional function that does background work while the reconciler is not
	// running. It returns how long the loop should wait before calling it again.
	between func(ctx context.Context) time.Duration

	kicked chan struct{}
	// since holds the time, in Unix nanoseconds, of the oldest pending request to run the
	// reconciler. It is 0 if no request is pending.
	since atomic.Int64
}

const (
	backoffMin = 100 * time.Millisecond
	backoffMax = 5 * time.Second
	restMax    = 100 * time.Millisecond
)

func newLoop(period time.Duration, fn func(context.Context, bool) error) *loop {
	return &loop{period: period, fn: fn, kicked: make(chan struct{}, 1)}
}

// kick asks the loop to run the reconciler soon. It is cheap and never blocks, because it is called for each
// changed database row.
func (l *loop) kick() {
	if l.since.Load() == 0 {
		l.since.CompareAndSwap(0, time.Now().UnixNano())
	}
	select {
	case l.kicked <- struct{}{}:
	default:
	}
}

// takeFirstKick returns the time of the oldest pending request to run the reconciler (see kick), and clears
// that time. It returns the zero time if no request is pending.
func (l *loop) takeFirstKick() time.Time {
	if ns := l.since.Swap(0); ns != 0 {
		return time.Unix(0, ns)
	}
	return time.Time{}
}

func (l *loop) run(ctx context.Context) {
	tick := time.NewTicker(l.period)
	defer tick.Stop()
	again := time.NewTimer(0)
	backoff := retry.Backoff{Min: backoffMin, Max: backoffMax}
	failures := 0
	var between <-chan time.Time
	if l.between != nil {
		between = time.After(backoffMin)
	}
	for {
		periodic := false
		select {
		case <-between:
			between = time.After(l.between(ctx))
			continue
		case <-ctx.Done():
			return
		case <-l.kicked:
		case <-tick.C:
			periodic = true
		case <-again.C:
		}
		start := time.Now()
		err := l.fn(ctx, periodic)
		if err != nil {
			failures++
			again.Reset(backoff.Delay(failures))
		} else {
			again.Stop()
			failures = 0
		}
		if !retry.Sleep(ctx, min(time.Since(start)/2, restMax)) {
			return
		}
	}
}
