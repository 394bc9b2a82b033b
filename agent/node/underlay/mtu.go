// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"slices"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/mtu"
)

// narrowest returns the narrowest limit among this node's paths and the MTUs that all nodes have published. The
// latter make every agent and the controller advise the same MTU.
func (m *Manager) narrowest() mtu.Limit {
	all := m.tables.State().Nodes
	limit := mtu.Published(func(yield func(*model.Node) bool) {
		var node model.Node
		for _, node = range all {
			if !yield(&node) {
				return
			}
		}
	})
	for name, node := range all {
		if !node.Dead {
			l := m.Path(name).Limit()
			l.Where = "the path to node " + name
			limit = limit.Narrower(l)
		}
	}
	return limit
}

// localNetworks returns the networks that have a port on this node, with the MTUs of their ports.
func (m *Manager) localNetworks() map[*model.Network][]mtu.Workload {
	all, s := map[*model.Network][]mtu.Workload{}, m.tables.Last()
	for p := range m.ports.Attached() {
		if i, ok := s.NetworkByID(p.Network); ok {
			n := &s.Networks[i].Network
			all[n] = append(all[n], mtu.Workload{Endpoint: p.Endpoint, MTU: p.MTU})
		}
	}
	return all
}

// mtuFindings applies the MTU rule to each network that has a port on this node.
func (m *Manager) mtuFindings() (list finding.List) {
	for n, workloads := range m.localNetworks() {
		// The MTU of an external port is that of a device of the node, and says nothing about the outside hosts.
		workloads = slices.DeleteFunc(workloads, func(w mtu.Workload) bool { return w.Endpoint.IsExternal() })
		if f, found := m.limit.Check(n, workloads...); found {
			list = append(list, f)
		}
	}
	return list
}

// PacketSizes holds lengths of IP packets in bytes. All are 0 if this node has no ports.
type PacketSizes struct {
	Largest int // the largest MTU of a port
	// Needed is the longest packet that the paths should carry. Sizes that are already reported as too large do not
	// count.
	Needed  int
	Minimum int // the smallest MTU that the ports' networks may have
}

// PacketSizes returns the sizes of the packets of this node's ports.
func (m *Manager) PacketSizes() (s PacketSizes) {
	for n, workloads := range m.localNetworks() {
		s.Minimum = max(s.Minimum, n.MinMTU())
		for _, w := range workloads {
			s.Largest = max(s.Largest, w.MTU)
			s.Needed = max(s.Needed, min(w.MTU, cmp.Or(n.MTU, w.MTU)))
		}
	}
	if !m.limit.Fits(s.Needed) {
		s.Needed = max(0, m.limit.MaxPacket())
	}
	return s
}
