// SPDX-License-Identifier: Apache-2.0

package writer

import (
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// fixedOp decides the same write every time.
type fixedOp Op

func (f fixedOp) Decide(int) Op { return Op(f) }

func (fixedOp) Shows(int, Result) bool { return true }

func TestDeleteSparesASuccessorAndReportsNoSuccess(t *testing.T) {
	for uid, want := range map[string]bool{"stored": true, "earlier": false} {
		apisim.Test(t, func(t *testing.T) {
			server := apisim.New()
			server.Put(&v1alpha1.SRv6Node{Name: "n1", UID: "stored"})
			api, err := client.New(server.Link().Config())
			testkit.Must(t, err)
			succeeded := false
			op := fixedOp{Verb: Delete, Resource: client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, Name: "n1", UID: uid}
			op.Then = func() { succeeded = true }
			w := New[int](Options{API: api})
			w.Enqueue(1, Static)
			w.step(t.Context(), []Decider[int]{op})
			if deleted := len(apisim.All[*v1alpha1.SRv6Node](server)) == 0; deleted != want || succeeded != want {
				t.Errorf("with the %s UID: deleted: %t, Then was called: %t", uid, deleted, succeeded)
			}
		})
	}
}
