// SPDX-License-Identifier: Apache-2.0

package nat

import (
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/client"
)

type verb string

const (
	create verb = "create"
	update verb = "update"
	stop   verb = "stop" // an update that scales a ReplicaSet to zero
	remove verb = "delete"
)

// write is one request about a ReplicaSet or a PodDisruptionBudget.
type write struct {
	verb   verb
	object client.Object
}

// plan is the next step for all Networks.
type plan struct {
	writes    []write
	overQuota map[string]bool // the Networks that wait for a place
}

func (s *state) plan() plan {
	p := plan{overQuota: map[string]bool{}}
	byName := map[string]*network{}
	room := s.room()
	for i := range s.networks {
		n := &s.networks[i]
		byName[n.Name] = n
		switch set := s.setOf(n); {
		case set != nil:
			p.writes = append(p.writes, s.setWrites(n, set)...)
			p.writes = append(p.writes, s.budgetWrites(n, set)...)
		case n.isFrozen() || s.hasLeftovers(n) || !s.canCreate():
		case room <= 0:
			p.overQuota[n.Name] = true
		default:
			room--
			p.writes = append(p.writes, write{create, n.replicaSet(nil, n.want, s.template)})
		}
	}
	p.writes = append(p.writes, unwanted(s.sets, byName)...)
	p.writes = append(p.writes, unwanted(s.budgets, byName)...)
	return p
}

func (s *state) canCreate() bool { return s.template != nil && s.published }

// hasLeftovers reports whether a Network without a ReplicaSet of its own must wait for an earlier one, or for its pods.
func (s *state) hasLeftovers(n *network) bool {
	return s.sets[n.Name] != nil || len(s.pods[n.Name]) > 0
}

// setWrites returns the update that the ReplicaSet of a Network needs, if any.
func (s *state) setWrites(n *network, set *appsv1.ReplicaSet) []write {
	if s.template == nil {
		return nil // stopped routers could not start again
	}
	has := settingsOf(set)
	next, v := n.want, update
	switch {
	case n.isFrozen():
		next = has
	case has.replicas == 0 && (set.Status.ObservedGeneration < set.Generation || len(s.pods[n.Name]) > 0):
		// Kubernetes may still create pods until it has seen the update to zero.
		return nil
	case has.replicas > 0 && has.builtFor != n.want.builtFor:
		next, v = has, stop
		next.replicas = 0
	}
	if next == has && set.Spec.Template.Labels[TemplateLabel] == TemplateHash(s.template) {
		return nil
	}
	return []write{{v, n.replicaSet(set, next, s.template)}}
}

// unwanted returns the deletions of the objects whose Network is gone or has no spec.nat. The garbage collector
// misses those that a deletion with --cascade=orphan has left.
func unwanted[T client.Object](objects map[string]T, networks map[string]*network) (list []write) {
	for name, o := range objects {
		if n := networks[name]; !isDeleted(o) && (n == nil || !n.owns(o)) {
			list = append(list, write{remove, o})
		}
	}
	return list
}

func isDeleted(o metav1.Object) bool { return o.GetDeletionTimestamp() != nil }
