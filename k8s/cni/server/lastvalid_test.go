// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// The API server can accept an edit that the nodes reject, for example if its CRD is of another version.
func TestPodGetsAnAddressOfTheLastValidState(t *testing.T) {
	for name, edit := range map[string]func(*v1alpha1.NetworkSpec){
		"another prefix, and a value of a newer version": func(s *v1alpha1.NetworkSpec) {
			s.Prefixes = []v1alpha1.Prefix{"10.9.0.0/30"}
			s.PortSecurity = "strict"
		},
		"an invalid range": func(s *v1alpha1.NetworkSpec) {
			s.Allocation = &v1alpha1.Allocation{Ranges: []v1alpha1.Prefix{"10.0.0.0/33"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				api := apisim.New()
				s, _ := writingServer(t, api)
				red, err := s.o.Client.Networks().Get(t.Context(), "red", metav1.GetOptions{})
				testkit.Must(t, err)
				valid := netip.MustParsePrefix(string(red.Spec.Prefixes[0]))
				edit(&red.Spec)
				api.Put(red)
				time.Sleep(time.Second)

				r := &cniapi.Request{ID: "id", Pod: cniapi.Pod{Namespace: "default", Name: "pod"}}
				r.Attachments, err = s.plan(t.Context(), r)
				testkit.Must(t, err)
				attached, err := s.attach(t.Context(), r)
				testkit.Must(t, err)
				if got := attached[0].Addresses; len(got) != 1 || got[0].Masked() != valid {
					t.Errorf("the pod got %v, want an address in %s", got, valid)
				}
			})
		})
	}
}
