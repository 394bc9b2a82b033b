// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// An endpoint without an owner reference is kept while its pod runs. This also holds if the pod's name is so long that
// the endpoint's name contains only the first part of the pod's name.
func TestEndpointWithoutOwnerStaysWhileItsPodRuns(t *testing.T) {
	long := strings.Repeat("a", 252)
	for name, c := range map[string]struct {
		endpointOf, runs string
		want             int
	}{
		"short name":                            {"web", "web", 1},
		"another pod":                           {"web", "db", 0},
		"long name":                             {long + "b", long + "b", 1},
		"another pod with the same long prefix": {long + "b", long + "c", 0},
	} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				server := apisim.New()
				server.Put(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: c.runs}, Spec: corev1.PodSpec{NodeName: "n1"}},
					&v1alpha1.NetworkEndpoint{
						ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: cniapi.EndpointName(c.endpointOf, "net1"), Labels: map[string]string{cniapi.Label: "id"}},
						Spec:       v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1"},
					})
				_, stop := startReplica(t, server.Link(), testOptions())
				defer stop()
				time.Sleep(time.Minute) // the time is simulated
				if got := len(apisim.All[*v1alpha1.NetworkEndpoint](server)); got != c.want {
					t.Errorf("%d endpoints are left, want %d", got, c.want)
				}
			})
		})
	}
}
