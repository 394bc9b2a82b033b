// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"
	"fmt"
	"time"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

var _ manager.Takeover = (*Manager)(nil)

// Offer implements [manager.Takeover].
func (m *Manager) Offer(inv *manager.Inventory) {
	for _, a := range m.attached {
		if a.sockets {
			inv.Ports = append(inv.Ports, a.offer())
		}
	}
}

func (a *port) offer() manager.OpenPort {
	o := manager.OpenPort{
		Endpoint: a.key, Device: a.link.Name, IfIndex: a.link.Index, ID: a.entry.ID, Worker: a.entry.Worker,
		Packet: a.packet, NoNativeXDP: a.noNativeXDP, WhyNotWhole: a.whyNotWhole, EarlierDrops: a.earlierDrops, Relay: a.relay,
	}
	if a.program != nil {
		o.Mode = a.program.Mode()
	}
	return o
}

// Release implements [manager.Takeover].
func (m *Manager) Release(takenOver bool) (err error) {
	for name, a := range m.attached {
		// After a takeover the new agent owns the port's XDP program and its pins. So close this process's
		// handle, and leave the device as it is.
		if takenOver {
			err = errors.Join(err, a.closeProgram())
		} else {
			err = errors.Join(err, m.leave(name, a))
		}
	}
	return errors.Join(err, m.fanout.Close())
}

// CanReplace returns an error if this agent has no room for the old agent's ports.
func (m *Manager) CanReplace(old *status.Status, _ uint16) error {
	open := 0
	for _, p := range old.Ports {
		if len(p.Sockets) > 0 {
			open++
		}
	}
	if open > m.config.MaxPorts {
		return fmt.Errorf("--max-ports %d: the node has %d ports: raise it", m.config.MaxPorts, open)
	}
	return nil
}

// Lost returns the endpoints that have an open port in the old agent but are unknown to this agent. An
// endpoint may be in the result only briefly, because one of the two agents may not have seen its creation or
// deletion yet.
func (m *Manager) Lost(old *status.Status) (lost []string) {
	want := m.wanted()
	for _, a := range old.Ports {
		_, there := m.links.Lookup(a.Device)
		if _, wanted := want[a.Device]; there && !wanted && len(a.Sockets) > 0 && a.Endpoint != model.ExternalEndpoint(a.Network).String() {
			lost = append(lost, a.Endpoint)
		}
	}
	return lost
}

// Inherit adopts the old agent's ports that are still desired and whose devices still exist. It
// takes over their XDP programs and keeps their port IDs. A later Apply attaches the remaining devices from
// scratch.
func (m *Manager) Inherit(inv manager.Inventory) {
	want := m.wanted()
	offered := map[string]manager.OpenPort{}
	for _, o := range inv.Ports {
		e, ok := want[o.Device]
		if l, there := m.links.Lookup(o.Device); ok && there && l.Index == o.IfIndex && e.EndpointKey == o.Endpoint {
			offered[o.Device] = o
		}
	}
	// The old agent may have closed or rebuilt a port since an earlier call. Drop all such ports first, because
	// another port may have their table index now.
	for device, a := range m.attached {
		if o, ok := offered[device]; !a.key.IsExternal() && (!ok || o != a.offer()) {
			if err := m.disinherit(a); err != nil {
				m.log.Warn("close the handle of an outdated program", "device", device, "error", err)
			}
		}
	}
	for device, o := range offered {
		if a := m.attached[device]; a != nil && (a.sockets || a.key.IsExternal()) {
			continue
		}
		if err := m.inherit(o, want[device], m.links.Get(device)); err != nil {
			m.log.Warn("port is attached from scratch", "device", device, "error", err)
		}
	}
	m.trackFlows(time.Now(), want, true)
}

// inherit takes over the XDP program of one port, if it has one, and adds the port to the tables. The port keeps its driver,
// because the old agent still forwards. If it needs the other driver, the first Apply changes that.
func (m *Manager) inherit(o manager.OpenPort, e model.Endpoint, l linkmon.Link) error {
	d, err := m.kernel.Query(l.Index)
	if err != nil {
		return err
	}
	m.cannotLock = m.cannotLock || d.CannotLock
	a := &port{key: e.EndpointKey, link: l, mtu: e.MTUBehind(l.MTU), packet: o.Packet, sockets: true, noNativeXDP: o.NoNativeXDP}
	if !o.Packet {
		// The offer may be out of date, so never attach or remove a program here.
		options := m.attachOptions(l, o.Mode, d.Queues)
		options.OnlyPinned = true
		a.program, err = m.kernel.Attach(options)
		if err != nil {
			return err
		}
	}
	a.whyNotWhole = o.WhyNotWhole
	a.earlierDrops = o.EarlierDrops
	a.entry.ID = o.ID
	a.entry.Worker = o.Worker
	if earlier := m.attached[l.Name]; earlier != nil {
		a.flows = earlier.flows
	}
	m.attached[l.Name] = a
	return m.ensure(e, l)
}

// disinherit undoes inherit without changing the device. The port keeps only its flow table.
func (m *Manager) disinherit(a *port) error {
	m.unbindEndpoint(a)
	err := a.closeProgram()
	*a = port{key: a.key, link: a.link, mtu: a.mtu, flows: a.flows}
	m.dirty = true
	return err
}

// TookOver closes those of the old agent's sockets that belong to no port of this agent.
func (m *Manager) TookOver(inv manager.Inventory) {
	for _, o := range inv.Ports {
		if a := m.attached[o.Device]; a != nil && a.sockets && a.entry.ID == o.ID {
			// Have the port's XSKMAP checked later. If the old agent was of another build, taking over its
			// XDP program may have replaced the map.
			a.needsCheck = true
			continue
		}
		if err := m.sockets.ClosePort(o.ID.Index()); err != nil {
			m.log.Warn("close leftover sockets", "device", o.Device, "error", err)
		}
	}
	m.dirty = true
}

// Disinherit implements [manager.Takeover].
func (m *Manager) Disinherit() (err error) {
	for name, a := range m.attached {
		if a.key.IsExternal() {
			continue // its owner calls ForgetExternal
		}
		err = errors.Join(err, m.disinherit(a))
		delete(m.attached, name)
	}
	m.dirty = true
	return err
}
