// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The agent registers its metrics before the event loop runs. So registration must not query the loop, or the start
// would block.
func TestMetricsAreRegisteredWithoutTheLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if err := prometheus.NewRegistry().Register((&Agent{requests: make(chan request)}).collector()); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("registering the metrics blocked for %v", took)
		}
	})
}
