// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// A device that the plugin did not make outlives its pod. The endpoint loses it with the claim.
func TestEndpointLosesADeviceWithItsClaim(t *testing.T) {
	claims := cniapi.ClaimsIn(t.TempDir())
	s := &Server{o: Options{Claims: claims, Exists: func(string) (bool, error) { return true, nil }}}
	_, err := claims.Take("vm0", "a")
	testnet.Must(t, err)
	for _, c := range []struct {
		device, attachment string
		want               bool
	}{
		{"vm0", "a", true}, {"vm0", "b", false}, {"vm1", "a", false}, {cniapi.DeviceName("a", "net1"), "a", true},
	} {
		if got, err := s.hasDevice(c.attachment, c.device); got != c.want || err != nil {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}

// The agent's cache may still hold an ended pod's endpoint when a new pod has one with the same name.
func TestGCDeletesOnlyTheEndpointThatItSaw(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		apisim.Test(t, func(t *testing.T) {
			endpoint := func(uid types.UID) *v1alpha1.NetworkEndpoint {
				r := &cniapi.Request{ID: cniapi.ID("red", string(uid), "net1"), Pod: cniapi.Pod{Namespace: "default"}}
				e := endpointOf(r, &cniapi.Attachment{Endpoint: "pod-net1", Network: "red", Device: "pod0", MAC: "02:00:00:00:00:01"}, &podWithUID(uid).ObjectMeta, "node", 0)
				e.UID, e.Finalizers = uid, nil
				return e
			}
			api := apisim.New()
			api.Put(endpoint("first"))
			s, link := serverOn(t, api)
			if replaced {
				link.Set(apisim.Faults{WatchLag: time.Minute})
				api.Delete(endpoint("first"))
				api.Put(endpoint("second"))
			}
			testnet.Must(t, s.collect(t.Context(), &cniapi.Request{ID: cniapi.ConfigID("red")}))
			if left := len(apisim.All[*v1alpha1.NetworkEndpoint](api)); (left == 1) != replaced {
				t.Errorf("the endpoint was replaced: %t; %d endpoints are left", replaced, left)
			}
		})
	}
}
