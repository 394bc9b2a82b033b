// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"fmt"
	"regexp"
	"testing"
)

// picot recognises its own rows by their UUID. The first 32 bits of these UUIDs must vary, because OVSDB servers and
// clients use these bits as the row's hash.
func TestOurRowsAreKnownByTheirUUID(t *testing.T) {
	form := regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)
	first := map[string]bool{}
	for i := range 1000 {
		id := BindingUUID("rtoe-GR_n", fmt.Sprint("10.0.0.", i))
		if !form.MatchString(id) || !Owned(id) {
			t.Fatal(id)
		}
		first[id[:8]] = true
	}
	if len(first) < 990 {
		t.Errorf("only %d different hashes of 1000", len(first))
	}
	for _, id := range []string{"", "picot", "1a571c31-6465-484c-8dcf-1aa4df84808f", "7069636f-7401-484c-8dcf-1aa4df84808f"} {
		if Owned(id) {
			t.Errorf("%q counts as a UUID of picot, but is not one", id)
		}
	}
}
