// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"
	"fmt"

	"picot.dev/picot/agent/kernel/device"
)

// detachMode selects what happens to the device and the XDP program when a port is detached.
type detachMode uint8

const (
	// detachFully sets the device down and removes its XDP program.
	detachFully detachMode = iota
	// detachToRebuild keeps the pinned XDP program. It is used when the port will be attached again
	// immediately.
	detachToRebuild
	// detachKeepClosed leaves the device and its XDP program unchanged. It is used when the port's endpoint
	// seems to be gone, but the agent's list of endpoints may be out of date.
	detachKeepClosed
	// detachDeviceGone is used when the port's device no longer exists.
	detachDeviceGone
)

func chooseDetachMode(wanted, deviceThere bool, a *port, keep bool) detachMode {
	switch {
	case !deviceThere:
		return detachDeviceGone
	case a.programLost:
		return detachFully
	case wanted && a.socketsLost:
		return detachToRebuild
	case !wanted && keep:
		return detachKeepClosed
	}
	return detachFully
}

// staysClosed prepares a port's device for a time without this agent, and reports whether it is closed to the node.
func (m *Manager) staysClosed(a *port) bool {
	if !a.hasDriver() {
		return false
	}
	if a.program != nil {
		_, _ = a.program.Repair() // without its pins, the next agent attaches a new program
	}
	_, err := m.kernel.CloseToNode(a.link.Index)
	return err == nil
}

// leave closes the handle of a port's XDP program when the agent exits. If the device is not closed to the node,
// it sets the device down first.
func (m *Manager) leave(name string, a *port) error {
	if !a.hasDriver() {
		return nil
	}
	var err error
	if !a.usedByHost && !m.staysClosed(a) {
		down := m.kernel.Down(a.link.Index)
		if down == nil {
			m.log.Error("set device down: it could not be closed to the node", "device", name)
		} else if ignoreNoDevice(down) != nil {
			err = fmt.Errorf("NetworkEndpoint %s: interface %s cannot be closed: set it down: %w", a.key, name, down)
		}
	}
	return errors.Join(err, a.closeProgram())
}

// closeProgram closes the handle of a port's XDP program, if it has one. The program stays attached and pinned.
func (a *port) closeProgram() error {
	if a.program == nil {
		return nil
	}
	err := a.program.Close()
	a.program = nil
	return err
}

// removeFromTables removes a port from the tables, so that no frame is forwarded to or from it.
func (m *Manager) removeFromTables(a *port) {
	m.unbindEndpoint(a)
	if a.entry.ID != 0 {
		m.tables.FreePort(a.entry.ID)
	}
}

// unbindEndpoint deletes the endpoint's port from the tables only if that port is a. When closing a port is
// delayed or retried, its endpoint may already have a new port on another device.
func (m *Manager) unbindEndpoint(a *port) {
	if current, _ := m.tables.Port(a.key); current.ID == a.entry.ID {
		m.tables.DeletePort(a.key)
	}
}

// closeSockets removes a port from the tables and closes its sockets, which also removes them from the XDP
// program's socket map.
func (m *Manager) closeSockets(a *port) error {
	m.removeFromTables(a)
	if !a.sockets {
		return nil
	}
	err := m.sockets.ClosePort(a.entry.ID.Index())
	if err == nil {
		a.sockets = false
	}
	return err
}

// restoreSettings releases a device, and restores the settings that it had before it became a port. If that fails, the cleanup
// of leftovers tries again.
func (m *Manager) restoreSettings(a *port, there bool) {
	err := m.restoreDevice(a.link.Name, a.link.Index, there)
	if err != nil {
		m.leftover = true
		m.log.Error("restore device settings failed", "device", a.link.Name, "error", err)
	}
}

func (m *Manager) restoreDevice(name string, ifindex int, there bool) error {
	if !there {
		return OriginalsIn(m.config.RunDir).Forget(name)
	}
	return OriginalsIn(m.config.RunDir).Restore(m.kernel, name, ifindex)
}

// nodeUses reports whether the node itself uses a port's device. It may have begun to since the port's last check.
func (m *Manager) nodeUses(a *port) bool {
	return a.usedByHost || errors.Is(m.checkDevice(m.links.Get(a.link.Name)), device.ErrWorkload)
}

// detach removes a port: it sets the device down, removes the port from the tables, closes its sockets, and
// removes the XDP program last. If a step fails, the caller must retry. The device stays closed to the node
// until restoreSettings.
func (m *Manager) detach(a *port, l detachMode) error {
	// A device that stays closed is a leftover, which the method Sweep must remove later.
	m.leftover = m.leftover || l == detachKeepClosed
	if (l == detachToRebuild || l == detachKeepClosed) && !m.staysClosed(a) {
		l = detachFully
	}
	var down, err error
	if l == detachFully && !a.foreign && !m.nodeUses(a) {
		down = ignoreNoDevice(m.kernel.Down(a.link.Index))
	}
	if err := errors.Join(down, m.closeSockets(a)); err != nil {
		return err
	}
	if a.program != nil {
		if l == detachToRebuild || l == detachKeepClosed {
			err = a.program.Close()
		} else {
			err = a.program.Detach()
		}
		// Detach closes the handle of the XDP program even if it fails. The method Sweep later removes
		// any BPF pins that a failure left behind.
		a.program = nil
		m.leftover = m.leftover || err != nil
		if err != nil {
			m.log.Error("remove XDP program failed", "device", a.link.Name, "error", err)
		}
	}
	a.packet = false
	// Log the detachment only for a port that has an ID. A port without one was never fully attached.
	if a.entry.ID != 0 {
		m.log.Info("port detached", "device", a.link.Name, "endpoint", a.key.String(), "kept", l == detachKeepClosed)
	}
	return nil
}
