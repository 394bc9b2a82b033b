// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"reflect"
	"time"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/agent/tables"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Path describes how packets reach another node. The caller must not change its slices.
type Path struct {
	tables.Path
	// Transport is the transport of the next hops, and Reason explains it.
	Transport model.Transport
	Reason    string
	// Changing is true while packets still travel by UDP although both nodes are set to native SRv6.
	Changing bool
	// AskOver holds the UDP next hop over which to send the question [srv6.AskTransport]. It is empty if the node
	// need not be asked, or cannot be.
	AskOver []table.NextHop
}

// Path returns the path to another node. It has no next hops if the node is unknown or unreachable.
func (m *Manager) Path(node string) Path { return m.nodes.paths[node] }

// TransportReasons returns, by node, the reason for the transport in use.
func (m *Manager) TransportReasons() map[string]string {
	all := map[string]string{}
	for name, p := range m.nodes.paths {
		all[name] = p.Reason
	}
	return all
}

// updatePath writes the path to a node to the tables, or deletes the node's state if it no longer exists. res
// holds the kernel's next hops to the node's locator. known is false while this node has no SRv6Node.
func (n *nodes) updatePath(now time.Time, name string, res routes.Result, known bool) {
	delete(n.faults, name)
	p := n.plans[name]
	if p == nil || !known {
		n.forget(name)
		return
	}
	node := n.tables.State().Nodes[name]
	path := Path{Transport: p.transport, Reason: p.reason}
	// The tables get the UDP address for both transports, because the workers answer a UDP packet by UDP.
	var fault finding.Finding
	path.Path, fault = n.udpHop(&node, p)
	if n.transport.asks(&node) {
		path.AskOver = path.NextHops
	}
	if len(path.NextHops) == 0 {
		delete(n.onUDP, name)
	} else if p.transport == model.UDP {
		n.onUDP[name] = time.Time{}
	}
	if p.transport == model.Native {
		hops, nativeFault := n.nativeHops(&node, p, res)
		if _, answered := n.transport.answers[name]; n.staysOnUDP(now, name, len(hops) > 0 && answered) {
			path.Transport, path.Reason, path.Changing = model.UDP, "the path is changing to native SRv6", true
		} else {
			path.NextHops, fault = hops, nativeFault
		}
	}
	if fault.Code != "" {
		n.faults[name] = fault
	}
	n.setPath(name, path)
}

// staysOnUDP reports whether packets to a native node must still travel by UDP, because they have done so until
// now and the native path is not ready yet.
func (n *nodes) staysOnUDP(now time.Time, name string, ready bool) bool {
	deadline, onUDP := n.onUDP[name]
	if !onUDP || ready || manager.Reached(now, deadline) {
		delete(n.onUDP, name)
		return false
	}
	n.onUDP[name] = manager.Earliest(deadline, now.Add(changeWithin))
	n.scheduleLookup(n.onUDP[name])
	return true
}

// setPath records the path to a node, and writes it to the tables if it differs from the current path.
func (n *nodes) setPath(name string, p Path) {
	n.paths[name] = p
	if !reflect.DeepEqual(n.tables.Path(name), p.Path) {
		n.log.Info("next hops to node changed", "node", name, "transport", p.Transport, "nextHops", len(p.NextHops))
		n.tables.SetPath(name, p.Path)
	}
}

func (n *nodes) forget(name string) {
	if _, had := n.paths[name]; had {
		n.tables.DeletePath(name)
	}
	delete(n.paths, name)
	delete(n.onUDP, name)
}

// unreachable returns the finding about a node that has no next hop.
func unreachable(node *model.Node, code finding.Code, cause, remedy string) finding.Finding {
	return finding.Finding{
		Code: code, Object: finding.Node(node.Name), Severity: finding.Problem,
		Cause: "it is unreachable: " + cause, Remedy: remedy,
	}
}
