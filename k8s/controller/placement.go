// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/client"
)

// A cluster may have nodes without picot. The controller treats them like Nodes that do not exist: they get no
// SRv6Node, so no agent probes them, and they lose their objects once their Lease is stale.

// newAgentPods returns a cache of the agents' pods, indexed by node.
func newAgentPods(o Options, api *client.Client) *client.Informer[*corev1.Pod] {
	return client.NewInformer(api.Core().Pods(o.Namespace), client.InformerOptions[*corev1.Pod]{
		LabelSelector: client.AgentSelector, Index: client.DaemonPodNode, Log: o.Log,
		Trim: func(p *corev1.Pod) *corev1.Pod {
			return &corev1.Pod{Spec: corev1.PodSpec{NodeName: client.DaemonPodNode(p)}}
		},
	})
}

// absence describes a Node on which no agent runs or is about to run.
type absence struct {
	since time.Time
	// confirmed is true once the absence has lasted longer than the replacement of a pod takes.
	confirmed bool
}

// findAbsent updates the set of Nodes without picot. Hold n.mu.
func (n *nodes) findAbsent() {
	// Agents from packages have no pods. So a missing pod means nothing unless other nodes have one.
	n.agentsInPods = n.agents.HasSynced() && len(n.agents.List()) > 0
	for name := range n.allocator.hosts {
		n.checkAbsence(name)
	}
}

// checkAbsence decides whether one Node is without picot. Hold n.mu.
func (n *nodes) checkAbsence(name string) {
	all := n.allocator.absent
	before, was := all[name]
	lacksPod := n.agentsInPods && len(n.agents.ByIndex(name)) == 0
	switch {
	case n.renews(name) || (!lacksPod && !n.allocator.hosts[name].otherOS):
		delete(all, name)
	case was:
		all[name] = absence{since: before.since, confirmed: time.Since(before.since) > n.stale/2}
	default:
		all[name] = absence{since: time.Now()}
		delete(n.allocator.unplaced, name)
	}
	if all[name].confirmed != before.confirmed {
		n.dirty[name] = true
	}
}

// renews reports whether a node's Lease has changed recently. Hold n.mu.
func (n *nodes) renews(name string) bool {
	at, has := n.renewed[name]
	return has && time.Duration(n.mono()-at) <= n.stale/2
}

// withoutPicot returns the sorted names of the Nodes without picot.
func (n *nodes) withoutPicot() (names []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, a := range n.allocator.absent {
		if a.confirmed {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
