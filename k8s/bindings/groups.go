// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// An FDBEntry lists the multicast groups of its endpoint's port. Until the agent has reported them, the entry keeps
// the groups that it has. So a restart or a live migration interrupts no group.

// portGroups holds the groups of the local endpoint that has the given segment.
type portGroups struct {
	segment uint32
	groups  model.Groups
}

// SetGroups sets the groups that the FDBEntry k must list while it belongs to the local endpoint with the given
// segment. The segment 0 withdraws them. The caller must limit the rate of changes.
func (p *Static) SetGroups(k model.Key, segment uint32, g model.Groups) {
	p.mu.Lock()
	p.groups[k] = (portGroups{segment, g})
	if segment == 0 {
		delete(p.groups, k)
	}
	p.mu.Unlock()
	if segment != 0 {
		p.enqueueForWorkload(source.BindingObject(k))
	}
}

func (p *Static) reportedGroups(k model.Key, segment uint32) (model.Groups, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x, ok := p.groups[k]
	return x.groups, ok && x.segment == segment
}

// groupsOf returns the groups of the static binding k of the endpoint e. r is the stored binding.
func (p *Static) groupsOf(k model.Key, e *resolve.Endpoint, r *model.Binding) model.Groups {
	if n, _ := p.o.Source.Network(e.Network); k.IsNeighbor() || !n.Multicast.Enabled {
		return ""
	}
	if g, ok := p.reportedGroups(k, e.Segment); ok {
		return g
	}
	if e.Owns(r) || r.MayMigrateTo(&e.Endpoint) {
		return r.Groups
	}
	return e.Groups
}

// otherGroups returns the write for the groups in an FDBEntry r that is not that of an endpoint's own MAC.
func (p *Static) otherGroups(k model.Key, r *model.Binding) writer.Op {
	if g, ok := p.reportedGroups(k, r.Segment); ok && r.Node == p.o.Node && g != r.Groups {
		return patch(source.BindingObject(k), &r.Version, map[string]any{"status": map[string]any{"groups": client.OrNull(g)}})
	}
	return writer.Op{}
}
