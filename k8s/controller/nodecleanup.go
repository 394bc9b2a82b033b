// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/reclaim"
)

// clearRate is the maximum number of deletions per second when cleaning up after dead nodes.
const clearRate = 100

// errVerdictChanged stops the deletion of a dead node's objects because the node's state has changed, for
// example because it is alive again.
var errVerdictChanged = errors.New("the node's bindings are not stale any more")

// clearAll deletes the objects that dead nodes left behind, one node at a time, until ctx ends. It repeats
// the cleanup of a node periodically for as long as the node is dead.
func (n *nodes) clearAll(ctx context.Context) {
	c := newCleaner(n)
	tick := time.NewTicker(n.checkInterval())
	defer tick.Stop()
	var discovery nodeDiscovery
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if n.allWatching() {
			discovery.run(ctx, n)
		}
		for _, v := range n.toClear() {
			c.node(ctx, v)
		}
	}
}

// allWatching reports whether the watches of Nodes, Leases and SRv6Nodes all work.
func (n *nodes) allWatching() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.watching == [numWatches]bool{true, true, true}
}

// toClear returns the nodes that are dead or have objects to delete, sorted by name. Each reclaim.Verdict
// lists which of the node's objects may be deleted.
func (n *nodes) toClear() (list []reclaim.Verdict) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, v := range n.verdicts {
		if v.Delete != reclaim.Nothing || !v.Alive {
			list = append(list, v)
		}
	}
	slices.SortFunc(list, func(a, b reclaim.Verdict) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// cleaner holds the state of nodes.clearAll, the loop that deletes the objects of dead nodes.
type cleaner struct {
	*nodes
	limit       *rate.Limiter
	nextCleanup map[string]time.Time // for each dead node, when to search again for objects to delete
	lastScope   map[string]reclaim.Scope
	wasDown     map[string]bool
}

func newCleaner(n *nodes) *cleaner {
	return &cleaner{nodes: n, limit: rate.NewLimiter(clearRate, clearRate),
		nextCleanup: map[string]time.Time{}, lastScope: map[string]reclaim.Scope{}, wasDown: map[string]bool{}}
}

// node deletes the objects that one dead node left behind. v.Delete selects which of them may be
// deleted. To avoid needless requests, the method acts only if v.Delete has changed, the node has gone down, an
// endpoint of the node was deleted, or the node's periodic cleanup is due.
func (c *cleaner) node(ctx context.Context, v reclaim.Verdict) {
	down := c.isCutOff(v.Node)
	_, endpointDeleted := c.endpointDeleted.LoadAndDelete(v.Node)
	changed := endpointDeleted || c.lastScope[v.Node] != v.Delete || (down && !c.wasDown[v.Node])
	c.wasDown[v.Node] = down
	if !changed && time.Now().Before(c.nextCleanup[v.Node]) {
		return
	}
	if down {
		if err := c.markEndpoints(ctx, v.Node); err != nil && ctx.Err() == nil {
			c.log.Warn("mark the endpoints of a node as not ready", "node", v.Node, "error", err)
		}
	}
	deleted, err := c.clear(ctx, v)
	wait := max(c.stale, 100*time.Millisecond)
	switch {
	case ctx.Err() != nil:
		return
	case errors.Is(err, errVerdictChanged):
		wait = 0
	case err != nil:
		c.log.Warn("delete bindings of a node", "node", v.Node, "error", err)
	}
	if deleted > 0 {
		what := v.Delete.String()
		if v.Delete == reclaim.Nothing {
			what = "deleted endpoints"
		}
		c.log.Info("deleted bindings of a node", "node", v.Node, "reason", v.Why, "what", what, "objects", deleted)
	}
	c.lastScope[v.Node] = v.Delete
	c.nextCleanup[v.Node] = time.Now().Add(wait)
}

// clear deletes those objects of a dead node that v allows it to delete. It removes bindings first, then the
// finalizers of deleted endpoints, and then the SRv6Node and the Lease.
//
// An endpoint that is being deleted and whose Pod is gone loses its bindings and finalizer, even if the node
// may come back. Otherwise it would block a new endpoint with the same name. The endpoint of a Pod that
// Kubernetes has replaced loses only its bindings. All other existing endpoints keep their static bindings.
func (c *cleaner) clear(ctx context.Context, v reclaim.Verdict) (deleted int, err error) {
	replaced, err := c.replacedPods(ctx, v.Node)
	if err != nil {
		return 0, err
	}
	var released []*v1alpha1.NetworkEndpoint
	// deleting has the UID of each endpoint of the dead node. The value is true if that endpoint's
	// bindings must be removed.
	deleting := map[string]bool{}
	onNode := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", v.Node).String()}
	err = client.Each(ctx, c.client.Endpoints(""), onNode, func(e *v1alpha1.NetworkEndpoint) error {
		deleting[string(e.UID)] = isOfPod(e) && slices.ContainsFunc(e.OwnerReferences, func(o metav1.OwnerReference) bool { return replaced[o.UID] })
		if e.DeletionTimestamp == nil || !slices.Contains(e.Finalizers, v1alpha1.EndpointFinalizer) {
			return nil
		}
		used, err := c.usedByPod(ctx, e)
		if err == nil && !used {
			deleting[string(e.UID)] = true
			released = append(released, e)
		}
		return err
	})
	if err != nil || (v.Delete == reclaim.Nothing && !slices.Contains(slices.Collect(maps.Values(deleting)), true)) {
		return 0, err
	}
	fdb, err := c.bindings(ctx, v, v1alpha1.ResourceFDBEntries, deleting)
	neighbors, err2 := c.bindings(ctx, v, v1alpha1.ResourceNeighbors, deleting)
	deleted = fdb + neighbors
	err = errors.Join(err, err2)
	if err != nil {
		return deleted, err
	}
	n, err := c.finalizers(ctx, v, released)
	deleted += n
	if err != nil || v.Delete != reclaim.All || n < len(deleting) {
		return deleted, err
	}
	if err := c.deleteSRv6Node(ctx, v); err != nil {
		return deleted, err
	}
	return deleted, c.deleteLease(ctx, v)
}

// replacedPods returns the UIDs of the deleted Pods of a node that is down, if their owner starts another one without
// waiting for their end. Such a Pod stays until its kubelet returns, and its successor may need its address.
func (c *cleaner) replacedPods(ctx context.Context, node string) (map[types.UID]bool, error) {
	if !c.isDown(node) {
		return nil, nil
	}
	replaced := map[types.UID]bool{}
	// The API server's cache may answer, because the deletion of a Pod is never undone.
	onNode := metav1.ListOptions{ResourceVersion: "0", FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String()}
	err := client.Each(ctx, c.client.Core().Pods(""), onNode, func(p *corev1.Pod) error {
		if owner := metav1.GetControllerOf(p); owner != nil && p.DeletionTimestamp != nil {
			replaced[p.UID] = slices.Contains([]string{"ReplicaSet", "ReplicationController", "Job"}, owner.Kind)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the node's Pods: %w", err)
	}
	return replaced, nil
}

// usedByPod reports whether the CNI plugin created the endpoint for a Pod that has not terminated. Such a pod
// may still use the endpoint's addresses although its agent is down.
func (c *cleaner) usedByPod(ctx context.Context, e *v1alpha1.NetworkEndpoint) (bool, error) {
	i := slices.IndexFunc(e.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == "Pod" })
	if !isOfPod(e) {
		return false, nil
	}
	if i < 0 {
		node, err := nodeOfPod(ctx, c.client, e.Namespace, e.Name)
		return node == e.Spec.NodeName, err
	}
	owner := e.OwnerReferences[i]
	pod, err := c.client.Core().Pods(e.Namespace).Get(ctx, owner.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read Pod %s/%s: %w", e.Namespace, owner.Name, err)
	}
	return pod.UID == owner.UID && !hasTerminated(pod), nil
}

// deleteSRv6Node deletes the node's SRv6Node if the controller created it. That concerns a Node without picot, and a
// missing Node that is not known to be deleted (revoke.go).
func (c *cleaner) deleteSRv6Node(ctx context.Context, v reclaim.Verdict) error {
	c.mu.Lock()
	x := c.stored[v.Node]
	c.mu.Unlock()
	if !x.managed {
		return nil
	}
	if err := c.waitForBudget(ctx, v); err != nil {
		return err
	}
	return client.IgnoreOutdated(c.client.SRv6Nodes().Delete(ctx, v.Node, client.Preconditions(x.version.UID, x.version.ResourceVersion)))
}

// bindings deletes FDBEntries or Neighbors of a dead node; the argument resource selects the kind.
// v.Delete selects which bindings are deleted. In addition, a binding is deleted if the map "deleting" is true
// for its endpoint. A binding that changed after it was listed is kept.
func (c *cleaner) bindings(ctx context.Context, v reclaim.Verdict, resource string, deleting map[string]bool) (deleted int, err error) {
	ofNode := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("status.managingNode", v.Node).String()}
	err = eachBinding(ctx, c.client, resource, ofNode, func(b listedBinding) error {
		ending, exists := deleting[b.endpoint.UID]
		inScope := (v.Delete >= reclaim.Learned && !b.static) || (v.Delete == reclaim.All && !exists)
		stale := ending || inScope
		if b.unowned() || !stale {
			return nil
		}
		if err := c.waitForBudget(ctx, v); err != nil {
			return err
		}
		err := freeBinding(ctx, c.client, c.log, resource, &b)
		if err == nil {
			deleted++
		} else if client.IgnoreOutdated(err) != nil {
			return fmt.Errorf("%s %s: %w", resource, b.name, err)
		}
		return nil
	})
	return deleted, err
}

// waitForBudget waits until the rate limit allows one more deletion of a dead node's object. It returns
// errVerdictChanged if the deletion is no longer allowed by then, for example because the node is alive
// again.
func (c *cleaner) waitForBudget(ctx context.Context, v reclaim.Verdict) error {
	if err := c.limit.Wait(ctx); err != nil {
		return err
	}
	if now := c.verdict(v.Node); now.Node == "" || now.Delete < v.Delete || (now.Alive && !v.Alive) {
		return errVerdictChanged
	}
	return nil
}

// finalizers removes picot's finalizer from deleted endpoints. An endpoint that changed after it was listed
// is left for the next cleanup.
func (c *cleaner) finalizers(ctx context.Context, v reclaim.Verdict, released []*v1alpha1.NetworkEndpoint) (taken int, err error) {
	for _, e := range released {
		if err := c.waitForBudget(ctx, v); err != nil {
			return taken, err
		}
		err := removeFinalizer(ctx, c.client, e)
		if err == nil {
			taken++
		} else if client.IgnoreOutdated(err) != nil {
			return taken, fmt.Errorf("finalizer of endpoint %s/%s: %w", e.Namespace, e.Name, err)
		}
	}
	return taken, nil
}

func removeFinalizer(ctx context.Context, c *client.Client, e *v1alpha1.NetworkEndpoint) error {
	return c.RemoveFinalizer(ctx, model.EndpointKey{Namespace: e.Namespace, Name: e.Name}, client.VersionOf(e), e.Finalizers)
}

// deleteLease deletes the Lease of a dead node that has no other objects left, so that the controller
// stops tracking the node.
func (c *cleaner) deleteLease(ctx context.Context, v reclaim.Verdict) error {
	c.mu.Lock()
	rv := c.lease[v.Node]
	delete(c.found, v.Node)
	c.dirty[v.Node] = true
	c.mu.Unlock()
	if rv == "" {
		return nil
	}
	if err := c.waitForBudget(ctx, v); err != nil {
		return err
	}
	return client.IgnoreOutdated(c.client.Leases(v1alpha1.NodesNamespace).Delete(ctx, v.Node, client.Preconditions("", rv)))
}

// nodeDiscovery calls discoverNodes until one call succeeds, with a backoff after each failure. discoverNodes
// finds the nodes that bindings and endpoints refer to. The zero value is ready to use.
type nodeDiscovery struct {
	done     bool
	failures int
	next     time.Time
}

// run collects the names of all nodes that appear in bindings and endpoints in the API server. After one
// success, further calls do nothing. After a failure, they do nothing until a backoff delay has passed.
func (c *nodeDiscovery) run(ctx context.Context, n *nodes) {
	if c.done || time.Now().Before(c.next) {
		return
	}
	err := n.discoverNodes(ctx)
	c.done = err == nil
	if c.done || ctx.Err() != nil {
		return
	}
	c.failures++
	wait := retry.Backoff{Min: time.Second, Max: time.Minute}.Delay(c.failures)
	c.next = time.Now().Add(wait)
	n.log.Warn("list the nodes of all bindings", "error", err, "retry", wait)
}

// discoverNodes records all nodes that bindings and endpoints refer to. This finds the dead nodes that have
// neither a Lease nor an SRv6Node any more.
func (n *nodes) discoverNodes(ctx context.Context) error {
	named := map[string]bool{}
	for _, resource := range []string{v1alpha1.ResourceFDBEntries, v1alpha1.ResourceNeighbors} {
		err := eachBinding(ctx, n.client, resource, metav1.ListOptions{}, func(b listedBinding) error {
			if !b.unowned() {
				named[b.node] = true
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	err := client.Each(ctx, n.client.Endpoints(""), metav1.ListOptions{}, func(e *v1alpha1.NetworkEndpoint) error {
		if slices.Contains(e.Finalizers, v1alpha1.EndpointFinalizer) {
			named[e.Spec.NodeName] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	delete(named, "")
	n.mu.Lock()
	defer n.mu.Unlock()
	for name := range named {
		n.found[name] = true
		n.dirty[name] = true
	}
	return nil
}
