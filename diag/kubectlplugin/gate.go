// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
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
func (f *facts) ownOfController() finding.List {
	return slices.DeleteFunc(slices.Clone(f.controller), func(x finding.Finding) bool {
		return x.Code == finding.NoRoom && len(f.nodes) > 0 &&
			slices.ContainsFunc(f.agentPods, func(p corev1.Pod) bool { return podRef(&p) == x.Object && f.leavesNodeWithoutAgent(&p) })
	})
}

// whyUnscheduled explains an agent's pod that has no node yet, with the help of the controller's findings.
func whyUnscheduled(p *corev1.Pod, controller finding.List) (cause, remedy string) {
	cause, remedy = notRunning(p), startRemedy("", p)
	for _, x := range lacksRoom(p, controller) {
		cause, remedy = "pod "+p.Name+": "+x.Cause, x.Remedy
		if hasDedicatedLabel(p) {
			remedy = dedicatedRemedy(client.DaemonPodNode(p))
		}
	}
	// A controller that cannot start is the cause, and has its own remedy.
	for _, x := range controller.WithCode(finding.NoController) {
		if client.IsGated(p) {
			cause, remedy = cause+", but "+x.Cause, x.Remedy
		}
	}
	return cause, remedy
}
