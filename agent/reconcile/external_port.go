// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
)

// This file opens and closes the external ports that this node holds. An open one is in ports.attached, like the
// port of a workload, but it has no program and its device stays unchanged.

// checkEvery is the interval at which a selected node checks the device. The node can begin to use a device at
// any time.
const checkEvery = time.Second

func (x *externalPort) link() device.External {
	return device.External{Device: x.spec.Device, VLAN: int(x.spec.VLAN)}
}

// checkDevice updates x.fault, and reports a new fault. After a failure to open the port, the device counts as
// unusable until the next attempt is due, so that another node gets the port.
func (s *externals) checkDevice(now time.Time, x *externalPort) {
	if !x.selected {
		x.fault, x.checkAt = "", time.Time{}
		s.unguard(x)
		return
	}
	if now.Before(x.checkAt) {
		return
	}
	x.checkAt = now.Add(checkEvery)
	err, fault := s.maintainDevice(x), ""
	switch transient := routes.IsTransient(err); {
	case (err == nil || transient) && now.Before(x.retry.due):
		err = x.retry.err
	case transient:
		return // for example, a pod started while the kernel listed the addresses
	}
	if err != nil {
		fault = err.Error()
	}
	if fault != "" && fault != x.fault {
		s.log.Warn("this node cannot hold an external port", "network", x.network, "error", fault)
		s.api.Event(x.network, true, "ExternalPortUnusable", "node "+s.config.NodeName+" cannot hold the external port: "+fault)
	}
	x.fault = fault
}

// sync closes and opens the ports as the elections want it. It returns the time at which to call it again.
func (s *externals) sync(now time.Time) (next time.Time) {
	s.ending = slices.DeleteFunc(s.ending, func(x *externalPort) bool { return s.close(now, x) })
	if len(s.ending) > 0 {
		next = now.Add(earlyRetry)
	}
	for _, x := range s.all {
		if x.guard.program != nil {
			s.checkDevice(now, x) // do not drop the node's traffic until the next round of the election
		}
		if a := s.ports.attached[x.device]; a != nil && (!x.wanted || x.stale || a.socketsLost || !a.closing.IsZero()) {
			if !s.close(now, x) {
				next = now.Add(earlyRetry)
				continue
			}
			// The election must check the device again before the port opens.
			x.wanted, x.checkAt = false, time.Time{}
			s.compile(x)
		}
		switch {
		case x.device != "":
			s.update(x)
		case x.wanted && !now.Before(x.retry.due) && (!s.listed || s.api.Hosted(x.network)):
			// The port needs the inside bindings, from the checkpoint or the API server, to check frames from outside.
			s.open(now, x)
		}
	}
	return Earliest(next, s.removeVLANs(now))
}

func (s *externals) open(now time.Time, x *externalPort) {
	if err := s.attach(x); err != nil {
		x.retry.err, x.checkAt = fmt.Errorf("open %s: %w", x.link(), err), time.Time{}
		x.retry.failures++
		x.retry.due = now.Add(retry.Backoff{Min: time.Second, Max: time.Minute}.Delay(x.retry.failures))
		s.vlansClean = false
		return
	}
	x.retry = backoff{}
	s.log.Info("external port opened", "network", x.network, "device", x.device, "term", x.holder.Term)
	s.api.Event(x.network, false, "ExternalPortActive", fmt.Sprintf("node %s holds the external port on %s", s.config.NodeName, x.spec.Link()))
}

func (s *externals) attach(x *externalPort) error {
	if err := s.ports.checkExternal(x.link()); err != nil {
		return err
	}
	if other := s.ports.attached[s.deviceName(x)]; other != nil {
		return fmt.Errorf("it is still the port of %s", other.key)
	}
	at, err := s.ports.sockets.Place()
	if err != nil {
		return err
	}
	id, err := s.tables.NewPortID()
	if err != nil {
		return err
	}
	if id.Index() > s.config.MaxPorts {
		return fmt.Errorf("%w (now %d)", fastpath.ErrFull, s.config.MaxPorts)
	}
	ifindex, err := s.ports.openExternal(x.link(), id.Index(), at)
	if err != nil {
		return errors.Join(err, s.ports.sockets.ClosePort(id.Index()))
	}
	s.add(x, ifindex, id, at.Worker)
	return nil
}

// deviceName returns the name of the device that the port's socket is bound to.
func (s *externals) deviceName(x *externalPort) string {
	if x.spec.VLAN == 0 {
		return x.spec.Device
	}
	return device.VLANName(s.ports.links[x.spec.Device].Index, int(x.spec.VLAN))
}

// add adds a port whose socket is open to the tables.
func (s *externals) add(x *externalPort, ifindex int, id table.PortID, worker int) {
	x.device, x.stale = s.deviceName(x), false
	s.ports.attached[x.device] = &port{
		key: model.ExternalEndpoint(x.network).EndpointKey, link: linkmon.Link{Name: x.device, Index: ifindex, Up: true}, sockets: true,
		entry: table.Port{ID: id, Name: x.device, Network: x.id, Worker: worker, Packet: true, External: true, Security: model.SecurityOff},
	}
	s.update(x)
	s.compile(x)
}

// update gives an open port the current MTU of its device.
func (s *externals) update(x *externalPort) {
	a := s.ports.attached[x.device]
	l, ok := s.ports.links[x.device]
	if !ok {
		l = s.ports.links[x.spec.Device] // the event about a new VLAN device has not arrived yet
	}
	if _, known := s.tables.ports[a.key]; known && (l.MTU == a.mtu || l.MTU == 0) {
		return
	}
	a.mtu, a.entry.MTU = l.MTU, min(l.MTU, fastpath.MaxMTU)
	s.tables.portUp(a.key, a.entry)
}

// close closes a port if it is open, and reports whether it is closed.
func (s *externals) close(now time.Time, x *externalPort) bool {
	a := s.ports.attached[x.device]
	if a == nil {
		return true
	}
	if a.closing.IsZero() {
		a.closing = now
	}
	if err := s.ports.closeSockets(a); err != nil {
		s.log.Error("close external port failed", "network", x.network, "device", x.device, "error", err)
		if since := now.Sub(a.closing); since >= CloseWithin {
			s.ports.closeErr = fmt.Errorf("%w: external port of Network %s, tried for %v: %w", ErrNotClosed, x.network, since, err)
		}
		return false
	}
	s.log.Info("external port closed", "network", x.network, "device", x.device)
	delete(s.ports.attached, x.device)
	x.device, x.announcement, s.vlansClean = "", announcement{}, false
	return true
}

// removeVLANs deletes picot's VLAN devices that no open port uses, including those of an earlier agent. It returns
// the time at which to call it again.
func (s *externals) removeVLANs(now time.Time) (next time.Time) {
	if s.vlansClean || s.api == nil {
		return time.Time{}
	}
	var keep []int
	for _, a := range s.ports.attached {
		if a.key.IsExternal() {
			keep = append(keep, a.link.Index)
		}
	}
	if err := s.config.Devices.RemoveVLANsExcept(keep); err != nil {
		s.log.Error("remove unused VLAN devices failed", "error", err)
		return now.Add(lastRetry)
	}
	s.vlansClean = true
	return time.Time{}
}

// inherit adopts the external ports that the old agent has open, and the holders that it follows. An adopted port
// stays open through the upgrade.
func (s *externals) inherit(offered []OpenPort) {
	if s.api == nil {
		return
	}
	s.disinherit()
	s.load()
	for _, x := range s.all {
		x.election.Inherit(s.savedHolder(x))
		x.holder = x.election.Holder()
		s.api.Hold(x.network, x.holder.Node == s.config.NodeName)
		s.compile(x)
	}
	for _, o := range offered {
		if x := s.all[o.Endpoint.Name]; o.Endpoint.IsExternal() && x != nil && x.holder.Node == s.config.NodeName && o.Device == s.deviceName(x) {
			x.wanted = true
			s.add(x, o.IfIndex, o.ID, o.Worker)
		}
	}
}

// disinherit forgets the ports that inherit has adopted. Their sockets still belong to the old agent.
func (s *externals) disinherit() {
	for _, x := range s.all {
		if a := s.ports.attached[x.device]; a != nil {
			s.ports.removeFromTables(a)
			delete(s.ports.attached, x.device)
			x.device, x.wanted = "", false
			s.compile(x)
		}
	}
}
