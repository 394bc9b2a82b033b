// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/cost"
)

// stillClock is a clock for the engine, and only the test advances this clock. Time slices, the number of buffers in
// each ring, and rate limits then do not depend on the machine's speed or load. With this clock, a running worker never
// sleeps and does no housekeeping, so tests of sleeping and housekeeping need the real clock.
type stillClock struct{ now atomic.Int64 }

// stopClock replaces the clock of an engine whose workers do not run yet.
func stopClock(e *Engine) *stillClock {
	c := &stillClock{}
	c.advance(time.Second) // start above 0, which the engine often uses to mean "never"
	e.clock = c.now.Load
	for _, w := range e.workers {
		w.cost.Allowance = cost.MinAllowance
	}
	return c
}

func (c *stillClock) advance(d time.Duration) { c.now.Add(int64(d)) }
