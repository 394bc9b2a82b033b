// SPDX-License-Identifier: Apache-2.0

package device

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/xsk/xdp"
)

// This file closes a workload's device to the node, by making it a member of a bridge that stays down.
//
// The kernel gives a received frame to XDP, then to the packet sockets that read all frames, then to tc, and then to the
// device's bridge (__netif_receive_skb_core in net/core/dev.c). picot reads the frame in the first two steps. A pod
// can make its frames skip generic XDP and tc, but not the bridge, which drops them while it is down.
//
// A representor gets a tc filter instead. Its driver would copy the bridge into the network card's switch, and
// would refuse the settings below. Its workload cannot skip tc, because the frames come from hardware.
//
// The ports are also locked, and take no flooded frames. They thus stay closed if another program sets the bridge up.
// Kernels before 5.18 ignore the lock, so only the agent's repair closes them then.
//
// A released device leaves the bridge or loses its filter, so it stays down, even if it was up before picot got it.
//
// Tests: TestNoFrameOfAHostilePodReachesTheNode, TestPortGoesAndItsDeviceIsAsBeforeButDown.

const (
	// closedPrefix begins the names of picot's bridges. A number follows, because a bridge has at most 1,023 members.
	closedPrefix = "picot-closed"
	// closedMAC marks a bridge as picot's, under any name. Its middle bytes spell "pico".
	closedMAC = "02:70:69:63:6f:00"
)

// IsClosedBridge reports whether a device is one of the bridges that close workloads' devices to the node.
func IsClosedBridge(l linkmon.Link) bool { return l.Type == "bridge" && l.MAC == closedMAC }

// Members returns the members of picot's bridges by name, given all devices of the network namespace.
func Members(all iter.Seq[linkmon.Link]) map[string]linkmon.Link {
	bridges := map[int]bool{}
	for l := range all {
		if IsClosedBridge(l) {
			bridges[l.Index] = true
		}
	}
	members := map[string]linkmon.Link{}
	for l := range all {
		if bridges[l.Master] {
			members[l.Name] = l
		}
	}
	return members
}

// memberSettings returns the settings of a closed bridge's members, by their netlink attribute.
func memberSettings() map[uint16][]byte {
	return map[uint16][]byte{
		// Even a bridge that is down passes frames for 01:80:c2:00:00:0X to the node, unless it is set to forward them
		// (br_handle_frame in net/bridge/br_input.c). Bit 1 is for pause frames, which it always drops.
		unix.IFLA_BRPORT_GROUP_FWD_MASK: nl.Uint16Attr(0xfffd),
		// If another program sets the bridge up, these keep all frames from entering and leaving it.
		unix.IFLA_BRPORT_LOCKED:        {1},
		unix.IFLA_BRPORT_LEARNING:      {0},
		unix.IFLA_BRPORT_UNICAST_FLOOD: {0},
		unix.IFLA_BRPORT_MCAST_FLOOD:   {0},
		unix.IFLA_BRPORT_BCAST_FLOOD:   {0},
	}
}

// memberAttributes returns a device's settings as a member of a bridge, given the kernel's description of the device.
func memberAttributes(message []byte) []byte {
	info := attribute(message[unix.SizeofIfInfomsg:], unix.IFLA_LINKINFO)
	return attribute(info, unix.IFLA_INFO_SLAVE_DATA)
}

// cannotLock reports whether the description of a bridge's member is from a kernel without locked ports. Such a kernel
// accepts the setting, but ignores it.
func cannotLock(message []byte) bool {
	member := memberAttributes(message)
	return member != nil && attribute(member, unix.IFLA_BRPORT_LOCKED) == nil
}

// hasMemberSettings reports whether the description of a device has all of memberSettings that the kernel knows.
func hasMemberSettings(message []byte) bool {
	settings := memberSettings()
	if cannotLock(message) {
		delete(settings, unix.IFLA_BRPORT_LOCKED)
	}
	member := memberAttributes(message)
	for kind, want := range settings {
		if !bytes.Equal(attribute(member, kind), want) {
			return false
		}
	}
	return true
}

func writeMemberSettings(ifindex int) error {
	device := nl.NewIfInfomsg(unix.AF_UNSPEC)
	device.Index = int32(ifindex)
	info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	member := info.AddRtAttr(unix.IFLA_INFO_SLAVE_DATA, nil)
	for kind, value := range memberSettings() {
		member.AddRtAttr(int(kind), value)
	}
	_, err := netdev.Request(unix.RTM_NEWLINK, unix.NLM_F_ACK, device, info)
	return err
}

// IsRepresentor reports whether a device that has passed [Kernel.CheckWorkload] is a representor.
func IsRepresentor(l linkmon.Link) bool { return l.Type == "device" }

func isRepresentor(l netlink.Link) bool { return IsRepresentor(linkmon.FromNetlink(l)) }

// closedBridgeOf returns picot's bridge of which a device is a member, or nil.
func closedBridgeOf(l netlink.Link) (netlink.Link, error) {
	if l.Attrs().MasterIndex == 0 {
		return nil, nil
	}
	master, err := find(l.Attrs().MasterIndex)
	switch {
	case errors.Is(err, xdp.ErrNoDevice):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("its bridge: %w", err)
	case !IsClosedBridge(linkmon.FromNetlink(master)):
		return nil, nil
	}
	return master, nil
}

// hasMaster reports whether a device has a master that was not deleted since the kernel described the device.
func hasMaster(l netlink.Link) bool {
	if l.Attrs().MasterIndex == 0 {
		return false
	}
	_, err := find(l.Attrs().MasterIndex)
	return !errors.Is(err, xdp.ErrNoDevice)
}

// IsClosed reports whether [Kernel.CloseToNode] has closed a device.
func IsClosed(l netlink.Link) (bool, error) {
	if isRepresentor(l) {
		return xdp.DropsAll(l.Attrs().Index), nil
	}
	bridge, err := closedBridgeOf(l)
	return bridge != nil, err
}

// CloseToNode implements Kernel.
func (Netlink) CloseToNode(ifindex int) ([]string, error) {
	l, message, err := describe(ifindex)
	if err != nil {
		return nil, err
	}
	var c changes
	if isRepresentor(l) {
		if !xdp.DropsAll(ifindex) {
			c.record("attach the tc filter", xdp.DropAll(ifindex))
		}
		return c.done, c.err
	}
	bridge, err := closedBridgeOf(l)
	if err != nil {
		return nil, err
	}
	joins := bridge == nil
	if !joins {
		c.keepDown(bridge)
	} else if hasMaster(l) && !IsOwnVeth(linkmon.FromNetlink(l)) {
		return nil, RefuseWorkload("it has a master, the device with index %d", l.Attrs().MasterIndex)
	} else {
		c.joinClosedBridge(l)
	}
	if c.err == nil && (joins || !hasMemberSettings(message)) {
		c.record("lock it in its bridge", writeMemberSettings(ifindex))
	}
	return c.done, c.err
}

func (c *changes) keepDown(bridge netlink.Link) {
	if a := bridge.Attrs(); a.RawFlags&unix.IFF_UP != 0 {
		c.record("set bridge "+a.Name+" down", netlink.LinkSetDown(bridge))
	}
}

// joinClosedBridge makes a device a member of the first of picot's bridges that has room.
func (c *changes) joinClosedBridge(l netlink.Link) {
	for n := 0; c.err == nil; n++ {
		name := closedPrefix + strconv.Itoa(n)
		bridge, err := ensureClosedBridge(name)
		if err != nil {
			c.record("create bridge "+name, err)
			return
		}
		c.keepDown(bridge)
		if err := netlink.LinkSetMaster(l, bridge); !errors.Is(err, unix.EXFULL) {
			c.record("join bridge "+name, err)
			return
		}
	}
}

// ensureClosedBridge returns the named bridge, and creates it if it is missing.
func ensureClosedBridge(name string) (netlink.Link, error) {
	bridge, err := netdev.LinkByName(name)
	if errors.Is(err, unix.ENODEV) {
		mac, _ := net.ParseMAC(closedMAC) // the constant is valid
		bridge, err = netdev.AddBridge(netdev.Spec{Name: name, MAC: mac})
		if errors.Is(err, unix.EOPNOTSUPP) {
			return nil, fmt.Errorf("%w: load the kernel module bridge", err)
		}
	}
	if err == nil && !IsClosedBridge(linkmon.FromNetlink(bridge)) {
		return nil, fmt.Errorf("picot has not created the device of this name: rename %s", name)
	}
	return bridge, err
}

// Release implements Kernel.
func (k Netlink) Release(ifindex int) error {
	l, err := find(ifindex)
	if err != nil {
		return err
	}
	if closed, err := IsClosed(l); err != nil || !closed {
		return err
	}
	if err := k.setDownUnlessUsed(l); err != nil {
		return unlessGone(ifindex, err)
	}
	if isRepresentor(l) {
		return xdp.StopDropping(ifindex)
	}
	if err := netlink.LinkSetNoMaster(l); err != nil {
		return unlessGone(ifindex, fmt.Errorf("leave its bridge: %w", err))
	}
	return nil
}

// setDownUnlessUsed sets a workload's device down, unless the node itself has started to use it.
func (k Netlink) setDownUnlessUsed(l netlink.Link) error {
	if l.Attrs().RawFlags&unix.IFF_UP == 0 || k.usedByNode(l) {
		return nil
	}
	if err := netlink.LinkSetDown(l); err != nil {
		return fmt.Errorf("set it down: %w", err)
	}
	return nil
}

// usedByNode reports whether the node is known to use a workload's device. After an error it returns false, so that
// the workload cannot reach the node.
func (k Netlink) usedByNode(l netlink.Link) bool {
	link := linkmon.FromNetlink(l)
	if IsOwnVeth(link) {
		return false
	}
	if errors.Is(k.CheckWorkload(link.Index), ErrWorkload) {
		return true
	}
	if bridge, err := closedBridgeOf(l); err == nil && bridge == nil && hasMaster(l) {
		return true
	}
	link.Master = 0 // checked above, because an interrupted list may lack picot's bridge
	all, err := Links()
	return err == nil && CheckStack(link, slices.Values(all)) != nil
}

// unlessGone returns an [xdp.ErrNoDevice] if a device no longer exists, and err otherwise. The device of a pod that
// ends may vanish between any two steps, and each step reports that in its own way.
func unlessGone(ifindex int, err error) error {
	if _, gone := find(ifindex); errors.Is(gone, xdp.ErrNoDevice) {
		return gone
	}
	return err
}
