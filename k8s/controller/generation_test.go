// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

// Each condition has the generation of the spec that it describes. kubectl wait ignores a condition with an earlier
// generation, and trusts a condition with the current generation.
func TestConditionsNameTheGenerationThatTheyDescribe(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		server.Put(&coordinationv1.Lease{Namespace: "picot-nodes", Name: "n1"},
			&v1alpha1.SRv6Node{Name: "n1", Spec: v1alpha1.SRv6NodeSpec{Locator: "2001:db8:1::/64"}},
			&v1alpha1.Network{Name: "red",
				Spec: v1alpha1.NetworkSpec{NamespaceSelector: &v1alpha1.LabelSelector{}, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24"}}})
		_, stop := startReplica(t, server.Link(), testOptions())
		defer stop()
		network := func() *v1alpha1.Network { return apisim.All[*v1alpha1.Network](server)[0].DeepCopy() }
		node := func() *v1alpha1.SRv6Node { return apisim.All[*v1alpha1.SRv6Node](server)[0].DeepCopy() }
		want := func(list []metav1.Condition, kind string, generation int64) {
			t.Helper()
			if c := meta.FindStatusCondition(list, kind); c == nil || c.ObservedGeneration != generation {
				t.Errorf("want %s of generation %d: %+v", kind, generation, list)
			}
		}
		time.Sleep(5 * time.Second) // the time is simulated
		red, n1 := network(), node()
		want(n1.Status.Conditions, v1alpha1.ConditionAlive, 1)
		red.Generation = 2
		red.Spec.Prefixes = []v1alpha1.Prefix{"invalid"}
		n1.Generation = 2
		n1.Spec.Uplink = "eth1"
		// The controller writes the number of used addresses with a delay. That write must not give the condition
		// PoolFull the generation of the invalid spec.
		server.Put(&v1alpha1.Neighbor{Name: "red.10.0.0.5", Status: &v1alpha1.NeighborStatus{ManagingNode: "n1"},
			Spec: v1alpha1.NeighborSpec{Network: "red", IP: "10.0.0.5", Source: v1alpha1.SourceStatic}})
		time.Sleep(2 * poolRound)
		server.Put(red, n1)
		time.Sleep(2 * poolWriteEvery)
		want(network().Status.Conditions, v1alpha1.ConditionReady, 2)
		want(network().Status.Conditions, v1alpha1.ConditionPoolFull, 1)
		want(node().Status.Conditions, v1alpha1.ConditionAccepted, 2)
		want(node().Status.Conditions, v1alpha1.ConditionAlive, 2)
	})
}
