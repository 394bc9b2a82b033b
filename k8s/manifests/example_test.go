// SPDX-License-Identifier: Apache-2.0

package manifests

import "testing"

func TestStandaloneExampleTakesEffect(t *testing.T) {
	s, errs := Load("../../examples/standalone")
	if len(errs) > 0 || len(s.Networks) != 1 || len(s.Nodes) != 2 || len(s.Endpoints) != 2 {
		t.Errorf("got %d networks, %d nodes and %d endpoints, want 1, 2 and 2; errors: %v", len(s.Networks), len(s.Nodes), len(s.Endpoints), errs)
	}
}
