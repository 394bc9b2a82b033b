// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

// A pod of the agent or the OVN gateway has a scheduling gate until the controller finds room for it. This file explains such a pod.

// gateRemedy returns the remedy for a gated pod about which the controller reports nothing.
func gateRemedy(p *corev1.Pod) string {
	return "if this lasts, check that a replica of the controller runs and has the image of this chart's version, " +
		"and read " + logsOf(p.Namespace, "deployment/"+controllerName)
}

// lacksRoom returns the finding about a gated pod from those of the controller, if it has one.
func lacksRoom(p *corev1.Pod, controller finding.List) finding.List {
	return controller.About(podRef(p)).WithCode(finding.NoRoom)
}

// ownOfController returns the controller's findings, except those that the finding NoAgent quotes.
func (f *facts) ownOfController() (all finding.List) {
	daemons := slices.Concat(f.agentPods, f.gatewayPods)
	for _, x := range f.controller {
		i := slices.IndexFunc(daemons, func(p corev1.Pod) bool { return podRef(&p) == x.Object })
		switch {
		case x.Code != finding.NoRoom || i < 0:
			all = append(all, x)
		case i >= len(f.agentPods) || len(f.nodes) == 0 || !f.leavesNodeWithoutAgent(&daemons[i]):
			all = append(all, f.withImageFault(x, &daemons[i]))
		}
	}
	return all
}

// withImageFault completes the finding about a pod that lacks room. Room would not help if the pod's image runs nowhere,
// and fails in a pod that has found room, such as a new replica of the controller.
func (f *facts) withImageFault(x finding.Finding, gated *corev1.Pod) finding.Finding {
	pods := slices.DeleteFunc(slices.Concat(f.controllerPods, f.agentPods, f.gatewayPods), func(p corev1.Pod) bool {
		return imageOf(&p) != imageOf(gated)
	})
	i := slices.IndexFunc(pods, failsToStart)
	if i < 0 || slices.ContainsFunc(pods, func(p corev1.Pod) bool { return condition(&p, corev1.PodReady).Status == corev1.ConditionTrue }) {
		return x
	}
	cause := f.warnings.notRunning(&pods[i])
	x.Cause = fmt.Sprintf("it waits for room, and its image %s runs nowhere: %s", imageOf(gated), cause)
	x.Remedy = f.warnings.startRemedy(&pods[i]) + ", or roll back (helm rollback)"
	return x
}

// failsToStart reports whether a container of a pod waits for another reason than that it is being created.
func failsToStart(p corev1.Pod) bool {
	return slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), func(c corev1.ContainerStatus) bool {
		w := c.State.Waiting
		return w != nil && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing"
	})
}

// whyUnscheduled explains a pod that has no node yet, and whose node has no other pod of the same program.
func (f *facts) whyUnscheduled(p *corev1.Pod) (cause, remedy string) {
	cause, remedy = notRunning(p), f.warnings.startRemedy(p)
	for _, x := range lacksRoom(p, f.controller) {
		if hasDedicatedLabel(p) {
			x.Remedy = dedicatedRemedy(client.DaemonPodNode(p))
		}
		x = f.withImageFault(x, p)
		cause, remedy = "pod "+p.Name+": "+x.Cause, x.Remedy
	}
	// A controller that cannot start is the cause, and has its own remedy.
	gate := slices.Index(p.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: wellknown.RoomGate})
	for _, x := range f.controller.WithCode(finding.NoController) {
		if gate >= 0 {
			cause += ", but " + x.Cause
			remedy = fmt.Sprintf(`%s; or start the pod now, which preempts other pods if it does not fit: `+
				`%s patch pod %s --type=json -p '[{"op":"remove","path":"/spec/schedulingGates/%d"}]'`,
				x.Remedy, kubectlIn(p.Namespace), usertext.Shell(p.Name), gate)
		}
	}
	return cause, remedy
}

// loweredRequests returns a note for each agent whose requests the controller has lowered, so that it preempts no workload.
// The API server records who has resized a pod.
func (f *facts) loweredRequests() (all finding.List) {
	byController := func(e metav1.ManagedFieldsEntry) bool {
		return e.Subresource == "resize" && e.Manager == client.UserAgent
	}
	for _, p := range f.agentPods {
		if p.DeletionTimestamp != nil || !slices.ContainsFunc(p.ManagedFields, byController) {
			continue
		}
		all = append(all, finding.Finding{
			Code: finding.RequestsLowered, Object: podRef(&p), Severity: finding.Note,
			Cause: "it keeps the requests of the agent before it, because node " + client.DaemonPodNode(&p) + " lacked room for the chart's; " +
				"it may use more memory than it requests",
			Remedy: fmt.Sprintf("when the node has room, run %s rollout restart daemonset/%s",
				kubectlIn(p.Namespace), daemonSetOf(&p)),
		})
	}
	return all
}
