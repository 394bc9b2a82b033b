// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"fmt"
	"net/netip"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

// Tenants read the condition NATReady, and every agent receives each change of it. So a message quotes only the
// Network's own spec. The texts of the scheduler, the kubelet and the API server describe the whole cluster, and change
// with each attempt.

// These reasons of NATReady name faults of the installation, which no tenant can cause.
const (
	ReasonBlocked        = "Blocked"
	ReasonImageNotPulled = "ImageNotPulled"
)

// cause is the reason and the message of the condition NATReady.
type cause struct{ reason, message string }

const reasonReady = "RouterReady"

// condition returns the condition NATReady of a Network. refused is true if the last write of its ReplicaSet failed.
func (s *state) condition(n *network, overQuota, refused bool) metav1.Condition {
	c := s.cause(n, overQuota, refused)
	status := metav1.ConditionFalse
	if c.reason == reasonReady {
		status = metav1.ConditionTrue
	}
	return metav1.Condition{Type: v1alpha1.ConditionNATReady, Status: status, ObservedGeneration: n.Generation, Reason: c.reason, Message: c.message}
}

func (s *state) cause(n *network, overQuota, refused bool) cause {
	set := s.setOf(n)
	built := set != nil && settingsOf(set).builtFor == n.want.builtFor && settingsOf(set).replicas > 0
	blocked := refused || s.template == nil || (set == nil && !s.published)
	switch {
	case n.invalid != "":
		return cause{"Invalid", fmt.Sprintf("the routers keep their last valid settings, if any, because the spec is invalid: %.1000s", n.invalid)}
	case built && !s.closed && slices.ContainsFunc(s.routersOf(set), isReady):
		return cause{reasonReady, "a router is ready"}
	case n.isDeleted():
		return cause{"Terminating", "the network is being deleted, so picot no longer sets up its routers: create it again when its last member is gone"}
	case s.closed || (blocked && !built):
		return cause{ReasonBlocked, "picot-nat cannot set up the routers: ask an administrator to read the log of the Deployment picot-nat"}
	case overQuota:
		return cause{"QuotaExceeded", "the cluster has reached its limit of networks with routers: " +
			"remove spec.nat from a network that does not need it, or ask an administrator to raise nat.maxNetworks"}
	case !built && s.hasLeftovers(n):
		return cause{"Restarting", "the previous routers are stopping, and new ones start when they are gone"}
	}
	if c, found := s.obstacle(n, set, 1); found {
		return c
	}
	if set != nil && slices.ContainsFunc(s.routersOf(set), hasCrashed) {
		return cause{"RouterFailing", "a router has crashed: ask an administrator to read its log in the namespace " + wellknown.NATNamespace}
	}
	if meta.IsStatusConditionFalse(n.Status.Conditions, v1alpha1.ConditionReady) {
		return cause{"Starting", "no router is ready yet: correct the fault that the condition Ready describes"}
	}
	if meta.IsStatusConditionTrue(n.Status.Conditions, v1alpha1.ConditionOverlap) {
		return cause{"Starting", "no router is ready yet: if this lasts, correct the fault that the condition Overlap describes"}
	}
	return cause{"Starting", "no router is ready yet: if this lasts, ask an administrator to run kubectl picot status"}
}

// obstacle returns a lasting cause for which fewer routers than needed can start. set may be nil.
func (s *state) obstacle(n *network, set *appsv1.ReplicaSet, needed int) (c cause, found bool) {
	if c, found := s.lacksAddresses(n, needed); found || set == nil {
		return c, found
	}
	refused := slices.ContainsFunc(set.Status.Conditions, func(c appsv1.ReplicaSetCondition) bool {
		return c.Type == appsv1.ReplicaSetReplicaFailure && c.Status == corev1.ConditionTrue
	})
	switch routers := s.routersOf(set); {
	case slices.ContainsFunc(routers, client.LacksImage):
		return cause{ReasonImageNotPulled, "a node cannot pull the routers' image: " +
			"ask an administrator to check the image and its pull secret, and then to delete this network's pods in the namespace " + wellknown.NATNamespace}, true
	case slices.ContainsFunc(routers, isUnschedulable):
		return cause{"Unschedulable", "no node can run a router: ask an administrator to add or uncordon a node, or to make room on one"}, true
	case refused:
		return cause{"PodsRefused", "the API server refuses the routers' pods: " +
			"ask an administrator to describe this network's ReplicaSet in the namespace " + wellknown.NATNamespace}, true
	}
	return c, false
}

// lacksAddresses returns a cause if a family has fewer free addresses than needed. A router's address counts as free
// unless its node has failed.
func (s *state) lacksAddresses(n *network, needed int) (c cause, found bool) {
	byWorkload, byFailedRouter := map[netip.Addr]bool{}, map[netip.Addr]bool{}
	for _, e := range s.endpoints(n.Name) {
		for _, text := range e.Spec.Addresses {
			a, _ := netip.ParseAddr(string(text)) // an invalid address parses as the zero Addr, which spec.nat lacks
			if e.Namespace != wellknown.NATNamespace {
				byWorkload[a] = true
			} else if s.nodes.failed[e.Spec.NodeName] {
				byFailedRouter[a] = true
			}
		}
	}
	for _, listed := range n.families {
		free := slices.DeleteFunc(slices.Clone(listed), func(a netip.Addr) bool { return byWorkload[a] || byFailedRouter[a] })
		taken := slices.DeleteFunc(slices.Clone(listed), func(a netip.Addr) bool { return !byWorkload[a] })
		switch {
		case len(free) >= needed:
		case len(taken) > 0:
			return cause{"AddressesTaken", fmt.Sprintf("pods or VMs of this network have the addresses %v: "+
				"list free ones in spec.nat.addresses, or delete these workloads and their reservations", taken)}, true
		default:
			return cause{"AddressesTaken", fmt.Sprintf("routers on failed nodes still have the addresses %v: add a free one to spec.nat.addresses", listed)}, true
		}
	}
	return c, false
}

// trimEndpoint keeps the network, the node, and the addresses that an endpoint holds.
func trimEndpoint(e *v1alpha1.NetworkEndpoint) *v1alpha1.NetworkEndpoint {
	out := &v1alpha1.NetworkEndpoint{Spec: v1alpha1.NetworkEndpointSpec{Network: e.Spec.Network, NodeName: e.Spec.NodeName}}
	if !e.IsHint() {
		out.Spec.Addresses = slices.Concat(e.Spec.Addresses, e.Spec.VirtualAddresses)
	}
	return out
}

func isUnschedulable(p *corev1.Pod) bool {
	c := podCondition(p, corev1.PodScheduled)
	return c.Status == corev1.ConditionFalse && c.Reason == corev1.PodReasonUnschedulable
}

// hasCrashed stays true between the restarts of a container that keeps failing.
func hasCrashed(p *corev1.Pod) bool {
	return slices.ContainsFunc(p.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool { return c.RestartCount > 0 })
}
