// SPDX-License-Identifier: Apache-2.0

package health

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchedCounterMustMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Watchdog
		n := uint64(7)
		w.Watch("worker 0", func() uint64 { return n })
		for _, step := range []struct {
			name  string
			wait  time.Duration
			steps uint64
			hung  bool
		}{
			{"no probe for an hour", time.Hour, 1, false},
			{"slow", HungAfter, 0, false},
			{"hung", time.Nanosecond, 0, true},
			{"moves again", 0, 1, false},
		} {
			time.Sleep(step.wait)
			n += step.steps
			if got := w.Findings("node1"); got.Ready() == step.hung {
				t.Errorf("%s: wrong findings %q", step.name, got)
			}
		}
	})
}
