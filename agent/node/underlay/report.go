// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"maps"
	"slices"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// Report implements [manager.Manager]. It adds the uplinks, and a row for each other node.
func (m *Manager) Report(s *status.Status) {
	if self := m.tables.Self(); self != nil {
		s.Locator = self.Locator.String()
	}
	for _, d := range m.uplinks.All() {
		if d.Name == "" {
			continue // no device has been found for this uplink
		}
		l, _ := m.uplinks.Link(d)
		traffic := manager.Traffic(m.engine.UplinkCounters(d.Number))
		s.Uplinks = append(s.Uplinks, status.Uplink{Device: d.Name, Up: l.Up, MTU: l.MTU, Traffic: traffic})
	}
	m.transport.Report(s)
	m.ReportNodes(s)
}

// ReportNodes adds only the transport and the rows of the other nodes.
func (m *Manager) ReportNodes(s *status.Status) {
	s.Transport = string(m.config.Transport)
	for _, name := range slices.Sorted(maps.Keys(m.tables.State().Nodes)) {
		if name != m.config.NodeName {
			s.Nodes = append(s.Nodes, m.nodeStatus(name))
		}
	}
}

func (m *Manager) nodeStatus(name string) status.Node {
	node := m.tables.State().Nodes[name]
	row := status.Node{Node: name, Locator: node.Locator.String(), Alive: m.tables.Alive(name), NextHops: []string{}, Via: node.Via}
	path := m.Path(name)
	if len(path.NextHops) == 0 {
		row.SetError(finding.Detail{Cause: "this node cannot send to it", Remedy: "see picot show status"})
		if f, found := m.faults[name]; found {
			row.SetError(f.Detail())
		}
		return row
	}
	if !path.UDP.IsValid() {
		row.MTU = limitOf(path.NextHops, 0).maxPacket()
	}
	for _, h := range path.NextHops {
		row.NextHops = append(row.NextHops, m.transport.DescribeHop(path, h))
	}
	return row
}
