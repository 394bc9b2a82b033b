// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"time"

	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file is the Reconciler's part of an upgrade. The old agent lists the ports and uplinks that have
// sockets, and the new agent adopts them.

// OpenPort describes a port whose sockets are open. During an upgrade the old agent sends it to the
// new agent, so its field names must not change.
type OpenPort struct {
	Endpoint model.EndpointKey
	Device   string
	IfIndex  int
	ID       table.PortID
	Worker   int
	// Packet is true if the port uses the driver af_packet. NoNativeXDP is true if it does so because its
	// device has refused native XDP.
	Packet, NoNativeXDP bool
}

// OpenUplink describes an uplink to the new agent during an upgrade. IfIndex is 0 if the uplink is not
// attached.
type OpenUplink struct {
	Device  string
	IfIndex int
}

// Inventory returns the ports that have sockets, and all configured uplinks, for the handover to a new agent.
func (r *Reconciler) Inventory() (ports []OpenPort, ups []OpenUplink) {
	for device, p := range r.ports.attached {
		if p.sockets {
			ports = append(ports, OpenPort{
				Endpoint: p.key, Device: device, IfIndex: p.link.Index, ID: p.entry.ID, Worker: p.entry.Worker,
				Packet: p.usesPacket(), NoNativeXDP: p.noNativeXDP,
			})
		}
	}
	for _, u := range r.ups.all {
		index := 0
		if u.program != nil {
			index = u.link.Index
		}
		ups = append(ups, OpenUplink{Device: u.name, IfIndex: index})
	}
	return ports, ups
}

// Inherit adopts the old agent's ports and uplinks that are still desired and whose devices still exist. It
// takes over their XDP programs and keeps their port IDs. A later Apply attaches the remaining devices from
// scratch.
func (r *Reconciler) Inherit(ports []OpenPort, ups []OpenUplink) {
	r.externals.inherit(ports)
	want := r.ports.wanted()
	offered := map[string]bool{}
	for _, o := range ports {
		e, ok := want[o.Device]
		l, there := r.ports.links[o.Device]
		if !ok || !there || l.Index != o.IfIndex || e.EndpointKey != o.Endpoint {
			continue
		}
		offered[o.Device] = true
		if r.ports.attached[o.Device] != nil {
			continue
		}
		if err := r.ports.inherit(o, e, l); err != nil {
			r.log.Warn("port is attached from scratch", "device", o.Device, "error", err)
			delete(offered, o.Device)
		}
	}
	for device, p := range r.ports.attached {
		if !offered[device] && !p.key.IsExternal() {
			// An earlier call of Inherit expected to get this port's sockets from the old agent. The old
			// agent no longer offers them, so this agent must open its own.
			p.sockets = false
			r.ports.dirty = true
		}
	}
	r.inheritUplinks(ups)
}

// inheritUplinks takes over the XDP programs of the old agent's uplinks that this agent's settings allow.
func (r *Reconciler) inheritUplinks(ups []OpenUplink) {
	self := r.Self()
	if self == nil || r.config.Transport == model.UDP {
		return
	}
	r.ups.find(time.Now(), self)
	for i, o := range ups[:min(len(ups), len(r.ups.all))] {
		x := r.ups.all[i]
		l, there := r.ports.links[o.Device]
		if !there || l.Index != o.IfIndex || x.program != nil || x.unused || !x.selector.Matches(l.Name, r.ups.survey.addresses[l.Index]) {
			continue
		}
		r.ups.move(x, l.Name)
		d, err := r.config.Devices.Query(l.Index)
		if err == nil {
			err = r.ups.takeProgram(x, l, self, d.Queues)
		}
		if err != nil {
			r.log.Warn("uplink is attached from scratch", "device", o.Device, "error", err)
		}
	}
}

// inherit takes over the program of one port and adds the port to the tables. The port keeps its driver,
// because the old agent still forwards. If it needs the other driver, the first Apply changes that.
func (p *ports) inherit(o OpenPort, e model.Endpoint, l linkmon.Link) error {
	d, err := p.kernel.Query(l.Index)
	if err != nil {
		return err
	}
	mode := xdp.Native
	if o.Packet {
		mode = xdp.TC
	}
	program, err := p.program(l, mode, d.Queues)
	if err != nil {
		return err
	}
	if !program.Reused() {
		return errors.Join(errors.New("its program was not the old agent's"), program.Close())
	}
	a := &port{key: e.EndpointKey, link: l, mtu: e.MTUBehind(l.MTU), program: program, sockets: true, noNativeXDP: o.NoNativeXDP}
	a.entry.ID, a.entry.Worker = o.ID, o.Worker
	p.attached[l.Name] = a
	return p.ensure(e, l)
}

// CloseOrphanSockets closes the sockets that the old agent handed over but that belong to no port or uplink
// of this agent.
func (r *Reconciler) CloseOrphanSockets(ports []OpenPort) {
	for _, o := range ports {
		if p := r.ports.attached[o.Device]; p != nil && p.sockets && p.entry.ID == o.ID {
			// Have the port's XSKMAP checked later. If the old agent was of another build, taking over its
			// XDP program may have replaced the map.
			p.needsCheck = true
			continue
		}
		if err := r.engine.RemovePort(o.ID.Index()); err != nil {
			r.log.Warn("close leftover sockets", "device", o.Device, "error", err)
		}
	}
	for _, x := range r.ups.all {
		if x.program != nil {
			continue
		}
		if err := r.ups.sockets.CloseUplink(x.number); err != nil {
			r.log.Warn("close leftover sockets", "uplink", x.number, "error", err)
		}
	}
	r.markAll()
}

// ResolveNodes looks up the next hops of the other nodes, so that the first snapshot contains them. It first
// opens the UDP port, unless the old agent has handed it over. Call it after SetDataPath.
func (r *Reconciler) ResolveNodes() {
	r.syncUDP(time.Now())
	r.nodes.sync(time.Now())
}

// Compile returns the first snapshot of the tables during a takeover, before the workers have started. It
// leaves the tables marked as changed, so that the next Apply publishes another snapshot. This is needed
// because Inherit may have left unused table indexes, and only publishing a snapshot frees them.
func (r *Reconciler) Compile() *table.Snapshot {
	s := r.tables.Snapshot()
	r.tables.last, r.tables.dirty = s, true
	return s
}

// Disinherit undoes Inherit after a takeover has failed.
func (r *Reconciler) Disinherit() (err error) {
	r.externals.disinherit()
	for device, p := range r.ports.attached {
		r.tables.portDown(p.key)
		err = errors.Join(err, p.program.Close())
		delete(r.ports.attached, device)
	}
	for _, u := range r.ups.all {
		if u.program != nil {
			err = errors.Join(err, u.program.Close())
			u.program, u.link = nil, linkmon.Link{}
		}
	}
	r.markAll()
	return err
}
