// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestAnUnusableExternalPortRefusesOnlyMigrationsInItsNetwork(t *testing.T) {
	inRig(t, func(r *rig) {
		fault := finding.Finding{Code: finding.ExternalPortUnusable, Cause: "the device does not exist"}
		fault.Object.Kind = v1alpha1.KindNetwork
		fault.Object.Name = "red"
		r.o.Findings = func() finding.List { return finding.List{fault} }
		pod := r.vmPod("shop", "vm")
		testkit.Must(r.t, r.add(r.request(pod, "red", firstNIC)))

		target := pod.DeepCopy()
		target.Name = "target"
		target.UID = "target"
		r.refuses(r.request(target, "red", firstNIC), fault.Cause)
		fault.Object.Name = "blue"
		testkit.Must(r.t, r.add(r.request(target, "red", firstNIC)))
	})
}
