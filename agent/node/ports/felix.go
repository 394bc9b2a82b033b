// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"os"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// Calico's Felix tries to remove each XDP program of the node that is not its own. The kernel refuses that for picot's
// programs, so Felix tries again in every update of the node, for more than a second. Beside such a Felix all ports
// therefore use the driver af_packet.
//
// The FelixConfigurations decide, because they exist before Felix starts, also after a reboot. A tenant can write
// neither them nor the node's bpffs.
//
// Felix's setting is xdpEnabled, which is on by default. Unlike Felix's pin, the FelixConfigurations also show when it
// is turned off again. Test: TestFelixHasNoExtraWork.

// FelixPin is a map that Felix pins when it starts with its XDP on. It reveals a Felix whose settings the agent cannot
// read, as with Calico's etcd datastore. Felix never removes it, so it counts only without a FelixConfiguration.
const FelixPin = "/sys/fs/bpf/calico/calico_failsafe_ports_v1"

// findFelix checks whether Felix would try to remove picot's XDP programs, and records the result in the tables.
func (m *Manager) findFelix() {
	var found tables.Felix
	name, removes := m.tables.State().FelixXDP(m.config.NodeName)
	if removes {
		found.Sign = model.Ref{Kind: model.KindFelix, Name: name}
	}
	if name == "" {
		if _, err := os.Stat(xdp.LocalPath(m.config.FelixPin)); err == nil {
			found.Sign = finding.File(m.config.FelixPin)
		}
	}
	if found != m.tables.Felix() {
		m.tables.SetFelix(found)
		m.dirty = true
	}
}

// felixFindings returns a note if a port uses af_packet only because of Felix.
func (m *Manager) felixFindings() finding.List {
	felix := m.tables.Felix()
	if !felix.RemovesXDP() {
		return nil
	}
	s := m.tables.State()
	for _, a := range m.attached {
		e, isWorkload := s.Endpoints[a.key]
		if isWorkload && a.packet && !m.needsPacket(e, a.link) {
			return finding.List{{
				Code: finding.PortsAvoidXDP, Object: felix.Sign, Severity: finding.Note,
				Cause:  "pods get the driver af_packet, which is slower for small frames, because XDP programs would slow down Calico's Felix",
				Remedy: "to get af_xdp: " + felix.Remedy(),
			}}
		}
	}
	return nil
}
