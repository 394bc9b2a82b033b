// SPDX-License-Identifier: Apache-2.0

// Package drops counts the frames that each port and uplink has forwarded and dropped in the last minute, and
// reports the workloads that lose all their frames, or receive too slowly. It also records Events about a workload's
// dropped flows.
//
// Only the agent's event loop may call a [Manager].
package drops

import (
	"slices"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// Manager samples the frame counters of all ports and uplinks.
type Manager struct {
	tables *tables.Tables
	ports  *ports.Manager
	engine *fastpath.Engine
	recent recentDrops
	// suspects holds the ports whose frames were refused lately.
	suspects map[table.PortID]*suspect
	slow     map[model.EndpointKey]bool // the workloads that have lately lost frames by receiving slowly
	record   func(manager.TrafficEvent)
	limits   eventLimits
	causes   recentCauses
	lans     noisyLANs
}

// New returns a manager that has no sample yet.
func New(c manager.Config, t *tables.Tables, p *ports.Manager) *Manager {
	return &Manager{tables: t, ports: p, suspects: map[table.PortID]*suspect{}, record: c.RecordTraffic, limits: newEventLimits(), causes: recentCauses{}}
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if u.DataPath != nil {
		m.engine = u.DataPath.Engine
	}
}

// Apply takes a sample if one is due.
func (m *Manager) Apply(now time.Time) manager.Result {
	changed := false
	if !now.Before(m.recent.next) {
		changed = m.checkRefusals(now)
		m.limits.expire(now)
		m.readDropped(now)
		m.recent.read(now, m.dropCounters)
		changed = m.checkSlow() || changed
		changed = m.lans.expire(now) || changed
	}
	return manager.Result{Next: m.recent.next, Changed: changed}
}

// Report adds the counts of the last minutes, and the remedies of the ports in s.
func (m *Manager) Report(s *status.Status) {
	m.ReportCounts(s)
	s.History = slices.Clone(m.recent.history)
	m.readDropped(time.Now()) // so that each drop in the counters has its remedy
	m.causes.report(m.tables.Last(), s.Ports)
}

// ReportCounts adds only the counts of the last minute.
func (m *Manager) ReportCounts(s *status.Status) { s.LastMinute, s.DroppedLastMinute = m.LastMinute() }

// endpointOf returns the endpoint of a port, or the zero value if the port is gone.
func (m *Manager) endpointOf(id table.PortID) model.EndpointKey {
	for p := range m.ports.Attached() {
		if p.ID == id {
			return p.Endpoint
		}
	}
	return model.EndpointKey{}
}
