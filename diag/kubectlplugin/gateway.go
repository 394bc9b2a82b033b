// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/client"
)

// gatewayName is the name of the OVN gateway's DaemonSet and role, and the label of its pods.
const gatewayName = "picot-gateway"

// inGateways returns a copy of c whose commands run in the OVN gateway's pods.
func (c *cluster) inGateways() *cluster {
	gateways := *c
	gateways.agents = agentsOf(c.gateways)
	gateways.container = "gateway"
	return &gateways
}

// isGatewayFault reports whether an agent has passed on a problem of its node's OVN gateway.
func isGatewayFault(f finding.Finding) bool {
	return strings.HasPrefix(string(f.Code), "Gateway") && f.Severity.AtLeast(finding.Problem)
}

// checkGateways counts the OVN gateways, and reports their pods that are not ready. It leaves out a running
// gateway if its node is in explained.
func (f *facts) checkGateways(n *count, explained map[string]bool) (all finding.List) {
	serving := agentsOf(f.gatewayPods)
	n.All = len(serving)
	for _, p := range f.gatewayPods {
		serves := slices.ContainsFunc(serving, func(a agent) bool { return a.pod == p.Name })
		ready := condition(&p, corev1.PodReady).Status == corev1.ConditionTrue
		if ready && serves {
			n.Ready++
		}
		if ready || p.DeletionTimestamp != nil || len(lacksRoom(&p, f.controller)) > 0 {
			continue
		}
		cause := f.warnings.notRunning(&p)
		if cause == "" && serves && explained[p.Spec.NodeName] {
			continue
		}
		if cause == "" {
			cause = f.warnings.notReady(&p)
		}
		object := finding.Node(p.Spec.NodeName)
		if object.Name == "" {
			object = podRef(&p)
		}
		x := finding.Finding{Code: finding.GatewayNotReady, Object: object, Severity: finding.Problem, Cause: cause, Remedy: f.warnings.startRemedy(&p)}
		if client.IsGated(&p) && !slices.ContainsFunc(serving, func(a agent) bool { return a.node == client.DaemonPodNode(&p) }) {
			x.Cause, x.Remedy = f.whyUnscheduled(&p)
		}
		all = append(all, x)
	}
	return all
}

// notReady describes a running pod that is not ready, with the newest warning about it. The kubelet puts the output
// of a failed probe into such a warning.
func (w warnings) notReady(p *corev1.Pod) string {
	text := "pod " + p.Name + " is not ready"
	for _, e := range w {
		if e.InvolvedObject.UID == p.UID && (e.Reason == "Unhealthy" || e.Reason == "NodeNotReady") {
			return text + ": " + brief(e.Message)
		}
	}
	return text
}
