// SPDX-License-Identifier: Apache-2.0

// Package groups finds out which multicast groups the ports of this node have joined. It is their IGMP and MLD
// querier.
//
//	report ─► worker ─► Manager ─► k8s/bindings ─► FDBEntry ─► watch ─► the tables of every node
//
// The FDBEntry is the only lasting state, and the only source of the tables. A new agent and the target of a
// migration begin with the groups in it, and query the port at once. With manifests no agent can write it, so
// only spec.groups makes a member, and any other join is a finding.
//
// In a Network with an external port, the answers also tell a snooping switch where the groups are. So such a Network
// gets MLD queries even without spec.multicast.
//
// Only the agent's event loop may call a [Manager].
package groups

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
)

// dataPath is the part of fastpath.Engine that a Manager uses.
type dataPath interface {
	GroupReports() *outbox.Reader[walk.GroupReport]
	Reply(port table.PortID, frame []byte) error
}

// Manager keeps the memberships of the ports whose Network has spec.multicast.
type Manager struct {
	config manager.Config
	tables *tables.Tables
	path   dataPath

	networks map[string]bool // the Networks whose ports get queries; true for those with spec.multicast
	ports    map[table.PortID]*port
	// dormant holds, for each port that waits for a migration, the groups that its VM had last. The FDBEntry loses
	// them if the VM's other endpoint is deleted first.
	dormant map[table.PortID]model.Groups
	synced  *table.Snapshot // the tables that "ports" reflects
	next    time.Time       // no port has work before this time; zero without ports
	changed bool            // true if the findings may have changed
}

// New returns a manager that knows no port yet.
func New(c manager.Config, t *tables.Tables) *Manager {
	return &Manager{config: c, tables: t, networks: map[string]bool{}, ports: map[table.PortID]*port{}}
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if u.DataPath != nil {
		m.path = u.DataPath.Engine
	}
	for name, n := range u.Desired.Networks {
		delete(m.networks, name)
		if n != nil && (n.Multicast.Enabled || n.External.Enabled()) {
			m.networks[name] = n.Multicast.Enabled
		}
	}
	// After a bond's failover, the switch must learn the groups on another link.
	if slices.ContainsFunc(u.Links, func(e linkmon.Event) bool { return e.Link.ActiveMember != e.Old.ActiveMember }) {
		for _, p := range m.ports {
			if p.outside != 0 {
				p.askSoon(u.Now)
				m.schedule(u.Now, p)
			}
		}
	}
}

// ReadReports records the reports that the workers have read. It returns true if Apply must now be called earlier
// than it has asked for.
func (m *Manager) ReadReports(now time.Time) bool {
	before := m.next
	m.path.GroupReports().Drain(outbox.All, func(r walk.GroupReport) {
		if p := m.ports[r.Port]; p != nil {
			if p.note(now, r) {
				m.changed, m.next = true, now
			}
			m.schedule(now, p)
		}
	})
	return m.next.Before(before)
}

// Apply follows the tables, sends the queries that are due, and passes changed groups on.
func (m *Manager) Apply(now time.Time) manager.Result {
	if last := m.tables.Last(); last != m.synced && len(m.networks)+len(m.ports) > 0 {
		m.synced = last
		m.sync(now)
	}
	if !m.next.IsZero() && !now.Before(m.next) {
		m.ReadReports(now) // a waiting report may keep a membership from expiring
		m.next = time.Time{}
		for id, p := range m.ports {
			if !now.Before(p.due) {
				m.work(now, id, p)
				p.schedule(now)
			}
			m.next = manager.Earliest(m.next, p.due)
		}
	}
	r := manager.Result{Next: m.next, Changed: m.changed}
	m.changed = false
	return r
}

func (m *Manager) schedule(now time.Time, p *port) {
	p.schedule(now)
	m.next = manager.Earliest(m.next, p.due)
}

func (m *Manager) work(now time.Time, id table.PortID, p *port) {
	if !now.Before(p.nextQuery) {
		n := m.tables.State().Networks[p.entry.Network]
		for _, frame := range p.queries(now, n.ServerMAC()) {
			_ = m.path.Reply(id, frame) // queries are repeated
		}
	}
	if !p.refusedUntil.IsZero() && !now.Before(p.refusedUntil) {
		p.refusedUntil = time.Time{}
		m.changed = true
	}
	p.expire(now)
	if p.takeWrite(now) && p.multicast {
		p.stored = model.NewGroups(p.all())
		m.store(p.entry, p.segment, p.stored)
	}
}

func (m *Manager) store(entry model.Key, segment uint32, g model.Groups) {
	if m.config.StoreGroups == nil {
		m.changed = true
		return
	}
	m.config.StoreGroups(entry, segment, g)
}

// sync keeps a state for each port that has an FDBEntry in one of m.networks. A dormant port has none.
func (m *Manager) sync(now time.Time) {
	old := m.ports
	inherited := m.dormant
	m.dormant = map[table.PortID]model.Groups{}
	m.ports = make(map[table.PortID]*port, len(old))
	for key, t := range m.tables.Ports() {
		e, ok := m.tables.State().Endpoints[key]
		multicast, queried := m.networks[e.Network]
		if !ok || t.External || !queried {
			continue
		}
		p := old[t.ID]
		if p == nil || p.segment != e.Segment || p.multicast != multicast {
			p = &port{endpoint: key, segment: e.Segment, listed: e.Groups, writes: rate.NewLimiter(rate.Every(writeEvery), writeBurst)}
			p.multicast = multicast
		}
		entry, ok := m.entryOf(&e, p.entry)
		stored := m.tables.State().FDB[entry]
		switch {
		case ok:
			m.ports[t.ID] = p
			if old[t.ID] == p {
				delete(old, t.ID)
			}
			if stored.Groups == e.Groups {
				p.adopt(now, inherited[t.ID])
			}
			m.update(now, p, &e, entry, t.Down)
		case stored != nil && stored.MayMigrateTo(&e):
			m.dormant[t.ID] = stored.Groups
		case inherited[t.ID] != "":
			m.dormant[t.ID] = inherited[t.ID]
		}
	}
	for _, p := range old {
		m.store(p.entry, 0, "")
		m.changed = m.changed || !p.refusedUntil.IsZero()
	}
}

// entryOf returns the FDBEntry that lists the groups of an endpoint. That is the entry of its MAC. An endpoint
// without a MAC uses one of its learned entries, and stays with it.
func (m *Manager) entryOf(e *model.Endpoint, current model.Key) (best model.Key, ok bool) {
	bound := m.tables.Bound(e.EndpointKey)
	fdb := m.tables.State().FDB
	owns := func(k model.Key) bool { return bound[k] && k.Network == e.Network && fdb[k].Segment == e.Segment }
	if !e.MAC.IsZero() {
		k := model.MACKey(e.Network, e.MAC)
		return k, owns(k)
	}
	if owns(current) {
		return current, true
	}
	for k := range bound {
		if owns(k) && (!ok || cmp.Less(fdb[best].Groups, fdb[k].Groups)) {
			best, ok = k, true
		}
	}
	return best, ok
}

// update passes the current facts about a port to its state.
func (m *Manager) update(now time.Time, p *port, e *model.Endpoint, entry model.Key, down bool) {
	if external, _ := m.tables.Port(model.ExternalEndpoint(e.Network)); external.ID != p.outside {
		p.outside = external.ID
		p.askSoon(now)
		m.schedule(now, p)
	}
	macs := len(m.tables.Bound(e.EndpointKey))
	if entry == p.entry && e.Groups == p.listed && down == p.down && macs == p.macs {
		return
	}
	if p.entry == (model.Key{}) {
		p.adopt(now, m.tables.State().FDB[entry].Groups)
	} else if entry != p.entry {
		m.store(p.entry, 0, "")
	}
	// A host may have joined its groups before it came to this port, or while no agent read its reports.
	if macs > p.macs || entry != p.entry || (p.down && !down) {
		p.askSoon(now)
	}
	p.dirty = p.dirty || entry != p.entry || e.Groups != p.listed
	p.entry = entry
	p.listed = e.Groups
	p.down = down
	p.macs = macs
	m.schedule(now, p)
}
