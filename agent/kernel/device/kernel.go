// SPDX-License-Identifier: Apache-2.0

package device

import (
	"net/netip"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/xsk/xdp"
)

// Kernel has the kernel operations that the agent needs to turn a device into a port. A result with the name
// "changed" describes for the log each change that was necessary.
type Kernel interface {
	// Query returns the name, queues and state of a device.
	Query(ifindex int) (Device, error)
	// Driver returns the name of a device's driver, or "" if it is unknown.
	Driver(name string) string
	// CheckWorkload returns an error if a device must not become a workload port. The error's text includes a
	// remedy. The error is an [ErrWorkload] if the node itself uses the device. CheckWorkload does not change
	// the device.
	CheckWorkload(ifindex int) error
	// Settings reads the device settings that the agent changes when it makes a device a workload port.
	// Restore writes saved settings back. It first sets the device down, unless the node itself now uses the device.
	Settings(ifindex int) (Settings, error)
	Restore(ifindex int, s Settings) error
	// Silence prevents the host from sending frames on a workload port: it disables IPv6 and removes
	// link-local addresses. It also enables promiscuous mode.
	Silence(ifindex int) (changed []string, err error)
	// CloseToNode keeps all frames of a workload's device from the node's network stack, or repairs that state. XDP
	// programs and packet sockets still get them. The effect lasts after the agent has ended, until Release. The
	// error is an [ErrWorkload] if a device that picot has not created is a member of another bridge or a bond.
	CloseToNode(ifindex int) (changed []string, err error)
	// Release undoes CloseToNode. It first sets the device down, unless the node itself now uses the device. It does
	// nothing to a device that is not closed.
	Release(ifindex int) error
	// Reclaim removes all addresses and any foreign master from a device that picot has created, and gives it the
	// wanted settings.
	Reclaim(ifindex int, want Own) (changed []string, err error)
	// Up and Down set the device administratively up and down.
	Up(ifindex int) error
	Down(ifindex int) error
	// SetMTU sets the MTU of a device.
	SetMTU(ifindex, mtu int) error
	// CheckUplink returns an error with a remedy if a device cannot be an uplink.
	CheckUplink(ifindex int) error
	// UplinkQueues returns how many receive and transmit queues a device uses now. If sysfs is not readable, it
	// returns the most that the device can have.
	UplinkQueues(ifindex int) (rx, tx int, err error)

	// NodeUse reports the node's addresses and routes on a device. The addresses in "own" count as configured
	// even if they come from SLAAC.
	NodeUse(ifindex int, own []netip.Addr) (Use, error)
	// GuardSpare closes an unused device to the node until the result is closed; see [xdp.GuardSpare].
	GuardSpare(ifindex int) (SpareGuard, error)
	// AddVLAN creates picot's VLAN device on a device, or repairs an existing one, and returns its index. The
	// new device is up. No frame passes from it to the node's network stack, also after the agent has ended.
	AddVLAN(parent, vlan int) (ifindex int, changed []string, err error)
	// AddRelay creates the relay device for a card that an external port shares with the node, or repairs an existing
	// one, and returns its index. LoadRelay loads the programs for that card.
	AddRelay(card int) (ifindex int, err error)
	LoadRelay(card int) (Relay, error)
	// RemoveAddedExcept deletes picot's VLAN and relay devices, except those with the given indices.
	RemoveAddedExcept(keep []int) error

	// CheckXDP returns an error if no port can use AF_XDP, because the kernel lacks a feature or could crash; see
	// [xdp.CheckKernel] and [xsk.CheckKernel].
	CheckXDP() error
	// CanHandOver reports whether a new agent can take over the AF_XDP sockets of the old one; see [xsk.CanHandOver].
	CanHandOver() bool
	// WholeSupport reports whether a device can deliver whole packets over AF_XDP. TryWhole returns an error unless
	// the kernel can; it takes about a tenth of a second, and changes nothing on the node.
	WholeSupport(ifindex int) (WholeSupport, error)
	TryWhole(programs *xdp.Cache) error

	// Attach attaches an XDP program to a device, or takes over a pinned one. See [xdp.Attach].
	Attach(xdp.AttachOptions) (Program, error)
	// Attached returns the ID of the XDP program on each device, by device index. It is 0 for a device
	// without one.
	Attached() (map[int]uint32, error)
	// RequireNoProgram returns an [xdp.ErrForeignProgram] if a device runs any XDP program.
	RequireNoProgram(ifindex int) error
	// Pins lists picot's pins in a directory; see [xdp.List]. On an error it still returns those that it
	// could read.
	Pins(dir string, except ...string) ([]xdp.Pin, error)
	// RemovePin detaches a pinned XDP program and removes its pins. For a workload port it also disables
	// promiscuous mode. It sets a workload port's device down before detaching the program, unless the node
	// itself now uses the device.
	RemovePin(xdp.Pin) error

	// GuardPort keeps the node's NAT from diverting the UDP transport's packets to a port.
	// UnguardPortsExcept removes the guards of all other ports. See package portguard.
	GuardPort(port uint16) (changed []string, err error)
	UnguardPortsExcept(keep []uint16) error
}

// Device has the properties of a network device that a port needs.
type Device struct {
	Name   string
	Queues int  // number of receive queues, at least 1
	Up     bool // true if the device is administratively up
	Closed bool // true after [Kernel.CloseToNode]
	// CannotLock is true for a closed device if the kernel has no locked bridge ports (before Linux 5.18). The device
	// is then open to the node while its bridge is up.
	CannotLock bool
	// Channels is the number of those queues that "ethtool -L" has put in use. It is 0 if the device has no such choice.
	Channels int
	// PeerDrops counts the frames that the other end of a veth could not send, if that is in another network namespace.
	PeerDrops uint64
	// PeerHasMaster is true for a veth whose other end is in another network namespace, and is a port of a bridge
	// or a similar device there.
	PeerHasMaster bool
}

// SpareGuard is the tc program on an unused device. [xdp.SpareGuard] implements it.
type SpareGuard interface {
	Lost() bool
	Close() error
}

// Program is an attached XDP program. [xdp.Program] implements it.
type Program interface {
	SetSocket(queue, fd int) error
	Runs() bool
	Repair() (repaired []string, err error)
	RepairSocket(queue, fd int) (repaired bool, err error)
	Counters() (xdp.Counters, error)
	Mode() xdp.Mode
	// ID returns the kernel's ID of the program, as [Kernel.Attached] reports it.
	ID() uint32
	Reused() bool
	// Detach detaches the XDP program from its device and removes the program's pins.
	Detach() error
	// Close closes this process's handle of the XDP program. The program stays attached and pinned.
	Close() error
}

// Sockets opens and closes the data path's sockets, by port index or uplink number. An AF_XDP socket must
// have receive buffers in its fill ring before it is added to the XDP program's socket map (XSKMAP).
type Sockets interface {
	// Place chooses a worker for a new port. It also chooses the part of the frame memory that the port's
	// sockets will use.
	Place() (fastpath.Place, error)
	// PlaceAgain is Place for a port that was open before; see [fastpath.Engine.PlaceAgain].
	PlaceAgain() (fastpath.Place, error)
	// PlaceQueue is Place for a further queue of a port.
	PlaceQueue(port int) (fastpath.Place, error)
	// OpenPort opens a socket on a device's queue and adds it to a port. It returns [ErrNoQueue] if the
	// device does not use that queue.
	OpenPort(port, queue, ifindex int, at fastpath.Place) (fd int, err error)
	// OpenWholePort is OpenPort for the only queue of a device in the mode [xdp.Generic].
	OpenWholePort(port, ifindex int, at fastpath.Place) (fd int, err error)
	// OpenPacketPort opens a packet socket, which serves all queues of a device, and adds it to a port as
	// queue 0.
	OpenPacketPort(port, ifindex int, at fastpath.Place) error
	// OpenExternalPort is OpenPacketPort for a device that leads to a switch; see [xsk.OpenPromiscuous].
	// If relay is not 0, the node uses the device too; see [xsk.OpenShared].
	OpenExternalPort(port, ifindex, relay int, at fastpath.Place) error
	// OpenFanout adds packet sockets for further workers to such a port; see [fastpath.Engine.AddFanout].
	OpenFanout(port, ifindex int, fanout *xdp.Fanout) error
	// PortSockets returns the descriptors of a port's sockets, by queue.
	PortSockets(port int) map[int]int
	// ClosePort closes all sockets of a port. They get no more frames, even if another process has them open. A port
	// without sockets is no error.
	ClosePort(port int) error

	// CheckUplinkMemory returns an error if the memory limit leaves no room for an uplink to have that many sockets.
	CheckUplinkMemory(uplink, queues int) error
	// The following methods open, list and close the sockets of an uplink. Call OpenUplink for the uplink's
	// queues in ascending order. Then call UseQueues with the number of open queues that can send.
	OpenUplink(uplink, queue, ifindex int, zeroCopy bool) (fd int, err error)
	UplinkSockets(uplink int) map[int]int
	// UplinkMTU returns the largest MTU that an uplink's sockets support.
	UplinkMTU(uplink int) int
	// UplinkZeroCopy reports whether any socket of an uplink is in zero-copy mode.
	UplinkZeroCopy(uplink int) bool
	CloseUplink(uplink int) error
	UseQueues(uplink, n int)

	// The following methods open, list and close the sockets of the UDP transport. See [fastpath.Engine.OpenUDP].
	OpenUDP(port uint16) error
	UDPSockets() []*udp.Sockets
	CloseUDP(port uint16) error
}
