// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// The type locators holds the state for refusing unsafe locators. A locator is unsafe if it contains an
// address that this node needs, such as its own or its router's. A refused locator never enters the desired
// state, so it is not used in routes, XDP programs or the checkpoint.
type locators struct {
	inUse   []routes.InUse
	readErr error // the error of the last attempt to read the node's addresses
	stale   bool  // true if the node's addresses must be read again
	refused map[string]refusal

	mu sync.Mutex
	// The map "watched" holds some prefixes for each other node. A change of a route to any of them may
	// affect the path to that node. They are the locator that this agent uses for the node, the locator in
	// its SRv6Node, its next hop, its addresses, and the first SID in its spec.via.
	watched map[string][]netip.Prefix
}

// refusal records an SRv6Node whose locator this agent refuses to use.
type refusal struct {
	node  model.Node
	fault finding.Finding
	// The field "connection" is set if the locator was refused because this node has a TCP connection to an
	// address inside it. It describes that connection.
	//
	// The locator stays refused after the connection has closed. Otherwise the agent could accept the locator
	// during a restart of the API server, and cut itself off from that server.
	connection string
}

// overlaps reports whether a route to p may affect the path to any node. Any goroutine may call it.
func (l *locators) overlaps(p netip.Prefix) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.watched {
		if slices.ContainsFunc(w, p.Overlaps) {
			return true
		}
	}
	return false
}

// The method watch records the prefixes whose routes affect the path to another node, for use by
// locators.overlaps. The argument "used" is the locator currently in use for that node. If n is nil, the
// node's prefixes are forgotten.
func (l *locators) watch(name string, n *model.Node, used netip.Prefix) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n == nil {
		delete(l.watched, name)
		return
	}
	w := []netip.Prefix{used, n.Locator, netip.PrefixFrom(n.NextHop, 128)}
	if len(n.Via) > 0 {
		w = append(w, netip.PrefixFrom(n.Via[0], 128))
	}
	for _, a := range n.UDPAddresses(0) {
		w = append(w, netip.PrefixFrom(a.Addr(), a.Addr().BitLen()))
	}
	l.watched[name] = w
}

// Admit removes unsafe locators from the change d, and returns the change to apply to the tables. A locator is
// unsafe if it contains an address that this node needs, such as its own or its router's. A node with an
// unsafe locator keeps its previous locator, or is left out.
//
// After the routes have changed, Admit checks all locators again. The result then also has the nodes whose
// locators have become safe or unsafe. So call Admit before each Apply, even with an empty change.
func (m *Manager) Admit(d model.Delta) model.Delta {
	l, current := &m.locators, m.tables.State().Nodes
	if len(d.Nodes) == 0 && !l.stale {
		return d
	}
	m.ups.dirty = true // a refusal changes the findings even if it leaves nothing of d
	asked := map[string]*model.Node{}
	if l.stale {
		for name, n := range current {
			asked[name] = &n
		}
	}
	for name, x := range l.refused {
		asked[name] = &x.node
	}
	maps.Copy(asked, d.Nodes)
	for name, n := range d.Nodes {
		// Start watching the routes to the changed node's locator before this node's addresses are read
		// below, so that no change in between is missed.
		l.watch(name, n, current[name].Locator)
		l.stale = l.stale || n != nil && n.Locator != current[name].Locator
	}
	if l.stale {
		l.stale = false
		var uses []routes.InUse
		if uses, l.readErr = m.config.Routes.Addresses(m.config.Owner.Protocol); l.readErr == nil {
			l.inUse = uses
		}
	}
	connections := sync.OnceValue(func() []routes.InUse {
		uses, err := m.config.Routes.Connections()
		// Continue without the list of TCP connections, because listing them needs inet_diag, which the
		// kernel may lack.
		if err != nil {
			m.log.Debug("locators are not compared with TCP connections", "error", err)
		}
		return uses
	})
	admitted := map[string]*model.Node{}
	for name, n := range asked {
		_, changed := d.Nodes[name]
		old, had := current[name]
		if n == nil {
			delete(l.refused, name)
		} else if !m.accept(n, connections) {
			n = l.keepLocator(*n, current, asked)
		}
		if changed || had != (n != nil) || had && n.Locator != old.Locator {
			admitted[name] = n
		}
	}
	d.Nodes = admitted
	return d
}

// accept reports whether this agent may use the locator of the node n. If not, it records why the locator is
// refused.
func (m *Manager) accept(n *model.Node, connections func() []routes.InUse) bool {
	l := &m.locators
	last := l.refused[n.Name]
	x := refusal{node: *n, fault: finding.Finding{Code: finding.LocatorRefused, Object: srv6Node(n.Name), Severity: finding.Problem}}
	isNew := n.Locator != m.tables.State().Nodes[n.Name].Locator
	covered := routes.Covered(l.inUse, n.Locator)
	if covered == "" && isNew {
		if x.connection = last.connection; x.connection == "" || last.node.Locator != n.Locator {
			x.connection = routes.Covered(connections(), n.Locator)
		}
		covered = x.connection
	}
	switch {
	case covered != "":
		x.fault = LocatorCovers(n, m.config.NodeName, covered)
	case n.Unusable:
		x.fault = settingRefused(n)
	case isNew && l.readErr != nil:
		x.fault.Cause = fmt.Sprintf("compare locator %s with the node's addresses: %v", n.Locator, l.readErr)
		x.fault.Remedy = "run picot doctor on the node to check the agent's rights and limits"
	default:
		delete(l.refused, n.Name)
		return true
	}
	l.refused[n.Name] = x
	return false
}

// LocatorCovers returns the finding for a locator that covers an address which the node self needs. covered is the
// result of [routes.Covered].
func LocatorCovers(n *model.Node, self, covered string) finding.Finding {
	return finding.Finding{
		Code: finding.LocatorRefused, Object: srv6Node(n.Name), Severity: finding.Problem,
		Cause:  fmt.Sprintf("locator %s is refused on node %s: it covers %s", n.Locator, self, covered),
		Remedy: "choose a prefix that nothing else uses",
	}
}

// keepLocator is called for a node n whose new locator is refused. It returns n with its previous locator, or
// nil if the previous locator is not usable either.
func (l *locators) keepLocator(n model.Node, current map[string]model.Node, asked map[string]*model.Node) *model.Node {
	old, had := current[n.Name]
	if !had || old.Locator == n.Locator || routes.Covered(l.inUse, old.Locator) != "" {
		return nil
	}
	for name, other := range asked {
		if name != n.Name && other != nil && other.Locator.Overlaps(old.Locator) && routes.Covered(l.inUse, other.Locator) == "" {
			return nil // the node cannot keep its previous locator, which now belongs to another node
		}
	}
	n.Locator, n.Unusable = old.Locator, false
	return &n
}

// ownRefusal returns the finding about this node's own locator, if the node has no usable one because of it.
func (m *Manager) ownRefusal() (_ finding.Finding, refused bool) {
	x, refused := m.locators.refused[m.config.NodeName]
	return x.fault, refused && m.tables.Self() == nil
}

// settingRefused returns the finding about an SRv6Node that the controller has not accepted.
func settingRefused(n *model.Node) finding.Finding {
	return finding.Finding{
		Code: finding.NodeSettingRefused, Object: srv6Node(n.Name), Severity: finding.Problem,
		Cause: n.Refusal, Remedy: "edit the Node's annotation, or the SRv6Node if you wrote it",
	}
}

// locatorFindings returns a finding for each locator that this agent refuses, and one if the controller has
// refused a setting of this node.
func (m *Manager) locatorFindings() (list finding.List) {
	self := m.tables.Self()
	for name, x := range m.locators.refused {
		x.fault.Severity = unreadyIf(name == m.config.NodeName && self == nil)
		list = append(list, x.fault)
	}
	if _, reported := m.locators.refused[m.config.NodeName]; self != nil && self.Refusal != "" && !reported {
		list = append(list, settingRefused(self))
	}
	return list
}
