// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/ranges"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// networks computes the status and the finalizer of Networks. It is a writer.Decider.
type networks struct {
	view   *source.Networks
	users  *users
	ranges *ranges.Cluster
	pools  *pools
	nat    bool     // the setting nat
	found  sync.Map // the findings of each Network, by its name, from its latest Decide

	mu sync.Mutex
	// offered holds the network IDs that this replica has allocated since its election, each with its
	// Network's UID. It keeps an ID from being allocated twice while the watch cache does not show the first
	// allocation yet.
	offered map[int32]string
}

// Decide implements writer.Decider.
func (n *networks) Decide(name string) writer.Op {
	x, ok := n.view.Get(name)
	if !ok {
		n.found.Delete(name)
		return writer.Op{}
	}
	next, now := x.Status.DeepCopy(), metav1.Now()
	set := func(c metav1.Condition) {
		c.ObservedGeneration = x.Generation
		c.LastTransitionTime = now
		meta.SetStatusCondition(&next.Conditions, c)
	}
	ready := validity(x.Problems)
	terminating := n.terminating(name)
	if len(terminating) > 0 && ready.Status == metav1.ConditionTrue {
		ready.Status = metav1.ConditionFalse
		ready.Reason = "Terminating"
		ready.Message = terminating[0].Public().Text()
	}
	set(ready)
	// Do not write a duplicate ID to a Network's status. An ID in the status takes precedence, so the write
	// could take the ID away from a valid Network. The resolver finds duplicates only among valid Networks,
	// so invalid ones are checked here.
	invalidAsksForID := next.ID == 0 && ready.Reason == "Invalid" && x.SpecID != 0
	taken := ready.Reason == reasonDuplicateID || (invalidAsksForID && n.view.OtherHasID(x.Version.UID, x.SpecID))
	if next.ID == 0 && !taken && x.SpecID >= 0 && x.SpecID <= v1alpha1.MaxID {
		next.ID = n.idOf(&x)
	}
	if inUse, prefixes, ok := n.users.of(name, x.Prefixes); ok {
		set(inUse)
		next.PrefixesInUse = prefixes
	}
	// A Network has the condition Overlap only while it is true.
	overlap, known := n.ranges.Overlap(x.Prefixes, x.External.Enabled())
	if overlap != "" {
		set(metav1.Condition{Type: v1alpha1.ConditionOverlap, Status: metav1.ConditionTrue, Reason: "ClusterAddresses", Message: overlap})
	} else if known {
		meta.RemoveStatusCondition(&next.Conditions, v1alpha1.ConditionOverlap)
	}
	// With the setting, picot-nat owns the condition NATReady. The patch has a resourceVersion, so it undoes no write of it.
	switch {
	case n.nat:
	case x.HasNAT:
		set(metav1.Condition{Type: v1alpha1.ConditionNATReady, Status: metav1.ConditionFalse, Reason: "NotInstalled",
			Message: "picot runs no routers in this cluster: ask an administrator to set nat.enabled, or remove spec.nat"})
	default:
		meta.RemoveStatusCondition(&next.Conditions, v1alpha1.ConditionNATReady)
	}
	n.pools.setStatus(name, &x, next)
	setExternalLink(&x, next)
	if found := slices.Concat(findingsOf(x.Problems), terminating); len(found) > 0 {
		n.found.Store(name, found)
	} else {
		n.found.Delete(name)
	}
	if equality.Semantic.DeepEqual(next, &x.Status) {
		return n.protect(name)
	}
	patch := client.MergePatch(x.Version, map[string]any{"status": map[string]any{
		"id": client.OrNull(next.ID), "conditions": next.Conditions,
		"pools": next.Pools, "prefixesInUse": next.PrefixesInUse, "external": externalPatch(next.External)}})
	return writer.Op{Verb: writer.Patch, Resource: client.Resource{Name: v1alpha1.ResourceNetworks}, Name: name, Subresource: "status",
		Patch: patch, Object: &v1alpha1.Network{}}
}

func (n *networks) findings() (list finding.List) {
	for _, found := range n.found.Range {
		list = append(list, found.(finding.List)...)
	}
	return list
}

// reasonDuplicateID is the reason of Ready=False for a Network that is ignored because another one has its ID.
const reasonDuplicateID = "DuplicateID"

// validity converts the problems of a Network to its condition Ready.
func validity(problems []model.Problem) metav1.Condition {
	ready := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, Reason: "Valid", Message: "the network is valid"}
	// A Network that overlaps the cluster's addresses stays Ready, because the separate Overlap condition
	// reports that problem.
	problems = slices.DeleteFunc(slices.Clone(problems), func(p model.Problem) bool { return errors.Is(p.Is, model.ErrOverlap) })
	if len(problems) == 0 {
		return ready
	}
	ready.Status = metav1.ConditionFalse
	ready.Reason = "Invalid"
	ready.Message = describe(problems)
	switch is := problems[0].Is; {
	case errors.Is(is, model.ErrNotSelected):
		ready.Reason = "InvalidSelector"
	case errors.Is(is, model.ErrDuplicate) && problems[0].Field == "spec.id":
		ready.Reason = reasonDuplicateID
	case !problems[0].Kept: // this replica never saw a valid version of the Network, but other nodes may still use one
		ready.Message += keptByNodes
	}
	return ready
}

const keptByNodes = "; nodes that had a valid state keep it"

// describe returns the problems of one object as the message of a condition.
func describe(problems []model.Problem) string {
	texts := make([]string, 0, len(problems))
	for _, p := range problems {
		texts = append(texts, p.Text())
	}
	return strings.Join(texts, "; ")
}

// firstAllocatedID is the lowest network ID that picot allocates. The lower half of the IDs is left to
// administrators who set spec.id themselves.
const firstAllocatedID = 1 << 23

// idOf returns a Network's spec.id, or allocates an ID. The search starts at a hash of the UID, so that a new
// Network is unlikely to get the ID of a just deleted Network that some node still uses.
func (n *networks) idOf(x *source.NetworkObject) int32 {
	if x.SpecID != 0 {
		return x.SpecID
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := crc32.ChecksumIEEE([]byte(x.Version.UID)); ; i++ {
		id := int32(firstAllocatedID + i%firstAllocatedID)
		if uid, ok := n.offered[id]; (!ok || uid == x.Version.UID) && !n.view.OtherHasID(x.Version.UID, id) {
			n.offered[id] = x.Version.UID
			return id
		}
	}
}

// Shows implements writer.Decider.
func (n *networks) Shows(name string, r writer.Result) bool {
	x, ok := n.view.Get(name)
	return !ok || x.Version.UID != r.UID || (!r.Gone && source.NotOlder(x.Version.ResourceVersion, r.ResourceVersion))
}
