// SPDX-License-Identifier: Apache-2.0

// Package nexthop finds out which next hops of a Network's routes are alive, and programs those that get packets.
//
//	check.go     which next hops answer
//	queue.go     which of them is active, on all nodes alike
//	failover.go  when to give up one whose node is silent
//	saved.go     the order on disk, for the next agent
//	choose.go    the result for the tables, and the findings
//
// The next hop that has answered for the longest time is active. With a fixed order, a router that returns would displace
// the active one and break its connections. A Lease would need the API server for each failover.
//
// It works without the API server. Only the agent's event loop may call a [Manager].
package nexthop

import (
	"log/slog"
	"net/netip"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/peers"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// Manager checks the next hops of all networks.
type Manager struct {
	config manager.Config
	log    *slog.Logger
	tables *tables.Tables
	peers  *peers.Manager
	engine manager.Sender
	saver  *atomicfile.Saver

	networks map[string]*networkHops // the next hops of each network that has routes
	started  time.Time               // the time at which the data path was set
	answered map[srv6.Question]bool  // the questions for which the tables hold an answer
	changed  bool                    // true if the findings were made again since the last Apply
	rounds   uint64                  // the number of rounds so far
	saved    map[string]place        // the contents of the file at QueuePath
	unsaved  bool                    // true if the order of the next hops may differ from that file
	attempts map[string]*attempt     // the tests that run while a node is silent

	// A simulation replaces these functions.
	ping       func([]netip.Addr) bool
	background func(func())
}

// New returns a manager whose checks run in the rounds in which p queries other nodes.
func New(c manager.Config, t *tables.Tables, p *peers.Manager) *Manager {
	m := &Manager{
		config: c, log: c.Log, tables: t, peers: p, networks: map[string]*networkHops{}, attempts: map[string]*attempt{},
		ping: pingAny, background: func(f func()) { go f() }, saver: newSaver(c.Log),
	}
	p.OnRound(m.busy, m.runRound)
	return m
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if u.DataPath != nil {
		m.engine = u.DataPath.Sender
		m.started = u.Now
	}
	m.onDesired(&u.Desired)
}

// Apply only reports whether a round has changed anything, because package peers starts the rounds.
func (m *Manager) Apply(time.Time) (r manager.Result) {
	r.Changed = m.changed
	m.changed = false
	return r
}

// Findings returns the faults of the routes of all networks.
func (m *Manager) Findings() (list finding.List) {
	for _, x := range m.networks {
		list = append(list, x.findings...)
	}
	return list
}

// Report adds a row for each next hop that this node checks.
func (m *Manager) Report(s *status.Status) { s.NextHops = m.rows() }
