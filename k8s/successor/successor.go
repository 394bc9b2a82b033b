// SPDX-License-Identifier: Apache-2.0

// Package successor finds out whether the pod that replaces a deleted agent can start beside it.
//
// On a full node it cannot. The controller then keeps that pod gated, and nominates it for the node until the old pod has
// ended (k8s/controller/rollout). Meanwhile the scheduler counts both pods, and may preempt a workload for another that would
// fit. So the old agent should end at once.
package successor

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"picot.dev/picot/k8s/client"
)

// AwaitBlocked waits until an agent's pod is gated and nominated for a node. It returns the name of that pod if it needs
// the room of the node's only agent. It returns "" if the node has several agents' pods, as when both pods of a rollout
// are deleted, because the successor can then take the room of another one. An error means that the answer is not known.
// namespace is picot's own.
//
// It sends one watch, and one list after a nomination. The API server answers both from its cache.
func AwaitBlocked(ctx context.Context, api *client.Client, namespace, node string) (pod string, err error) {
	pod, err = awaitNominated(ctx, api, namespace, node)
	if err != nil {
		return "", fmt.Errorf("watch the agents' pods: %w", err)
	}
	present, err := api.Core().Pods(namespace).List(ctx, agents("status.phase!=Succeeded,status.phase!=Failed,spec.nodeName="+node))
	if err != nil {
		return "", fmt.Errorf("list the agents' pods: %w", err)
	}
	if len(present.Items) > 1 {
		return "", nil
	}
	return pod, nil
}

// awaitNominated returns the name of the first gated pod that is nominated for a node. The scheduler nominates pods too,
// but only those without a gate, which start without waiting for the old agent.
func awaitNominated(ctx context.Context, api *client.Client, namespace, node string) (string, error) {
	// Kubernetes creates the successor only after the deletion. A watch from version 0 also shows one that exists already.
	w, err := api.Core().Pods(namespace).Watch(ctx, agents("spec.nodeName=,status.nominatedNodeName="+node))
	if err != nil {
		return "", err
	}
	defer w.Stop()
	for event := range w.ResultChan() {
		if event.Type == watch.Error {
			return "", apierrors.FromObject(event.Object)
		}
		p, ok := event.Object.(*corev1.Pod)
		if ok && p.DeletionTimestamp == nil && client.IsGated(p) {
			return p.Name, nil
		}
	}
	return "", errors.New("the watch has ended")
}

// agents selects agents' pods by their fields.
func agents(fields string) metav1.ListOptions {
	return metav1.ListOptions{LabelSelector: client.AgentSelector, FieldSelector: fields, ResourceVersion: "0"}
}
