// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/writer"
)

// idleTerm returns a term whose caches have the server's objects, and whose loops do not run. Its VMs have no
// interface.
func idleTerm(t *testing.T, server *apisim.Server) *term {
	config := server.Link().Config()
	config.Transport = kubeVirt{RoundTripper: config.Transport, vm: "removed", instance: "missing"}
	api, err := client.New(config)
	testkit.Must(t, err)
	x, err := newTerm(testOptions(), api, nil)
	testkit.Must(t, err)
	go x.networks.users.endpoints.Run(t.Context())
	go x.networks.view.Run(t.Context())
	time.Sleep(3 * time.Second)
	return x
}

func webPod(namespace, node string) *corev1.Pod {
	return &corev1.Pod{Namespace: namespace, Name: "web", Spec: corev1.PodSpec{NodeName: node}}
}

// webEndpoint returns an endpoint of the pod web on node n1. It has no owner, as after a restore from a backup.
func webEndpoint(namespace string, uid types.UID) *v1alpha1.NetworkEndpoint {
	return &v1alpha1.NetworkEndpoint{
		Namespace: namespace, Name: "web.net1", UID: uid, Labels: map[string]string{cniapi.Label: "id"},
		Spec: v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1"},
	}
}

func neighborOf(e *v1alpha1.NetworkEndpoint) *v1alpha1.Neighbor {
	owner := &v1alpha1.EndpointReference{Namespace: e.Namespace, Name: e.Name, UID: string(e.UID)}
	return &v1alpha1.Neighbor{
		Name:   string(e.UID),
		Spec:   v1alpha1.NeighborSpec{Network: "red", Source: v1alpha1.SourceStatic},
		Status: &v1alpha1.NeighborStatus{ManagingNode: "n1", Endpoint: owner},
	}
}

func reservationFor(namespace, vm string) *v1alpha1.NetworkEndpoint {
	return &v1alpha1.NetworkEndpoint{
		Namespace: namespace, Name: vm,
		Spec: v1alpha1.NetworkEndpointSpec{
			Network: "red", ReservedFor: "VirtualMachine/" + vm, Interface: "pod094a367b026",
			MAC: "02:00:00:00:00:01", Addresses: []v1alpha1.IPAddress{"10.0.0.2"},
		},
	}
}

func userOf(namespace, reservation string) *v1alpha1.NetworkEndpoint {
	return &v1alpha1.NetworkEndpoint{
		Namespace: namespace, Name: "launcher",
		Spec: v1alpha1.NetworkEndpointSpec{
			Network: "red", NodeName: "n1", Reservation: reservation,
			MAC: "02:00:00:00:00:01", Addresses: []v1alpha1.IPAddress{"10.0.0.2"},
		},
		Status: v1alpha1.NetworkEndpointStatus{Conditions: []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}},
	}
}

// routedNetwork returns a Network whose next hop 10.0.0.2 only the namespace shop may have.
func routedNetwork() *v1alpha1.Network {
	return &v1alpha1.Network{
		Name: "red",
		Spec: v1alpha1.NetworkSpec{
			ID:       1,
			Prefixes: []v1alpha1.Prefix{"10.0.0.0/24"},
			Gateway:  &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{"10.0.0.254"}},
			Routes:   []v1alpha1.NetworkRoute{{To: "0.0.0.0/0", Via: []v1alpha1.IPAddress{"10.0.0.2"}}},
			Grants:   []v1alpha1.Grant{{Namespaces: []string{"shop"}, Roles: []v1alpha1.Role{v1alpha1.RoleRouter}}},
		},
	}
}

func TestRecreatedObjectIsNotItsPredecessor(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		red := routedNetwork()
		red.UID = "current"
		server.Put(red)
		x := idleTerm(t, server)
		x.nodes.stored["n1"] = srv6Node{version: model.Version{UID: "current"}}
		cached, _ := x.networks.view.Get("red")
		for uid, gone := range map[string]bool{"current": false, "earlier": true} {
			deletion := writer.Result{UID: uid, Gone: true}
			if x.networks.Shows("red", deletion) != gone || x.nodes.Shows("n1", deletion) != gone {
				t.Errorf("a cache is wrong about the deletion of the %s object", uid)
			}
			var next v1alpha1.NetworkStatus
			x.networks.pools.released["red"] = poolCount{uid: uid, usage: []ipam.Usage{{Size: 1}}}
			x.networks.pools.setStatus("red", &cached, &next)
			if (next.Pools == nil) != gone {
				t.Errorf("with the usage of the %s Network, the status has %v", uid, next.Pools)
			}
		}
	})
}
