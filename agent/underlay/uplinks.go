// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xdp"
)

// uplink is the state of one device that connects the node to the underlay.
type uplink struct {
	// name is the name of the uplink's device. Until a device is found, it is the text of the selector.
	name     string
	number   int
	selector device.Selector
	unused   bool // true if spec.uplink has fewer entries than --uplink, so that none is left for this uplink
	// The uplink moves to the device movingTo at the time moveAt, unless the routes change again.
	movingTo string
	moveAt   time.Time

	idle string // the reason why the uplink is not attached, if that is no fault
	// unserved is set if the attached device has receive queues for which the agent has no socket.
	unserved   error
	hadProgram bool // true if this agent has pinned the XDP program on the device

	link        linkmon.Link // the uplink's network device; the zero value if the uplink is not attached
	locator     string       // this node's locator at the time when the uplink's XDP program was attached
	program     device.Program
	socketsLost bool // true if the uplink's sockets must be reopened
	programLost bool // true if the uplink's XDP program must be attached again
	needsCheck  bool // true if the uplink's XDP program, pins and XSKMAP must be verified
	stalled     bool // true while the device does not send the frames that wait for it
	backoff     manager.Backoff
	mac         packet.MAC // the last known MAC of the device
	// After the device's MAC has changed, the uplink accepts frames for any destination MAC until this time,
	// because other nodes may still send to the old MAC.
	until time.Time
}

// uplinks finds the node's uplinks, and attaches them once the node's own locator is known.
type uplinks struct {
	*inputs
	sockets device.Sockets
	udp     *udpTransport
	all     []*uplink

	survey       survey
	nodesChanged bool // true if an SRv6Node has changed since survey.peers was computed
	// override is the value of spec.uplink that is in effect, and overrideProblem the reason why a newer value
	// is not.
	override, overrideProblem string
	// udpExpected is true while the sockets of the UDP transport are closed and udpDeadline has not passed; see
	// udpGrace.
	udpExpected bool
	udpDeadline time.Time
	// leaveAt is the time at which a node that is set to udp detaches its uplinks, or zero.
	leaveAt time.Time

	refused bool // true if the node's own locator is refused
	dirty   bool
}

func newUplinks(in *inputs, udp *udpTransport) *uplinks {
	u := &uplinks{inputs: in, udp: udp, nodesChanged: true, survey: survey{stale: true}}
	for i := range max(len(u.config.Uplinks), len(u.config.Queues)) {
		u.all = append(u.all, &uplink{number: i})
	}
	selectors, _ := device.ParseSelectors(u.config.Uplinks) // the agent has validated its settings
	u.setSelectors(selectors)
	return u
}

// onUpdate marks the uplinks that the next Apply must check, reopen or retry.
func (u *uplinks) onUpdate(e *manager.Update) {
	_, self := e.Desired.Nodes[u.config.NodeName]
	u.survey.stale = u.survey.stale || self
	u.nodesChanged = u.nodesChanged || len(e.Desired.Nodes) > 0
	if self || len(e.Links) > 0 {
		u.retrySoon()
	}
	for _, x := range u.all {
		if x.program == nil {
			continue
		}
		if e.Refresh || e.Unpinned == x.name || e.LostProgram(x.link.Index, x.program) {
			x.needsCheck, u.dirty = true, true
		}
		if s := e.LostSocket; s != nil && s.Uplink == x.number {
			u.log.Warn("socket lost", "device", x.name, "queue", s.Queue, "state", s.State.String())
			x.socketsLost, u.dirty = true, true
		}
	}
}

// retrySoon retries failed uplinks early after a change that may have fixed them.
func (u *uplinks) retrySoon() {
	for _, x := range u.all {
		x.backoff.RetrySoon()
	}
	u.dirty = true
}

// waiting reports whether any uplink should be attached but is not attached yet.
func (u *uplinks) waiting() bool {
	return slices.ContainsFunc(u.all, func(x *uplink) bool { return x.program == nil && x.idle == "" && !x.unused })
}

// sync attaches the uplinks that are not attached, and reattaches those whose device or locator changed. If
// this node has no SRv6Node (self is nil), sync detaches the uplinks unless keep is true. It returns the time
// at which to call it again.
func (u *uplinks) sync(now time.Time, self *model.Node, keep bool) (next time.Time) {
	next = u.watchUDP(now, self)
	leave := u.leavesNative(now, self)
	if !leave {
		next = manager.Earliest(next, u.leaveAt)
	}
	u.dirty = false
	for _, x := range u.all {
		u.config.Alive()
		l, there := u.links.Lookup(x.name)
		if x.program != nil && x.needsCheck && !now.Before(x.backoff.Due()) {
			u.repair(now, x)
		}
		gone := x.program != nil && (!there || l.Index != x.link.Index)
		moved := x.program != nil && self != nil && self.Locator.String() != x.locator
		unwanted := x.program != nil && (self == nil && !keep || leave)
		if x.program != nil && !gone {
			// Sockets that were opened without multi-buffer support handle only frames that fit into one UMEM
			// chunk. Reopen them if the uplink's MTU has grown beyond that size.
			x.socketsLost = x.socketsLost || l.MTU > u.sockets.UplinkMTU(x.number) && x.link.MTU <= fastpath.ChunkMTU
			x.link = l
		}
		if gone || moved || unwanted || x.socketsLost && x.program != nil {
			if err := u.detach(x, gone || unwanted || x.programLost); err != nil {
				u.log.Error("detach uplink failed", "device", x.name, "error", err)
			}
		}
		if x.program == nil {
			u.tryAttach(now, x, l, there, self)
		}
		next = manager.Earliest(next, x.backoff.Due())
	}
	return next
}

// staleMACTime is how long other nodes may keep sending to the previous MAC of an uplink. Their kernels probe
// the old MAC until they give up (RFC 4861 section 7.3.2), and a replacement device does not announce itself.
const staleMACTime = 2 * time.Minute

// The method macs returns the destination MAC that each uplink accepts, indexed by uplink number. It also
// returns the time at which it must be called again.
//
// A zero MAC means that the uplink accepts frames to any MAC. An uplink's MAC is zero while its device is
// missing. It is also zero for staleMACTime after the device's MAC has changed.
func (u *uplinks) macs(now time.Time) (all []packet.MAC, next time.Time) {
	all = make([]packet.MAC, len(u.all))
	for _, x := range u.all {
		mac, err := packet.ParseMAC(u.links.Get(x.name).MAC)
		if err != nil || mac.IsZero() {
			continue // skip an uplink whose device is missing or has no MAC
		}
		if !x.mac.IsZero() && mac != x.mac {
			x.until = now.Add(staleMACTime)
		}
		x.mac = mac
		if now.Before(x.until) {
			next = manager.Earliest(next, x.until)
			continue
		}
		all[x.number] = mac
	}
	return all, next
}

// removePin detaches a program that an earlier agent left on an uplink.
func (u *uplinks) removePin(x *uplink) error {
	pins, err := u.config.Devices.Pins(u.config.PinDir)
	for _, pin := range pins {
		if pin.Kind == xdp.Uplink && pin.Name == x.name {
			err = errors.Join(err, u.config.Devices.RemovePin(pin))
		}
	}
	if err == nil {
		x.hadProgram = false
		delete(u.survey.pinned, x.name)
	}
	return err
}

func (u *uplinks) fail(now time.Time, x *uplink, err error) {
	x.idle = ""
	x.backoff.Failed(now, err)
}

// repair restores the pins, the XDP program and the socket map entries of an uplink after another process
// removed them.
func (u *uplinks) repair(now time.Time, x *uplink) {
	repaired, err := x.program.Keep()
	if errors.Is(err, xdp.ErrLost) || errors.Is(err, xdp.ErrUnsure) && !routes.IsTransient(err) {
		u.log.Error("uplink is attached from scratch", "device", x.name, "error", err)
		x.socketsLost, x.programLost = true, true
		return
	}
	sockets := u.sockets.UplinkSockets(x.number)
	// Read the uplink's number of transmit queues again, because the kernel sends no netlink event when
	// "ethtool -L" changes that number.
	u.sockets.SendOn(x.number, x.name, len(sockets))
	x.unserved = u.config.Devices.CheckQueues(x.link.Index, u.config.Queues[x.number])
	slots, failed := device.KeepSockets(x.program, sockets)
	u.repairs += device.LogRepairs(u.log, x.name, append(repaired, slots...))
	if err := errors.Join(err, failed); err != nil {
		u.fail(now, x, err)
		return
	}
	x.needsCheck, x.backoff = false, manager.Backoff{}
}

func (u *uplinks) attach(x *uplink, l linkmon.Link, self *model.Node) (err error) {
	if err := u.config.Devices.CheckUplink(l.Index); err != nil {
		return err
	}
	d, err := u.config.Devices.Query(l.Index)
	if err != nil {
		return err
	}
	queues := u.config.Queues[x.number]
	// Packets on the further queues are lost. That is better than losing all, but worse than staying on UDP.
	if x.unserved = u.config.Devices.CheckQueues(l.Index, queues); x.unserved != nil && !u.committed(self) {
		return x.unserved
	}
	if err := u.sockets.CheckUplinkMemory(); err != nil {
		return err
	}
	if err := u.takeProgram(x, l, self, d.Queues); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, u.detach(x, false))
		}
	}()
	// Tell the workers which queues can transmit before opening any socket, because a worker may send as soon
	// as a socket is open.
	u.sockets.SendOn(x.number, x.name, queues)
	used := 0
	for q := range queues {
		u.config.Alive()
		fd, err := u.sockets.OpenUplink(x.number, q, l.Index)
		if errors.Is(err, device.ErrNoQueue) {
			break
		}
		if err != nil {
			return err
		}
		if err := x.program.SetSocket(q, fd); err != nil {
			return err
		}
		used++
	}
	u.sockets.SendOn(x.number, x.name, used)
	u.log.Info("uplink attached", "device", x.name, "locator", x.locator, "queues", used,
		"mode", x.program.Mode().String(), "reused", x.program.Reused())
	return nil
}

// takeProgram attaches the uplink XDP program to a device, or takes over a pinned program.
func (u *uplinks) takeProgram(x *uplink, l linkmon.Link, self *model.Node, deviceQueues int) error {
	// A node that is set to udp only inherits a program for nativeLinger, and must keep it in either mode.
	generic := u.config.AllowGeneric || u.setting() == model.UDP
	program, err := device.AttachProgram(u.config.Devices, xdp.AttachOptions{
		IfIndex: l.Index, Kind: xdp.Uplink, Queues: max(u.config.Queues[x.number], deviceQueues), Locator: self.Locator,
		PinDir: u.config.PinDir, Name: x.name, AllowGeneric: generic, Cache: u.config.Programs,
	})
	if err != nil {
		return err
	}
	x.program, x.link, x.locator, x.hadProgram = program, l, self.Locator.String(), true
	return nil
}

// detach closes the sockets of an uplink. If the argument off is true, it also removes the XDP program;
// otherwise the program stays pinned until the uplink is attached again.
func (u *uplinks) detach(x *uplink, off bool) error {
	err := u.sockets.CloseUplink(x.number)
	if off {
		err, x.hadProgram = errors.Join(err, x.program.Detach()), false
		delete(u.survey.pinned, x.name)
	} else {
		// Close only the handle. The uplink's XDP program stays pinned and attached, and keeps packets for
		// this node's locator from reaching the host's network stack.
		err = errors.Join(err, x.program.Close())
	}
	x.program, x.link, x.socketsLost, x.programLost, x.needsCheck = nil, linkmon.Link{}, false, false, false
	return err
}

// number returns the number of the attached uplink that has the given device index.
func (u *uplinks) number(ifindex int) (int, bool) {
	for _, x := range u.all {
		if x.program != nil && x.link.Index == ifindex {
			return x.number, true
		}
	}
	return 0, false
}

// attached returns the device index of each uplink, 0 for one that is not
// attached.
func (u *uplinks) attached() []int {
	list := make([]int, len(u.all))
	for i, x := range u.all {
		if x.program != nil {
			list[i] = x.link.Index
		}
	}
	return list
}
