// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
)

// The pinned map of counters outlives the agent.
func TestSavedOrderOfCounters(t *testing.T) {
	var c Counters
	for i, field := range c.fields() {
		*field = uint64(i)
	}
	savedtest.Want(t, "counters", c)
}
