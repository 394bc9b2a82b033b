// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"picot.dev/picot/k8s/controller/faults"
	"picot.dev/picot/k8s/controller/reclaim"
	"picot.dev/picot/k8s/lease"
	"picot.dev/picot/k8s/writer"
)

// This file reads the nodes' Leases: their renewals, the agents' findings, and their notes about stale nodes.

// trimLease keeps the spec and the annotations of a node's Lease.
func trimLease(o *coordinationv1.Lease) *coordinationv1.Lease {
	return &coordinationv1.Lease{Annotations: o.Annotations, Spec: o.Spec}
}

func (n *nodes) setLease(o *coordinationv1.Lease, gone bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dirty[o.Name] = true
	switch old := n.lease[o.Name]; {
	case gone:
		delete(n.lease, o.Name)
		delete(n.renewed, o.Name)
		n.witnesses.Forget(o.Name)
		n.faults.Forget(o.Name)
	case old != o.ResourceVersion:
		n.lease[o.Name], n.lastRenewal = o.ResourceVersion, n.mono()
		n.renewed[o.Name] = n.lastRenewal
		notes := lease.NotesOf(o.Annotations)
		n.witnesses.Renewed(o.Name, notes.Silent, notes.Answering, n.lastRenewal)
		if failure := n.faults.Renewed(o, time.Duration(n.lastRenewal)); failure != "" {
			n.restarted(o.Name, failure)
		}
		if old == "" {
			// The node has got a Lease, so queue its SRv6Node for a write of the Alive condition.
			n.writer.Enqueue(o.Name, writer.Static)
		}
	}
}

// collectFaults updates the findings that the controller reports for the agents. Call it only while all watches
// work. Hold n.mu.
func (n *nodes) collectFaults(now int64) {
	nodes := make(map[string]faults.Node, len(n.stored))
	for name, x := range n.stored {
		_, exists := n.exists[name]
		_, absent := n.allocator.absent[name]
		verdict, decided := n.verdicts[name]
		nodes[name] = faults.Node{
			NeedsAgent: !absent && (exists || (!n.hasNodeObjects && n.lease[name] != "")),
			Stale:      x.parsed.Dead || (decided && !verdict.Alive),
		}
	}
	n.agentFaults.Set(n.faults.Findings(nodes, time.Duration(now))...)
}

// mayForward reports whether a node may still be forwarding. A node without an SRv6Node, or whose only
// locator was refused, does not count as forwarding, because other nodes cannot send to it. Hold n.mu.
func (n *nodes) mayForward(name string) bool {
	x, exists := n.stored[name]
	if x.refused && !x.accepted.IsValid() {
		return false
	}
	return exists && (!n.down[name] || !x.parsed.Dead)
}

// isDown reports whether a node's Lease is stale and the agents find it silent.
func (n *nodes) isDown(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.down[name] && !n.mayForward(name)
}

// isCutOff reports whether a node is down, or is dead and has lost its SRv6Node, so that no agent probes it.
func (n *nodes) isCutOff(name string) bool {
	down := n.isDown(name)
	n.mu.Lock()
	defer n.mu.Unlock()
	_, stored := n.stored[name]
	v := n.verdicts[name]
	return down || (!stored && !v.Alive && v.Delete == reclaim.All)
}

// mayHaveLease reports whether a node has a Lease, or the cache of Leases is incomplete. Hold n.mu.
func (n *nodes) mayHaveLease(name string) bool { return !n.watching[nodeLeases] || n.lease[name] != "" }

// lacksAgent reports whether a node has no Lease. It returns false while the cache of Leases is incomplete.
func (n *nodes) lacksAgent(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.mayHaveLease(name)
}
