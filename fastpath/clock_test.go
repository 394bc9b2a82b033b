// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"sync/atomic"
	"time"
)

// stillClock is an engine's clock that only the test advances. The lengths of turns, the depths of rings and the rate
// limits then do not depend on the machine's speed or load.
//
// A running worker never falls asleep on this clock, and does no housekeeping. Tests of these need the real one.
type stillClock struct{ now atomic.Int64 }

// stopClock replaces the clock of an engine whose workers do not run yet.
func stopClock(e *Engine) *stillClock {
	c := &stillClock{}
	c.advance(time.Second) // the time 0 often means "never"
	e.clock = c.now.Load
	return c
}

func (c *stillClock) advance(d time.Duration) { c.now.Add(int64(d)) }
