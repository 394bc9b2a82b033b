// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file attaches, repairs and detaches a single port. For a port with the driver af_packet, a tc program
// takes the place of the XDP program (port_driver.go).

// checkDevice returns an error if a device must not be a workload port. It does not change the device.
func (p *ports) checkDevice(l linkmon.Link) error {
	if p.isUplink(l.Name) {
		return device.RefuseWorkload("it is an uplink of this agent")
	}
	if err := device.CheckStack(l, maps.Values(p.links)); err != nil {
		return err
	}
	return p.kernel.CheckWorkload(l.Index)
}

// closeUsedByHost closes the sockets of a port because the node itself has started to use the port's device.
// It does not change the device. The XDP program stays attached, so that no frame of the workload reaches the
// node's network stack.
func (p *ports) closeUsedByHost(a *port) error {
	a.usedByHost = true
	err := p.closeSockets(a)
	if err == nil {
		// Clear the port's ID, because the port has left the tables and another port may now reuse its table
		// index.
		a.entry = table.Port{}
	}
	return err
}

// ensure makes the device l a working port of the endpoint e. It attaches the device if necessary, repairs
// the port if it is marked for a check, and updates the port's entry in the tables.
func (p *ports) ensure(e model.Endpoint, l linkmon.Link) error {
	a := p.attached[l.Name]
	if a == nil || !a.sockets || a.needsCheck {
		err := p.checkDevice(l)
		if a != nil && errors.Is(err, device.ErrWorkload) {
			err = errors.Join(err, p.closeUsedByHost(a))
		}
		if err != nil {
			return err
		}
	}
	if a != nil {
		a.usedByHost = false
	} else {
		a = &port{key: e.EndpointKey, link: l, mtu: e.MTUBehind(l.MTU)}
		p.attached[l.Name] = a
	}
	if !a.sockets {
		err := p.attach(a, e, l)
		a.foreign = a.program == nil && errors.Is(err, xdp.ErrForeignProgram)
		if err != nil {
			return errors.Join(err, p.setDownUnattached(a, l))
		}
	} else if a.needsCheck {
		if err := p.repairPort(a); err != nil {
			return err
		}
	}
	entry := a.entry
	entry.ClampMSS = p.behindBridge(a, e)
	a.needsCheck, a.link, a.mtu = false, l, e.MTUBehind(l.MTU)
	entry.Name, entry.MAC, entry.Addresses, entry.Virtual = l.Name, e.MAC, e.Addresses, e.VirtualAddresses
	entry.Segment, entry.MTU, entry.Down = table.Segment(e.Segment), min(a.mtu, p.maxMTU(a)), !l.Up
	entry.Security, entry.Roles, entry.Standby = e.PortSecurity, e.Roles, e.Standby
	entry.Bandwidth, entry.NoGRO, entry.Packet = e.Bandwidth, e.NoGRO, a.usesPacket()
	entry.Network, entry.Guest = p.tables.ids[e.Network], e.Guest
	if !samePort(entry, a.entry) {
		a.entry = entry
		p.tables.portUp(e.EndpointKey, entry)
	}
	return nil
}

func samePort(a, b table.Port) bool {
	same := slices.Equal(a.Addresses, b.Addresses) && slices.Equal(a.Virtual, b.Virtual) && a.Guest.Equal(b.Guest)
	return same && a.ID == b.ID && a.Name == b.Name && a.Network == b.Network && a.MAC == b.MAC &&
		a.Bandwidth == b.Bandwidth && a.NoGRO == b.NoGRO && a.Packet == b.Packet &&
		a.Segment == b.Segment && a.Security == b.Security && a.Roles == b.Roles && a.MTU == b.MTU && a.ClampMSS == b.ClampMSS && a.Worker == b.Worker && a.Down == b.Down && a.Standby == b.Standby
}

// attach turns a device into a port, in an order that never lets the workload reach the host. First it
// attaches the XDP program with an empty socket map, before any other change, because the device may belong
// to another program. Then it opens the sockets and adds them to the map. bringUp sets the device up later.
func (p *ports) attach(a *port, e model.Endpoint, l linkmon.Link) error {
	began := time.Now()
	fresh, err := OriginalsIn(p.config.RunDir).save(p.kernel, l.Name, l.Index)
	if err != nil {
		return err
	}
	d, err := p.kernel.Query(l.Index)
	if err != nil {
		return err
	}
	if a.program == nil {
		if err := p.chooseProgram(a, e, l, d.Queues); err != nil {
			if fresh && errors.Is(err, xdp.ErrForeignProgram) {
				// Another program owns the device's XDP hook, and picot has not changed the device. Delete
				// the device settings that were just saved, because they never need to be restored.
				err = errors.Join(err, OriginalsIn(p.config.RunDir).Forget(l.Name))
			}
			return err
		}
	}
	if err := p.silence(a, l.Index); err != nil {
		return err
	}
	// An earlier attempt to attach this device has failed, so check its XDP program and pins, and repair them
	// if necessary.
	if p.retry[l.Name] != nil {
		if err := p.repairProgram(a); err != nil {
			return err
		}
	}
	at, err := p.sockets.Place()
	if err != nil {
		return err
	}
	id := a.entry.ID
	if id == 0 {
		if id, err = p.tables.NewPortID(); err != nil {
			return err
		}
		if id.Index() > p.config.MaxPorts {
			return fmt.Errorf("%w (now %d)", fastpath.ErrFull, p.config.MaxPorts)
		}
	}
	// Add the port to the tables before opening its sockets. This reserves the port's ID and table index, so
	// that the next port cannot get the same index. The caller, ports.ensure, fills in the rest of the table
	// entry.
	network, ok := p.tables.ids[e.Network]
	if !ok {
		return fmt.Errorf("network %s is not programmed: fix it first", e.Network)
	}
	entry := table.Port{ID: id, Worker: at.Worker, Network: network, Down: true}
	if err := p.tables.SetPort(entry); err != nil {
		return err
	}
	a.entry, p.tables.dirty = entry, true
	if err := p.openSockets(a, l, d.Queues, at); err != nil {
		return errors.Join(err, p.sockets.ClosePort(a.entry.ID.Index()))
	}
	a.sockets, a.needsUp = true, true
	p.config.AttachTook(time.Since(began).Seconds())
	p.log.Info("port attached", "device", l.Name, "endpoint", e.EndpointKey.String(), "network", e.Network,
		"port", a.entry.ID.Index(), "worker", at.Worker, "driver", a.driver(), "reused", a.program.Reused())
	return nil
}

// repairPort restores the pins, the XDP program and the socket map entries of a port after another process
// removed them. Even if the repair fails, the workload cannot reach the host as long as the program is
// attached.
func (p *ports) repairPort(a *port) error {
	err := p.repairProgram(a)
	if a.programLost {
		return err
	}
	if err = errors.Join(err, p.silence(a, a.link.Index)); a.usesPacket() {
		return err
	}
	repaired, failed := keepSockets(a.program, p.sockets.PortSockets(a.entry.ID.Index()))
	p.repairs += logRepairs(p.log, a.link.Name, repaired)
	return errors.Join(err, failed)
}

// keepSockets puts sockets back into a program's socket map, and names the slots that were empty. The argument
// "sockets" has their descriptors by queue.
func keepSockets(program device.Program, sockets map[int]int) (repaired []string, err error) {
	for q, fd := range sockets {
		filled, failed := program.KeepSocket(q, fd)
		if err = errors.Join(err, failed); filled && failed == nil {
			repaired = append(repaired, fmt.Sprintf("slot %d", q))
		}
	}
	return repaired, err
}

// repairProgram restores the XDP program of a port and its pins. If the program may no longer be attached,
// the workload could reach the host, so repairProgram sets the device down at once and marks the port for
// rebuilding.
func (p *ports) repairProgram(a *port) error {
	repaired, err := a.program.Keep()
	p.repairs += logRepairs(p.log, a.link.Name, repaired)
	// If file descriptors are lacking, the check did not run, so keep the port and check again later. After a lack
	// of memory the port is closed, because that error can also mean that a foreign program was not replaced.
	if errors.Is(err, xdp.ErrLost) || errors.Is(err, xdp.ErrUnsure) && !outOfFiles(err) {
		a.programLost = true
		return errors.Join(err, ignoreNoDevice(p.kernel.Down(a.link.Index)))
	}
	return err
}

// setDownUnattached sets a device down after the agent has failed to attach it as a port. It leaves the
// device alone if the device has an XDP program. If setting the device down fails, it marks the port for
// rebuilding, so that closeUnwanted keeps trying.
func (p *ports) setDownUnattached(a *port, l linkmon.Link) error {
	if a.program != nil || a.foreign {
		return nil
	}
	d, err := p.kernel.Query(l.Index)
	if err == nil && !d.Up || errors.Is(err, xdp.ErrNoDevice) {
		return nil
	}
	err = ignoreNoDevice(p.kernel.Down(l.Index))
	a.programLost = err != nil
	return err
}

// ignoreNoDevice returns nil if err only reports that the device no longer exists, and err otherwise.
func ignoreNoDevice(err error) error {
	if errors.Is(err, xdp.ErrNoDevice) {
		return nil
	}
	return err
}

// bringUp sets newly attached devices up. Call it after the workers have tables that contain the ports, so
// that the first frame is forwarded. It returns the time at which to call it again.
func (p *ports) bringUp(now time.Time) (next time.Time) {
	for name, a := range p.attached {
		if !a.needsUp || !a.sockets || !a.closing.IsZero() {
			continue
		}
		if b := p.retry[name]; b != nil && now.Before(b.due) {
			// Skip this device until its retry is due. The method ports.sync has already scheduled a call of
			// Apply for that time.
			continue
		}
		d, err := p.kernel.Query(a.link.Index)
		if err == nil && !d.Up {
			err = p.kernel.Up(a.link.Index)
		}
		if err != nil {
			p.fail(now, name, fmt.Errorf("%s: interface %s: %w", p.describe(a.key), name, err))
			next = Earliest(next, p.retry[name].due)
			continue
		}
		a.needsUp = false
		delete(p.retry, name)
	}
	return next
}

// detachMode selects what happens to the device and the XDP program when a port is detached.
type detachMode uint8

const (
	// detachFully sets the device down and removes its XDP program.
	detachFully detachMode = iota
	// detachToRebuild keeps the pinned XDP program. It is used when the port will be attached again
	// immediately.
	detachToRebuild
	// detachKeepProgram leaves the device and its XDP program unchanged. It is used when the port's endpoint
	// seems to be gone, but the agent's list of endpoints may be out of date.
	detachKeepProgram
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
		return detachKeepProgram
	}
	return detachFully
}

// staysClosed restores any missing pins of a port's XDP program. It then reports whether the program will
// stay attached after the agent closes its handle. The attached program keeps the workload from reaching the
// host.
func (p *ports) staysClosed(a *port) bool {
	if a.program == nil {
		return false
	}
	_, err := a.program.Keep()
	return err == nil
}

// releaseProgram closes the handle of a port's XDP program when the agent exits. If the pins would not keep
// the program attached, it sets the device down first.
func (p *ports) releaseProgram(name string, a *port) error {
	if a.program == nil {
		return nil
	}
	var err error
	if !p.staysClosed(a) && !a.usedByHost {
		down := p.kernel.Down(a.link.Index)
		if down == nil {
			p.log.Error("set device down: its pins do not keep it closed", "device", name)
		} else if ignoreNoDevice(down) != nil {
			err = fmt.Errorf("NetworkEndpoint %s: interface %s cannot be closed: set it down: %w", a.key, name, down)
		}
	}
	err = errors.Join(err, a.program.Close())
	a.program = nil
	return err
}

// removeFromTables removes a port from the tables, so that no frame is forwarded to or from it.
func (p *ports) removeFromTables(a *port) {
	p.tables.portDown(a.key)
	if a.entry.ID != 0 {
		p.tables.DeletePort(a.entry.ID)
		p.tables.dirty = true
	}
}

// closeSockets removes a port from the tables and closes its sockets, which also removes them from the XDP
// program's socket map.
func (p *ports) closeSockets(a *port) error {
	p.removeFromTables(a)
	if !a.sockets {
		return nil
	}
	err := p.sockets.ClosePort(a.entry.ID.Index())
	if err == nil {
		a.sockets = false
	}
	return err
}

// restoreSettings restores the settings that a device had before it became a port. If that fails, the cleanup
// of leftovers tries again.
func (p *ports) restoreSettings(a *port, there bool) {
	err := p.restoreDevice(a.link.Name, a.link.Index, there)
	if err != nil {
		p.leftover = true
		p.log.Error("restore device settings failed", "device", a.link.Name, "error", err)
	}
}

func (p *ports) restoreDevice(name string, ifindex int, there bool) error {
	if !there {
		return OriginalsIn(p.config.RunDir).Forget(name)
	}
	return OriginalsIn(p.config.RunDir).Restore(p.kernel, name, ifindex)
}

// detach removes a port: it sets the device down, removes the port from the tables, closes its sockets, and
// removes the XDP program last. If an earlier step fails, the program stays attached so that the workload
// cannot reach the host, and the caller must retry.
func (p *ports) detach(a *port, l detachMode) error {
	// An XDP program that stays attached is a leftover, which the method ports.sweep must remove later.
	p.leftover = p.leftover || l == detachKeepProgram
	if (l == detachToRebuild || l == detachKeepProgram) && !p.staysClosed(a) {
		l = detachFully
	}
	var down, err error
	if l == detachFully && !a.foreign && !a.usedByHost {
		down = ignoreNoDevice(p.kernel.Down(a.link.Index))
	}
	if err := errors.Join(down, p.closeSockets(a)); err != nil {
		return err
	}
	if a.program != nil {
		if l == detachToRebuild || l == detachKeepProgram {
			err = a.program.Close()
		} else {
			err = a.program.Detach()
		}
		// Detach closes the handle of the XDP program even if it fails. The method ports.sweep later removes
		// any BPF pins that a failure left behind.
		a.program = nil
		if p.leftover = p.leftover || err != nil; err != nil {
			p.log.Error("remove XDP program failed", "device", a.link.Name, "error", err)
		}
	}
	// Log the detachment only for a port that has an ID. A port without one was never fully attached.
	if a.entry.ID != 0 {
		p.log.Info("port detached", "device", a.link.Name, "endpoint", a.key.String(), "kept", l == detachKeepProgram)
	}
	return nil
}
