// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

func simulatedCluster(t *testing.T, objects ...apisim.Object) *cluster {
	server := apisim.New()
	server.Put(objects...)
	api, err := client.New(server.Link().Config())
	testkit.Must(t, err)
	return &cluster{api: api, core: api.Core()}
}

// webIn returns the pod web of a namespace, with an endpoint in each Network.
func webIn(namespace string, networks ...v1alpha1.NetworkName) *workload {
	w := &workload{namespace: namespace, name: "web"}
	for _, network := range networks {
		w.endpoints = append(w.endpoints, v1alpha1.NetworkEndpoint{
			Namespace: namespace, Name: "web." + string(network),
			OwnerReferences: []metav1.OwnerReference{{Kind: "Pod", Name: "web"}},
			Spec:            v1alpha1.NetworkEndpointSpec{Network: network, Addresses: []v1alpha1.IPAddress{"10.0.0.1"}},
		})
	}
	return w
}

func TestEquallyNamedPodsArePairedInACommonNetwork(t *testing.T) {
	for asked, want := range map[string]v1alpha1.NetworkName{"": "red", "blue": "blue"} {
		from, to, _, err := pair(webIn("shop", "green", "red", "blue"), webIn("bank", "blue", "red"), asked, "")
		testkit.Must(t, err)
		if from.Spec.Network != want || to.Spec.Network != want {
			t.Errorf("--network %q: got %s and %s, want both in %s", asked, from.Name, to.Name, want)
		}
	}
}

func TestEndpointHasOnlyItsOwnLearnedAddresses(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		learned := func(ip, network, namespace, name string) *v1alpha1.Neighbor {
			return &v1alpha1.Neighbor{
				ObjectMeta: client.BindingMeta(ip, network, ""),
				Spec:       v1alpha1.NeighborSpec{IP: v1alpha1.IPAddress(ip)},
				Status:     &v1alpha1.NeighborStatus{Endpoint: &v1alpha1.EndpointReference{Namespace: namespace, Name: name}},
			}
		}
		c := simulatedCluster(t,
			learned("10.0.0.1", "red", "shop", "web.red"),
			learned("10.0.0.2", "red", "bank", "web.red"),
			learned("10.0.0.3", "red", "shop", "db.red"),
			learned("10.0.0.4", "blue", "shop", "web.red"),
			// The status is optional.
			&v1alpha1.Neighbor{ObjectMeta: client.BindingMeta("blank", "red", "")})
		e := &webIn("shop", "red").endpoints[0]
		e.Spec.Addresses = nil
		c.addLearnedAddresses(t.Context(), e)
		if !slices.Equal(e.Spec.Addresses, []v1alpha1.IPAddress{"10.0.0.1"}) {
			t.Errorf("got %v, want only 10.0.0.1", e.Spec.Addresses)
		}
	})
}

func TestVMHasOnlyItsOwnPods(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		launcher := func(namespace, vm string) *corev1.Pod {
			return &corev1.Pod{
				Namespace: namespace, Name: namespace + "-" + vm, Labels: map[string]string{"kubevirt.io": "virt-launcher"},
				OwnerReferences: []metav1.OwnerReference{{Kind: "VirtualMachineInstance", Name: vm, Controller: new(true)}}}
		}
		c := simulatedCluster(t, launcher("shop", "web"), launcher("shop", "db"), launcher("bank", "web"))
		w, err := parseWorkload("vm/web", "shop")
		testkit.Must(t, err, c.findPods(t.Context(), &w, nil))
		if len(w.pods) != 1 || w.pods[0].Name != "shop-web" {
			t.Errorf("got the pods %v, want only shop-web", w.pods)
		}
	})
}

func TestNodeIsAskedOnlyThroughItsOwnAgent(t *testing.T) {
	c := &cluster{agents: []agent{{node: "n1", pod: "first"}, {node: "n2", pod: "second"}}}
	for node, want := range map[string]string{"n2": "second", "n3": ""} {
		if got, _ := c.agentOn(node); got.pod != want {
			t.Errorf("%s has the agent %q, want %q", node, got.pod, want)
		}
	}
}

func TestAgentOfAnotherNodeHidesNoMissingOne(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		e := &webIn("shop", "red").endpoints[0]
		e.Spec.NodeName = "n2"
		n2 := metav1.ObjectMeta{Name: "n2"}
		c := simulatedCluster(t, e, &corev1.Node{ObjectMeta: n2}, &v1alpha1.SRv6Node{ObjectMeta: n2})
		if got := c.withMissing(t.Context(), []agent{{node: "n1"}}); len(got) != 2 {
			t.Errorf("got %v, want n1 and the missing agent of n2", got)
		}
	})
}

func TestOnlyConflictsOfTheTestedNetworkAreReported(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		e := &webIn("shop", "red").endpoints[0]
		e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionConflict, Status: metav1.ConditionTrue}}
		c := simulatedCluster(t, e)
		for network, want := range map[string]int{"red": 1, "blue": 0} {
			test := &connectivity{cluster: c, network: network}
			if got := test.conflicts(t.Context()); len(got) != want {
				t.Errorf("%s: got %v, want %d conflicts", network, got, want)
			}
		}
	})
}

func TestEventOfAnotherNamespaceExplainsNoPod(t *testing.T) {
	for namespace, want := range map[string]int{"shop": 1, "bank": 0} {
		apisim.Test(t, func(t *testing.T) {
			c := simulatedCluster(t, &corev1.Event{
				Namespace: namespace, Name: "event",
				InvolvedObject: corev1.ObjectReference{Namespace: "shop", UID: "web"},
				Reason:         "FailedCreatePodSandBox",
			})
			if got := c.sandboxFailures(t.Context(), ""); len(got) != want {
				t.Errorf("with an Event in %s: got %v, want %d failures", namespace, got, want)
			}
		})
	}
}
