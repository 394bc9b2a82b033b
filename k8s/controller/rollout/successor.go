// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// This file passes the room of a pod that ends to its gated successor.

// nominate makes the scheduler keep room on a node for a gated pod, against all pods of the same or a lower priority. The
// node "" ends that. The scheduler also honours the nomination of a gated pod (PriorityQueue.Update in
// pkg/scheduler/backend/queue), although older releases forget it when they restart.
func (g *gates) nominate(ctx context.Context, p *corev1.Pod, node string) error {
	if p.Status.NominatedNodeName == node {
		return nil
	}
	return g.setNomination(ctx, p, node)
}

// setNomination is like nominate, but also writes if p seems to have that nomination already.
func (g *gates) setNomination(ctx context.Context, p *corev1.Pod, node string) error {
	if err := g.patch(ctx, p, map[string]any{"status": map[string]any{"nominatedNodeName": node}}, "status"); err != nil {
		return fmt.Errorf("set the nominated node of pod %s: %w", p.Name, err)
	}
	return nil
}

// keepOldRequests lowers the requests of a gated agent to those of its predecessor, if it would otherwise preempt workloads
// when the predecessor has ended. That happens in a rollout that raises the requests, because Kubernetes deletes an old pod
// as soon as it is not ready (podsShouldBeOnNode in pkg/controller/daemon).
//
// Nothing raises the requests again: the kubelet would evict workloads for a critical pod that grows.
func (g *gates) keepOldRequests(ctx context.Context, p *corev1.Pod, pods []corev1.Pod, node *corev1.Node) error {
	old := g.predecessor(p, pods)
	// A resize cannot change a pod's QoS class, and an agent with dedicated cores needs all of them.
	if old == nil || p.Status.QOSClass == corev1.PodQOSGuaranteed {
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(pods), func(x corev1.Pod) bool { return x.UID == old.UID })
	smaller := withRequestsOf(old, p)
	if len(missingRoom(p, others, node)) == 0 || len(missingRoom(smaller, others, node)) > 0 {
		return nil
	}
	if needed, err := g.isNeeded(ctx, place{node.Name, p.Labels[nameLabel]}, others); !needed {
		return err
	}
	err := g.patch(ctx, p, map[string]any{"spec": map[string]any{"containers": smaller.Spec.Containers}}, "resize")
	if apierrors.IsNotFound(err) { // before Kubernetes 1.33, pods have no such subresource by default
		return nil
	}
	if err != nil {
		return fmt.Errorf("lower the requests of pod %s: %w", p.Name, err)
	}
	g.Log.Warn("an agent keeps its predecessor's requests, because its node lacks room for more", "node", node.Name, "pod", p.Name)
	return nil
}

// withRequestsOf returns a copy of p in which no container requests more CPU or memory than its namesake in old. A resize
// can change no other resource.
func withRequestsOf(old, p *corev1.Pod) *corev1.Pod {
	p = p.DeepCopy()
	for _, before := range old.Spec.Containers {
		i := slices.IndexFunc(p.Spec.Containers, func(c corev1.Container) bool { return c.Name == before.Name })
		if i < 0 {
			continue
		}
		requests := p.Spec.Containers[i].Resources.Requests
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			if limit := before.Resources.Requests[name]; limit.Cmp(requests[name]) < 0 {
				requests[name] = limit
			}
		}
	}
	return p
}
