// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/cni/multus"
)

// ownerOf describes an endpoint for messages, using the name of its pod if a pod owns it.
func ownerOf(e *v1alpha1.NetworkEndpoint) string {
	for _, r := range e.OwnerReferences {
		if r.Kind == "Pod" {
			return fmt.Sprintf("pod %s/%s in network %s", e.Namespace, r.Name, e.Spec.Network)
		}
	}
	return fmt.Sprintf("NetworkEndpoint %s/%s", e.Namespace, e.Name)
}

// libcni, with which runtimes and Multus run a plugin, begins its errors with these words. An Event keeps only the text.
// Test: TestErrorOfLibCNINamesThePlugin.
const (
	pluginFailed = "plugin type="
	picotFailed  = pluginFailed + `"picot"`
)

// waitingPod explains why a pod that requests picot networks has no sandbox yet. It returns nil for all other
// pods. failure is the container runtime's last error for the pod.
func waitingPod(p *corev1.Pod, failure string) finding.List {
	if condition(p, corev1.PodReadyToStartContainers).Status != corev1.ConditionFalse {
		return nil
	}
	networks := p.Annotations[wellknown.NetworksAnnotation]
	if networks == "" && strings.Contains(failure, picotFailed) {
		networks = p.Annotations["k8s.v1.cni.cncf.io/networks"]
	} else if networks == "" {
		return nil
	}
	// picot's annotation has the syntax of Multus, and may be JSON.
	var names []string
	for _, n := range multus.Definitions(p.Namespace, networks) {
		names = append(names, strings.TrimPrefix(n.String(), p.Namespace+"/"))
	}
	networks = "its networks"
	if len(names) > 0 {
		networks = fmt.Sprintf("%.200q", strings.Join(names, ", "))
	}
	return finding.List{{
		Code: finding.PodNotAttached, Object: podRef(p), Severity: finding.Workload,
		Cause:  strings.TrimSuffix(fmt.Sprintf("it is not attached to %s yet: %.2000s", networks, cli.OneLine(failure)), ": "),
		Remedy: "remove the cause that " + describeCommand(p) + " shows",
	}}
}

func podRef(p *corev1.Pod) model.Ref {
	return model.Ref{Kind: "Pod", Namespace: p.Namespace, Name: p.Name}
}

// sandboxFailures returns the last sandbox creation error of each pod, by pod UID. The errors only add detail
// to a report, so sandboxFailures returns nil if the Events cannot be listed.
func (c *cluster) sandboxFailures(ctx context.Context, namespace string) map[string]string {
	events, err := c.core.Events(namespace).List(ctx, metav1.ListOptions{FieldSelector: "reason=FailedCreatePodSandBox"})
	if err != nil {
		return nil
	}
	slices.SortStableFunc(events.Items, func(a, b corev1.Event) int { return a.LastTimestamp.Compare(b.LastTimestamp.Time) })
	last := map[string]string{}
	for _, e := range events.Items {
		if e.Namespace == e.InvolvedObject.Namespace { // a tenant can write an Event about any object
			last[string(e.InvolvedObject.UID)] = fromPlugin(e.Message)
		}
	}
	return last
}

// fromPlugin strips the prefix that the kubelet and the container runtime add to a CNI plugin's error.
func fromPlugin(message string) string {
	if i := strings.Index(message, pluginFailed); i >= 0 {
		return message[i:]
	}
	return message
}

// kubectlIn returns the beginning of a suggested command for a namespace.
func kubectlIn(namespace string) string { return "kubectl -n " + usertext.Shell(namespace) }

func logsOf(namespace, name string) string {
	return kubectlIn(namespace) + " logs " + usertext.Shell(name)
}

func describeCommand(p *corev1.Pod) string {
	return kubectlIn(p.Namespace) + " describe pod " + usertext.Shell(p.Name)
}

// logCommand returns the command that prints the log of a pod's first container that is not ready. It returns "" if
// that container has never run, and so has no log.
func logCommand(p *corev1.Pod) string {
	command := logsOf(p.Namespace, p.Name)
	for _, s := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if s.Ready {
			continue
		}
		if !hasRun(&s) {
			return ""
		}
		return command + " -c " + usertext.Shell(s.Name)
	}
	if p.Status.Phase != corev1.PodRunning {
		return ""
	}
	return command
}

// hasRun reports whether a container's program runs or has run.
func hasRun(s *corev1.ContainerStatus) bool {
	if s.State.Running != nil {
		return true
	}
	end := cmp.Or(s.State.Terminated, s.LastTerminationState.Terminated)
	if end == nil {
		return s.State.Waiting != nil && s.State.Waiting.Reason == "CrashLoopBackOff"
	}
	// A container also counts as terminated if the runtime could not start it, or the kubelet has refused its pod.
	return !slices.Contains([]string{"StartError", "ContainerCannotRun", "ContainerStatusUnknown"}, end.Reason)
}
