// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"
	"time"
)

// Restarts counts the starts of a node's agent that followed an interruption of forwarding. The counts begin when the
// run directory is created, which is usually at the node's boot. A takeover does not count.
type Restarts struct {
	// AfterFailure counts the agents that crashed, hung, were killed or ended with an error.
	AfterFailure uint64 `json:"afterFailure"`
	// AfterStop counts the agents that were asked to stop, and had no successor that took over.
	AfterStop uint64 `json:"afterStop"`
	// LastFailure is when forwarding resumed after the last failure.
	LastFailure time.Time `json:"lastFailure,omitzero"`
}

func (r Restarts) String() string {
	failures := fmt.Sprintf("%d after a failure", r.AfterFailure)
	if !r.LastFailure.IsZero() {
		failures += fmt.Sprintf(" (last at %s)", r.LastFailure.Format(time.RFC3339))
	}
	return fmt.Sprintf("%s, %d after a stop", failures, r.AfterStop)
}
