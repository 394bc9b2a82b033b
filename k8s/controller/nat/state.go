// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"math"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

// quotaResource is the entry of the chart's ResourceQuota that holds nat.maxNetworks.
const quotaResource corev1.ResourceName = "count/replicasets.apps"

// state is all that one pass decides by. Its methods send no request.
type state struct {
	now       time.Time
	networks  []network           // the oldest first
	template  *corev1.PodTemplate // nil if it is missing
	published bool                // true if the routers have the current list of the cluster's addresses
	closed    bool                // true if that list is too long, so that the routers reject everything
	nodes     nodes
	endpoints func(network string) []*v1alpha1.NetworkEndpoint

	// The remaining fields describe the namespace picot-nat. The keys of the maps are the names of Networks.
	sets    map[string]*appsv1.ReplicaSet
	budgets map[string]*policyv1.PodDisruptionBudget
	pods    map[string][]*corev1.Pod
	quotas  []*corev1.ResourceQuota
}

// setObjects replaces the objects of the namespace picot-nat.
func (s *state) setObjects(sets []*appsv1.ReplicaSet, budgets []*policyv1.PodDisruptionBudget, pods []*corev1.Pod, quotas []*corev1.ResourceQuota) {
	s.sets = oursByName(sets)
	s.budgets = oursByName(budgets)
	s.quotas = quotas
	s.pods = map[string][]*corev1.Pod{}
	for _, p := range pods {
		if s.counts(p) {
			name := p.Labels[wellknown.NATNetworkLabel]
			s.pods[name] = append(s.pods[name], p)
		}
	}
}

func oursByName[T metav1.Object](list []T) map[string]T {
	ours := map[string]T{}
	for _, o := range list {
		if isOurs(o) {
			ours[o.GetName()] = o
		}
	}
	return ours
}

// counts reports whether a pod counts against the limit, which it does until it has terminated. Nothing may wait for a
// pod that never goes away: a deleted one on a failed node, or one without an owner, which a new ReplicaSet adopts.
func (s *state) counts(p *corev1.Pod) bool {
	switch {
	case p.Status.Phase == corev1.PodFailed || p.Status.Phase == corev1.PodSucceeded:
		return false
	case p.DeletionTimestamp != nil:
		return !s.nodes.failed[p.Spec.NodeName]
	}
	return metav1.GetControllerOfNoCopy(p) != nil
}

// room returns the number of further Networks that may get routers. The API server counts only ReplicaSets. Here a
// Network also keeps its place until its last pod is gone, or a tenant could pile up pods by recreating Networks.
func (s *state) room() int64 {
	used := int64(len(s.sets))
	for name := range s.pods {
		if s.sets[name] == nil {
			used++
		}
	}
	room := int64(math.MaxInt64)
	for _, q := range s.quotas {
		// The API server enforces the status, which follows the spec and the deletions with a delay.
		counted := q.Status.Used[quotaResource]
		for _, hard := range []corev1.ResourceList{q.Spec.Hard, q.Status.Hard} {
			if limit, ok := hard[quotaResource]; ok {
				room = min(room, limit.Value()-max(used, counted.Value()))
			}
		}
	}
	return room
}

// setOf returns the ReplicaSet of a Network, or nil if it has none that will last.
func (s *state) setOf(n *network) *appsv1.ReplicaSet {
	if set := s.sets[n.Name]; set != nil && set.DeletionTimestamp == nil && n.owns(set) {
		return set
	}
	return nil
}

// routersOf returns the pods of a ReplicaSet that are not terminating.
func (s *state) routersOf(set *appsv1.ReplicaSet) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(s.pods[set.Name]), func(p *corev1.Pod) bool {
		return p.DeletionTimestamp != nil || !metav1.IsControlledBy(p, set)
	})
}

func podCondition(p *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range p.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}

func isReady(p *corev1.Pod) bool {
	return podCondition(p, corev1.PodReady).Status == corev1.ConditionTrue
}

// nodes describes the Nodes of the cluster.
type nodes struct {
	failed map[string]bool // those that Kubernetes reports as not ready
	open   []string        // the Linux nodes that accept a pod without tolerations
}

func trimNode(o *corev1.Node) *corev1.Node {
	out := &corev1.Node{Spec: corev1.NodeSpec{PodCIDRs: o.Spec.PodCIDRs, Taints: o.Spec.Taints, Unschedulable: o.Spec.Unschedulable}}
	out.Status.Addresses = o.Status.Addresses
	out.Status.NodeInfo.OperatingSystem = o.Status.NodeInfo.OperatingSystem
	for _, c := range o.Status.Conditions {
		if c.Type == corev1.NodeReady {
			out.Status.Conditions = []corev1.NodeCondition{{Type: c.Type, Status: c.Status}}
		}
	}
	return out
}

func nodesOf(list []*corev1.Node) nodes {
	all := nodes{failed: map[string]bool{}}
	for _, o := range list {
		failed := slices.ContainsFunc(o.Status.Conditions, func(c corev1.NodeCondition) bool {
			return c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue
		})
		tainted := slices.ContainsFunc(o.Spec.Taints, func(t corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule })
		if failed {
			all.failed[o.Name] = true
		} else if !tainted && !o.Spec.Unschedulable && o.Status.NodeInfo.OperatingSystem != string(corev1.Windows) {
			all.open = append(all.open, o.Name)
		}
	}
	return all
}
