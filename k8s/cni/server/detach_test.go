// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
)

// For a list, the API server searches all endpoints of the namespace. With one for each DEL, the work of ending many
// pods would grow with the square of their number.
func TestDELListsNoEndpoints(t *testing.T) {
	inRig(t, func(r *rig) {
		var calls []*cniapi.Request
		for i := range 5 {
			calls = append(calls, r.RunPod(cnitest.PodIn("shop", fmt.Sprint("web-", i))))
		}
		stays := r.RunPod(cnitest.PodIn("shop", "db"))
		// The runtime may repeat a DEL, and also sends one for a pod without an interface of picot.
		calls = append(calls, calls[0], r.Request(cnitest.PodIn("shop", "plain"), "", "eth0"))
		r.Link.TakeCosts()
		for _, call := range calls {
			r.Del(call)
		}
		costs := r.Link.TakeCosts()
		for verb, want := range map[string]int{"list": 0, "get": 0, "delete": 5} {
			if got := costs[apisim.Cause{Verb: verb, Resource: v1alpha1.ResourceNetworkEndpoints}].Requests; got != want {
				r.T.Errorf("%s of NetworkEndpoints: got %d requests, want %d", verb, got, want)
			}
		}
		r.WantAttached(stays)
		wantEndpoints(r, 1)
	})
}

func TestFailedADDDeletesAnEndpointThatTheCacheLacks(t *testing.T) {
	inRig(t, func(r *rig) {
		first := r.RunPod(cnitest.PodIn("shop", "first"))
		r.Link.Set(apisim.Faults{WatchLag: readyTimeout + 10*time.Second})
		r.Refuses(r.Request(cnitest.PodIn("shop", "web"), "red", cnitest.FirstNIC), "its status is not written yet")
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](r.API) {
			if e.Name != cnitest.EndpointKeyOf(first).Name && e.DeletionTimestamp == nil {
				r.T.Errorf("NetworkEndpoint %s was not deleted", e.Name)
			}
		}
	})
}

func TestDELBeforeTheCacheIsFilledDeletesTheEndpoint(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		n := cnitest.NewNode(t)
		s := New(Options{Client: n.Client, Source: n.Source, Records: n.Records, DeviceLocks: cniapi.DeviceLocksIn(t.TempDir())})
		pod := cnitest.PodIn("shop", "web")
		call := n.Request(pod, "red", cnitest.FirstNIC)
		e := endpointOf(call, &cniapi.Attachment{Endpoint: "web.net1", Network: "red"}, &pod.ObjectMeta, "node")
		e.Finalizers = nil
		n.API.Put(e)
		testkit.Must(t, s.detach(t.Context(), call))
		wantEndpoints(&rig{s, n}, 0)
	})
}

func wantEndpoints(r *rig, want int) {
	r.T.Helper()
	if got := len(apisim.All[*v1alpha1.NetworkEndpoint](r.API)); got != want {
		r.T.Errorf("%d NetworkEndpoints exist, want %d", got, want)
	}
}
