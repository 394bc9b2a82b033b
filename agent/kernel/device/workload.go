// SPDX-License-Identifier: Apache-2.0

package device

import (
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/netdev"
)

// ErrWorkload marks a device that may not become a workload port: the node, or
// something on it, uses the device.
var ErrWorkload = errors.New("not usable as a workload port")

// WorkloadRemedy is what to do about an [ErrWorkload].
const WorkloadRemedy = "give the host end of a pod's veth pair, a tap device or an SR-IOV representor that the node does not use itself"

// WorkloadError is an [ErrWorkload] with its reason.
type WorkloadError struct{ Reason string }

func (e *WorkloadError) Error() string {
	return fmt.Sprintf("%v: %s: %s", ErrWorkload, e.Reason, WorkloadRemedy)
}

func (e *WorkloadError) Unwrap() error { return ErrWorkload }

// RefuseWorkload returns an [ErrWorkload] with a reason and the remedy.
func RefuseWorkload(format string, args ...any) error {
	return &WorkloadError{fmt.Sprintf(format, args...)}
}

// Links returns the node's devices as the kernel has them now.
func Links() ([]linkmon.Link, error) {
	links, err := netdev.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("list the node's devices: %w", err)
	}
	all := make([]linkmon.Link, len(links))
	for i, l := range links {
		all[i] = linkmon.FromNetlink(l)
	}
	return all, nil
}

// CheckStack returns an [ErrWorkload] if the device l is a member of a bridge or bond, or has members itself.
// It also does so if another device, such as a VLAN device, is stacked on l. The iterator "all" must yield
// every device of the network namespace. picot's own veth always passes, and its bridges do not count.
func CheckStack(l linkmon.Link, all iter.Seq[linkmon.Link]) error {
	if IsOwnVeth(l) {
		return nil
	}
	closed := false
	for o := range all {
		switch {
		case o.Index == l.Master && IsClosedBridge(o):
			closed = true
		case l.Master != 0 && o.Index == l.Master:
			return RefuseWorkload("it is a member of %s", o.Name)
		case o.Master == l.Index:
			return RefuseWorkload("%s is a member of it", o.Name)
		case o.Parent == l.Index:
			return RefuseWorkload("%s is stacked on it", o.Name)
		}
	}
	if l.Master != 0 && !closed {
		return RefuseWorkload("it has a master, the device with index %d", l.Master)
	}
	return nil
}

// CheckWorkload implements Kernel.
func (Netlink) CheckWorkload(ifindex int) error {
	l, err := find(ifindex)
	if err != nil {
		return err
	}
	if err := checkKind(l); err != nil || IsOwnVeth(linkmon.FromNetlink(l)) {
		return err
	}
	addrs, err := addresses(l)
	if err != nil {
		return err
	}
	// The host behind a representor that is up could otherwise keep its way to the node open, by a Router Advertisement.
	ignoresRouters := isRepresentor(l)
	for _, a := range addrs {
		if !isLinkLocal(a) && (!ignoresRouters || !isSLAAC(a)) {
			return RefuseWorkload("the node uses its address %s", a.IPNet)
		}
	}
	to, err := findRoute(ifindex, addrs, func(r route) bool {
		dst := r.dst.Addr()
		if ignoresRouters && dst.Is6() && (r.Protocol == unix.RTPROT_RA || r.Protocol == unix.RTPROT_KERNEL) {
			return false
		}
		return !r.followsZeroconf() && (r.Protocol != unix.RTPROT_KERNEL || (!dst.IsLinkLocalUnicast() && !dst.IsMulticast()))
	})
	if to.IsValid() {
		return RefuseWorkload("the node's route to %s uses it", to)
	}
	return err
}

// checkKind accepts only the kinds of devices that lead to a workload: veth, netkit, tap and representor.
func checkKind(l netlink.Link) error {
	a := l.Attrs()
	switch kind := l.Type(); {
	case a.RawFlags&unix.IFF_LOOPBACK != 0:
		return RefuseWorkload("it is the loopback device")
	case a.EncapType != "ether":
		return RefuseWorkload("it has type %s (%s), which is not Ethernet", kind, a.EncapType)
	case kind == "veth" || kind == "netkit" || kind == "tuntap":
		return nil
	case kind == "device":
		port, err := physicalPort(a.Index)
		if err != nil {
			return err
		}
		if representor.MatchString(port) {
			return nil
		}
		return RefuseWorkload("it is a network card of the node")
	default:
		return RefuseWorkload("it has type %s", kind)
	}
}

// representor matches the port names of the representors of SR-IOV virtual functions and subfunctions
// (__devlink_port_phys_port_name_get in net/devlink/port.c).
var representor = regexp.MustCompile(`^(c\d+)?pf\d+(vf|sf)\d+$`)

// physicalPort returns a device's IFLA_PHYS_PORT_NAME, or "" if it has none. The netlink library does not
// parse that attribute.
func physicalPort(ifindex int) (string, error) {
	req := nl.NewNetlinkRequest(unix.RTM_GETLINK, 0)
	msg := nl.NewIfInfomsg(unix.AF_UNSPEC)
	msg.Index = int32(ifindex)
	req.AddData(msg)
	replies, err := req.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	if err != nil || len(replies) == 0 {
		return "", errors.Join(fmt.Errorf("read its port name"), err)
	}
	attrs, err := nl.ParseRouteAttr(replies[0][unix.SizeofIfInfomsg:])
	if err != nil {
		return "", fmt.Errorf("read its port name: %w", err)
	}
	for _, a := range attrs {
		if a.Attr.Type == unix.IFLA_PHYS_PORT_NAME {
			return unix.ByteSliceToString(a.Value), nil
		}
	}
	return "", nil
}

// isLinkLocal reports whether an address is link-local (RFC 4291 section 2.5.6, RFC 3927). Such an address does
// not mean that the node uses the device.
func isLinkLocal(a netlink.Addr) bool {
	ip, ok := netip.AddrFromSlice(a.IP)
	return (ok && ip.Unmap().IsLinkLocalUnicast() && a.Scope == unix.RT_SCOPE_LINK) || isZeroconf(a)
}

// isSLAAC reports whether an address looks like one that the kernel makes from a Router Advertisement (RFC 4862).
func isSLAAC(a netlink.Addr) bool {
	length, bits := a.Mask.Size()
	return bits == 128 && length == 64 && a.Flags&unix.IFA_F_PERMANENT == 0
}

// isZeroconf reports whether an address is one that dhcpcd, avahi-autoipd, networkd or NetworkManager gives to a
// device on which no DHCP server answers (RFC 3927 section 2.1). dhcpcd gives it the global scope.
func isZeroconf(a netlink.Addr) bool {
	length, bits := a.Mask.Size()
	return a.IP.IsLinkLocalUnicast() && length == 16 && bits == 32
}

// route is a route of the node.
type route struct {
	unix.RtMsg
	dst     netip.Prefix
	ifindex int // 0 if the route has several next hops
	metric  uint32
	message []byte // the kernel's description, without the netlink header
}

// isZeroconf reports whether a route is one that programs add together with a zeroconf address.
func (r route) isZeroconf() bool {
	dst := r.dst.Addr()
	onLinkDefault := r.dst.Bits() == 0 && r.Scope == unix.RT_SCOPE_LINK
	return dst.Is4() && (dst.IsLinkLocalUnicast() || dst.IsMulticast() || onLinkDefault)
}

// followsZeroconf reports whether a route is one that a program adds even after picot has removed its zeroconf
// address: the default route of avahi-autoipd, or the multicast route of NetworkManager.
func (r route) followsZeroconf() bool {
	avahisMetric := 1000 + r.ifindex // from its script avahi-autoipd.action
	return r.isZeroconf() && ((r.dst.Bits() == 0 && int(r.metric) == avahisMetric) || r.dst.Bits() == 4)
}

// findRoute returns the destination of the first route through a device, in any table, for which "counts"
// returns true. It returns the zero Prefix if there is none. It skips the routes that belong to a zeroconf
// address among addrs, the device's addresses.
func findRoute(ifindex int, addrs []netlink.Addr, counts func(route) bool) (netip.Prefix, error) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		routes, err := dumpRoutes(ifindex, family)
		if err != nil {
			return netip.Prefix{}, err
		}
		for _, r := range routes {
			if r.isZeroconf() && slices.ContainsFunc(addrs, isZeroconf) {
				continue
			}
			if r.Flags&unix.RTM_F_CLONED == 0 && counts(r) {
				return r.dst, nil
			}
		}
	}
	return netip.Prefix{}, nil
}

// dumpRoutes returns the routes through a device. The kernel filters the dump by device (strict checking, Linux 5.0).
func dumpRoutes(ifindex int, family uint8) ([]route, error) {
	device := nl.NewRtAttr(unix.RTA_OIF, nl.Uint32Attr(uint32(ifindex)))
	messages, err := netdev.Request(unix.RTM_GETROUTE, unix.NLM_F_DUMP, &nl.RtMsg{Family: family}, device)
	if err != nil {
		return nil, fmt.Errorf("list its routes: %w", err)
	}
	routes := make([]route, len(messages))
	for i, m := range messages {
		routes[i], err = parseRoute(m)
		if err != nil {
			return nil, fmt.Errorf("read a route: %w", err)
		}
	}
	return routes, nil
}

// parseRoute reads a netlink message without its header.
func parseRoute(message []byte) (route, error) {
	if len(message) < unix.SizeofRtMsg {
		return route{}, unix.EINVAL
	}
	r := route{RtMsg: nl.DeserializeRtMsg(message).RtMsg, message: message}
	attrs, err := nl.ParseRouteAttr(message[unix.SizeofRtMsg:])
	dst := netip.IPv4Unspecified()
	if r.Family == unix.AF_INET6 {
		dst = netip.IPv6Unspecified()
	}
	for _, a := range attrs {
		switch {
		case a.Attr.Type == unix.RTA_DST:
			if ip, ok := netip.AddrFromSlice(a.Value); ok {
				dst = ip
			}
		case a.Attr.Type == unix.RTA_OIF && len(a.Value) == 4:
			r.ifindex = int(nl.NativeEndian().Uint32(a.Value))
		case a.Attr.Type == unix.RTA_PRIORITY && len(a.Value) == 4:
			r.metric = nl.NativeEndian().Uint32(a.Value)
		}
	}
	r.dst = netip.PrefixFrom(dst, int(r.Dst_len))
	return r, err
}
