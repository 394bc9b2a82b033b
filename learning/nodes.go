// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"time"

	"picot.dev/picot/internal/model"
)

// A node without an SRv6Node cannot be probed, and gets no notices. Normally its Node was deleted, so other hosts must
// be able to take its addresses. But an SRv6Node may also be missing for a moment, as during a restore. So the node
// counts as down only after the time in which a Lease becomes stale. A node that lacks its own SRv6Node counts no
// missing node as down.

// knownNodes holds the nodes that have an SRv6Node or a binding.
type knownNodes struct {
	stale  map[string]bool // has an entry for each SRv6Node; the value is true if the node's Lease is stale
	owners map[string]ownerNode
	wait   int64 // how long an SRv6Node must be missing
	from   int64 // the earliest time at which any SRv6Node has been missing for long enough
}

// ownerNode is a node that has bindings.
type ownerNode struct {
	bindings int
	downAt   int64 // the time from which the node counts as down, unless it has an SRv6Node
}

// SetLeaseStale sets the time after which a Lease is stale. Call it before [Core.SetNode].
func (c *Core) SetLeaseStale(d time.Duration) { c.nodes.wait = d.Nanoseconds() }

// SetNode records the SRv6Node of a node. If n is nil, the node has none.
func (c *Core) SetNode(name string, n *model.Node, now Now) {
	c.now = now
	stale, had := c.nodes.stale[name]
	if n != nil {
		c.nodes.stale[name] = n.Dead
		if name == c.node && !had {
			c.nodes.from = now.Mono + c.nodes.wait
		}
		return
	}
	delete(c.nodes.stale, name)
	if o, owns := c.nodes.owners[name]; owns && had {
		o.downAt = now.Mono + c.nodes.wait
		if stale {
			o.downAt = now.Mono // like any node that has a stale Lease and no next hop
		}
		c.nodes.owners[name] = o
	}
}

// countOwner adds n to the number of bindings of a node.
func (c *Core) countOwner(name string, n int) {
	o, known := c.nodes.owners[name]
	if !known {
		o.downAt = c.now.Mono + c.nodes.wait
	}
	o.bindings += n
	if o.bindings == 0 {
		delete(c.nodes.owners, name)
		return
	}
	c.nodes.owners[name] = o
}

// nodeDown reports whether a node is dead, or has been without an SRv6Node for too long.
func (c *Core) nodeDown(name string) bool {
	if c.deadNodes[name] {
		return true
	}
	if _, listed := c.nodes.stale[name]; listed {
		return false
	}
	_, selfListed := c.nodes.stale[c.node]
	o, owns := c.nodes.owners[name]
	return selfListed && owns && c.now.Mono >= max(o.downAt, c.nodes.from)
}
