// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/writer"
)

// The controller deletes a managed SRv6Node with its Node, so that the other nodes refuse the machine's key.
//
// A missing Node does not prove a deletion, because a backup tool restores SRv6Nodes before the Nodes register. So the
// controller must have seen the deletion, or status.registeredUID must show that this very object had a Node.
// An owner reference cannot do that: Kubernetes would delete a restored SRv6Node, whose Node has a new UID.

const (
	// revokeAfter is the time in which a deleted Node can be replaced without an interruption of its traffic.
	revokeAfter = 3 * time.Second
	// revokeWithin is how long the revocation of a deleted Node may take before it is reported.
	revokeWithin = 10 * time.Second
)

// hadNode reports whether status.registeredUID was set on this object, and not on an original in a backup.
func (x *srv6Node) hadNode() bool { return x.registeredUID != "" && x.registeredUID == x.version.UID }

// registeredUID returns the status.registeredUID that a node's SRv6Node should have. Hold n.mu.
func (n *nodes) registeredUID(name string) string {
	x := n.stored[name]
	_, exists := n.exists[name]
	_, deleted := n.deleted[name]
	switch {
	case x.managed && exists:
		return x.version.UID
	case x.managed && deleted:
		return x.registeredUID // the next replica needs it, if this one does not get to the deletion
	}
	return ""
}

// noteNodeDeleted schedules the deletion of a node's SRv6Node, which may still be being created. Hold n.mu.
func (n *nodes) noteNodeDeleted(name string) {
	n.deleted[name] = time.Now()
	n.allocator.retire(name, n.stored[name].nodeSpec)
	n.spareAllIfNoNodeIsLeft()
}

// spareAllIfNoNodeIsLeft cancels the deletions if several Nodes were deleted and none remains. That is a step of a
// restore or an accident. These nodes then keep their traffic while the Nodes return one by one. Hold n.mu.
func (n *nodes) spareAllIfNoNodeIsLeft() {
	if !n.listed() || len(n.exists) > 0 {
		return
	}
	names := n.toRevoke()
	if len(names) < 2 {
		return
	}
	n.log.Warn("all Nodes were deleted, so their SRv6Nodes stay: register the Nodes again, or delete the SRv6Nodes", "nodes", firstTen(names))
	for _, name := range names {
		delete(n.deleted, name)
		n.writer.Enqueue(name, writer.Static)
	}
}

// toRevoke returns the sorted names of the managed SRv6Nodes whose Nodes were deleted. Hold n.mu.
func (n *nodes) toRevoke() (names []string) {
	for name := range n.deleted {
		if n.stored[name].managed {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// checkDeleted handles the Nodes that were deleted before this term. Call it only while n.listed(). Hold n.mu.
func (n *nodes) checkDeleted() {
	n.spareAllIfNoNodeIsLeft()
	for _, name := range n.toRevoke() {
		n.allocator.retire(name, n.stored[name].nodeSpec)
	}
	n.allocator.forgetOldLocators()
}

// withoutNode reports each managed SRv6Node that has no Node, unless the controller is about to delete it. Only an
// administrator knows whether its machine was revoked or has yet to register. Hold n.mu.
func (n *nodes) withoutNode() (list finding.List) {
	if !n.listed() {
		return nil
	}
	for name, x := range n.stored {
		_, exists := n.exists[name]
		since, deleted := n.deleted[name]
		if !x.managed || exists || (deleted && time.Since(since) < revokeWithin) {
			continue
		}
		list = append(list, finding.Finding{
			Code: finding.SRv6NodeWithoutNode, Object: model.Ref{Kind: v1alpha1.KindSRv6Node, Name: name}, Severity: finding.Problem,
			Cause:  "it has no Node, but the other nodes still trust its machine",
			Remedy: "run kubectl delete srv6node " + name + ", or restart the machine's kubelet if it belongs to the cluster",
		})
	}
	return list
}

// revokeAll deletes the SRv6Nodes of deleted Nodes until ctx ends.
func (n *nodes) revokeAll(ctx context.Context) {
	logged := retry.Limiter[struct{}]{Interval: time.Minute}
	for retry.Sleep(ctx, n.checkInterval()) {
		n.mu.Lock()
		names := n.toRevoke()
		n.mu.Unlock()
		for _, name := range names {
			err := n.revoke(ctx, name)
			if err == nil || ctx.Err() != nil {
				continue
			}
			if _, ok := logged.Allow(struct{}{}, time.Now()); ok {
				n.log.Warn("delete the SRv6Node of a deleted Node", "node", name, "error", err)
			}
		}
	}
}

// revoke deletes a node's SRv6Node if that is due.
func (n *nodes) revoke(ctx context.Context, name string) error {
	n.mu.Lock()
	x := n.stored[name]
	since, deleted := n.deleted[name]
	due := n.listed() && x.managed && deleted && time.Since(since) >= revokeAfter
	n.mu.Unlock()
	if !due {
		return nil
	}
	// The cache may lag behind. A list without a resourceVersion returns the API server's latest state.
	named := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector(metav1.ObjectNameField, name).String()}
	list, err := n.client.Core().Nodes().List(ctx, named)
	if err != nil {
		return fmt.Errorf("read the Node: %w", err)
	}
	if len(list.Items) > 0 {
		return nil
	}
	// The resourceVersion is no precondition, because the node's agent could keep changing it.
	err = n.client.SRv6Nodes().Delete(ctx, name, client.Preconditions(x.version.UID, ""))
	if err == nil {
		n.log.Info("deleted the SRv6Node of a deleted Node", "node", name)
	}
	return client.IgnoreOutdated(err)
}
