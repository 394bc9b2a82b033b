// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
)

func TestOnlyPicotsTaintIsRemoved(t *testing.T) {
	inRig(t, func(r *rig) {
		node := &corev1.Node{Name: "node"}
		node.Spec.Taints = []corev1.Taint{{Key: wellknown.StartupTaint}, {Key: "other"}}
		r.API.Put(node)
		testkit.Must(r.T, r.untaint(r.T.Context(), node))
		if left := apisim.All[*corev1.Node](r.API)[0].Spec.Taints; len(left) != 1 || left[0].Key != "other" {
			r.T.Errorf("the taints %v are left, want only the other one", left)
		}
	})
}
