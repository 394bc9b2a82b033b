// SPDX-License-Identifier: Apache-2.0

package testkit

import (
	"context"
	"crypto/rand"
	"fmt"
	"runtime/pprof"
	"strings"
	"testing"
)

// LeavesNoGoroutine calls f, and waits until all goroutines that f started, directly or indirectly, have ended.
// If some remain after [Patience], it fails the test with their stacks. It ignores the goroutines of other tests.
func LeavesNoGoroutine(t testing.TB, f func()) {
	t.Helper()
	// A goroutine inherits the profiler labels of the goroutine that starts it.
	label := rand.Text()
	pprof.Do(context.Background(), pprof.Labels("testkit", label), func(context.Context) { f() })
	Eventually(t, "all goroutines end", func() error {
		var profile, left strings.Builder
		Must(t, pprof.Lookup("goroutine").WriteTo(&profile, 1))
		for stack := range strings.SplitSeq(profile.String(), "\n\n") {
			if strings.Contains(stack, label) {
				fmt.Fprintln(&left, stack)
			}
		}
		if left.Len() > 0 {
			return fmt.Errorf("these remain:\n%s", &left)
		}
		return nil
	})
}
