// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/ports"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/agent/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
)

// Ports is the part of the manager of ports that this package uses.
type Ports interface {
	Attached() iter.Seq[ports.Port]
	IsPort(device string) bool
	SweepAgain()
}

// inputs holds the settings and the views of the node that all parts of the package use.
type inputs struct {
	config manager.Config
	log    *slog.Logger
	tables *tables.Tables
	links  manager.Links
	ports  Ports
	// override is the spec.transport that this node's SRv6Node last had. It stays while that object is missing,
	// because the list of objects may be stale.
	override model.Transport
	// repairs counts the kernel objects that the agent restored after another process changed them.
	repairs uint64
}

// setting returns the transport that the operator has chosen for this node.
func (in *inputs) setting() model.Transport {
	return cmp.Or(in.override, in.config.Transport)
}

// Manager owns the node's uplinks, its UDP port, picot's routes and rules, and the paths to other nodes.
type Manager struct {
	*inputs
	engine    *fastpath.Engine
	locators  locators
	udp       *udpTransport
	ups       *uplinks
	transport *transport
	nodes     *nodes
	remote    remoteNodes

	// keepUntil is the time until which a missing SRv6Node of this node may be due to a stale list. It is zero
	// until all objects have been listed.
	keepUntil time.Time
	stallsDue bool      // true if the next Apply must check for stalled uplinks
	applied   bool      // true once Apply has run
	next      time.Time // the time of the next scheduled work, or zero
}

// New returns a Manager, which changes nothing until Apply is called.
func New(c manager.Config, t *tables.Tables, links manager.Links, p Ports) *Manager {
	in := &inputs{config: c, log: c.Log, tables: t, links: links, ports: p}
	m := &Manager{inputs: in, udp: &udpTransport{inputs: in, wanted: c.Learns}}
	m.locators.refused, m.locators.watched = map[string]refusal{}, map[string][]netip.Prefix{}
	m.ups = newUplinks(in, m.udp)
	m.transport = &transport{inputs: in, answers: map[string]uint32{}, accepted: map[string]time.Time{}}
	m.nodes = newNodes(in, m.ups, m.udp, m.transport)
	return m
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if d := u.DataPath; d != nil {
		m.engine, m.ups.sockets, m.udp.sockets = d.Engine, d.Sockets, d.Sockets
		m.markAll()
	}
	if u.Listed {
		if m.keepUntil.IsZero() {
			// Until now the desired state came from the checkpoint. The listed objects replace that state, so
			// forget which of its locators this agent has refused.
			clear(m.locators.refused)
		}
		m.keepUntil, m.ups.dirty = u.Now.Add(m.config.SweepGrace), true
	}
	if self := u.Desired.Nodes[m.config.NodeName]; self != nil {
		m.override = self.Transport
	}
	if m.udp.onSelf(u.Desired.Nodes[m.config.NodeName]) {
		m.markAll()
	}
	m.ups.onUpdate(u)
	m.transport.onDesired(u.Desired)
	m.nodes.onDesired(u.Desired)
	if u.Refresh || u.NFTables {
		m.udp.guards.Resync()
	}
	if slices.ContainsFunc(u.Links, m.affectsPaths) || u.Routes || u.Refresh {
		m.nodes.dirty, m.locators.stale, m.ups.survey.stale = true, true, true
		m.nodes.driver.Resync()
	}
	m.stallsDue = m.stallsDue || u.Probe
}

// affectsPaths reports whether the device of an event is an uplink or leads to a next hop. Other devices come and
// go with every pod, which would cause too many route lookups.
func (m *Manager) affectsPaths(e linkmon.Event) bool {
	matters := func(l linkmon.Link) bool { return m.ups.onLink(l) || m.nodes.usesLink(l.Index) }
	return matters(e.Link) || matters(e.Old)
}

func (m *Manager) markAll() {
	m.ups.dirty, m.nodes.dirty = true, true
	m.ups.nodesChanged, m.ups.survey.stale = true, true
}

// WatchRoutes sends on changed whenever the kernel's routes may have changed a path. It returns when ctx ends or
// the watch fails. Any goroutine may call it.
func (m *Manager) WatchRoutes(ctx context.Context, changed chan<- struct{}) error {
	interest := routes.Interest{Owner: m.config.Owner, Neighbor: m.nodes.resolver.Relevant, Prefix: m.locators.overlaps}
	return routes.Watch(ctx, nil, interest, changed)
}

// Find assigns a device to each uplink, and writes the uplinks and the nodes that may send to them into the tables.
// It must run before the ports are attached, so that no port takes an uplink.
func (m *Manager) Find(now time.Time) manager.Result {
	lackedIPv6 := m.ups.lacksIPv6()
	next := m.ups.find(now, m.tables.Self())
	m.nodes.dirty = m.nodes.dirty || lackedIPv6 != m.ups.lacksIPv6()
	macs, again := m.ups.macs(now)
	m.tables.SetUplinks(m.ups.names(), macs)
	return manager.Result{Next: manager.Earliest(manager.Earliest(next, again), m.transport.accept(now))}
}

// Opening reports whether the next Apply may open sockets. The workers should get the new tables first: opening
// an uplink is slow, and they need to know the other nodes before the UDP port opens.
func (m *Manager) Opening() bool { return m.ups.waiting() || m.udp.waiting() }

// Apply implements [manager.Manager].
func (m *Manager) Apply(now time.Time) manager.Result {
	stalls := m.stallsDue && m.ups.checkStalls(m.engine.Stalled)
	m.stallsDue = false
	if !m.ups.dirty && !m.nodes.due(now) && !manager.Reached(now, m.next) {
		guardsChanged := m.udp.checkGuards()
		return manager.Result{Next: manager.Earliest(m.next, m.nodes.next), Changed: stalls || guardsChanged}
	}
	m.applied, m.next = true, time.Time{}
	schedule := func(t time.Time) {
		m.config.Alive()
		m.next = manager.Earliest(m.next, t)
	}
	_, m.ups.refused = m.ownRefusal()
	keep := !m.ups.refused && (m.keepUntil.IsZero() || now.Before(m.keepUntil))
	if keep {
		schedule(m.keepUntil)
	}
	schedule(m.syncUDP(now))
	schedule(m.udp.guard(now))
	schedule(m.ups.sync(now, m.tables.Self(), keep))
	m.nodes.setClearRoutes(!keep)
	schedule(m.syncPaths(now))
	return manager.Result{Next: m.next, Changed: true}
}

// syncUDP opens and closes the sockets of the UDP transport. It returns the time at which to call it again.
func (m *Manager) syncUDP(now time.Time) time.Time {
	next, changed := m.udp.sync(now)
	m.nodes.dirty = m.nodes.dirty || changed
	return next
}

// syncPaths updates this node's transport and the paths to other nodes. It returns the time at which to call it
// again.
func (m *Manager) syncPaths(now time.Time) time.Time {
	m.nodes.dirty = m.transport.update(m.ups) || m.nodes.dirty
	return m.nodes.sync(now)
}

// targets returns, for each of the named nodes that exists, the outer destination address of packets to that
// node. This is the node's SID, or the first SID of spec.via if that is set.
func (in *inputs) targets(names map[string]bool) map[string]netip.Addr {
	targets := make(map[string]netip.Addr, len(names))
	for name := range names {
		node, ok := in.tables.State().Nodes[name]
		if !ok {
			continue
		}
		l, err := srv6.LocatorFrom(node.Locator)
		if err != nil {
			continue // skip a node with an invalid locator; the code that builds the tables reports it
		}
		targets[name] = srv6.NewSID(l, in.config.Function, 0, 0).Addr()
		if len(node.Via) > 0 {
			targets[name] = node.Via[0]
		}
	}
	return targets
}
