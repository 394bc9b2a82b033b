// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/util/workqueue"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

const (
	nameLabel      = "app.kubernetes.io/name"
	agentName      = "picot-agent"
	gatewayName    = "picot-gateway"
	controllerName = "picot-controller"

	// workers is the number of nodes that are handled at the same time.
	workers = 4
	// A node is handled at once when it or one of its agents' pods changes. Other pods are not watched, so a node that
	// lacks room is checked again, after a pause between these two. Each check lists the node's pods, so all nodes
	// together get only retryRate checks per second.
	minPause, maxPause = 100 * time.Millisecond, 5 * time.Second
	retryRate          = 5
)

// Options configures a [Keeper]. All fields are required.
type Options struct {
	Client    *client.Client
	Namespace string // the namespace in which picot is installed
	// AsksForNetwork reports whether a pod asks for one of picot's Networks.
	AsksForNetwork func(context.Context, *corev1.Pod) (bool, error)
	Log            *slog.Logger
}

// Keeper removes the scheduling gates of the agents' pods, and taints new nodes. Its methods are safe for concurrent use.
type Keeper struct {
	Options
	nodes   *client.Informer[*corev1.Node]
	daemons *client.Informer[*corev1.Pod] // the pods of the agents and the OVN gateway, indexed by node
	gates   *gates
	taints  *taints
}

// New returns a Keeper that sends no request until Run is called.
func New(o Options) *Keeper {
	k := &Keeper{Options: o}
	k.gates = &gates{Keeper: k, left: map[place]departure{}, waiting: map[place]waitingPod{}}
	k.taints = &taints{Keeper: k}
	return k
}

// Run works until ctx ends. It then removes the taints, unless another replica will. Call it once.
func (k *Keeper) Run(ctx context.Context) {
	// The taint races with the scheduler, so it must not wait behind the slower checks of the gates.
	forGates, forTaints := newQueue(), newQueue()
	k.taints.queue = forTaints
	k.taints.sets = k.taints.newSetInformer()
	k.nodes = client.NewInformer(k.Client.Core().Nodes(), client.InformerOptions[*corev1.Node]{
		Trim: trimNode, Log: k.Log,
		Changed: func(n *corev1.Node, deleted bool) {
			k.taints.noteNode(n, deleted)
			forTaints.Add(n.Name)
			forGates.Add(n.Name)
		},
	})
	k.daemons = client.NewInformer(k.Client.Core().Pods(k.Namespace), client.InformerOptions[*corev1.Pod]{
		LabelSelector: nameLabel + " in (" + agentName + ", " + gatewayName + ")", Trim: trimDaemon, Index: client.DaemonPodNode, Log: k.Log,
		Changed: func(p *corev1.Pod, deleted bool) {
			k.gates.notePod(p, deleted)
			forTaints.Add(client.DaemonPodNode(p))
			forGates.Add(client.DaemonPodNode(p))
		},
		// Without the pods, every taint would seem needless.
		Synced: k.taints.enqueueNewNodes,
	})
	var group sync.WaitGroup
	group.Go(func() { k.daemons.Run(ctx) })
	group.Go(func() { k.nodes.Run(ctx) })
	group.Go(func() { k.taints.sets.Run(ctx) })
	for range workers {
		group.Go(func() { k.work(ctx, forGates, k.gates.sync) })
		group.Go(func() { k.work(ctx, forTaints, k.taints.sync) })
	}
	<-ctx.Done()
	forGates.ShutDown()
	forTaints.ShutDown()
	group.Wait()
	k.taints.leave(context.WithoutCancel(ctx))
}

// podsOn returns the cached pods of one program on a node.
func (k *Keeper) podsOn(at place) []*corev1.Pod {
	return slices.DeleteFunc(k.daemons.ByIndex(at.node), func(p *corev1.Pod) bool { return p.Labels[nameLabel] != at.program })
}

// place identifies the agent or the OVN gateway of a node.
type place struct{ node, program string }

// queue holds the names of nodes.
type queue = workqueue.TypedRateLimitingInterface[string]

func newQueue() queue {
	return workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedMaxOfRateLimiter(
		workqueue.NewTypedItemExponentialFailureRateLimiter[string](minPause, maxPause),
		&workqueue.TypedBucketRateLimiter[string]{Limiter: rate.NewLimiter(retryRate, retryRate)},
	))
}

// work calls sync for each node of the queue, and again later unless that call is done.
func (k *Keeper) work(ctx context.Context, q queue, sync func(ctx context.Context, node string) (done bool, err error)) {
	for {
		node, closed := q.Get()
		if closed || ctx.Err() != nil {
			return
		}
		done, err := sync(ctx, node)
		if client.IgnoreOutdated(err) != nil && ctx.Err() == nil {
			k.Log.Warn("cannot prepare a node for its agent", "node", node, "error", err)
		}
		if done && err == nil {
			q.Forget(node)
		} else {
			q.AddRateLimited(node)
		}
		q.Done(node)
	}
}

// Findings returns a finding for each pod that waits for room.
func (k *Keeper) Findings() (list finding.List) {
	k.gates.mu.Lock()
	defer k.gates.mu.Unlock()
	for _, w := range k.gates.waiting {
		list = append(list, w.Finding)
	}
	return list
}

// UID returns the UID of the pod that one of the findings is about, or "".
func (k *Keeper) UID(pod model.Ref) string {
	k.gates.mu.Lock()
	defer k.gates.mu.Unlock()
	for _, w := range k.gates.waiting {
		if w.Object == pod {
			return string(w.uid)
		}
	}
	return ""
}

func trimNode(n *corev1.Node) *corev1.Node {
	return &corev1.Node{
		Labels: n.Labels, CreationTimestamp: n.CreationTimestamp,
		Spec:   corev1.NodeSpec{Taints: n.Spec.Taints},
		Status: corev1.NodeStatus{Allocatable: n.Status.Allocatable},
	}
}

// trimDaemon keeps the whole spec only while a pod is gated, because its requests no longer matter afterwards.
func trimDaemon(p *corev1.Pod) *corev1.Pod {
	out := &corev1.Pod{Spec: p.Spec}
	out.Labels = map[string]string{nameLabel: p.Labels[nameLabel]}
	out.DeletionTimestamp = p.DeletionTimestamp
	out.DeletionGracePeriodSeconds = p.DeletionGracePeriodSeconds
	if client.IsGated(p) {
		out.Status = corev1.PodStatus{NominatedNodeName: p.Status.NominatedNodeName, QOSClass: p.Status.QOSClass}
		return out
	}
	out.Spec = corev1.PodSpec{NodeName: p.Spec.NodeName, Affinity: p.Spec.Affinity}
	if p.Spec.NodeName == "" {
		out.Status.Conditions = p.Status.Conditions
	}
	for _, c := range p.Spec.InitContainers {
		out.Spec.InitContainers = append(out.Spec.InitContainers, corev1.Container{Name: c.Name, Args: c.Args})
	}
	for _, s := range p.Status.InitContainerStatuses {
		out.Status.InitContainerStatuses = append(out.Status.InitContainerStatuses, corev1.ContainerStatus{Name: s.Name, Ready: s.Ready})
	}
	return out
}
