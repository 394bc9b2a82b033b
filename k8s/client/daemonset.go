// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/wellknown"
)

// AgentSelector is the label selector of the agents' pods.
const AgentSelector = "app.kubernetes.io/name=picot-agent"

// IsGated reports whether a pod of one of picot's DaemonSets waits for the controller to find room for it.
func IsGated(p *corev1.Pod) bool {
	return slices.Contains(p.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: wellknown.RoomGate})
}

// DaemonPodNode returns the node of a DaemonSet's pod. Until the pod is scheduled, only its affinity names the node.
func DaemonPodNode(p *corev1.Pod) string {
	a := p.Spec.Affinity
	if p.Spec.NodeName != "" || a == nil || a.NodeAffinity == nil || a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return p.Spec.NodeName
	}
	for _, term := range a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
		for _, field := range term.MatchFields {
			if field.Key == metav1.ObjectNameField && len(field.Values) == 1 {
				return field.Values[0]
			}
		}
	}
	return ""
}
