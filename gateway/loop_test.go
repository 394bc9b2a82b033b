// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/internal/testkit"
)

func TestFailedPassIsRetriedUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		passes := 0
		l := newLoop(time.Hour, func(context.Context, bool) error {
			passes++
			if passes < 3 {
				return errors.New("refused")
			}
			return nil
		})
		l.run(testkit.Within(t, time.Minute))
		if passes != 3 {
			t.Errorf("%d passes, want 3", passes)
		}
	})
}
