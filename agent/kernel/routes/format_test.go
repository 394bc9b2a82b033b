// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
)

// An agent recognises the routes and rules of the previous one by these numbers.
func TestSavedOwner(t *testing.T) {
	savedtest.Want(t, "owner", DefaultOwner())
}
