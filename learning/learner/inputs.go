// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"cmp"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/learning"
)

// OnDesired passes a change of the networks, endpoints or nodes to the learner. The set "listed" holds the
// networks whose bindings have been fully loaded from the API server. Those bindings must already have been
// added to the [Feed]. The flag "open" is true once the networks, endpoints and nodes have been fully loaded
// too.
func (l *Learner) OnDesired(d model.Delta, listed map[string]bool, open bool) {
	l.inbox.addDesired(d, listed, open)
	poke(l.wake)
}

// NodeDown tells the Learner that another node is down or has recovered. While a node is down, this node may
// take over its learned bindings without delay.
func (l *Learner) NodeDown(node string, down bool) {
	l.post(func() { l.core.NodeAlive(node, !down, l.now) })
}

func (l *Learner) setDesired(n *desiredUpdate) {
	for name, namespace := range n.delta.Namespaces {
		l.core.SetNamespace(name, namespace)
	}
	changed := map[string]bool{}
	for name, n := range n.delta.Networks {
		changed[name] = true
		if n == nil {
			delete(l.networks, name)
			continue
		}
		l.networks[name] = *n
	}
	l.setNetworks(changed, n.listed)
	for key, e := range n.delta.Endpoints {
		l.setEndpoint(key, e)
	}
	for name, n := range n.delta.Nodes {
		l.core.SetNode(name, n, l.now)
		if n == nil {
			delete(l.nodes, name)
		} else {
			l.nodes[name] = true
		}
	}
	if len(n.delta.Nodes) > 0 {
		l.core.SetNodes(len(l.nodes))
	}
	l.replay()
	l.gate.source = l.gate.source || n.open
	l.setGate()
}

// setNetworks passes a network to the learning.Core only after its bindings have been loaded from the API
// server. Otherwise the Core would try to create bindings that other nodes already own.
func (l *Learner) setNetworks(changed, listed map[string]bool) {
	for name := range l.hosted {
		if _, known := l.networks[name]; !known || !listed[name] {
			delete(l.hosted, name)
			l.core.NetworkGone(name, l.now)
		}
	}
	for name := range listed {
		n, known := l.networks[name]
		if known && (changed[name] || !l.hosted[name]) {
			l.hosted[name] = true
			l.core.SetNetwork(n, l.now)
		}
	}
}

func (l *Learner) setEndpoint(key model.EndpointKey, e *model.Endpoint) {
	if e == nil || e.Node != l.opts.Node {
		if _, ok := l.endpoints[key]; ok {
			delete(l.endpoints, key)
			l.core.EndpointGone(key, l.now)
		}
		return
	}
	l.endpoints[key] = *e
	l.core.SetEndpoint(*e, l.now)
}

// onPorts passes the node's current ports to the learner's goroutine. The argument all is true once the agent
// knows that no port is missing.
func (l *Learner) onPorts(ports map[table.PortID]learning.Port, all bool) {
	l.inbox.setPorts(ports, all)
	poke(l.wake)
}

func (l *Learner) setPorts(n *portUpdate) {
	for id, p := range n.ports {
		if had, ok := l.ports[id]; !ok || had != p {
			l.ports[id] = p
			l.core.SetPort(p, l.now)
		}
	}
	// Remove ports after adding new ones, so that an endpoint whose port was recreated keeps its learned
	// bindings.
	for id := range l.ports {
		if _, ok := n.ports[id]; !ok {
			delete(l.ports, id)
			delete(l.limited, id)
			l.core.PortGone(id, l.now)
		}
	}
	l.replay()
	l.gate.ports = l.gate.ports || n.all
	l.setGate()
}

// onLimited passes the learner, for each port, the number of frames that exceeded the observation limit.
func (l *Learner) onLimited(counts map[table.PortID]uint64) {
	l.post(func() {
		for id, n := range counts {
			p, ok := l.ports[id]
			if !ok || n <= l.limited[id] {
				continue
			}
			l.limited[id] = n
			l.core.ObservationsDropped(id, l.rate(p), l.now)
		}
	})
}

// rate returns the maximum number of observations per second for a port.
func (l *Learner) rate(p learning.Port) int {
	return cmp.Or(l.networks[l.endpoints[p.Endpoint].Network].Learning.ObservationsPerSecond, l.opts.Config.Observations)
}
