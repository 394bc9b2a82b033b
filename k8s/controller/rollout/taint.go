// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/retry"

	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

const (
	// maxNodeAge ends the taint in any case, because it also stops the pods that do not use picot.
	maxNodeAge = 5 * time.Minute
	// installer is the container of an agent's pod that installs the CNI plugin. With the argument chained, the container
	// runtime calls that plugin for every pod. Otherwise Multus does, which refuses a pod until the plugin is there.
	installer, chained = "install-cni", "--chain=true"
	// A replica that ends waits at most successorWithin for another one to become ready, and then has leaveWithin for its
	// last requests. Kubernetes gives it 30 s.
	successorWithin, leaveWithin = 15 * time.Second, 5 * time.Second
)

// taints adds and removes the taint of new nodes.
type taints struct {
	*Keeper
	queue queue
	sets  *client.Informer[*appsv1.DaemonSet] // the DaemonSets of the agents
	// passed has the UIDs of the Nodes that this replica has seen with the taint or with the plugin. It does not taint
	// them again. So it works neither against an administrator, nor against a replica whose clock differs.
	passed sync.Map
}

func isNewNodeTaint(t corev1.Taint) bool { return t.Key == wellknown.NewNodeTaint }

func isTainted(n *corev1.Node) bool { return slices.ContainsFunc(n.Spec.Taints, isNewNodeTaint) }

func (t *taints) noteNode(n *corev1.Node, deleted bool) {
	switch {
	case deleted:
		t.passed.Delete(n.UID)
	case isTainted(n):
		t.passed.Store(n.UID, nil)
	}
}

// enqueueNewNodes has all nodes checked whose taint may have to change.
func (t *taints) enqueueNewNodes() {
	for _, n := range t.nodes.List() {
		if isTainted(n) || newFor(n, time.Now()) > 0 {
			t.queue.Add(n.Name)
		}
	}
}

// sync adds or removes the taint of a node.
func (t *taints) sync(ctx context.Context, name string) (done bool, err error) {
	node, known := t.nodes.Get(name)
	if !known || !t.daemons.HasSynced() {
		return true, nil
	}
	at := place{name, agentName}
	// Read this first, so that a list that arrives in between is not mistaken for an empty one.
	knowsSets := t.sets.HasSynced()
	agents := t.agentsFor(node)
	switch limit := newFor(node, time.Now()); {
	case len(agents) == 0 && !knowsSets && limit > 0:
		t.queue.AddAfter(name, limit)
		return true, nil
	case len(agents) == 0:
		// The labels and taints of a new node still change, so it may get an agent after all.
		t.passed.Delete(node.UID)
	case slices.ContainsFunc(agents, hasInstalled):
		t.passed.Store(node.UID, nil)
	}
	remaining := taintFor(node, agents, time.Now())
	// The plugin will not come soon if the agent's pod does not fit, so the taint would only delay the workloads.
	wanted := remaining > 0 && !t.gates.waitsForRoom(at)
	if wanted {
		t.queue.AddAfter(name, remaining)
	}
	_, passed := t.passed.Load(node.UID)
	if wanted == isTainted(node) || (wanted && passed) {
		return true, nil
	}
	if err := setTaint(ctx, t.Client, node, wanted); err != nil {
		return false, err
	}
	if wanted {
		t.Log.Info("tainted a new node until the CNI plugin is installed", "node", name)
	} else {
		t.Log.Info("removed the taint of a new node", "node", name, "pluginInstalled", slices.ContainsFunc(agents, hasInstalled))
	}
	return true, nil
}

// taintFor returns for how much longer a node with these agents' pods needs the taint at most.
func taintFor(node *corev1.Node, agents []*corev1.Pod, now time.Time) time.Duration {
	if !awaitsPlugin(agents) || isKarpenters(node) {
		return 0
	}
	return newFor(node, now)
}

// newFor returns for how much longer a node counts as new.
func newFor(node *corev1.Node, now time.Time) time.Duration {
	return max(0, node.CreationTimestamp.Add(maxNodeAge).Sub(now))
}

// awaitsPlugin reports whether a node has agents' pods, and all of them have yet to put the plugin in front of the
// primary CNI plugin.
func awaitsPlugin(agents []*corev1.Pod) bool {
	return len(agents) > 0 && !slices.ContainsFunc(agents, func(p *corev1.Pod) bool {
		chains := slices.ContainsFunc(p.Spec.InitContainers, func(c corev1.Container) bool {
			return c.Name == installer && slices.Contains(c.Args, chained)
		})
		return !chains || hasInstalled(p)
	})
}

func hasInstalled(p *corev1.Pod) bool {
	return slices.ContainsFunc(p.Status.InitContainerStatuses, func(s corev1.ContainerStatus) bool { return s.Name == installer && s.Ready })
}

// isKarpenters reports whether Karpenter manages a node. It would find the waiting pods unschedulable on a node with a
// taint that its NodePool does not list, and start further nodes for them.
func isKarpenters(n *corev1.Node) bool {
	const prefix = "karpenter.sh/"
	for key := range n.Labels {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return strings.HasPrefix(t.Key, prefix) })
}

// leave removes all taints if no other replica would, as after an uninstall.
func (t *taints) leave(ctx context.Context) {
	// The cache may lack the last writes, but it has every Node that this replica can have tainted.
	mayBeTainted := func(n *corev1.Node) bool {
		return isTainted(n) || taintFor(n, t.agentsFor(n), time.Now()) > 0
	}
	if !slices.ContainsFunc(t.nodes.List(), mayBeTainted) || t.hasSuccessor(ctx) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveWithin)
	defer cancel()
	if _, err := RemoveTaints(ctx, t.Client, false); err != nil {
		t.Log.Warn("cannot remove the taints of new nodes", "error", err)
	}
}

// hasSuccessor reports whether a ready replica can remove the taints. It waits for one that is starting, because the
// waiting pods would be scheduled in the meantime.
func (t *taints) hasSuccessor(ctx context.Context) (ready bool) {
	_ = wait.PollUntilContextTimeout(ctx, time.Second, successorWithin, true, func(ctx context.Context) (done bool, _ error) {
		// An uninstall may already have taken the right for this list away.
		replicas, err := t.Client.Core().Pods(t.Namespace).List(ctx, metav1.ListOptions{LabelSelector: nameLabel + "=" + controllerName})
		if err != nil {
			return true, err
		}
		candidates := slices.DeleteFunc(replicas.Items, func(p corev1.Pod) bool { return p.DeletionTimestamp != nil })
		ready = slices.ContainsFunc(candidates, isReady)
		return ready || len(candidates) == 0, nil
	})
	return ready
}

func isReady(p corev1.Pod) bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// RemoveTaints removes the taint of new nodes from all Nodes, and returns their number. With dryRun it only counts them.
func RemoveTaints(ctx context.Context, api *client.Client, dryRun bool) (removed int, err error) {
	err = retry.RetryOnConflict(retry.DefaultRetry, func() error {
		nodes, err := api.Core().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return fmt.Errorf("list Nodes: %w", err)
		}
		var failures []error
		for _, n := range slices.DeleteFunc(nodes.Items, func(n corev1.Node) bool { return !isTainted(&n) }) {
			if !dryRun {
				if err := setTaint(ctx, api, &n, false); err != nil {
					failures = append(failures, err)
					continue
				}
			}
			removed++
		}
		return errors.Join(failures...)
	})
	return removed, err
}

func setTaint(ctx context.Context, api *client.Client, n *corev1.Node, tainted bool) error {
	list := slices.DeleteFunc(slices.Clone(n.Spec.Taints), isNewNodeTaint)
	if tainted {
		list = append(list, corev1.Taint{Key: wellknown.NewNodeTaint, Effect: corev1.TaintEffectNoSchedule})
	}
	patch := client.MergePatch(client.VersionOf(n), map[string]any{"spec": map[string]any{"taints": list}})
	if _, err := api.Core().Nodes().Patch(ctx, n.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("change the taint %s of Node %s: %w", wellknown.NewNodeTaint, n.Name, err)
	}
	return nil
}
