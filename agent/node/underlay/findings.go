// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"fmt"
	"slices"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file collects the package's findings. A fault of this node hides the faults of the paths that follow from
// it. A broken path makes the agent unready only if it leaves the node without any other node, and if the
// death of the other node cannot be its cause.

// changeTransport tells the operator how to change the transport of a cluster.
const changeTransport = "set the same transport on all nodes, delete the agents' pods on control plane nodes one at a time " +
	"because a NIC may reset, and then, on the other nodes, delete all agents' pods at once " +
	"(without Kubernetes: stop all agents, then start them); traffic between nodes pauses meanwhile"

// remoteNodes summarizes the other nodes in the published tables. It is recomputed only when the tables have
// a new list of nodes.
type remoteNodes struct {
	nodes          []table.NodeView // the list from which the other fields are computed
	alive, reached int              // the number of living nodes, and of those among them that have a next hop
	unknown        []string         // the nodes that FDB entries refer to but that have no SRv6Node
	limit          limit            // the limit of the narrowest native path to a living node
	everReached    bool             // true if any node has had a next hop
}

func (r *remoteNodes) update(self string, nodes []table.NodeView) {
	if len(r.nodes) == len(nodes) && (len(nodes) == 0 || &r.nodes[0] == &nodes[0]) {
		return
	}
	*r = remoteNodes{nodes: nodes, everReached: r.everReached}
	for i := range nodes {
		switch n := &nodes[i]; {
		case n.Name == "" || n.Name == self:
		case !n.Known:
			r.unknown = append(r.unknown, n.Name)
		case n.Alive:
			r.alive++
			if len(n.NextHops) > 0 {
				r.reached++
			}
			if !n.UDP.IsValid() {
				r.limit = r.limit.narrower(limitOf(n.NextHops, n.PathMTU))
			}
		}
	}
	r.everReached = r.everReached || r.reached > 0
}

// Findings implements [manager.Manager].
func (m *Manager) Findings() finding.List {
	refusals := m.refusals()
	if !m.applied {
		return refusals
	}
	m.remote.update(m.config.NodeName, m.tables.Last().Nodes)
	cutOff := finding.UnreadyIf(m.remote.alive > 0 && m.remote.reached == 0)
	list := slices.Concat(refusals, m.missingNodes(refusals), m.uplinks.Findings(), m.transport.Findings(cutOff),
		m.pathFindings(cutOff), m.mtuFindings())
	if err := m.removeBackoff.Err(); err != nil {
		list = append(list, finding.Finding{
			Code: finding.OldTransportRemains, Object: finding.Node(m.config.NodeName), Severity: finding.Problem,
			Cause: err.Error(), Remedy: "run picot doctor on the node to check the agent's rights and limits",
		})
	}
	return list
}

// missingNodes returns a finding for each SRv6Node that this node needs, and that neither exists nor is refused.
func (m *Manager) missingNodes(refusals finding.List) (list finding.List) {
	add := func(f finding.Finding) {
		if len(refusals.About(f.Object)) == 0 {
			list = append(list, f)
		}
	}
	// A single host that reads manifests and has no setting for the underlay needs no SRv6Node.
	defaults := len(m.config.Uplinks) == 0 && m.config.Transport == model.DefaultTransport
	alone := defaults && !m.uplinks.HasPeers() && !m.config.Learns
	if m.tables.Self() == nil && !alone {
		add(OwnNodeMissing(m.config.NodeName, m.config.Learns))
	}
	for _, name := range m.remote.unknown {
		add(otherNodeMissing(name, m.config.Learns))
	}
	return list
}

const createNode = "create it with the node's locator and addresses"

// OwnNodeMissing returns the finding for a node that has no SRv6Node of its own. inCluster is false with manifests.
func OwnNodeMissing(name string, inCluster bool) finding.Finding {
	remedy := createNode
	if inCluster {
		remedy = "check that picot-controller runs and that a Node has this name. If you write the SRv6Nodes yourself, " + createNode
	}
	return nodeMissing(name, "it does not exist, so this node has no locator", remedy, finding.Unready)
}

// otherNodeMissing returns the finding for another node without an SRv6Node. In a cluster, its Node was normally
// deleted, and an SRv6Node written by hand would make the nodes trust that machine again.
func otherNodeMissing(name string, inCluster bool) finding.Finding {
	remedy := createNode + ". If the node is gone for good, delete its NetworkEndpoints instead"
	if inCluster {
		remedy = "if its Node was deleted, delete its Pods and NetworkEndpoints. Otherwise check that picot-controller runs, " +
			"or, if you write the SRv6Nodes yourself, " + createNode
	}
	return nodeMissing(name, "it does not exist, but FDB entries lead to that node", remedy, finding.Problem)
}

func nodeMissing(name, cause, remedy string, severity finding.Severity) finding.Finding {
	missing := model.Node{Name: name}
	return finding.Finding{Code: finding.SRv6NodeMissing, Object: missing.Ref(), Severity: severity, Cause: cause, Remedy: remedy}
}

// transportDiffers returns the finding about a node that has published the other transport.
func (m *Manager) transportDiffers(n *model.Node) finding.Finding {
	cause := fmt.Sprintf("its transport is %s, and that of node %s is %s", n.Transport(), m.config.NodeName, m.config.Transport)
	return finding.Unreachable(n.Name, finding.TransportDiffers, cause, changeTransport)
}

// ExplainSilence is called when no node answers probes. It returns the fault of this node that explains this, if
// there is one. The caller reports that finding in place of one for each silent node.
func (m *Manager) ExplainSilence() (_ finding.Finding, found bool) {
	return m.transport.ExplainSilence()
}

// pathFindings returns the faults of the paths to living nodes. A node without a next hop has the given severity.
func (m *Manager) pathFindings(noNextHop finding.Severity) (list finding.List) {
	if !m.transport.Works() {
		return nil
	}
	for name, f := range m.faults {
		// A node that is off answers no Neighbor Solicitation, and a routing protocol withdraws its route.
		noRoute := f.Code == finding.NoRouteToNode || f.Code == finding.NoRouteToLocator
		mayBeOff := f.Code == finding.UnderlayNextHopSilent || (noRoute && m.remote.everReached)
		if len(m.Path(name).NextHops) == 0 && !mayBeOff {
			f.Severity = noNextHop
		}
		if m.tables.Alive(name) {
			list = append(list, f)
		}
	}
	if differing := list.WithCode(finding.TransportDiffers); len(differing) > 1 && len(differing) == m.remote.alive {
		f := differing[0]
		f.Object = finding.Node(m.config.NodeName)
		f.Cause = fmt.Sprintf("it reaches no node, because its transport is %s, and all other nodes have another", m.config.Transport)
		return finding.List{f}
	}
	return list
}
