// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/ipam"
)

func TestFailedAddReleasesOnlyItsOwnAddress(t *testing.T) {
	inRig(t, func(r *rig) {
		// Without a cache, the allocator reserves an address before the endpoint exists.
		r.o.Allocator = ipam.New(r.o.Client, "node")
		running := r.RunPod(cnitest.PodIn("shop", "web"))
		r.QuotaIsSpent.Store(true)
		call := r.Request(cnitest.PodIn("bank", "web"), "red", cnitest.FirstNIC)
		r.Refuses(call, "create NetworkEndpoint")
		if left := len(apisim.All[*v1alpha1.Neighbor](r.API)); left != 1 {
			r.T.Errorf("%d addresses are taken, want 1", left)
		}
		r.WantAttached(running)
	})
}
