// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Admit removes the nodes with unusable locators from the change d, and returns the change to apply to the tables.
//
// After the routes have changed, the transport may judge a locator differently. The result then also has those
// nodes. So call Admit before each Apply, even with an empty change.
func (m *Manager) Admit(d model.Delta) model.Delta {
	if len(d.Nodes) == 0 && !m.routesChanged {
		return d
	}
	m.due = true // a refusal changes the findings even if it leaves nothing of d
	for name, n := range d.Nodes {
		// Watch the node's routes before the transport reads them, so that no change in between is missed.
		m.watched.set(name, n, m.tables.State().Nodes[name].Locator)
	}
	d = m.transport.Admit(d, m.routesChanged)
	m.routesChanged = false

	d.Nodes = maps.Clone(d.Nodes) // the caller may still own the map
	for name, n := range d.Nodes {
		delete(m.unaccepted, name)
		if n != nil && n.Unusable {
			m.unaccepted[name] = *n
			d.Nodes[name] = nil
		}
	}
	return d
}

// refusals returns a finding for each SRv6Node that Admit has removed or changed, and one if the controller has
// refused a setting of this node.
func (m *Manager) refusals() finding.List {
	list := m.transport.Refusals()
	add := func(n *model.Node) {
		if len(list.About(n.Ref())) > 0 {
			return
		}
		list = append(list, finding.Finding{
			Code: finding.NodeSettingRefused, Object: n.Ref(), Severity: finding.Problem,
			Cause: n.Refusal, Remedy: "edit the Node's annotation, or the SRv6Node if you wrote it",
		})
	}
	for _, n := range m.unaccepted {
		add(&n)
	}
	self := m.tables.Self()
	if self != nil && self.Refusal != "" {
		add(self)
	}
	for i := range list {
		list[i].Severity = finding.UnreadyIf(self == nil && list[i].Object.Name == m.config.NodeName)
	}
	return list
}

// ownRefusal returns the finding about this node's own locator, if the node has no usable one because of it.
func (m *Manager) ownRefusal() (_ finding.Finding, refused bool) {
	own := m.refusals().Only(finding.Unready)
	if len(own) == 0 {
		return finding.Finding{}, false
	}
	return own[0], true
}

// WatchRoutes sends on changed whenever the kernel's routes may have changed a path. It returns when ctx ends or
// the watch fails. Any goroutine may call it.
func (m *Manager) WatchRoutes(ctx context.Context, changed chan<- struct{}) error {
	interest := routes.Interest{Owner: m.config.Owner, Neighbor: m.transport.UsesNeighbor, Prefix: m.watched.overlaps}
	return routes.Watch(ctx, nil, interest, changed)
}

// watchedPrefixes holds, for each node, the prefixes whose routes may affect the path to it. Any goroutine may use it.
type watchedPrefixes struct {
	mu     sync.Mutex
	byNode map[string][]netip.Prefix
}

// overlaps reports whether a route to p may affect the path to any node.
func (w *watchedPrefixes) overlaps(p netip.Prefix) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, prefixes := range w.byNode {
		if slices.ContainsFunc(prefixes, p.Overlaps) {
			return true
		}
	}
	return false
}

// set records the prefixes of a node, or forgets them if n is nil. inUse is the locator that the tables have for it.
func (w *watchedPrefixes) set(name string, n *model.Node, inUse netip.Prefix) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n == nil {
		delete(w.byNode, name)
		return
	}
	prefixes := []netip.Prefix{inUse, n.Locator, netip.PrefixFrom(n.NextHop, 128)}
	if len(n.Via) > 0 {
		prefixes = append(prefixes, netip.PrefixFrom(n.Via[0], 128))
	}
	for _, a := range n.UnderlayAddresses() {
		prefixes = append(prefixes, netip.PrefixFrom(a, a.BitLen()))
	}
	if w.byNode == nil {
		w.byNode = map[string][]netip.Prefix{}
	}
	w.byNode[name] = prefixes
}
