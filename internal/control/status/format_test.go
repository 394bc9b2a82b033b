// SPDX-License-Identifier: Apache-2.0

package status

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
)

// An agent writes the summary into its Lease, where a controller of another build reads it.
func TestSavedSummary(t *testing.T) {
	s := savedtest.Filled[Summary]()
	savedtest.JSON(t, "lossy-findings.json", s.Findings)
	s.Findings[0].LossyPaths = 0 // the field is optional, and this recording lacks it
	savedtest.JSON(t, "summary.json", s)
}
