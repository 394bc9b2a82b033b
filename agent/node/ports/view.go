// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"cmp"
	"errors"
	"iter"
	"slices"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xdp"
)

// Port describes the device of one of this node's endpoints, or an open external port.
type Port struct {
	Device   string
	Endpoint model.EndpointKey
	ID       table.PortID // the port's ID in the forwarding tables; 0 if the port has no sockets
	Network  table.NetworkID
	MAC      packet.MAC
	MTU      int // the MTU of the workload's interface
	Up       bool
	Error    string
}

// Attached returns the ports that are attached, or partly attached after a failure, in no particular order.
func (m *Manager) Attached() iter.Seq[Port] {
	return func(yield func(Port) bool) {
		for name, a := range m.attached {
			p := Port{
				Device: name, Endpoint: a.key, Network: a.entry.Network, MAC: a.entry.MAC, MTU: a.mtu,
				Up: !a.entry.Down, Error: m.errorOf(name).String(),
			}
			if a.sockets {
				p.ID = a.entry.ID
			}
			if !yield(p) {
				return
			}
		}
	}
}

// All returns the ports that are attached or wait for their device, by device name.
func (m *Manager) All() map[string]Port {
	all := make(map[string]Port, len(m.attached))
	for name, endpoint := range m.missing {
		all[name] = Port{Device: name, Endpoint: endpoint, Error: m.errorOf(name).String()}
	}
	for p := range m.Attached() {
		all[p.Device] = p
	}
	return all
}

// IsPort reports whether the named device is attached as a port.
func (m *Manager) IsPort(device string) bool { return m.attached[device] != nil }

// IsSharedCard reports whether the named device is an external port that the node uses too.
func (m *Manager) IsSharedCard(device string) bool { return m.External(device).Relay != 0 }

// LeadsToWorkload reports whether the named device is the port of an endpoint, for this agent or an earlier one.
func (m *Manager) LeadsToWorkload(name string) bool {
	_, closed := device.Members(m.links.All())[name]
	return closed || m.isWorkloadPort(name) || m.unadopted[name]
}

// IsOpen reports whether an attached port with open sockets has the given index.
func (m *Manager) IsOpen(index int) bool {
	for _, a := range m.attached {
		if a.entry.ID.Index() == index && a.sockets {
			return true
		}
	}
	return false
}

// State is the state of an endpoint's port.
type State struct {
	// Device is the name of the port's device. It is empty if the port is not attached, and the field Why
	// then gives the reason. If both are set, Why explains why all of the workload's frames are dropped.
	Device string
	Why    string
	// Open is true while the endpoint has a port that is not completely detached.
	Open bool
}

// States returns the port state of each endpoint of this node. It includes deleted endpoints whose ports
// are not detached yet.
func (m *Manager) States() map[model.EndpointKey]State {
	notes := map[model.EndpointKey]State{}
	for key, e := range m.tables.State().Endpoints {
		if e.Node != m.config.NodeName {
			continue
		}
		n := State{Why: "spec.interface is empty, because the CNI plugin has not set it yet"}
		if _, there := m.links.Lookup(e.Interface); there && m.attached[e.Interface] == nil && m.retry[e.Interface] == nil {
			// Report no state for an endpoint whose device exists but which the agent has not tried to attach
			// yet.
			continue
		}
		if e.Interface != "" {
			n.Why = "device " + e.Interface + " does not exist"
		}
		if last := m.retry[e.Interface]; last != nil {
			n.Why = m.errorOf(e.Interface).String()
			if last.key.Namespace != key.Namespace { // the error names that endpoint
				n.Why = "device " + e.Interface + " is still the port of a workload of another namespace"
			}
		}
		notes[key] = n
	}
	for device, x := range m.attached {
		if x.key.IsExternal() {
			continue
		}
		n := notes[x.key]
		n.Open = true
		if x.sockets && m.retry[device] == nil {
			n.Device, n.Why = device, ""
		}
		notes[x.key] = n
	}
	return notes
}

// Report adds a row for each port, and for each endpoint whose device is missing or refused.
func (m *Manager) Report(s *status.Status) {
	s.PortsUsed = m.used
	s.MaxPorts = m.config.MaxPorts
	s.Repairs += m.repairs
	sockets, _ := m.engine.Sockets()
	m.addRows(s, func(name string, a *port) status.Port { return m.row(name, a, sockets) })
}

// ReportNames adds a row for each port, like Report, but reads no counters.
func (m *Manager) ReportNames(s *status.Status) {
	m.addRows(s, func(name string, _ *port) status.Port { return status.Port{Device: name} })
}

func (m *Manager) addRows(s *status.Status, row func(name string, a *port) status.Port) {
	for name, a := range m.attached {
		s.Ports = append(s.Ports, row(name, a))
	}
	for name, endpoint := range m.missing {
		s.Ports = append(s.Ports, m.unattachedRow(name, endpoint))
	}
	for name, f := range m.retry {
		if errors.Is(f.Err(), device.ErrWorkload) && m.attached[name] == nil {
			s.Ports = append(s.Ports, m.unattachedRow(name, f.key))
		}
	}
	slices.SortFunc(s.Ports, func(x, y status.Port) int {
		return cmp.Or(cmp.Compare(x.Port, y.Port), cmp.Compare(x.Device, y.Device))
	})
}

func (m *Manager) unattachedRow(name string, endpoint model.EndpointKey) status.Port {
	row := status.Port{Device: name, Endpoint: endpoint.String()}
	row.SetError(m.errorOf(name))
	return row
}

// vethDrops returns the number of frames that a veth with native XDP has dropped on their way to the node. Only its other
// end counts them. The result is 0 for any other port.
func (m *Manager) vethDrops(a *port) uint64 {
	if a.program == nil || a.program.Mode() != xdp.Native || a.link.Type != "veth" {
		return 0
	}
	d, _ := m.kernel.Query(a.link.Index) // a device that is gone has no counter
	return d.PeerDrops
}

func (m *Manager) row(name string, a *port, sockets []fastpath.SocketInfo) status.Port {
	index := a.entry.ID.Index()
	st := status.Port{
		Port: index, Device: name, Endpoint: a.key.String(), Network: m.tables.State().Endpoints[a.key].Network,
		MAC: a.entry.MAC.String(), Up: a.link.Up, MTU: a.mtu, Worker: a.entry.Worker, Driver: a.driver(),
		IngressLimit: uint64(a.entry.Bandwidth.Ingress), EgressLimit: uint64(a.entry.Bandwidth.Egress),
	}
	if a.key.IsExternal() {
		st.Network = a.key.Name
	}
	if a.entry.ID != 0 {
		st.Traffic = manager.Traffic(m.engine.Counters(index))
		for _, k := range sockets {
			if k.Uplink < 0 && k.Port == index {
				st.Sockets = append(st.Sockets, manager.SocketStatus(k))
			}
		}
		manager.AddKernel(&st.Traffic, a.program, sockets, func(k fastpath.SocketInfo) bool { return k.Uplink < 0 && k.Port == index })
	}
	if a.program != nil {
		st.Mode = a.program.Mode().String()
	}
	if n := m.vethDrops(a); a.sockets && !a.needsUp && n > a.earlierDrops {
		st.Socket.VethDropped = n - a.earlierDrops
	}
	st.WantsAFPacket = m.tables.State().Networks[st.Network].AFPacket
	if st.Driver == status.DriverXDP {
		st.WhyNotWhole = a.whyNotWhole
	}
	st.SetError(m.errorOf(name))
	return st
}
