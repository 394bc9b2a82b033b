// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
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

func TestNamespaceThatIsDeselectedAfterThePlanKeepsItsOlderEndpoint(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.PodIn("shop", "web")
		older := r.RunPod(pod)
		call := r.Request(pod, "red", cnitest.FirstNIC)
		call.ID = cniapi.ID("red", "another sandbox", cnitest.FirstNIC)
		var err error
		call.Attachments, err = r.plan(r.T.Context(), call)
		testkit.Must(r.T, err)
		r.EditRed(`{"namespaceSelector": {"matchLabels": {"team": "bank"}}}`)
		if _, err := r.attach(r.T.Context(), call); !strings.Contains(fmt.Sprint(err), "does not select") {
			r.T.Errorf("got %v, want that red does not select the namespace", err)
		}
		if r.o.Records.Get(cnitest.EndpointKeyOf(older)) == nil || len(apisim.All[*v1alpha1.NetworkEndpoint](r.API)) != 1 {
			r.T.Error("the refused ADD has removed the older endpoint or its record")
		}
	})
}
