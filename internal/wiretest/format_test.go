// SPDX-License-Identifier: Apache-2.0

package wiretest

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
)

// Other tests compare picot with the page, so they cannot notice a change of both. Nodes of the previous release would.
func TestSavedNumbersAndVectors(t *testing.T) {
	savedtest.Want(t, "wire-1", Read(t).values)
}
