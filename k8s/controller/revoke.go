// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"maps"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/writer"
)

// Deleting a node's Node and its SRv6Node revokes its key. If the controller sees the deletion of the SRv6Node first,
// it creates a new one, in which the agent can publish its key again. So it deletes that one when the Node goes.
//
// Deleting only the Node revokes nothing, because its workloads may still run. That is a finding.

// revokeWithin is the longest time between the two deletions that still counts as one revocation.
const revokeWithin = 10 * time.Minute

// revocation returns the deletion of an SRv6Node that the controller has created during a revocation. Hold n.mu.
func (n *nodes) revocation(name string) writer.Op {
	_, exists := n.exists[name]
	if _, deleted := n.deletedAt[name]; !deleted || exists || !n.stored[name].managed {
		return writer.Op{}
	}
	// The resourceVersion is no precondition, because the node's agent could keep changing it.
	return writer.Op{Verb: writer.Delete, Resource: client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, Name: name, UID: n.stored[name].version.UID}
}

// checkRevocations forgets old deletions, and notes the SRv6Nodes that have a key but no Node. Hold n.mu.
func (n *nodes) checkRevocations() {
	maps.DeleteFunc(n.deletedAt, func(_ string, at time.Time) bool { return time.Since(at) > revokeWithin })
	before := n.trustedSince
	n.trustedSince = map[string]time.Time{}
	for name, x := range n.stored {
		if _, exists := n.exists[name]; exists || !x.managed || x.parsed.Key().IsZero() {
			continue
		}
		n.trustedSince[name] = before[name]
		if before[name].IsZero() {
			n.trustedSince[name] = time.Now()
		}
	}
}

// stillTrusted reports the SRv6Nodes that outlast their Node for longer than the cleanup after a node takes. Hold n.mu.
func (n *nodes) stillTrusted() (list finding.List) {
	for name, since := range n.trustedSince {
		if time.Since(since) > 3*n.stale {
			list = append(list, finding.Finding{
				Code: finding.DeletedNodeTrusted, Object: finding.Node(name), Severity: finding.Problem,
				Cause:  "it is deleted, but its SRv6Node remains, so the other nodes still accept its key",
				Remedy: "run kubectl delete srv6node " + name + ", or restart its kubelet if the node should stay",
			})
		}
	}
	return list
}
