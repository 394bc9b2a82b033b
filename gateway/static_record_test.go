// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"testing"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/internal/savedtest"
)

// A gateway finds the rows of the previous one by these names.
func TestSavedMarksOfRows(t *testing.T) {
	savedtest.Want(t, "marks", struct{ RecordKey, UUID string }{recordKey("n1"), db.BindingUUID("rtoe-GR_a_n1", "192.0.2.1")})
}
