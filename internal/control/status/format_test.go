// SPDX-License-Identifier: Apache-2.0

package status

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
)

// An agent writes the summary into its Lease, where a controller of another build reads it.
func TestSavedSummary(t *testing.T) {
	savedtest.JSON(t, "summary.json", savedtest.Filled[Summary]())
}
