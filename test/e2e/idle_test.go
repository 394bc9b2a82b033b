// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

// Each wake-up costs CPU time, so a worker whose ports are idle sleeps until a frame arrives.
func TestIdleWorkerRarelyWakes(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	rounds := func() uint64 {
		st := s.status(s.n1)
		var sum uint64
		for _, w := range st.Workers {
			sum += w.Rounds
		}
		return sum / uint64(len(st.Workers))
	}
	// The pods still send a few frames after their start, and reading the status wakes the worker too.
	const window, maxRounds = 3 * time.Second, 20
	testkit.Eventually(t, "the worker sleeps", func() error {
		before := rounds()
		time.Sleep(window)
		if n := rounds() - before; n > maxRounds {
			return fmt.Errorf("%d rounds per worker in %v, want at most %d", n, window, maxRounds)
		}
		return nil
	})
	s.reachAll()
}
