// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/clusterwide"
	"picot.dev/picot/k8s/controller/faults"
	"picot.dev/picot/k8s/controller/ranges"
	"picot.dev/picot/k8s/controller/reclaim"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// These constants are array indexes for the watches of Nodes, Leases and SRv6Nodes; numWatches is their
// count.
const (
	nodeObjects = iota
	nodeLeases
	srv6Nodes
	numWatches
)

// taint is the key of the taint that marks a Kubernetes Node as shut down.
const taint = corev1.TaintNodeOutOfService

// nodes manages the SRv6Nodes and decides which nodes are alive. The informers of Nodes, Leases and SRv6Nodes
// record changes in this struct, and its method run evaluates them periodically.
type nodes struct {
	stale    time.Duration // a Lease that is not renewed for this long is stale
	log      *slog.Logger
	client   *client.Client
	writer   *writer.Writer[string]
	detector *reclaim.Detector // decides which nodes are dead; only the goroutine of nodes.run uses it
	ranges   *ranges.Cluster   // collects the Nodes' addresses and pod CIDRs, to find Networks that overlap them
	objects  *client.Informer[*corev1.Node]
	agents   *client.Informer[*corev1.Pod]
	elected  time.Time // when this replica's term began
	// endpointDeleted has the names of the nodes on which an endpoint was deleted since their last cleanup.
	endpointDeleted sync.Map
	// agentFaults has the latest result of faults. restarted records the Event about an agent that has failed.
	agentFaults finding.Latest
	restarted   func(node, failure string)
	// changed is called for each change of a Node. It must not block.
	changed func(node string)

	mu             sync.Mutex
	watching       [numWatches]bool  // for Nodes, Leases and SRv6Nodes, whether the watch worked at the latest check
	exists         map[string]bool   // has an entry for each Node object; the value is true if the Node is out of service
	allocator      *allocator        // decides the specs of SRv6Nodes
	lease          map[string]string // the resourceVersion of each node's Lease
	renewed        map[string]int64  // the monotonic time at which each node's Lease last changed
	agentsInPods   bool              // true if any agent has a pod
	stored         map[string]srv6Node
	found          map[string]bool // names of the nodes that a binding or an endpoint refers to
	dirty          map[string]bool
	lastRenewal    int64 // monotonic time at which the watch last showed a renewal of any node's Lease
	hasNodeObjects bool  // true if at least one of picot's nodes has a Node object
	witnesses      *reclaim.Witnesses
	faults         *faults.Collector
	down           map[string]bool // the nodes that the agents find silent, as of the latest check
	verdicts       map[string]reclaim.Verdict

	deleted map[string]time.Time // since when each Node is known to be deleted, until its SRv6Node is gone too

	clockRead time.Duration // the age of the term at the latest call of mono
	stalled   time.Duration // the time that mono leaves out
}

// srv6Node is the cached state of an SRv6Node.
type srv6Node struct {
	version    model.Version
	generation int64
	conditions []metav1.Condition
	nodeSpec
	parsed   *model.Node
	problems []model.Problem

	registeredUID string // see revoke.go
}

func newNodes(o Options, api *client.Client) (*nodes, error) {
	pool, podCIDR, err := clusterwide.ParseLocatorPool(o.LocatorPool)
	if err != nil {
		return nil, err
	}
	locators := Locators{Pool: pool, PodCIDR: podCIDR, Covers: o.Covers}
	n := &nodes{
		stale: o.Stale, log: o.Log, client: api, elected: time.Now(), agents: newAgentPods(o, api), renewed: map[string]int64{},
		changed:   func(string) {},
		writer:    writer.New[string](writer.Options{API: api, Rate: o.Rate, Burst: 100, Workers: 4, Log: o.Log}),
		allocator: newAllocator(locators, o.Log), witnesses: reclaim.NewWitnesses(o.Stale), faults: faults.New(o.Stale, o.Namespace),
		exists: map[string]bool{}, lease: map[string]string{}, stored: map[string]srv6Node{},
		found: map[string]bool{}, dirty: map[string]bool{}, verdicts: map[string]reclaim.Verdict{}, deleted: map[string]time.Time{},
	}
	n.allocator.hasLease = n.mayHaveLease
	n.objects = client.NewInformer(api.Core().Nodes(), client.InformerOptions[*corev1.Node]{
		Trim: trimNode, Changed: n.setNode, Synced: func() { n.ranges.MarkNodesRead() }, Log: o.Log})
	times := reclaim.Options{Stale: o.Stale, Forget: o.Forget}
	times.MayForward = n.mayForward // nodes.check holds n.mu while the detector calls it
	n.detector, err = reclaim.New(times)
	return n, err
}

// run maintains the SRv6Nodes, detects dead nodes and deletes their objects, until ctx ends.
func (n *nodes) run(ctx context.Context) {
	n.allocator.services = n.ranges.ServiceIn
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.writer.Run(ctx, n) })
	wg.Go(func() { n.clearAll(ctx) })
	wg.Go(func() { n.revokeAll(ctx) })
	leases := client.NewInformer(n.client.Leases(v1alpha1.NodesNamespace), client.InformerOptions[*coordinationv1.Lease]{
		Trim: trimLease, Changed: n.setLease, Log: n.log})
	stored := client.NewInformer(n.client.SRv6Nodes(), client.InformerOptions[*v1alpha1.SRv6Node]{
		Trim: trimSRv6Node, Changed: n.setSRv6Node, Log: n.log})
	wg.Go(func() { n.objects.Run(ctx) })
	wg.Go(func() { leases.Run(ctx) })
	wg.Go(func() { n.agents.Run(ctx) })
	wg.Go(func() {
		// Read the Service address ranges before watching the SRv6Nodes, so that no locator that overlaps a
		// Service range is accepted. An error is ignored here, because FollowServices retries and logs it.
		_ = n.ranges.ReadServices(ctx, n.client)
		stored.Run(ctx)
	})
	tick := time.NewTicker(n.checkInterval())
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			// Wait for the agents' pods, so that no node without picot gets an SRv6Node, unless they cannot be read.
			nodesKnown := n.objects.Watching() && (n.agents.HasSynced() || n.agents.Err() != nil)
			n.check([numWatches]bool{nodesKnown, leases.Watching(), stored.Watching()})
		}
	}
}

// mono returns the nanoseconds since this replica became active, without its long stalls. A stalled replica reads no
// renewals, so that time must not count as the silence of a node. Hold n.mu.
func (n *nodes) mono() int64 {
	now := time.Since(n.elected)
	if gap := now - n.clockRead; gap > n.stale/2 { // each check reads the clock
		n.stalled += gap
	}
	n.clockRead = now
	return int64(now - n.stalled)
}

// checkInterval returns the time between two checks of the nodes.
func (n *nodes) checkInterval() time.Duration {
	return min(max(n.stale/20, 5*time.Millisecond), time.Second)
}

// trimNode keeps the fields of a Node that the controller reads.
func trimNode(o *corev1.Node) *corev1.Node {
	out := &corev1.Node{Spec: corev1.NodeSpec{PodCIDRs: o.Spec.PodCIDRs, Taints: o.Spec.Taints}, Status: corev1.NodeStatus{Addresses: o.Status.Addresses}}
	out.Labels = o.Labels
	out.Status.NodeInfo.OperatingSystem = cmp.Or(o.Labels[corev1.LabelOSStable], o.Status.NodeInfo.OperatingSystem)
	out.Status.NodeInfo.KubeletVersion = o.Status.NodeInfo.KubeletVersion
	for _, key := range []string{wellknown.LocatorAnnotation, wellknown.AddressAnnotation, wellknown.UplinkAnnotation, wellknown.NextHopAnnotation} {
		if value, ok := o.Annotations[key]; ok {
			metav1.SetMetaDataAnnotation(&out.ObjectMeta, key, value)
		}
	}
	return out
}

// trimSRv6Node drops the managed fields, which are the largest part of an SRv6Node.
func trimSRv6Node(o *v1alpha1.SRv6Node) *v1alpha1.SRv6Node {
	out := *o
	out.ManagedFields = nil
	return &out
}

func (n *nodes) setNode(o *corev1.Node, gone bool) {
	n.changed(o.Name)
	n.mu.Lock()
	defer n.mu.Unlock()
	_, creating := n.allocator.chosen[o.Name]
	if n.allocator.setHost(o, gone) || gone {
		n.writer.Enqueue(o.Name, writer.Static)
	}
	if gone {
		delete(n.exists, o.Name)
		n.ranges.SetNode(o.Name, nil)
		if _, stored := n.stored[o.Name]; stored || creating {
			n.noteNodeDeleted(o.Name)
		}
	} else {
		delete(n.deleted, o.Name)
		n.ranges.SetNode(o.Name, o)
		n.checkAbsence(o.Name)
		n.exists[o.Name] = slices.ContainsFunc(o.Spec.Taints, func(t corev1.Taint) bool { return t.Key == taint })
	}
	n.dirty[o.Name] = true
}

func (n *nodes) setSRv6Node(o *v1alpha1.SRv6Node, gone bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if gone {
		delete(n.stored, o.Name)
		delete(n.deleted, o.Name)
	} else {
		parsed, problems := resolve.ParseNode(o)
		x := srv6Node{client.VersionOf(o), o.Generation, o.Status.DeepCopy().Conditions, specOf(o), &parsed, problems, o.Status.RegisteredUID}
		_, known := n.stored[o.Name]
		if _, exists := n.exists[o.Name]; !known && !exists && x.hadNode() {
			n.deleted[o.Name] = time.Now() // setNode undoes this if the Node is merely not listed yet
		}
		n.stored[o.Name] = x
	}
	n.dirty[o.Name] = true
	n.writer.Enqueue(o.Name, writer.Static)
}

// check decides again which nodes are dead, from the latest changes of Nodes, Leases and SRv6Nodes, and
// queues the SRv6Nodes that may need a write.
func (n *nodes) check(watching [numWatches]bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.watching != watching {
		n.log.Debug("watches of Nodes, Leases and SRv6Nodes", "complete", watching)
	}
	wasListed := n.listed()
	n.watching = watching
	now := n.mono()
	if n.listed() {
		n.findAbsent()
		n.checkDeleted()
		if !wasListed {
			// Decide wrote no spec while a list was incomplete, so any SRv6Node may be out of date.
			for name := range n.stored {
				n.writer.Enqueue(name, writer.Static)
			}
		}
		for _, name := range n.allocator.due(n.stored) {
			n.writer.Enqueue(name, writer.Static)
		}
	}
	healthy := n.watching == [numWatches]bool{true, true, true}
	if len(n.lease) > 0 && time.Duration(now-n.lastRenewal) > n.stale/2 {
		// No agent seems to renew its Lease, so the watch of Leases may have stalled without an error.
		healthy = false
	}
	n.detector.Watching(healthy, now)
	n.down = nil
	if healthy {
		n.down = n.witnesses.Down(now)
	}
	if has := n.anyNodeObject(); has != n.hasNodeObjects {
		n.hasNodeObjects = has
		n.allDirty()
	}
	// Wait for all lists. A Lease that is listed after its SRv6Node would look like a renewal by a dead node.
	if n.watching == [numWatches]bool{true, true, true} {
		for name := range n.dirty {
			delete(n.dirty, name)
			n.observe(name, now)
		}
	}
	verdicts := n.detector.Verdicts(now)
	next := make(map[string]reclaim.Verdict, len(verdicts))
	for _, v := range verdicts {
		next[v.Node] = v
		if old, ok := n.verdicts[v.Node]; !ok || old.Alive != v.Alive || old.Delete != v.Delete {
			n.writer.Enqueue(v.Node, writer.Static)
			if ok || !v.Alive {
				n.log.Info("node state changed", "node", v.Node, "alive", v.Alive, "bindingsToDelete", v.Delete.String(), "reason", v.Why)
			}
		}
	}
	n.verdicts = next
	if healthy {
		n.collectFaults(now)
	}
}

// listed reports whether the caches of Nodes and SRv6Nodes were complete at the latest check.
func (n *nodes) listed() bool { return n.watching[nodeObjects] && n.watching[srv6Nodes] }

// anyNodeObject reports whether a node with an SRv6Node or a Lease has a Node object.
func (n *nodes) anyNodeObject() bool {
	for name := range n.exists {
		if _, has := n.stored[name]; has || n.lease[name] != "" {
			return true
		}
	}
	return false
}

// uid returns the UID of an SRv6Node, or "" if there is none with that name.
func (n *nodes) uid(name string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stored[name].version.UID
}

func (n *nodes) allDirty() {
	for name := range n.stored {
		n.dirty[name] = true
	}
	for name := range n.lease {
		n.dirty[name] = true
	}
	for name := range n.found {
		n.dirty[name] = true
	}
}

// observe passes the state of one node to the detector of dead nodes. It ignores a node that has no Lease,
// SRv6Node or binding, because picot does not run there.
func (n *nodes) observe(name string, now int64) {
	x, has := n.stored[name]
	lease := n.lease[name]
	if !has && lease == "" && !n.found[name] {
		n.detector.Forget(name)
		n.endpointDeleted.Delete(name)
		return
	}
	out, exists := n.exists[name]
	if !n.hasNodeObjects {
		// This cluster does not use Node objects, so a missing one does not mean that a node was removed.
		exists = true
	}
	if n.allocator.absent[name].confirmed && !out {
		exists = false
	}
	alive := !meta.IsStatusConditionFalse(x.conditions, v1alpha1.ConditionAlive)
	had := meta.FindStatusCondition(x.conditions, v1alpha1.ConditionAlive) != nil
	n.detector.Set(reclaim.Node{Name: name, Exists: exists, OutOfService: out, Lease: lease, HadLease: had}, alive, now)
}

// verdict returns the latest decision on whether a node is alive and which of its objects may be deleted. It
// returns the zero Verdict while a watch is broken.
func (n *nodes) verdict(name string) reclaim.Verdict {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.verdicts[name]
}

// Decide implements writer.Decider. It returns a write of the SRv6Node's spec if that is out of date, and
// otherwise a write of its status if that has changed.
func (n *nodes) Decide(name string) writer.Op {
	n.mu.Lock()
	defer n.mu.Unlock()
	listed := n.listed()
	if listed {
		if op := n.allocator.decide(name, n.stored); op.Verb != writer.None {
			return op
		}
	}
	x, ok := n.stored[name]
	if !ok {
		return writer.Op{}
	}
	conditions, changed := slices.Clone(x.conditions), false
	status := map[string]any{}
	if listed {
		locator, c := n.allocator.accept(name, n.stored)
		changed = meta.SetStatusCondition(&conditions, c) || locator != x.accepted
		if uid := n.registeredUID(name); uid != x.registeredUID {
			status["registeredUID"] = uid
			changed = true
		}
		if locator.IsValid() {
			status["locator"] = locator.String()
		}
	}
	// A new message alone is not worth a write, which every node would receive.
	if c, decided := n.alive(name); decided {
		if old := meta.FindStatusCondition(conditions, c.Type); old == nil || old.Status != c.Status || old.ObservedGeneration != c.ObservedGeneration {
			changed = meta.SetStatusCondition(&conditions, c)
		}
	}
	if !changed {
		return writer.Op{}
	}
	status["conditions"] = conditions
	return writer.Op{Verb: writer.Patch, Resource: client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, Name: name, Subresource: "status",
		Patch: client.MergePatch(x.version, map[string]any{"status": status}), Object: &v1alpha1.SRv6Node{}}
}

// alive returns the Alive condition of a node. The result decided is false while the node's state is unknown.
func (n *nodes) alive(name string) (c metav1.Condition, decided bool) {
	v, decided := n.verdicts[name]
	c = metav1.Condition{Type: v1alpha1.ConditionAlive, Status: metav1.ConditionTrue, Reason: "LeaseRenewed", Message: v.Why,
		ObservedGeneration: n.stored[name].generation}
	if !v.Alive {
		c.Status = metav1.ConditionFalse
		c.Reason = "LeaseStale"
	}
	return c, decided && (!v.Alive || n.lease[name] != "")
}

// Shows implements writer.Decider.
func (n *nodes) Shows(name string, r writer.Result) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	x, ok := n.stored[name]
	return !ok || x.version.UID != r.UID || (!r.Gone && source.NotOlder(x.version.ResourceVersion, r.ResourceVersion))
}
