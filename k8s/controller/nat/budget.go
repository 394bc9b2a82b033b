// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"cmp"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"picot.dev/picot/internal/finding"
)

// budgetWrites returns the write that the PodDisruptionBudget of a Network needs, if any.
func (s *state) budgetWrites(n *network, set *appsv1.ReplicaSet) []write {
	spec := policyv1.PodDisruptionBudgetSpec{
		MaxUnavailable: new(intstr.FromInt32(1)), UnhealthyPodEvictionPolicy: new(policyv1.AlwaysAllow),
		Selector: &metav1.LabelSelector{MatchLabels: n.labels()},
	}
	if s.wouldBlockDrain(n, set) {
		spec.MaxUnavailable = new(intstr.FromInt32(maxReplicas))
	}
	old := s.budgets[n.Name]
	if old == nil && !n.isDeleted() {
		return []write{{create, &policyv1.PodDisruptionBudget{ObjectMeta: n.objectMeta(), Spec: spec}}}
	}
	if old == nil || isDeleted(old) || !n.owns(old) || equality.Semantic.DeepEqual(old.Spec, spec) {
		return nil
	}
	next := old.DeepCopy()
	next.Spec = spec
	return []write{{update, next}}
}

// wouldBlockDrain reports whether a drain that evicts one router at a time might wait for ever, because no other router
// can become ready. A tenant can cause that at will, so its budget must then allow every eviction.
func (s *state) wouldBlockDrain(n *network, set *appsv1.ReplicaSet) bool {
	if settingsOf(set).replicas < maxReplicas {
		return false
	}
	if n.isDeleted() {
		return true // its routers end with its last member anyway
	}
	ready := 0
	for _, p := range s.routersOf(set) {
		if isReady(p) {
			ready++
			// This cannot wait until the replacement is unschedulable, because the same drain evicts picot-nat.
			if !slices.ContainsFunc(s.nodes.open, func(node string) bool { return node != p.Spec.NodeName }) {
				return true
			}
			continue
		}
		since := cmp.Or(podCondition(p, corev1.PodReady).LastTransitionTime, p.CreationTimestamp)
		if s.now.Sub(since.Time) > finding.StartWithin {
			return true
		}
	}
	if ready >= maxReplicas {
		return false
	}
	_, found := s.obstacle(n, set, maxReplicas)
	return found
}
