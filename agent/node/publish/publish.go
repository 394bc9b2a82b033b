// SPDX-License-Identifier: Apache-2.0

// Package publish passes the tables to the workers.
//
// The managers before it in the list write into the tables. The managers after it can rely on the workers using
// those tables, unless a worker hangs. Only the agent's event loop may call a [Manager].
package publish

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// Manager gives the workers a new snapshot whenever the tables have changed.
type Manager struct {
	config manager.Config
	tables *tables.Tables
	engine *fastpath.Engine

	published uint64 // the version of the snapshot of the forwarding tables that the workers use
	// changed is the time of the oldest change of the desired state that has not reached the workers' tables
	// yet. It is zero if there is no such change.
	changed time.Time
	// hungSince is the time since which a worker has failed to switch to the newest snapshot of the tables.
	// It is zero if all workers have switched.
	hungSince time.Time
	hungErr   error // names the worker that has failed to switch
	// again is true if the next Apply must publish a snapshot even if the tables are unchanged.
	again bool
	// updated is true if an event has arrived since the last call of Config.Published.
	updated bool
}

// New returns a manager that has published nothing yet.
func New(c manager.Config, t *tables.Tables) *Manager { return &Manager{config: c, tables: t} }

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if u.DataPath != nil {
		m.engine = u.DataPath.Engine
	}
	if u.Desired.Len() > 0 && m.changed.IsZero() {
		m.changed = u.Now
	}
	m.updated = m.updated || !u.Probe
}

// First returns the first snapshot of the tables, before the workers have started. The next Apply publishes
// another snapshot. This is needed because a takeover may have left unused table indexes, and only publishing a
// snapshot frees them.
func (m *Manager) First() *table.Snapshot {
	m.again = true
	return m.tables.Compile()
}

// Apply gives the workers a new snapshot if the tables have changed, and waits until they all use it.
func (m *Manager) Apply(now time.Time) (r manager.Result) {
	if m.tables.Dirty() || m.again {
		m.again = false
		m.engine.Publish(m.tables.Compile())
	}
	if version := m.tables.Last().Version; version != m.published {
		r = m.await(now, version)
	}
	if r.Changed || m.updated {
		m.updated = false
		m.config.Published()
	}
	return r
}

// await waits until no worker uses a snapshot older than version, because only then may table indexes be reused.
// After one second it stops waiting, and schedules another attempt.
//
// It is a fatal error if a worker keeps the previous snapshot for the time [manager.CloseWithin]. That worker
// could still forward frames that must now be dropped.
func (m *Manager) await(now time.Time, version uint64) manager.Result {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	m.hungErr = m.engine.Quiesce(ctx, version)
	if m.hungErr != nil {
		r := manager.Result{Next: now.Add(time.Second), Changed: true}
		m.hungSince = cmp.Or(m.hungSince, now)
		if since := now.Sub(m.hungSince); since >= manager.CloseWithin {
			r.Fatal = fmt.Errorf("%w: a worker hangs for %v: %w", manager.ErrNotClosed, since, m.hungErr)
		}
		return r
	}
	m.hungSince = time.Time{}
	m.tables.Release(version)
	m.published = version
	if !m.changed.IsZero() {
		m.config.ChangeTook(time.Since(m.changed).Seconds())
		m.changed = time.Time{}
	}
	if m.config.Learns {
		m.engine.RetryUnanswered()
	}
	return manager.Result{Changed: true}
}

// Findings returns the objects that are missing from the tables, and a worker that does not use the newest ones.
func (m *Manager) Findings() finding.List {
	list := m.tables.Findings()
	if m.hungErr != nil {
		list = append(list, finding.Finding{
			Code: finding.WorkerStuck, Object: finding.Node(m.config.NodeName), Severity: finding.Unready,
			Cause:  "a worker still uses an old snapshot of the tables: " + m.hungErr.Error(),
			Remedy: "free the workers' CPUs from other load, or restart the agent",
		})
	}
	return list
}

// Report adds the size of the tables and the state of the workers.
func (m *Manager) Report(s *status.Status) {
	state := m.tables.State()
	s.Snapshot = m.published
	s.FDBSize = len(state.FDB)
	s.Neighbors = len(state.Neighbors)
	for _, name := range slices.Sorted(maps.Keys(state.Networks)) {
		n := state.Networks[name]
		row := status.Network{Name: name, ID: uint32(n.ID)}
		for _, p := range n.Prefixes {
			row.Prefixes = append(row.Prefixes, p.String())
		}
		s.Networks = append(s.Networks, row)
	}
	perWorker := m.engine.SocketsPerWorker()
	handoffs := m.engine.Handoffs()
	loads := m.engine.Loads()
	for i, n := range m.engine.Beats() {
		s.Workers = append(s.Workers, status.Worker{
			Worker: i, Rounds: n, Sockets: perWorker[i], Handoffs: handoffs[i],
			Frames: loads[i].Frames, BusySeconds: loads[i].Busy.Seconds(), BusyShare: loads[i].Share,
		})
	}
	c := m.engine.Frames()
	s.Frames = status.Frames{Total: c.Total(), Free: c.Free, Fill: c.Fill, Batch: c.Batch, TX: c.TX, Handoff: c.Handoff}
}
