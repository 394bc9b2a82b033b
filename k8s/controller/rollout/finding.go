// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// waitingPod is the finding about a gated pod that does not fit on its node.
type waitingPod struct {
	finding.Finding
	uid     types.UID
	gateway bool
}

func noRoom(p *corev1.Pod, at place, missing corev1.ResourceList) *waitingPod {
	w := &waitingPod{uid: p.UID, gateway: at.program == gatewayName}
	value := "resources (or dedicated.resources)"
	if w.gateway {
		value = "gateway.resources"
	}
	w.Finding = finding.Finding{
		Code: finding.NoRoom, Object: model.Ref{Kind: "Pod", Namespace: p.Namespace, Name: p.Name}, Severity: finding.Problem,
		Cause: fmt.Sprintf("it waits because node %s lacks %s for it", at.node, strings.Join(amountsOf(missing), " and ")),
		// Without the cordon, a waiting pod would take the room first. No remedy stops the old pod, because nothing shows
		// that the new one will start.
		Remedy: fmt.Sprintf("run kubectl cordon %[1]s, move other pods off the node, and run kubectl uncordon %[1]s when this pod has started", at.node),
	}
	if _, isFull := missing[corev1.ResourcePods]; !isFull {
		w.Remedy += "; or lower the requests in the chart's value " + value
	}
	return w
}

// alone completes the finding for a node that runs no older pod of the same program.
func (w *waitingPod) alone() *waitingPod {
	if !w.gateway {
		w.Cause += ", and no workload there needs an agent yet"
	}
	return w
}

// beside completes the finding for a rollout, in which p is to replace old.
func (w *waitingPod) beside(old, p *corev1.Pod) *waitingPod {
	if image := p.Spec.Containers[0].Image; image != old.Spec.Containers[0].Image {
		w.Cause += ", so its image " + image + " is untried there"
	}
	program := "agent"
	if w.gateway {
		program = "gateway"
	}
	w.Cause += "; the old " + program + " still runs, but Kubernetes deletes it if it stops being ready, as when the kubelet restarts"
	return w
}
