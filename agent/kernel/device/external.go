// SPDX-License-Identifier: Apache-2.0

package device

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/xsk/xdp"
)

// This file decides whether a device can be a Network's external port. picot adds a VLAN device to such a
// device (vlan.go), or else packet sockets and tc programs that all end with the agent. A device that the node
// uses too gets only the sockets (relay.go). picot changes none of the device's settings, so it has nothing to restore.

var (
	// ErrExternal marks a device that cannot be an external port until an administrator changes something.
	ErrExternal = errors.New("cannot be an external port")
	// ErrNoCarrier marks a device that could be an external port, but has no link to its switch.
	ErrNoCarrier = errors.New("cannot be an external port now")
)

// ExternalError explains why a node cannot serve an external port.
type ExternalError struct {
	External
	model.Fault
	kind error // ErrExternal or ErrNoCarrier
}

func (e *ExternalError) Error() string {
	return fmt.Sprintf("%s %v: %v", e.External, e.kind, e.Fault)
}

func (e *ExternalError) Unwrap() error { return e.kind }

// External is the device of an external port, and the VLAN on it. VLAN is 0 for untagged frames.
type External struct {
	Device string
	VLAN   int
	// SharedWithNode is true if the Network allows a device that the node itself uses.
	SharedWithNode bool
}

// Shared reports whether the port and the node may use the same untagged link.
func (x External) Shared() bool { return x.SharedWithNode && x.VLAN == 0 }

func (x External) String() string {
	name := "device " + x.Device
	if x.Device == "" {
		name = "its default device"
	}
	if x.VLAN == 0 {
		return name
	}
	return fmt.Sprintf("VLAN %d on %s", x.VLAN, name)
}

// Node describes the node for [External.Check].
type Node struct {
	Links     map[string]linkmon.Link // all devices, by name
	Addresses []netip.Addr            // the addresses at which other nodes reach this one
	// IsUplink and IsPort report whether the named device is an uplink or a workload port of the agent.
	IsUplink, IsPort func(device string) bool
	Native           bool // true if the uplinks carry native SRv6
}

const (
	// UseAnother is the remedy for a device that can never be an external port.
	UseAnother = "set spec.external.device to a device that leads to the switch"
	useVLAN    = "set spec.external.vlan, or name a device that the node does not use"
	useShared  = useVLAN + ", or set spec.external.sharedWithNode, which lets members reach the nodes"
)

// Refuse returns an [ExternalError] that is an [ErrExternal].
func (x External) Refuse(remedy, format string, args ...any) error {
	return &ExternalError{x, model.Fault{Cause: fmt.Sprintf(format, args...), Remedy: remedy}, ErrExternal}
}

// RefuseNativeUplink returns the error for a port without a VLAN whose device is an uplink of native SRv6.
func (x External) RefuseNativeUplink() error {
	return x.Refuse(useVLAN+", or use the transport udp with spec.external.sharedWithNode",
		"members could read and forge the packets of all networks on a native uplink")
}

// Check returns nil if the node can serve the external port now. Otherwise the error is an [ExternalError],
// unless the kernel could not be asked. Check changes nothing.
func (x External) Check(k Kernel, n Node) error {
	l, ok := n.Links[x.Device]
	switch {
	case !ok && x.SharedWithNode:
		return x.Refuse("correct spec.external.device, or remove it to use the device that has the node's address", "the device does not exist")
	case !ok:
		return x.Refuse("correct spec.external.device, or exclude this node by spec.external.nodeSelector", "the device does not exist")
	case IsClosedBridge(l):
		return x.Refuse(UseAnother, "picot has created the bridge to close its ports")
	case n.IsPort(l.Name):
		return x.Refuse(UseAnother, "the device is a workload's port")
	case isAdded(l):
		return x.Refuse(UseAnother, "picot has created the device for another external port")
	case l.NotEthernet:
		return x.Refuse(UseAnother, "the device is not an Ethernet device")
	case slices.Contains([]string{"macvlan", "macvtap", "ipvlan", "ipvtap"}, l.Type):
		return x.Refuse(UseAnother, "a %s device does not receive the frames for other MAC addresses", l.Type)
	case x.VLAN == 0 && n.Native && n.IsUplink(l.Name):
		return x.RefuseNativeUplink()
	}
	if err := x.checkStack(l, n.Links); err != nil {
		return err
	}
	if x.VLAN == 0 && !x.SharedWithNode {
		if n.IsUplink(l.Name) {
			return x.Refuse(useShared, "the device is the node's uplink")
		}
		use, err := k.NodeUse(l.Index, n.Addresses)
		if err != nil {
			return fmt.Errorf("check %s: %w", x, err)
		}
		if use.Configured != "" {
			return x.Refuse(useShared, "the device carries the node's %s", use.Configured)
		}
	}
	switch {
	case !l.Admin:
		return x.Refuse("set it up in the node's network configuration; it needs no address", "the device is down")
	case !l.Up:
		return &ExternalError{x, model.Fault{Cause: "the device has no carrier", Remedy: "check its cable and the port of the switch"}, ErrNoCarrier}
	}
	return nil
}

// checkStack refuses a device whose frames belong to a device above it.
func (x External) checkStack(l linkmon.Link, links map[string]linkmon.Link) error {
	for _, name := range slices.Sorted(maps.Keys(links)) {
		switch o := links[name]; {
		case o.Index == l.Master:
			return x.Refuse("set spec.external.device to "+name, "the device is a member of %s", name)
		case o.Parent != l.Index || IsOwnVLAN(o):
			// The device o is not stacked on l, or is picot's.
		case x.VLAN != 0 && o.VLAN == x.VLAN:
			return x.Refuse("choose another VLAN; if the node does not use "+name+", name it as the device and remove spec.external.vlan",
				"the node already has this VLAN as device %s", name)
		case x.VLAN == 0 && !x.SharedWithNode && o.Admin:
			return x.Refuse(useShared, "the node's device %s is stacked on it", name)
		}
	}
	return nil
}

// Use describes how the node uses a device. Link-local addresses do not count.
type Use struct {
	// Configured names an address or a route that the node has on the device, such as "address 192.0.2.1/24".
	// It is empty if there is none.
	Configured string
	// SLAAC is an address that the device has only because a router advertises its prefix (RFC 4862). Linux
	// does that by default on every device that is up. If it counted as configured, any host on the link could
	// close the external port on all nodes by one Router Advertisement.
	SLAAC netip.Addr
}

// NodeUse implements Kernel.
func (Netlink) NodeUse(ifindex int, own []netip.Addr) (use Use, err error) {
	l, err := find(ifindex)
	if err != nil {
		return use, err
	}
	addrs, err := addresses(l)
	if err != nil {
		return use, err
	}
	for _, a := range addrs {
		ip, _ := netip.AddrFromSlice(a.IP)
		ip = ip.Unmap()
		switch {
		case isLinkLocal(a):
		case isSLAAC(a) && !slices.Contains(own, ip):
			use.SLAAC = ip
		default:
			use.Configured = "address " + a.IPNet.String()
			return use, nil
		}
	}
	// The kernel's routes follow from the addresses and from Router Advertisements.
	to, err := findRoute(ifindex, addrs, func(r route) bool {
		return r.Protocol != unix.RTPROT_KERNEL && r.Protocol != unix.RTPROT_RA
	})
	if to.IsValid() {
		use.Configured = "route to " + to.String()
	}
	return use, err
}

// SLAACRemedy tells an administrator how to remove the address [Use.SLAAC] from the named device.
func SLAACRemedy(name string) string {
	return fmt.Sprintf("disable IPv6 on the device in the node's network configuration (sysctl net/ipv6/conf/%s/disable_ipv6=1)", usertext.Shell(name))
}

// GuardSpare implements Kernel.
func (Netlink) GuardSpare(ifindex int) (SpareGuard, error) {
	l, err := find(ifindex)
	if err != nil {
		return nil, err
	}
	var mac [6]byte
	copy(mac[:], l.Attrs().HardwareAddr)
	g, err := xdp.GuardSpare(ifindex, mac)
	if err != nil {
		return nil, err // a nil pointer would become a non-nil SpareGuard
	}
	return g, nil
}
