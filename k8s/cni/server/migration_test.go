// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/cni/cnitest"
)

func TestAnUnusableExternalPortRefusesOnlyMigrationsInItsNetwork(t *testing.T) {
	inRig(t, func(r *rig) {
		fault := finding.Finding{Code: finding.ExternalPortUnusable, Cause: "the device does not exist"}
		fault.Object.Kind = v1alpha1.KindNetwork
		fault.Object.Name = "red"
		r.o.Findings = func() finding.List { return finding.List{fault} }
		pod := r.VMPod("shop", "vm")
		testkit.Must(r.T, r.Add(r.Request(pod, "red", cnitest.FirstNIC)))

		target := pod.DeepCopy()
		target.Name = "target"
		target.UID = "target"
		r.Refuses(r.Request(target, "red", cnitest.FirstNIC), fault.Cause)
		fault.Object.Name = "blue"
		testkit.Must(r.T, r.Add(r.Request(target, "red", cnitest.FirstNIC)))
	})
}
