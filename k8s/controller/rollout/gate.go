// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

// reclaimWithin is how long the room of a deleted pod belongs to its successor. A pod that waits for room gets it first if
// the successor was not nominated in time, as after kubectl delete --force.
const reclaimWithin = time.Minute

// gates removes the scheduling gates.
type gates struct {
	*Keeper

	mu      sync.Mutex
	left    map[place]departure
	waiting map[place]waitingPod
}

// departure describes the end of a pod.
type departure struct {
	uid       types.UID
	requested time.Time // when its deletion was requested, by the API server's clock
	seen      time.Time // when it last changed or was gone, by this program's clock
}

// notePod records the deletion of a pod that had a node.
func (g *gates) notePod(p *corev1.Pod, deleted bool) {
	if p.Spec.NodeName == "" || (p.DeletionTimestamp == nil && !deleted) {
		return
	}
	d := departure{uid: p.UID, requested: time.Now(), seen: time.Now()}
	if p.DeletionTimestamp != nil {
		d.requested = p.DeletionTimestamp.Add(-time.Duration(ptr.Deref(p.DeletionGracePeriodSeconds, 0)) * time.Second)
	}
	at := place{p.Spec.NodeName, p.Labels[nameLabel]}
	g.mu.Lock()
	defer g.mu.Unlock()
	// Keep the first timestamp. The kubelet's final deletion overwrites it, and a waiting pod may be scheduled before that.
	if first := g.left[at]; first.uid == p.UID {
		d.requested = first.requested
	}
	maps.DeleteFunc(g.left, func(_ place, d departure) bool { return time.Since(d.seen) > reclaimWithin })
	g.left[at] = d
}

// sync removes the gate of at most one pod on a node, so that two pods do not count on the same room.
func (g *gates) sync(ctx context.Context, name string) (done bool, err error) {
	node, known := g.nodes.Get(name)
	var gated []*corev1.Pod
	for _, program := range []string{agentName, gatewayName} {
		pods := g.podsOn(place{name, program})
		i := slices.IndexFunc(pods, func(p *corev1.Pod) bool { return client.IsGated(p) && p.DeletionTimestamp == nil })
		if i < 0 || !known {
			g.report(place{name, program}, nil)
			continue
		}
		gated = append(gated, pods[i].DeepCopy()) // a write updates the copy
	}
	if len(gated) == 0 {
		return true, nil
	}
	if busy, err := g.schedulesOwnPod(ctx, name); busy || err != nil {
		return false, err
	}
	pods, err := g.holdersOfRoom(ctx, name)
	if err != nil {
		return false, err
	}
	for i, p := range gated {
		// The cache lags, and this pod has already lost its gate. It must not be counted twice.
		if slices.ContainsFunc(pods, func(x corev1.Pod) bool { return x.UID == p.UID }) {
			return false, err
		}
		next, failure := g.decide(ctx, p, pods, node)
		err = errors.Join(err, failure)
		if next == start {
			// The agent goes first. It would preempt a workload if the room that it needs stayed reserved for the gateway.
			for _, later := range gated[i+1:] {
				if len(missingRoom(p, append(pods, *later), node)) == 0 {
					continue
				}
				// The cache may not show the nomination yet. The write then fails, and the next call decides again.
				if err := g.setNomination(ctx, later, ""); err != nil {
					return false, err
				}
			}
			// The change of the pod causes the next call.
			return true, errors.Join(err, g.release(ctx, p))
		}
		if next == stay {
			err = errors.Join(err, g.nominate(ctx, p, ""))
			continue
		}
		err = errors.Join(err, g.nominate(ctx, p, name), g.keepOldRequests(ctx, p, pods, node))
		pods = append(pods, *p)
	}
	return false, err
}

// holdersOfRoom returns the pods of a node, also those that are being deleted, and the pods that the scheduler has nominated
// for it. Since Kubernetes 1.35, those include a pod that has been given room and waits for its volume.
func (g *gates) holdersOfRoom(ctx context.Context, node string) ([]corev1.Pod, error) {
	var pods []corev1.Pod
	// In this order, a pod that is bound between the two requests is not missed.
	for _, selector := range []string{"spec.nodeName=,status.nominatedNodeName=" + node, "spec.nodeName=" + node} {
		// The API server answers from its cache, which has an index of spec.nodeName.
		options := metav1.ListOptions{ResourceVersion: "0", FieldSelector: "status.phase!=Succeeded,status.phase!=Failed," + selector}
		list, err := g.Client.Core().Pods("").List(ctx, options)
		if err != nil {
			return nil, fmt.Errorf("list the node's pods: %w", err)
		}
		pods = slices.DeleteFunc(pods, func(p corev1.Pod) bool {
			return client.IsGated(&p) || slices.ContainsFunc(list.Items, func(bound corev1.Pod) bool { return bound.UID == p.UID })
		})
		pods = append(pods, list.Items...)
	}
	return pods, nil
}

func (g *gates) release(ctx context.Context, p *corev1.Pod) error {
	others := slices.DeleteFunc(slices.Clone(p.Spec.SchedulingGates), func(x corev1.PodSchedulingGate) bool { return x.Name == wellknown.RoomGate })
	if err := g.patch(ctx, p, map[string]any{"spec": map[string]any{"schedulingGates": others}}); err != nil {
		return fmt.Errorf("remove the scheduling gate of pod %s: %w", p.Name, err)
	}
	return nil
}

// patch changes a pod unless it has changed since it was read, and updates p.
func (g *gates) patch(ctx context.Context, p *corev1.Pod, fields map[string]any, subresource ...string) error {
	patch := client.MergePatch(client.VersionOf(p), fields)
	changed, err := g.Client.Core().Pods(g.Namespace).Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{}, subresource...)
	if err == nil {
		*p = *changed
	}
	return err
}

// schedulesOwnPod reports whether the scheduler is about to place another of picot's pods, perhaps on this node. An
// upgrade creates all of them at once. If one took the room of a released pod, that pod would preempt a workload,
// because workloads have a lower priority.
func (g *gates) schedulesOwnPod(ctx context.Context, node string) (bool, error) {
	if slices.ContainsFunc(g.daemons.ByIndex(node), isQueued) {
		return true, nil
	}
	replicas := metav1.ListOptions{
		LabelSelector: nameLabel + " in (" + controllerName + ", picot-names, picot-nat)", FieldSelector: "spec.nodeName=", ResourceVersion: "0",
	}
	pods, err := g.Client.Core().Pods(g.Namespace).List(ctx, replicas)
	if err != nil {
		return false, fmt.Errorf("list picot's pods: %w", err)
	}
	return slices.ContainsFunc(pods.Items, func(p corev1.Pod) bool { return isQueued(&p) }), nil
}

// isQueued reports whether the scheduler has yet to make its first attempt to place a pod.
func isQueued(p *corev1.Pod) bool {
	tried := slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodScheduled && c.Reason != corev1.PodReasonSchedulingGated
	})
	return p.Spec.NodeName == "" && len(p.Spec.SchedulingGates) == 0 && p.DeletionTimestamp == nil && !tried
}

// step is what happens next to a gated pod.
type step int

const (
	stay    step = iota // it keeps its gate
	reserve             // it keeps its gate, and is nominated for its node
	start               // it loses its gate
)

// decide returns the next step of a gated pod beside the node's pods, and records the finding if the pod stays.
func (g *gates) decide(ctx context.Context, p *corev1.Pod, pods []corev1.Pod, node *corev1.Node) (next step, err error) {
	at := place{node.Name, p.Labels[nameLabel]}
	missing := missingRoom(p, pods, node)
	old := g.predecessor(p, pods)
	var waiting *waitingPod
	switch {
	case len(missing) == 0:
		next = start
	case old != nil && old.DeletionTimestamp != nil:
		next = reserve
	case old != nil:
		waiting = noRoom(p, at, missing).beside(old, p)
	case p.Status.NominatedNodeName != "" && slices.ContainsFunc(pods, func(x corev1.Pod) bool { return client.IsGated(&x) }):
		// The old agent and its nominated successor both hold room, so the gateway fits only after the old agent has ended.
		next = reserve
	case g.reclaims(p, at, pods, node):
		g.Log.Info("a pod takes its predecessor's room back from a new pod", "node", node.Name, "pod", p.Name)
		next = start
	default:
		var needed bool
		needed, err = g.isNeeded(ctx, at, pods)
		if needed {
			g.Log.Warn("an agent may preempt other pods, because its node's workloads need it", "node", node.Name, "pod", p.Name)
			next = start
		} else {
			waiting = noRoom(p, at, missing).alone()
		}
	}
	g.report(at, waiting)
	return next, err
}

// predecessor returns the pod that runs the same program as p on the node, or nil. Of several, it prefers one that stays:
// while that one runs, p can wait.
func (g *gates) predecessor(p *corev1.Pod, pods []corev1.Pod) (old *corev1.Pod) {
	for i := range pods {
		x := &pods[i]
		same := x.Spec.NodeName != "" && x.Namespace == g.Namespace && x.Labels[nameLabel] == p.Labels[nameLabel]
		if same && (old == nil || x.DeletionTimestamp == nil) {
			old = x
		}
	}
	return old
}

// reclaims reports whether a pod would preempt only the pods that have just taken its predecessor's room.
func (g *gates) reclaims(p *corev1.Pod, at place, pods []corev1.Pod, node *corev1.Node) bool {
	g.mu.Lock()
	d, has := g.left[at]
	g.mu.Unlock()
	return has && time.Since(d.seen) <= reclaimWithin && len(missingRoom(p, withoutNewcomers(pods, d.requested), node)) == 0
}

// isNeeded reports whether a node's workloads cannot do without a program. That holds only for the agent, if one of the
// node's pods asks for a Network, or an endpoint names the node.
func (g *gates) isNeeded(ctx context.Context, at place, pods []corev1.Pod) (_ bool, failure error) {
	if at.program != agentName {
		return false, nil
	}
	for i := range pods {
		if pods[i].Spec.NodeName == "" {
			continue
		}
		asks, err := g.AsksForNetwork(ctx, &pods[i])
		if asks {
			return true, nil
		}
		if err != nil {
			failure = fmt.Errorf("read the networks of pod %s/%s: %w", pods[i].Namespace, pods[i].Name, err)
		}
	}
	endpoints, err := g.Client.Endpoints("").List(ctx, metav1.ListOptions{ResourceVersion: "0", FieldSelector: "spec.nodeName=" + at.node})
	if err != nil {
		return false, fmt.Errorf("list the node's NetworkEndpoints: %w", err)
	}
	return len(endpoints.Items) > 0, failure
}

// report records the finding about a node's waiting agent or gateway pod. A nil w clears it.
func (g *gates) report(at place, w *waitingPod) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if w == nil {
		delete(g.waiting, at)
		return
	}
	g.waiting[at] = *w
	g.taints.queue.Add(at.node)
}

func (g *gates) waitsForRoom(at place) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, waits := g.waiting[at]
	return waits
}
