// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// An agent drops a connection after 6 s of silence, and repeats its request. The lab repeats nothing, so it has to wait
// for an API server that a busy machine has stalled.
func TestLabWaitsForAStalledAPIServer(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	resume := testkit.Pause(t, c.Server.PID)
	written := make(chan error)
	go func() { written <- c.N1.WriteSRv6Node() }()
	time.Sleep(7 * time.Second)
	resume()
	testkit.Must(t, <-written)
}
