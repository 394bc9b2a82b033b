// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/controller/active"
)

const controllerName = "picot-controller"

// controllerReport describes the controller.
type controllerReport struct {
	ActiveOn string `json:"activeOn,omitempty"` // the node of the active replica; empty if none is active
	Replicas count  `json:"replicas"`
}

// String returns the controller's line in the table. c is nil if the user may not read the controller's Lease.
func (c *controllerReport) String() string {
	if c == nil {
		return "Controller: unknown"
	}
	state := "not active"
	if c.ActiveOn != "" {
		state = "active on " + cli.OneLine(c.ActiveOn)
	}
	if c.Replicas.All == 0 { // a controller that systemd runs has no pods
		return "Controller: " + state
	}
	return fmt.Sprintf("Controller: %s; replicas: %d, %d ready", state, c.Replicas.All, c.Replicas.Ready)
}

// replicasOf lists the pods of one of picot's Deployments.
func (c *cluster) replicasOf(ctx context.Context, deployment string) ([]corev1.Pod, error) {
	list, err := c.core.Pods(c.system).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=" + deployment})
	if err != nil {
		return nil, fmt.Errorf("list the pods of %s: %w", deployment, err)
	}
	return list.Items, nil
}

func isRunning(p corev1.Pod) bool { return notRunning(&p) == "" }

// readController adds the controller's state and findings to f.
func (c *cluster) readController(ctx context.Context, f *facts) error {
	state, err := active.Read(ctx, c.api, c.system)
	if apierrors.IsForbidden(err) {
		return nil
	}
	if err != nil {
		return err
	}
	pods, err := c.replicasOf(ctx, controllerName)
	if err != nil {
		return err
	}
	pods = slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodFailed })
	f.controller = state.Findings
	f.controllerPods = pods
	f.controllerState = &controllerReport{ActiveOn: state.Node, Replicas: count{All: len(pods)}}
	for _, p := range pods {
		if condition(&p, corev1.PodReady).Status == corev1.ConditionTrue {
			f.controllerState.Replicas.Ready++
		}
	}
	if state.Node == "" {
		f.controller[0] = c.whyNoController(f.controller[0], pods)
		return nil
	}
	for _, p := range pods {
		cause := c.warnings.notRunning(&p)
		if cause != "" {
			f.controller = append(f.controller, finding.Finding{
				Code: finding.ControllerReplicaNotRunning, Object: podRef(&p), Severity: finding.Note, Cause: cause, Remedy: c.warnings.startRemedy(&p),
			})
		}
	}
	return nil
}

// whyNoController gives the finding the cause and the remedy that suit the controller's pods.
func (c *cluster) whyNoController(x finding.Finding, pods []corev1.Pod) finding.Finding {
	const inactive = "no replica of the controller is active: "
	if len(pods) == 0 {
		x.Remedy = "run " + kubectlIn(c.system) + " scale deployment/" + controllerName + " --replicas=2, or check its service if systemd runs it"
		cause := c.warnings.failedCreate("ReplicaSet", controllerName+"-")
		if cause != "" {
			x.Cause = inactive + "it cannot create pods: " + cause
			x.Remedy = createRemedy(cause)
		}
		return x
	}
	running := slices.DeleteFunc(slices.Clone(pods), func(p corev1.Pod) bool { return notRunning(&p) != "" })
	if len(running) == 0 {
		cause := c.warnings.notRunning(&pods[0])
		x.Cause = inactive + cause
		x.Remedy = c.warnings.startRemedy(&pods[0])
		if condition(&pods[0], corev1.PodScheduled).Status == corev1.ConditionFalse {
			x.Remedy = "uncordon a node if all are cordoned, or " + x.Remedy
		}
		return x
	}
	x.Cause = inactive + "pod " + running[0].Name + " runs, but does not renew the controller's Lease"
	x.Remedy = "read the cause in " + logCommand(&running[0])
	return x
}
