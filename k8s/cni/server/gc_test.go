// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// A device that the plugin did not create still exists after the pod that used it has ended. Such a device belongs to
// an endpoint only while the endpoint's CNI attachment holds the lock for that device.
func TestEndpointLosesADeviceWithItsClaim(t *testing.T) {
	locks := cniapi.DeviceLocksIn(t.TempDir())
	s := &Server{o: Options{DeviceLocks: locks, Exists: func(string) (bool, error) { return true, nil }}}
	_, err := locks.Take("vm0", "a")
	testkit.Must(t, err)
	for _, c := range []struct {
		device, attachment string
		want               bool
	}{
		{"vm0", "a", true}, {"vm0", "b", false}, {"vm1", "a", false}, {cniapi.DeviceName("a", "net1"), "a", true},
	} {
		if got, err := s.HasDevice(c.attachment, c.device); got != c.want || err != nil {
			t.Errorf("%+v: hasDevice returned %v and the error %v", c, got, err)
		}
	}
}

// A new pod's endpoint may have the same name as the endpoint of an ended pod. GC does not delete the new endpoint,
// even if the agent's cache still holds the old endpoint.
func TestGCDeletesOnlyTheEndpointThatItSaw(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		apisim.Test(t, func(t *testing.T) {
			endpoint := func(uid types.UID) *v1alpha1.NetworkEndpoint {
				r := &cniapi.Request{ID: cniapi.ID("red", string(uid), "net1"), Pod: cniapi.Pod{Namespace: "default"}}
				e := endpointOf(r, &cniapi.Attachment{Endpoint: "pod-net1", Network: "red", Device: "pod0", MAC: "02:00:00:00:00:01"}, &podWithUID(uid).ObjectMeta, "node")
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
			testkit.Must(t, s.collect(t.Context(), &cniapi.Request{ID: cniapi.ConfigID("red")}))
			if left := len(apisim.All[*v1alpha1.NetworkEndpoint](api)); (left == 1) != replaced {
				t.Errorf("the endpoint was replaced: %t; %d endpoints are left", replaced, left)
			}
		})
	}
}

// A cleanup deletes only the endpoints of ended pods. The cleanup must keep the endpoints of other pods, other CNI
// configurations and other nodes, and the endpoints that users created.
func TestOnlyTheEndpointsOfEndedPodsAreDeleted(t *testing.T) {
	ids := map[string]string{
		"ended": cniapi.ID("red", "ended", "net1"), "running": cniapi.ID("red", "running", "net1"), "blue": cniapi.ID("blue", "ended", "net1"),
		"elsewhere": cniapi.ID("red", "elsewhere", "net1"), "manual": "",
	}
	// sweep runs the periodic cleanup once for each argument. In that run, looking up the device of the endpoint
	// "ended" returns the argument: nil if the device exists, missing, or another error.
	missing := errors.New("missing")
	unreadable := errors.New("too many open files")
	sweep := func(results ...error) func(*testing.T, *Server) {
		return func(t *testing.T, s *Server) {
			var before map[string]bool
			for _, result := range results {
				s.o.Exists = func(device string) (bool, error) {
					if (device != cniapi.DeviceName("ended", "net1") && device != cniapi.DeviceName("manual", "net1")) || result == nil {
						return true, nil
					}
					if errors.Is(result, missing) {
						return false, nil
					}
					return false, result
				}
				before = s.sweep(t.Context(), before)
			}
		}
	}
	for _, c := range []struct {
		name    string
		run     func(*testing.T, *Server)
		deleted []string
	}{
		{"GC", func(t *testing.T, s *Server) {
			testkit.Must(t, s.collect(t.Context(), &cniapi.Request{ID: cniapi.ConfigID("red"), Valid: []string{ids["running"]}}))
		}, []string{"ended"}},
		{"DEL", func(t *testing.T, s *Server) {
			testkit.Must(t, s.detach(t.Context(), &cniapi.Request{ID: ids["ended"], Pod: cniapi.Pod{Namespace: "default"}}))
		}, []string{"ended"}},
		{"new pods need the names", func(t *testing.T, s *Server) {
			for _, name := range []string{"ended", "elsewhere", "manual"} {
				_, _ = s.deleteOlder(t.Context(), types.NamespacedName{Namespace: "default", Name: name}, func() {})
			}
		}, []string{"ended"}},
		{"the device is missing twice", sweep(missing, missing), []string{"ended"}},
		{"the device returns in between", sweep(missing, nil, missing), nil},
		{"the devices cannot be read", sweep(unreadable, unreadable), nil},
	} {
		apisim.Test(t, func(t *testing.T) {
			api := apisim.New()
			for name, id := range ids {
				a := &cniapi.Attachment{Endpoint: name, Network: "red", Device: cniapi.DeviceName(name, "net1"), MAC: "02:00:00:00:00:01"}
				e := endpointOf(&cniapi.Request{ID: id, Pod: cniapi.Pod{Namespace: "default"}}, a, &podWithUID("first").ObjectMeta, "node")
				e.UID = types.UID(name)
				e.Finalizers = nil
				if name == "elsewhere" {
					e.Spec.NodeName = "other"
				}
				api.Put(e)
			}
			s, _ := serverOn(t, api)
			c.run(t, s)
			left := apisim.All[*v1alpha1.NetworkEndpoint](api)
			for name := range ids {
				if there := slices.ContainsFunc(left, func(e *v1alpha1.NetworkEndpoint) bool { return e.Name == name }); there == slices.Contains(c.deleted, name) {
					t.Errorf("%s: the endpoint %q exists: %t", c.name, name, there)
				}
			}
		})
	}
}
