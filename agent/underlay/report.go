// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"maps"
	"slices"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// Report implements [manager.Manager]. It adds the uplinks, and a row for each other node.
func (m *Manager) Report(s *status.Status) {
	if self := m.tables.Self(); self != nil {
		s.Locator = self.Locator.String()
	}
	s.Repairs += m.repairs
	sockets, _ := m.engine.Sockets() // the status omits sockets that cannot be read
	m.uplinkStatus(s, sockets)
	s.UDP = m.udpStatus()
	m.ReportNodes(s)
}

// ReportNodes adds only the rows of the other nodes.
func (m *Manager) ReportNodes(s *status.Status) {
	for _, name := range slices.Sorted(maps.Keys(m.tables.State().Nodes)) {
		if name != m.config.NodeName {
			s.Nodes = append(s.Nodes, m.nodeStatus(name))
		}
	}
}

func (m *Manager) uplinkStatus(s *status.Status, sockets []fastpath.SocketInfo) {
	for _, u := range m.ups.all {
		if u.name == "" {
			continue // no device has been found for this uplink
		}
		l := m.links.Get(u.name)
		st := status.Uplink{Device: u.name, Idle: u.idle, Up: l.Up, MTU: l.MTU, Traffic: manager.Traffic(m.engine.UplinkCounters(u.number))}
		manager.AddKernel(&st.Traffic, u.program, sockets, func(k fastpath.SocketInfo) bool { return k.Uplink == u.number })
		for _, k := range sockets {
			if k.Uplink == u.number {
				st.Queues++
				st.Sockets = append(st.Sockets, manager.SocketStatus(k))
			}
		}
		if u.program != nil {
			st.Mode = u.program.Mode().String()
		}
		if u.backoff.Err() != nil {
			st.Error = m.ups.attachFault(u, u.backoff.Err()).Cause
		}
		s.Uplinks = append(s.Uplinks, st)
	}
}

// udpStatus returns the state and the counters of the UDP transport, or nil if this node does not use it.
func (m *Manager) udpStatus() *status.Uplink {
	u := m.udp
	open := u.sockets.UDPSockets()
	if len(open) == 0 && u.backoff.Err() == nil {
		return nil
	}
	st := &status.Uplink{Device: UDPUplinkName, Up: u.ipv4, Traffic: manager.Traffic(m.engine.UplinkCounters(m.engine.UDPUplink()))}
	if err := cmp.Or(u.backoff.Err(), u.guards.Err()); err != nil {
		st.Error = err.Error()
	}
	for _, s := range open {
		dropped, _ := s.Drops() // the status omits a counter that cannot be read
		st.Socket.RingFull += dropped
		st.Queues = len(s.Receive)
	}
	return st
}

func (m *Manager) nodeStatus(name string) status.Node {
	path := m.Path(name)
	st := status.Node{
		Node: name, Locator: m.tables.State().Nodes[name].Locator.String(), Alive: m.tables.Alive(name),
		NextHops: []string{}, Via: m.tables.State().Nodes[name].Via,
	}
	if len(path.NextHops) == 0 {
		st.Error = "this node cannot send to it: see picot show status"
		if f, found := m.nodes.faults[name]; found {
			st.Error = f.String()
		}
		return st
	}
	st.MTU = path.Limit().MaxPacket()
	st.Transport, st.TransportReason = string(path.Transport), path.Reason
	for _, h := range path.NextHops {
		hop := "udp " + path.UDP.String()
		if _, dst := h.Encap.MACs(); path.Transport == model.Native {
			hop = m.ups.all[h.Uplink].name + " " + dst.String()
		}
		st.NextHops = append(st.NextHops, hop)
	}
	return st
}
