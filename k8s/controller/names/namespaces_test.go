// SPDX-License-Identifier: Apache-2.0

package names

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// putTenant stores a Service, its pod and the pod's endpoint. All tenants use the same names.
func putTenant(server *apisim.Server, namespace string, address v1alpha1.IPAddress) {
	server.Put(&corev1.Service{
		Namespace: namespace, Name: "db",
		Annotations: map[string]string{wellknown.ServiceNetworkAnnotation: "red", wellknown.ServiceSelectorAnnotation: "app=db"},
		Spec:        corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol}},
	})
	p := &corev1.Pod{Namespace: namespace, Name: "db", Labels: map[string]string{"app": "db"}}
	server.Put(p)
	server.Put(&v1alpha1.NetworkEndpoint{
		Namespace: namespace, Name: "db.net1",
		OwnerReferences: []metav1.OwnerReference{{Kind: "Pod", Name: p.Name, UID: p.UID}},
		Spec:            v1alpha1.NetworkEndpointSpec{Network: "red", Addresses: []v1alpha1.IPAddress{address}},
		Status:          v1alpha1.NetworkEndpointStatus{Conditions: []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}},
	})
}

func TestServicePublishesOnlyItsOwnNamespaceEvenAfterFailedWrites(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		server.Put(&slice{
			Namespace: "shop", Name: "foreign", Labels: map[string]string{discoveryv1.LabelServiceName: "db"},
			Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"192.0.2.1"}}},
		})
		link := server.Link()
		api, err := client.New(link.Config())
		testkit.Must(t, err)
		x := newTerm(api, slog.New(slog.DiscardHandler))
		// A limiter without a burst fails every write.
		x.limit.SetBurst(0)
		putTenant(server, "shop", "10.0.0.1")
		putTenant(server, "bank", "10.0.0.2")
		go x.Run(t.Context())
		time.Sleep(time.Minute)
		x.limit.SetBurst(maxBurst)
		time.Sleep(time.Minute)

		var got []string
		for _, s := range apisim.All[*slice](server) {
			for _, e := range s.Endpoints {
				got = append(got, s.Namespace+" "+e.Addresses[0])
			}
		}
		if want := []string{"bank 10.0.0.2", "shop 10.0.0.1", "shop 192.0.2.1"}; !slices.Equal(got, want) {
			t.Errorf("got the records %q, want %q", got, want)
		}
	})
}
