// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file collects the package's findings. A fault of this node hides the faults of the paths that follow from
// it. A broken path makes the agent unready only if it leaves the node without any other node, and if the
// death of the other node cannot be its cause.

func srv6Node(name string) model.Ref { return model.Ref{Kind: "SRv6Node", Name: name} }

func unreadyIf(cutOff bool) finding.Severity {
	if cutOff {
		return finding.Unready
	}
	return finding.Problem
}

// remoteNodes summarizes the other nodes in the published tables. It is recomputed only when the tables have
// a new list of nodes.
type remoteNodes struct {
	nodes          []table.NodeView // the list from which the other fields are computed
	alive, reached int              // the number of living nodes, and of those among them that have a next hop
	unknown        []string         // the nodes that FDB entries refer to but that have no SRv6Node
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
			r.reached += one(len(n.NextHops) > 0)
		}
	}
	r.everReached = r.everReached || r.reached > 0
}

// Findings implements [manager.Manager].
func (m *Manager) Findings() finding.List {
	if !m.applied {
		return m.locatorFindings()
	}
	m.remote.update(m.config.NodeName, m.tables.Last().Nodes)
	severity := unreadyIf(m.remote.alive > 0 && m.remote.reached == 0)
	return slices.Concat(m.locatorFindings(), m.missingNodes(), m.uplinkFindings(), m.udpFindings(severity),
		m.pathFindings(severity), m.mtuFindings())
}

// missingNodes returns a finding for each SRv6Node that this node needs and that does not exist.
func (m *Manager) missingNodes() (list finding.List) {
	add := func(f finding.Finding) {
		if _, refused := m.locators.refused[f.Object.Name]; !refused {
			list = append(list, f)
		}
	}
	// A single host that reads manifests and has no setting for the underlay needs no SRv6Node.
	alone := len(m.config.Uplinks) == 0 && len(m.ups.survey.peers.sample) == 0 && m.setting() == model.UDP && !m.config.Learns
	if m.tables.Self() == nil && !alone {
		add(OwnNodeMissing(m.config.NodeName, m.config.Learns))
	}
	for _, name := range m.remote.unknown {
		f := nodeMissing(name, "it does not exist, but FDB entries lead to that node", finding.Problem, m.config.Learns)
		f.Remedy += ". If the node is gone for good, delete its Pods and NetworkEndpoints instead"
		add(f)
	}
	return list
}

// OwnNodeMissing returns the finding for a node that has no SRv6Node of its own. inCluster is false with manifests.
func OwnNodeMissing(name string, inCluster bool) finding.Finding {
	return nodeMissing(name, "it does not exist, so this node has no locator", finding.Unready, inCluster)
}

func nodeMissing(name, cause string, severity finding.Severity, inCluster bool) finding.Finding {
	remedy := "create it with the node's locator and addresses"
	if inCluster {
		remedy = "check that picot-controller runs and that a Node has this name, or " + remedy
	}
	return finding.Finding{Code: finding.SRv6NodeMissing, Object: srv6Node(name), Severity: severity, Cause: cause, Remedy: remedy}
}

func (m *Manager) uplinkFindings() (list finding.List) {
	for _, x := range m.ups.all {
		if f, found := m.ups.fault(x, m.transport.native); found {
			list = append(list, f)
		}
	}
	if cause := m.ups.overrideProblem; cause != "" {
		list = append(list, finding.Finding{
			Code: finding.UplinkSettingIgnored, Object: srv6Node(m.config.NodeName), Severity: finding.Problem,
			Cause: cause, Remedy: "correct it, or the Node's annotation picot.dev/uplink",
		})
	}
	if m.ups.anyAttached() {
		remedy := "unless you trust all those hosts, set the transport to udp"
		if m.transport.setting() != model.Native {
			remedy = fmt.Sprintf("wait, because that ends %v after the change to udp", nativeLinger)
		}
		list = append(list, finding.Finding{
			Code: finding.NativeTrustsLink, Object: finding.Node(m.config.NodeName), Severity: finding.Note,
			Cause:  "it receives native SRv6, so it trusts its link: any host there can send frames into any Network",
			Remedy: remedy,
		})
	}
	return list
}

// udpFindings returns the faults of this node's end of the UDP transport. A closed port has the given severity.
func (m *Manager) udpFindings(closed finding.Severity) finding.List {
	list := m.udp.findings(closed)
	if f, found := m.wrongKey(); found {
		list = append(list, f)
	}
	// If the agent still publishes an earlier address, the new one is wrong even though UDP works.
	isLocal := func(a netip.AddrPort) bool { return m.ups.survey.isLocal(a.Addr()) }
	if f, found := m.foreignAddress(); found && slices.ContainsFunc(m.tables.Self().UDPAddresses(0), isLocal) {
		list = append(list, f)
	}
	return list
}

// wrongKey returns a finding if the other nodes know this node by another key than it has. With an API server, a
// node without spec.publicKey publishes its key itself.
func (m *Manager) wrongKey() (_ finding.Finding, found bool) {
	self := m.tables.Self()
	if self == nil || self.PublicKey == m.config.PublicKey || m.config.Learns && self.PublicKey.IsZero() || len(m.nodes.onUDP) == 0 {
		return finding.Finding{}, false
	}
	return WrongKey(self.Name, m.config.PublicKey), true
}

// WrongKey returns the finding for a node whose SRv6Node lacks its key. The key is zero if the node has none yet.
func WrongKey(node string, key model.PublicKey) finding.Finding {
	return finding.Finding{
		Code: finding.NodeKeyWrong, Object: finding.Node(node), Severity: finding.Problem,
		Cause:  "its SRv6Node does not have this node's public key, so no node accepts its UDP packets",
		Remedy: "set spec.publicKey to " + cmp.Or(key.String(), "the output of picot key"),
	}
}

// foreignAddress returns a finding if no device of this node has an address of its SRv6Node. That alone is no
// fault, because NAT may forward the address to this node.
func (m *Manager) foreignAddress() (_ finding.Finding, found bool) {
	self, s := m.tables.Self(), &m.ups.survey
	if self == nil || !m.udp.isOpen() || len(s.addresses) == 0 || !m.ups.working() || slices.ContainsFunc(self.Addresses, s.isLocal) {
		return finding.Finding{}, false
	}
	cause := "it has no spec.addresses, so other nodes cannot send UDP to this node"
	if len(self.Addresses) > 0 {
		cause = fmt.Sprintf("no device of this node has the address %s", self.Addresses[0])
	}
	return finding.Finding{
		Code: finding.AddressNotLocal, Object: srv6Node(self.Name), Severity: finding.Problem,
		Cause: cause, Remedy: "correct spec.addresses, or the Node's annotation picot.dev/address",
	}, true
}

// ExplainSilence is called when no node answers probes by a transport. It returns the fault of this node that
// explains this, if there is one. The caller reports that finding in place of one for each silent node.
func (m *Manager) ExplainSilence(t model.Transport) (_ finding.Finding, found bool) {
	for _, x := range m.ups.all {
		if f, found := m.ups.fault(x, m.transport.native); found && (t == model.Native || !m.ups.working()) {
			return f, true
		}
	}
	if t != model.UDP {
		return finding.Finding{}, false
	}
	if f, found := m.wrongKey(); found {
		return f, true
	}
	return m.foreignAddress()
}

// pathFindings returns the faults of picot's routes and of the paths to living nodes. A node without a next hop
// has the given severity.
func (m *Manager) pathFindings(noNextHop finding.Severity) (list finding.List) {
	if !m.ups.working() {
		return nil
	}
	if err := m.nodes.failed; err != nil {
		f := finding.Finding{
			Code: finding.RoutesFailed, Object: finding.Node(m.config.NodeName), Severity: finding.Unready,
			Cause: "routes: " + err.Error(), Remedy: "run picot doctor on the node to check picot's routing tables and the agent's rights",
		}
		if errors.Is(err, routes.ErrContested) {
			f.Code, f.Remedy = finding.RoutesContested, "find it with ip -6 monitor route rule, and stop or reconfigure it"
		}
		return finding.List{f}
	}
	for name, f := range m.nodes.faults {
		// In a cluster, a node without a key has an older agent, which is upgraded only after this one is ready.
		awaitsRollout := f.Code == finding.NodeKeyMissing && m.config.Learns
		// A node that is off answers no Neighbor Solicitation, and a routing protocol withdraws its route.
		mayBeOff := f.Code == finding.UnderlayNextHopSilent || f.Code == finding.NoRouteToNode && m.remote.everReached
		if len(m.nodes.paths[name].NextHops) == 0 && !awaitsRollout && !mayBeOff {
			f.Severity = noNextHop
		}
		if m.tables.Alive(name) {
			list = append(list, f)
		}
	}
	return list
}
