// SPDX-License-Identifier: Apache-2.0

package native

import (
	"fmt"
	"maps"
	"sync"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/nodeaddrs"
)

// locators holds the state for refusing unsafe locators. A locator is unsafe if it contains an
// address that this node needs, such as its own or its router's. A refused locator never enters the desired
// state, so it is not used in routes, XDP programs or the checkpoint.
type locators struct {
	inUse   []nodeaddrs.InUse
	readErr error // the error of the last attempt to read the node's addresses
	refused map[string]refusal
	listed  bool // true once all objects have been listed
}

// refusal records an SRv6Node whose locator this agent refuses to use.
type refusal struct {
	node  model.Node
	fault finding.Finding
	// connection is set if the locator was refused because this node has a TCP connection to an
	// address inside it. It describes that connection.
	//
	// The locator stays refused after the connection has closed. Otherwise the agent could accept the locator
	// during a restart of the API server, and cut itself off from that server.
	connection string
}

// onListed forgets the refusals of the checkpoint's locators when the first list of objects replaces the checkpoint.
func (l *locators) onListed() {
	if !l.listed {
		clear(l.refused)
	}
	l.listed = true
}

// Admit removes unsafe locators from the change d, and returns the change to apply to the tables. A locator is
// unsafe if it contains an address that this node needs, such as its own or its router's. A node with an
// unsafe locator keeps its previous locator, or is left out.
//
// After the routes have changed, Admit checks all locators again. The result then also has the nodes whose
// locators have become safe or unsafe.
func (t *Transport) Admit(d model.Delta, routesChanged bool) model.Delta {
	l, current := &t.locators, t.tables.State().Nodes
	asked := map[string]*model.Node{}
	if routesChanged {
		for name, n := range current {
			asked[name] = &n
		}
	}
	for name, x := range l.refused {
		asked[name] = &x.node
	}
	maps.Copy(asked, d.Nodes)
	reread := routesChanged
	for name, n := range d.Nodes {
		reread = reread || (n != nil && n.Locator != current[name].Locator)
	}
	if reread {
		uses, err := t.config.Routes.Addresses(t.config.Owner.Protocol)
		l.readErr = err
		if err == nil {
			l.inUse = uses
		}
	}
	connections := sync.OnceValue(func() []nodeaddrs.InUse {
		uses, err := t.config.Routes.Connections()
		// Continue without the list of TCP connections, because listing them needs inet_diag, which the
		// kernel may lack.
		if err != nil {
			t.config.Log.Debug("locators are not compared with TCP connections", "error", err)
		}
		return uses
	})
	admitted := map[string]*model.Node{}
	for name, n := range asked {
		_, changed := d.Nodes[name]
		old, had := current[name]
		if n == nil {
			delete(l.refused, name)
		} else if !t.accept(n, connections) {
			n = l.keepLocator(*n, current, asked)
		}
		if changed || had != (n != nil) || (had && n.Locator != old.Locator) {
			admitted[name] = n
		}
	}
	d.Nodes = admitted
	return d
}

// accept reports whether this agent may use the locator of the node n. If not, it records why the locator is
// refused.
func (t *Transport) accept(n *model.Node, connections func() []nodeaddrs.InUse) bool {
	l := &t.locators
	last := l.refused[n.Name]
	x := refusal{node: *n, fault: finding.Finding{Code: finding.LocatorRefused, Object: n.Ref(), Severity: finding.Problem}}
	isNew := n.Locator != t.tables.State().Nodes[n.Name].Locator
	covered := nodeaddrs.Covered(l.inUse, n.Locator)
	if covered == "" && isNew {
		x.connection = last.connection
		if x.connection == "" || last.node.Locator != n.Locator {
			x.connection = nodeaddrs.Covered(connections(), n.Locator)
		}
		covered = x.connection
	}
	switch {
	case covered != "":
		x.fault = LocatorCovers(n, t.config.NodeName, covered)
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
// result of [nodeaddrs.Covered].
func LocatorCovers(n *model.Node, self, covered string) finding.Finding {
	return finding.Finding{
		Code: finding.LocatorRefused, Object: n.Ref(), Severity: finding.Problem,
		Cause:  fmt.Sprintf("locator %s is refused on node %s, because it covers %s", n.Locator, self, covered),
		Remedy: "choose a prefix that nothing else uses",
	}
}

// keepLocator is called for a node n whose new locator is refused. It returns n with its previous locator, or
// nil if the previous locator is not usable either.
func (l *locators) keepLocator(n model.Node, current map[string]model.Node, asked map[string]*model.Node) *model.Node {
	old, had := current[n.Name]
	if !had || old.Locator == n.Locator || nodeaddrs.Covered(l.inUse, old.Locator) != "" {
		return nil
	}
	for name, other := range asked {
		if name != n.Name && other != nil && other.Locator.Overlaps(old.Locator) && nodeaddrs.Covered(l.inUse, other.Locator) == "" {
			return nil // the node cannot keep its previous locator, which now belongs to another node
		}
	}
	n.Locator = old.Locator
	n.Unusable = false
	return &n
}

// Refusals returns a finding for each locator that this agent refuses.
func (t *Transport) Refusals() (list finding.List) {
	for _, x := range t.locators.refused {
		list = append(list, x.fault)
	}
	return list
}
