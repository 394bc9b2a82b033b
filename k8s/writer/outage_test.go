// SPDX-License-Identifier: Apache-2.0

package writer

import (
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

func TestWritesFollowTheEndOfAnOutage(t *testing.T) {
	const keys = 50
	for _, seconds := range []int{19, 200} {
		run(t, Options{}, func(t *testing.T, w *world, q *Writer[int]) {
			end := time.Now().Add(time.Duration(seconds) * time.Second)
			w.fail = func() error {
				if time.Now().Before(end) {
					return apierrors.NewTooManyRequests("busy", 0)
				}
				return nil
			}
			for k := 1; k <= keys; k++ {
				w.set(q, k, k, Static)
			}
			time.Sleep(time.Until(end) - time.Millisecond)
			if most := keys*(10+seconds/15) + seconds; w.count() > most {
				t.Errorf("%d writes in an outage of %d s, want at most %d", w.count(), seconds, most)
			}
			time.Sleep(4 * time.Second)
			synctest.Wait()
			if len(w.stored) != keys {
				t.Errorf("%d of %d objects are stored 4 s after an outage of %d s", len(w.stored), keys, seconds)
			}
		})
	}
}
