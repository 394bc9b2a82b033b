// SPDX-License-Identifier: Apache-2.0

package together

import (
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestSocketsShareGracePeriods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sockets = 2*maxThreads + 1
		var waiting atomic.Int32
		gracePeriod := make(chan struct{})
		result := make(chan error)
		go func() {
			result <- Close(make([]int, sockets), func(int) error {
				waiting.Add(1)
				<-gracePeriod
				return os.ErrClosed
			})
		}()
		for _, want := range []int32{maxThreads, maxThreads, 1} {
			synctest.Wait()
			if got := waiting.Swap(0); got != want {
				t.Fatalf("%d sockets wait for one grace period, want %d", got, want)
			}
			for range want {
				gracePeriod <- struct{}{}
			}
		}
		if err := <-result; !errors.Is(err, os.ErrClosed) {
			t.Errorf("got the error %v, want that of the sockets", err)
		}
	})
}
