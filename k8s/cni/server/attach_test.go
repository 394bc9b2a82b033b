// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/ipam"
)

func TestFailedAddReleasesOnlyItsOwnAddress(t *testing.T) {
	inRig(t, func(r *rig) {
		// Without a cache, the allocator reserves an address before the endpoint exists.
		r.o.Allocator = ipam.New(r.o.Client, "node")
		running := r.run(podIn("shop", "web"))
		r.quotaIsSpent.Store(true)
		call := r.request(podIn("bank", "web"), "red", firstNIC)
		r.refuses(call, "create NetworkEndpoint")
		if left := len(apisim.All[*v1alpha1.Neighbor](r.api)); left != 1 {
			r.t.Errorf("%d addresses are taken, want 1", left)
		}
		r.wantAttached(running)
	})
}
