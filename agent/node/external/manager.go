// SPDX-License-Identifier: Apache-2.0

// Package external connects this node's members of a Network to a link outside the cluster.
//
// For each Network whose external port selects this node, it finds the device (card.go), checks it (device.go), and
// opens the port through package ports (port.go). It tells the switch the MACs (announce.go) of this node's members.
// It needs no other node. Only the agent's event loop may call a [Manager].
//
// Each node has its own port, because the death of one elected node would interrupt all members, and its replacement would
// need the API server. picot learns nothing at the port: every node sees every outside host, so none could own its binding,
// and a stale binding would hide a replaced host. Such a Network has no gateway, because the gateway's one MAC would keep
// moving between the ports of the switch.
//
// A port may share the node's own card. A program or a bridge there could cut the node off, and a macvlan device does not
// reach its parent. So the port only reads copies of the card's frames, through packet sockets that end with the agent.
// A socket cannot send into a card's ingress, so the port sends through a device of its own (xsk/xdp/bpf/relay.c).
package external

import (
	"log/slog"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// round is the interval at which the manager checks which ports select this node.
const round = 250 * time.Millisecond

// port is this node's state of one network's external port.
type port struct {
	network  string
	id       table.NetworkID
	spec     model.External
	selected bool
	// card is the device that the spec means on this node. It is empty while there is none, or another Network has it.
	card string

	fault   error     // why the device is unusable; nil if it is usable, or this node is not selected
	checkAt time.Time // the time at which the device is checked again
	ifindex int       // the index of the checked device or VLAN device; 0 while it is unusable
	retry   openFailures
	device  string // the device of the port's socket; empty while the port is closed
	stale   bool   // true if the port was opened for another device, VLAN or network ID
	touched bool   // true if another program may have changed the device of the socket since its last check

	bigTCP finding.List // the result of the last check for packets above 64 KiB

	guard        spareGuard
	relay        relay
	announcement announcement
	wasOpen      bool // true if this process has had the port open
}

// Manager holds the external ports of all networks.
type Manager struct {
	config manager.Config
	log    *slog.Logger
	tables *tables.Tables
	links  manager.Links
	ports  *ports.Manager
	sender manager.Sender
	meter  manager.Meter

	all  map[string]*port // by the name of the network
	next time.Time        // the time of the next round
	// ending holds the ports of removed Networks until they are closed.
	ending []*port
	// devicesClean is true if picot has no VLAN or relay device that it does not use.
	devicesClean bool

	listed   bool      // true once all objects have been listed
	dirty    bool      // true if a port may have to be opened, updated or closed
	retryAt  time.Time // the time at which to retry closing a port or removing a VLAN device, or zero
	findings finding.List
}

// New returns a manager without ports.
func New(c manager.Config, t *tables.Tables, links manager.Links, p *ports.Manager) *Manager {
	return &Manager{config: c, log: c.Log, tables: t, links: links, ports: p, all: map[string]*port{}}
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if u.Refresh {
		m.onTouched(device.AnyIndex)
	} else if u.Touched != 0 {
		m.onTouched(u.Touched)
	}
	if u.DataPath != nil {
		m.sender = u.DataPath.Sender
		m.meter = u.DataPath.Meter
	}
	m.onDesired(u.Desired)
	m.announceArrivals(u.Desired, u.Replaced)
	m.onOwners(u.Desired)
	m.onLinks(u.Links)
	if u.Listed && !m.listed {
		m.listed = true
		m.announceWithheld()
	}
	m.dirty = m.dirty || !u.Probe
}

// Apply closes and opens the ports.
func (m *Manager) Apply(now time.Time) (r manager.Result) {
	roundDue := len(m.all) > 0 && !now.Before(m.next)
	if roundDue || m.dirty || manager.Reached(now, m.retryAt) {
		m.dirty = false
		m.retryAt = m.sync(now)
		r.Changed = m.updateFindings()
	}
	if roundDue {
		m.next = now.Add(round)
	}
	r.Next = m.retryAt
	if len(m.all) > 0 {
		r.Next = manager.Earliest(r.Next, m.next)
	}
	return r
}

// onDesired adds and removes the ports of the changed networks.
func (m *Manager) onDesired(d model.Delta) {
	for name, n := range d.Networks {
		if x := m.all[name]; x != nil && (n == nil || !n.External.Enabled() || table.NetworkID(n.ID) != x.id) {
			delete(m.all, name)
			m.ending = append(m.ending, x)
		}
	}
	for name, n := range d.Networks {
		if n == nil || !n.External.Enabled() {
			continue
		}
		x := m.all[name]
		if x == nil {
			x = &port{network: name, id: table.NetworkID(n.ID)}
			m.all[name] = x
		}
		if x.spec != n.External {
			x.stale = x.stale || x.spec.VLAN != n.External.VLAN || x.spec.SharedWithNode != n.External.SharedWithNode
			if x.spec.Link() != n.External.Link() {
				x.card = ""
			}
			x.spec = n.External
			x.checkAt = time.Time{}
			x.retry = openFailures{}
		}
	}
}

// isLocal reports whether a binding, which may be nil, belongs to a member on this node.
func (m *Manager) isLocal(b *model.Binding) bool { return b != nil && b.Node == m.config.NodeName }
