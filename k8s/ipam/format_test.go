// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// A workload that returns after an upgrade gets its previous address, if that is free.
func TestSavedCandidates(t *testing.T) {
	p := poolOf(t, networkOf([]v1alpha1.Prefix{"10.0.0.0/8"}, nil, nil))
	f := &p.families[0]
	savedtest.Want(t, "candidates", map[string]any{"first": f.candidate("db", 0), "second": f.candidate("db", 1)})
}
