// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/xsk/xdp"
)

// Offer implements [manager.Takeover].
func (m *Manager) Offer(inventory *manager.Inventory) {
	for _, x := range m.ups.all {
		inventory.Uplinks = append(inventory.Uplinks, manager.OpenUplink{Device: x.name, IfIndex: x.link.Index})
	}
	inventory.OnUDP = slices.Collect(maps.Keys(m.nodes.onUDP))
	inventory.Native = slices.Collect(maps.Keys(m.transport.accepted))
}

// Release implements [manager.Takeover].
func (m *Manager) Release(handedOver bool) (err error) {
	for _, u := range m.ups.all {
		if u.program == nil {
			continue
		}
		if !handedOver {
			// Restore any missing pins of the uplink's XDP program, because the kernel detaches an unpinned
			// program when the agent exits.
			if _, kept := u.program.Keep(); kept != nil && !errors.Is(kept, xdp.ErrLost) {
				m.log.Error("cannot keep the XDP program attached after this agent ends", "device", u.name, "error", kept)
			}
		}
		err = errors.Join(err, u.program.Close())
	}
	return err
}

// Inherit implements [manager.Takeover]. An agent that is set to udp also inherits the uplinks, because the other
// nodes send natively until they learn of the change.
func (m *Manager) Inherit(inventory manager.Inventory) {
	self := m.tables.Self()
	if self == nil {
		return
	}
	for _, name := range inventory.OnUDP {
		m.nodes.onUDP[name], m.nodes.changed[name] = time.Time{}, true
	}
	for _, name := range inventory.Native {
		m.transport.accepted[name], m.transport.dirty = time.Time{}, true
	}
	m.Find(time.Now())
	ups := inventory.Uplinks
	for i, o := range ups[:min(len(ups), len(m.ups.all))] {
		x := m.ups.all[i]
		l, there := m.links.Lookup(o.Device)
		if !there || l.Index != o.IfIndex || x.program != nil || x.unused || !x.selector.Matches(l.Name, m.ups.survey.addresses[l.Index]) {
			continue
		}
		m.ups.move(x, l.Name)
		d, err := m.config.Devices.Query(l.Index)
		if err == nil {
			err = m.ups.takeProgram(x, l, self, d.Queues)
		}
		if err != nil {
			m.log.Warn("uplink is attached from scratch", "device", o.Device, "error", err)
		}
	}
}

// ResolveNodes looks up the next hops of the other nodes, so that the first snapshot contains them. It first
// opens the UDP port, unless the old agent has handed it over. The manager must have its data path.
func (m *Manager) ResolveNodes() {
	now := time.Now()
	m.Find(now)
	m.syncUDP(now)
	m.syncPaths(now)
}

// TookOver implements [manager.Takeover].
func (m *Manager) TookOver(manager.Inventory) {
	for _, x := range m.ups.all {
		if x.program != nil {
			continue
		}
		if err := m.ups.sockets.CloseUplink(x.number); err != nil {
			m.log.Warn("close leftover sockets", "uplink", x.number, "error", err)
		}
	}
	m.markAll()
}

// Disinherit implements [manager.Takeover].
func (m *Manager) Disinherit() (err error) {
	for _, u := range m.ups.all {
		if u.program != nil {
			err = errors.Join(err, u.program.Close())
			u.program, u.link = nil, linkmon.Link{}
		}
	}
	m.markAll()
	return err
}

// newPortKnownAfter is the time that the other nodes get to read a changed UDP port from this node's SRv6Node.
const newPortKnownAfter = 10 * time.Second

// UDPPortKnownAt returns the time from which the other nodes send to this agent's UDP port. After a change of
// --udp-port they first answer to the old port, which is still open. The result is zero if there is no old port.
func (m *Manager) UDPPortKnownAt() time.Time {
	if m.udp.closeAt.IsZero() {
		return time.Time{}
	}
	return m.udp.closeAt.Add(newPortKnownAfter - udpLinger)
}
