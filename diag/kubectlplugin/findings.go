// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// This file has the rules that neither an agent nor the controller can check.

// silentAgent returns the finding about an agent that did not return its status.
func (f *facts) silentAgent(a agent, err error) finding.Finding {
	x := finding.Finding{Object: finding.Node(a.node), Severity: finding.Problem, Cause: err.Error()}
	switch {
	case slices.ContainsFunc(f.nodes, func(n corev1.Node) bool { return n.Name == a.node && notReady(&n) }):
		x.Code = finding.NodeNotReady
		x.Cause = "the Node is not Ready"
		x.Remedy = "start the node and its kubelet, or delete the Node"
	case a.problem != "":
		x.Code = finding.AgentNotRunning
		for _, p := range f.agentPods {
			if p.Name == a.pod {
				x.Cause = f.warnings.notRunning(&p)
				x.Remedy = f.warnings.startRemedy(&p)
			}
		}
	default:
		x.Code = finding.AgentNotAnswering
		x.Remedy = "check that the node runs and reaches the API server, and read " + logsOf(a.namespace, a.pod) + " -c agent"
	}
	return x
}

// noPodNetwork begins the message of a Node that lacks only its CNI configuration. The kubelet gives the same reason for
// all its faults. Test: TestKubeletHasThePhraseForAMissingPodNetwork.
const noPodNetwork = "container runtime network not ready"

// notReady reports whether the state of a Node explains a silent agent. A missing pod network does not, because the
// agent uses the node's network.
func notReady(n *corev1.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		lacksOnlyCNI := strings.HasPrefix(c.Message, noPodNetwork)
		return c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue && !lacksOnlyCNI
	})
}

// nodesWithoutAgent reports nodes that have no agent: as a problem if they have endpoints, and otherwise as a
// note. Waiting pods do not count, because a tenant can bind a pod to any node.
func (f *facts) nodesWithoutAgent() (all finding.List) {
	served, needed := map[string]bool{}, map[string]bool{}
	for _, a := range f.answers {
		served[a.node] = true
	}
	for _, e := range f.endpoints {
		needed[e.Spec.NodeName] = true
	}
	for _, n := range f.nodes {
		// picot cannot run on another operating system, so such a node is not even worth a note.
		if served[n.Name] || (cmp.Or(n.Labels[corev1.LabelOSStable], "linux") != "linux" && !needed[n.Name]) {
			continue
		}
		x := finding.Finding{
			Code: finding.NoAgent, Object: finding.Node(n.Name), Severity: finding.Note,
			Cause: "the node has no agent", Remedy: "to give it one, check the nodeSelector, affinity, tolerations and events of the DaemonSet " + ordinarySet,
		}
		if needed[n.Name] {
			x.Severity = finding.Problem
			x.Cause += ", and its pods need one"
		}
		if f.isDedicated(&n) {
			x.Remedy = "check the events of its DaemonSet; " + dedicatedRemedy(n.Name)
		}
		for _, p := range f.agentPods {
			if f.leavesNodeWithoutAgent(&p) && client.DaemonPodNode(&p) == n.Name {
				var cause string
				cause, x.Remedy = f.whyUnscheduled(&p)
				x.Severity = finding.Problem
				x.Cause += ": " + cause
			}
		}
		all = append(all, x)
	}
	return all
}

// agentPodOn returns the pod that runs the agent of a node, or nil.
func (f *facts) agentPodOn(node string) *corev1.Pod {
	i := slices.IndexFunc(f.answers, func(a answer) bool { return a.node == node })
	if i < 0 {
		return nil
	}
	for j := range f.agentPods {
		if f.agentPods[j].Name == f.answers[i].pod {
			return &f.agentPods[j]
		}
	}
	return nil
}

// leavesNodeWithoutAgent reports whether an agent's pod waits to be scheduled on a node that has no other agent. That is
// no rollout: the node is new, its agent was deleted, or it has got the label for dedicated cores.
func (f *facts) leavesNodeWithoutAgent(p *corev1.Pod) bool {
	waits := client.IsGated(p) || (hasDedicatedLabel(p) && p.Spec.NodeName == "")
	return waits && p.DeletionTimestamp == nil && f.agentPodOn(client.DaemonPodNode(p)) == nil
}

// rollout reports replacement agent pods that are not ready.
func (f *facts) rollout() (all finding.List) {
	serving := map[string]bool{}
	for _, a := range f.answers {
		serving[a.pod] = true
	}
	for _, p := range f.agentPods {
		ready := condition(&p, corev1.PodReady).Status == corev1.ConditionTrue
		if serving[p.Name] || p.DeletionTimestamp != nil || ready || (len(f.nodes) > 0 && f.leavesNodeWithoutAgent(&p)) {
			continue
		}
		if len(lacksRoom(&p, f.controller)) > 0 {
			continue
		}
		object := finding.Node(p.Spec.NodeName)
		if object.Name == "" {
			object = podRef(&p)
		}
		set := daemonSetOf(&p)
		state := cmp.Or(f.warnings.notRunning(&p), "pod "+p.Name+" is not ready")
		advice := f.warnings.startRemedy(&p)
		if log := logCommand(&p); log != "" {
			advice = "read " + log + "; then correct the cause"
		}
		x := finding.Finding{
			Code: finding.RolloutWaits, Object: object, Severity: finding.Problem,
			Cause:  "the rollout waits for a new agent: " + state,
			Remedy: "if this lasts, " + advice + ", or roll back (helm rollback)",
		}
		// No rollback returns a node to its former DaemonSet.
		old := f.agentPodOn(client.DaemonPodNode(&p))
		if old != nil && daemonSetOf(old) != set {
			x.Cause = "the node changes to the DaemonSet " + set + ": " + state
			x.Remedy = "if this lasts, " + f.warnings.startRemedy(&p)
		}
		if f.warnings.mountFails(&p) || client.IsGated(&p) {
			x.Remedy = f.warnings.startRemedy(&p)
		}
		if client.IsGated(&p) && old != nil && old.DeletionTimestamp != nil {
			x.Remedy = "on a full node, wait until pod " + old.Name + " has ended; " + x.Remedy
		}
		all = append(all, x)
	}
	return all
}

// versions reports each DaemonSet that has an agent with another image than the newest pod has.
func (f *facts) versions() (all finding.List) {
	images := map[string][]string{}
	for _, a := range f.answers {
		images[a.image] = append(images[a.image], a.node)
	}
	if len(images) < 2 || len(f.agentPods) == 0 {
		return nil
	}
	var parts []string
	for _, image := range slices.Sorted(maps.Keys(images)) {
		parts = append(parts, image+" on "+someOf(images[image]))
	}
	newest := slices.MaxFunc(f.agentPods, func(a, b corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	behind := map[string]bool{}
	for _, p := range f.agentPods {
		if imageOf(&p) != imageOf(&newest) {
			behind[daemonSetOf(&p)] = true
		}
	}
	for _, set := range slices.Sorted(maps.Keys(behind)) {
		all = append(all, finding.Finding{
			Code: finding.VersionsDiffer, Object: model.Ref{Kind: "DaemonSet", Namespace: newest.Namespace, Name: set}, Severity: finding.Note,
			Cause: "the agents' versions differ (" + strings.Join(parts, "; ") + ")", Remedy: "finish the rollout",
		})
	}
	return all
}

func (f *facts) waitingPods() (all finding.List) {
	for _, p := range f.pending {
		if len(f.controller.About(podRef(&p))) == 0 {
			all = append(all, waitingPod(&p, f.failures[string(p.UID)])...)
		}
	}
	return all
}

// countObjects counts the Networks and NetworkEndpoints. It reports one that is not ready only if no finding
// explains that: neither one about the object, nor one about the program that writes its status.
func (f *facts) countObjects(r *report, all *collected) {
	check := func(n *count, object model.Ref, conditions []metav1.Condition, severity finding.Severity, explained bool) {
		n.All++
		x := finding.Finding{Code: finding.ObjectNotReady, Object: object, Severity: severity}
		switch c := meta.FindStatusCondition(conditions, v1alpha1.ConditionReady); {
		case c == nil:
			x.Cause = "it has no status yet"
			x.Remedy = "if this lasts, check that the controller runs, and the agent of an endpoint's spec.nodeName"
		case c.Status != metav1.ConditionTrue:
			x.Cause = cmp.Or(c.Message, c.Reason) // the message ends with its own remedy
		default:
			n.Ready++
			return
		}
		if !explained && len(all.about(object).AtLeast(severity)) == 0 {
			all.add("", x)
		}
	}
	for _, x := range f.networks {
		object := model.Ref{Kind: v1alpha1.KindNetwork, Name: x.Name}
		if len(x.Status.Conditions) == 0 {
			check(&r.Networks, object, nil, finding.Problem, len(f.controller.AtLeast(finding.Problem)) > 0)
			continue
		}
		// A tenant can delete its Network. An invalid Network and a conflict have findings of their own.
		check(&r.Networks, object, x.Status.Conditions, finding.Workload, false)
	}
	for _, x := range f.endpoints {
		// A reservation has no node that could make it ready, and only one end of a live migration is ready.
		if x.Spec.ReservedFor == "" && !x.Status.Dormant() {
			object := model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: x.Namespace, Name: x.Name}
			severity := finding.Problem
			// An endpoint is not ready while its pod starts or asks for a MAC that is taken, or if its guest uses a wrong one.
			if x.Labels[cniapi.Label] != "" || x.Status.Connected() {
				severity = finding.Workload
			}
			explained := x.Status.NodeDown() || all.lacksAgent(finding.Node(x.Spec.NodeName))
			check(&r.Endpoints, object, x.Status.Conditions, severity, explained)
		}
	}
}
