// SPDX-License-Identifier: Apache-2.0

package device

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/portguard"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// Netlink implements Kernel on the real kernel, in the calling thread's network namespace.
type Netlink struct{}

// Query implements Kernel.
func (Netlink) Query(ifindex int) (Device, error) {
	l, message, err := describe(ifindex)
	if err != nil {
		return Device{}, err
	}
	a := l.Attrs()
	d := Device{Name: a.Name, Queues: max(1, a.NumRxQueues), Up: a.RawFlags&unix.IFF_UP != 0}
	d.Closed, err = IsClosed(l)
	if err != nil {
		return Device{}, err
	}
	d.CannotLock = d.Closed && cannotLock(message)
	if peer, err := netdev.PeerLink(l); err == nil {
		d.PeerHasMaster = peer.Attrs().MasterIndex != 0
		if counters := peer.Attrs().Statistics; counters != nil {
			d.PeerDrops = counters.TxDropped
		}
	}
	if d.Queues > 1 {
		d.Channels = min(d.Queues, netdev.ReceiveChannels(a.Name))
	}
	return d, nil
}

func find(ifindex int) (netlink.Link, error) {
	l, _, err := describe(ifindex)
	return l, err
}

// describe is find, and also returns the kernel's message, which has attributes that the netlink library ignores.
func describe(ifindex int) (l netlink.Link, message []byte, err error) {
	device := nl.NewIfInfomsg(unix.AF_UNSPEC)
	device.Index = int32(ifindex)
	answer, err := netdev.Request(unix.RTM_GETLINK, 0, device, withoutCounters())
	if errors.Is(err, unix.ENODEV) || (err == nil && len(answer) == 0) {
		return nil, nil, fmt.Errorf("interface index %d: %w", ifindex, xdp.ErrNoDevice)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("look it up: %w", err)
	}
	l, err = netlink.LinkDeserialize(nil, answer[0])
	return l, answer[0], err
}

// hasNoAddress reports whether a device is known to have no IP address, as is normal for a port. It asks only
// about that device, whereas the netlink library reads the addresses of all.
func hasNoAddress(l netlink.Link) bool {
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		device := nl.NewIfAddrmsg(family)
		device.Index = uint32(l.Attrs().Index)
		if found, err := netdev.Request(unix.RTM_GETADDR, unix.NLM_F_DUMP, device); err != nil || len(found) > 0 {
			return false
		}
	}
	return true
}

// Up implements Kernel.
func (Netlink) Up(ifindex int) error {
	l, err := find(ifindex)
	if err != nil {
		return err
	}
	if err := netlink.LinkSetUp(l); err != nil {
		return fmt.Errorf("set it up: %w", err)
	}
	return nil
}

// Down implements Kernel.
func (Netlink) Down(ifindex int) error {
	l, err := find(ifindex)
	if err != nil {
		return err
	}
	if err := netlink.LinkSetDown(l); err != nil {
		return fmt.Errorf("set it down: %w", err)
	}
	return nil
}

// SetMTU implements Kernel.
func (Netlink) SetMTU(ifindex, mtu int) error {
	l, err := find(ifindex)
	if err != nil {
		return err
	}
	if err := netlink.LinkSetMTU(l, mtu); err != nil {
		return fmt.Errorf("set the MTU %d: %w", mtu, err)
	}
	return nil
}

// CheckUplink implements Kernel.
func (Netlink) CheckUplink(ifindex int) error {
	l, err := find(ifindex)
	if err != nil {
		return err
	}
	var master netlink.Link
	if m := l.Attrs().MasterIndex; m != 0 {
		master, err = netdev.LinkByIndex(m)
		if err != nil {
			return fmt.Errorf("look up its master: %w", err)
		}
	}
	if err := routes.CheckUplink(l, master); err != nil {
		return err
	}
	return cmp.Or(xdp.CheckKernel(), xsk.CheckDevice(ifindex))
}

// Attach implements Kernel.
func (Netlink) Attach(o xdp.AttachOptions) (Program, error) {
	p, err := xdp.Attach(o)
	if err != nil {
		// Return a literal nil, because a nil *xdp.Program would become a non-nil value of the interface type
		// Program.
		return nil, err
	}
	return p, nil
}

// RequireNoProgram implements Kernel.
func (Netlink) RequireNoProgram(ifindex int) error { return xdp.RequireNone(ifindex) }

// Pins implements Kernel.
func (Netlink) Pins(dir string, except ...string) ([]xdp.Pin, error) {
	return xdp.List(dir, except...)
}

// RemovePin implements Kernel.
func (k Netlink) RemovePin(pin xdp.Pin) error {
	if !pin.Alive {
		return pin.Remove()
	}
	l, err := pinnedDevice(pin)
	if err != nil {
		return err
	}
	if pin.Kind == xdp.Workload {
		if err := k.setDownUnlessUsed(l); err != nil {
			return err
		}
		if err := netlink.SetPromiscOff(l); err != nil {
			return fmt.Errorf("disable promiscuous mode: %w", err)
		}
	}
	return pin.Remove()
}

// GuardPort implements Kernel.
func (Netlink) GuardPort(port uint16) ([]string, error) { return portguard.Keep(port) }

// UnguardPortsExcept implements Kernel.
func (Netlink) UnguardPortsExcept(keep []uint16) error {
	ports, err := portguard.Ports()
	for _, port := range ports {
		if !slices.Contains(keep, port) {
			err = errors.Join(err, portguard.Remove(port))
		}
	}
	return err
}
