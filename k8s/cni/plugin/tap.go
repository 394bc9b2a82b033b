// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// A process can open only the tap devices of its own network namespace, and the agent attaches only devices
// of the node. The tap is therefore in the pod, and a veth pair connects it to the node:
//
//	node              | pod
//	a.Device (port) ----- a.Device <-- tc redirect --> a.Interface (tap) <-- hypervisor

// makeTap creates a tap device in the pod and connects it to a port on the node. If it fails, it removes the
// devices that it created.
func makeTap(a *cniapi.Attachment, id string, multiQueue bool, netns ns.NetNS) error {
	if err := makeHiddenVeth(a, id, netns); err != nil {
		return err
	}
	if err := netns.Do(func(ns.NetNS) error { return joinTap(a, id, multiQueue) }); err != nil {
		return errors.Join(fmt.Errorf("create the tap device %s in the pod: %w", a.Interface, err), deleteDevice(a.Device))
	}
	return nil
}

// joinTap creates the tap device and connects it to the veth, in the pod's network namespace. Only the last
// step makes the tap persistent, so the kernel deletes the tap if an earlier step fails.
func joinTap(a *cniapi.Attachment, id string, multiQueue bool) error {
	mac, err := net.ParseMAC(a.MAC)
	if err != nil {
		return err
	}
	fd, err := createTap(a.Interface, multiQueue)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if owner := a.Tap.Owner; owner != nil {
		if err := unix.IoctlSetInt(fd, unix.TUNSETOWNER, int(*owner)); err != nil {
			return fmt.Errorf("set the owner %d: %w", *owner, err)
		}
	}
	tap, err := netdev.LinkByName(a.Interface)
	if err != nil {
		return err
	}
	veth, err := netdev.LinkByName(a.Device)
	if err != nil {
		return err
	}
	err = errors.Join(
		// Disable IPv6, so that the pod's kernel sends no frames of its own. Only the virtual machine may use the
		// interface.
		sysctl(a.Interface, "disable_ipv6", "1"),
		netlink.LinkSetHardwareAddr(tap, mac), netlink.LinkSetMTU(tap, a.MTU), netlink.LinkSetAlias(tap, alias(id)),
		redirect(tap, veth), redirect(veth, tap), netlink.LinkSetUp(tap))
	if err != nil {
		return err
	}
	return unix.IoctlSetInt(fd, unix.TUNSETPERSIST, 1)
}

// showAddresses lists the guest's addresses on the tap, without routes. The pod's kernel never answers for them on
// the tap, because the tc filter redirects each frame before the kernel's stack sees it.
func showAddresses(netns ns.NetNS, a *cniapi.Attachment) error {
	return netns.Do(func(ns.NetNS) error {
		tap, err := netdev.LinkByName(a.Interface)
		if err != nil {
			return fmt.Errorf("find %s in the pod: %w", a.Interface, err)
		}
		// Without neighbor discovery and a link-local address, the pod's kernel sends the guest no frames.
		const noLinkLocal = "1"
		errs := []error{netlink.LinkSetARPOff(tap), sysctl(a.Interface, "addr_gen_mode", noLinkLocal)}
		for _, p := range a.Addresses {
			host := new(ipNet(netip.PrefixFrom(p.Addr(), p.Addr().BitLen())))
			if p.Addr().Is6() {
				errs = append(errs, sysctl(a.Interface, "disable_ipv6", "0"))
				err := netlink.AddrAdd(tap, &netlink.Addr{IPNet: host, Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE})
				errs = append(errs, explainIPv6(err, p.Addr()))
				continue
			}
			// With the local route, the pod would answer ARP requests for the address on its other interfaces.
			local := netlink.Route{LinkIndex: tap.Attrs().Index, Dst: host, Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST}
			errs = append(errs, netlink.AddrAdd(tap, &netlink.Addr{IPNet: host, Broadcast: net.IPv4zero}), netlink.RouteDel(&local))
		}
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("list the guest's addresses on %s in the pod: %w", a.Interface, err)
		}
		return nil
	})
}

// createTap creates a tap device. It fails if the name is taken.
func createTap(name string, multiQueue bool) (fd int, err error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return -1, err
	}
	flags := uint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR | unix.IFF_TUN_EXCL)
	if multiQueue {
		flags |= unix.IFF_MULTI_QUEUE
	}
	request.SetUint16(flags)
	fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/net/tun: %w: load the kernel module tun", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// redirect adds a tc filter that transmits every frame received on the device from through the device to.
func redirect(from, to netlink.Link) error {
	index := from.Attrs().Index
	// A trunk also needs the egress hook, which the qdisc "ingress" lacks.
	qdisc := netlink.QdiscAttrs{LinkIndex: index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}
	err := netlink.QdiscAdd(&netlink.Clsact{QdiscAttrs: qdisc})
	if err == nil {
		// A tc u32 filter without a selector matches all frames.
		err = netlink.FilterAdd(&netlink.U32{
			LinkIndex: index, Parent: netlink.HANDLE_MIN_INGRESS, Protocol: unix.ETH_P_ALL,
			Actions: []netlink.Action{netlink.NewMirredAction(to.Attrs().Index)},
		})
	}
	if err != nil {
		return fmt.Errorf("redirect the frames of %s: %w: load the kernel modules sch_ingress, cls_u32 and act_mirred", from.Attrs().Name, err)
	}
	return nil
}

// deleteTap deletes the tap device that this attachment created, if the pod still exists.
func (c *call) deleteTap() error {
	err := ns.WithNetNSPath(c.Netns, func(ns.NetNS) error {
		return deleteDevices("tuntap", func(id string) bool { return id == c.id })
	})
	if errors.As(err, &ns.NSPathNotExistErr{}) || errors.As(err, &ns.NSPathNotNSErr{}) {
		return nil
	}
	return err
}
