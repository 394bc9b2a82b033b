// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/writer"
)

// The controller deletes a managed SRv6Node with its Node, so that the other nodes refuse the machine's key.
//
// A missing Node does not prove a deletion, because a backup tool restores SRv6Nodes before the Nodes register. So the
// controller must have seen the deletion, or the condition Registered must show that this very object had a Node.
// An owner reference cannot do that: Kubernetes would delete a restored SRv6Node, whose Node has a new UID.

// conditionRegistered is true on a managed SRv6Node whose Node exists. Its message ends with the SRv6Node's UID, which
// a restored copy does not have. Agents cannot write conditions.
const conditionRegistered = "Registered"

// revokeAfter is the time in which a deleted Node can be replaced without an interruption of its traffic.
const revokeAfter = 3 * time.Second

// hadNode reports whether the condition Registered was set on this object, and not on an original in a backup.
func (x *srv6Node) hadNode() bool {
	c := meta.FindStatusCondition(x.conditions, conditionRegistered)
	return c != nil && c.Status == metav1.ConditionTrue && strings.HasSuffix(c.Message, " "+x.version.UID)
}

// setRegistered updates the condition Registered of a node, and reports whether that changed it. Hold n.mu.
func (n *nodes) setRegistered(conditions *[]metav1.Condition, name string) bool {
	x := n.stored[name]
	if !x.managed {
		return meta.RemoveStatusCondition(conditions, conditionRegistered)
	}
	if _, deleted := n.deleted[name]; deleted {
		return false // the next replica needs the condition, if this one does not get to the deletion
	}
	c := metav1.Condition{
		Type: conditionRegistered, Status: metav1.ConditionTrue, Reason: "NodeExists", ObservedGeneration: x.generation,
		Message: "deleting the Node also deletes the SRv6Node with the UID " + x.version.UID,
	}
	if _, exists := n.exists[name]; !exists {
		c.Status = metav1.ConditionFalse
		c.Reason = "NodeMissing"
		c.Message = "no Node has this name, as during a restore, but the node is still trusted: register the Node, or delete this SRv6Node"
	}
	return meta.SetStatusCondition(conditions, c)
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
