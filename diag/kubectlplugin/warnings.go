// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

// A pod that cannot start reports nothing itself. This file finds the cause in the Events of Kubernetes.

// warnings holds the warning Events of picot's namespace, the newest first.
type warnings []corev1.Event

// readWarnings returns nil if the Events cannot be listed, because they only add detail.
func (c *cluster) readWarnings(ctx context.Context) warnings {
	list, err := c.core.Events(c.system).List(ctx, metav1.ListOptions{FieldSelector: "type=Warning"})
	if err != nil {
		return nil
	}
	slices.SortStableFunc(list.Items, func(a, b corev1.Event) int { return lastSeen(&b).Compare(lastSeen(&a)) })
	return list.Items
}

func lastSeen(e *corev1.Event) time.Time {
	if e.Series != nil {
		return e.Series.LastObservedTime.Time
	}
	return cmp.Or(e.LastTimestamp.Time, e.EventTime.Time, e.CreationTimestamp.Time)
}

// brief returns a message of Kubernetes or of a container as one line of limited length.
func brief(message string) string {
	return fmt.Sprintf("%.600s", cli.OneLine(strings.TrimSpace(message)))
}

// notRunning is like the function notRunning, but prefers a container's last words or the kubelet's newest warning
// to a state such as PodInitializing, which names no cause.
func (w warnings) notRunning(p *corev1.Pod) string {
	cause, _ := w.explain(p)
	return cause
}

// mountFails reports whether a pod does not run because one of its volumes cannot be mounted.
func (w warnings) mountFails(p *corev1.Pod) bool {
	_, reason := w.explain(p)
	return reason == "FailedMount"
}

// explain returns the result of notRunning, and the reason of the Event that it quotes, if any.
func (w warnings) explain(p *corev1.Pod) (cause, reason string) {
	state := notRunning(p)
	if state == "" || p.Spec.NodeName == "" {
		return state, ""
	}
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		end := cmp.Or(c.State.Terminated, c.LastTerminationState.Terminated)
		if c.Ready || end == nil || end.ExitCode == 0 {
			continue
		}
		lines := strings.Split(strings.TrimSpace(end.Message), "\n")
		killed := end.ExitCode > 128 // then the log's last line is not the cause
		if end.Message == "" || killed {
			return state, ""
		}
		return fmt.Sprintf("container %s of pod %s ended with status %d: %s", c.Name, p.Name, end.ExitCode, brief(lines[len(lines)-1])), ""
	}
	if client.LacksImage(p) { // the container's state has the registry's answer, which the newest Event omits
		return brief(state), ""
	}
	for _, e := range w {
		if e.InvolvedObject.UID == p.UID && e.InvolvedObject.Name == p.Name && namesCause(&e) {
			return fmt.Sprintf("pod %s does not start: %s: %s", p.Name, e.Reason, brief(e.Message)), e.Reason
		}
	}
	return state, ""
}

// namesCause reports whether a warning can explain why a scheduled pod does not start.
func namesCause(e *corev1.Event) bool {
	harmless := []string{"BackOff", "FailedScheduling", "DNSConfigForming", "MissingClusterDNS", "FailedToRetrieveImagePullSecret"}
	return !slices.Contains(harmless, e.Reason)
}

func hasVolume(p *corev1.Pod, name string) bool {
	return slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == name })
}

// startRemedy returns the remedy for the cause for which one of picot's pods does not run. Only the kubelet's
// message names the volume that fails, so those remedies leave that comparison to the reader.
func (w warnings) startRemedy(p *corev1.Pod) string {
	switch {
	case client.IsGated(p):
		return gateRemedy(p)
	case w.mountFails(p) && hasVolume(p, "cni-conf"):
		return "set the chart's value platform (k3s, k3d, rke2, gke, openshift or standard), or cni.confDir and cni.binDir, to match the node's CNI directories; " +
			"if the volume is not cni-conf or cni-bin, read " + describeCommand(p) + " instead"
	case w.mountFails(p) && hasVolume(p, "openvswitch"):
		return "start Open vSwitch on the node, or exclude the node with the chart's value gateway.nodeSelector; " +
			"if the volume is not openvswitch, read " + describeCommand(p) + " instead"
	case client.LacksImage(p):
		return "correct the chart's values image and imagePullSecrets"
	case hasDedicatedLabel(p) && (p.Spec.NodeName == "" || p.Status.Phase == corev1.PodFailed): // the scheduler or the kubelet refuses it
		return dedicatedRemedy(client.DaemonPodNode(p))
	case condition(p, corev1.PodScheduled).Status == corev1.ConditionFalse:
		return "make room for the pod's requests, or correct its resources, nodeSelector or tolerations in the chart's values"
	case logCommand(p) == "":
		return fmt.Sprintf("remove this cause; %s has details", describeCommand(p))
	}
	return fmt.Sprintf("remove this cause; %s and %s have details", describeCommand(p), logCommand(p))
}

// failedCreate returns why an owner of pods, whose name has the prefix, last failed to create one. It returns "" if
// none has failed.
func (w warnings) failedCreate(kind, prefix string) string {
	for _, e := range w {
		if e.Reason == "FailedCreate" && e.InvolvedObject.Kind == kind && strings.HasPrefix(e.InvolvedObject.Name, prefix) {
			return brief(strings.TrimPrefix(e.Message, "Error creating: "))
		}
	}
	return ""
}

// createRemedy returns the remedy for the API server's refusal of one of picot's pods.
func createRemedy(cause string) string {
	if client.ViolatesPodSecurity(cause) {
		return "give picot's namespace the label pod-security.kubernetes.io/enforce=privileged"
	}
	return "make the API server admit picot's pods"
}

// podsNotCreated reports the DaemonSets that lack pods because the API server refuses them. It checks those whose
// names have the prefix; pods are their existing pods.
func (c *cluster) podsNotCreated(ctx context.Context, prefix string, pods []corev1.Pod) (all finding.List) {
	if c.warnings.failedCreate("DaemonSet", prefix) == "" {
		return nil
	}
	sets, err := c.daemonSets(ctx)
	if err != nil {
		return nil
	}
	for _, set := range sets {
		name := set.Name
		own := slices.DeleteFunc(slices.Clone(c.warnings), func(e corev1.Event) bool {
			// A pod that this DaemonSet created after the Event shows that the refusal has ended.
			return e.InvolvedObject.Name != name || slices.ContainsFunc(pods, func(p corev1.Pod) bool {
				return hasDedicatedLabel(&p) == (name == dedicatedSet) && p.CreationTimestamp.After(lastSeen(&e))
			})
		})
		cause := own.failedCreate("DaemonSet", prefix)
		if cause != "" && set.Status.UpdatedNumberScheduled < set.Status.DesiredNumberScheduled {
			all = append(all, finding.Finding{
				Code: finding.PodsNotCreated, Object: model.Ref{Kind: "DaemonSet", Namespace: c.system, Name: name}, Severity: finding.Problem,
				Cause: "it cannot create pods: " + cause, Remedy: createRemedy(cause),
			})
		}
	}
	return all
}

// noPods returns the error for a cluster in which no node has a pod of the DaemonSets whose names begin with set.
func (c *cluster) noPods(set string) error {
	for _, e := range c.warnings {
		if cause := (warnings{e}).failedCreate("DaemonSet", set); cause != "" {
			return model.Fault{Cause: "the DaemonSet " + e.InvolvedObject.Name + " cannot create pods: " + cause, Remedy: createRemedy(cause)}
		}
	}
	for _, p := range c.pods {
		if p.DeletionTimestamp == nil {
			cause, remedy := (&facts{controller: c.controller}).whyUnscheduled(&p)
			return model.Fault{Cause: "no node has an agent: " + cause, Remedy: remedy}
		}
	}
	return model.Fault{
		Cause: fmt.Sprintf("no pod with the label app.kubernetes.io/name=%s in namespace %s", set, c.system),
		Remedy: "install picot, or give its namespace with --agents; " +
			"if it is installed, " + kubectlIn(c.system) + " describe daemonsets shows why it has no pods",
	}
}

// daemonSets lists the DaemonSets in picot's namespace.
func (c *cluster) daemonSets(ctx context.Context) ([]appsv1.DaemonSet, error) {
	request := c.core.RESTClient().Get().AbsPath("/apis/apps/v1/namespaces", c.system, "daemonsets")
	text, err := request.SetHeader("Accept", "application/json").Do(ctx).Raw()
	var list appsv1.DaemonSetList
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("list DaemonSets: %w", err)
	}
	return list.Items, nil
}
