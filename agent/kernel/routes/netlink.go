// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/internal/nodeaddrs"
	"picot.dev/picot/internal/packet"
)

// Netlink implements [Kernel] for one network namespace. It is not safe for concurrent use.
type Netlink struct {
	handle *netlink.Handle
	raw    *nl.SocketHandle // a netlink socket for the requests that the netlink library cannot build
	icmp   map[int]int      // the sockets of TooBig, by address family
}

// Open opens netlink sockets in a network namespace. A nil ns selects the namespace of the calling thread.
func Open(ns *netns.NsHandle) (*Netlink, error) {
	at := netns.None()
	if ns != nil {
		at = *ns
	}
	h, err := netlink.NewHandleAt(at, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open route netlink: %w", err)
	}
	s, err := nl.GetNetlinkSocketAt(at, netns.None(), unix.NETLINK_ROUTE)
	if err != nil {
		h.Close()
		return nil, fmt.Errorf("open route netlink: %w", err)
	}
	return &Netlink{handle: h, raw: &nl.SocketHandle{Socket: s}, icmp: map[int]int{}}, nil
}

// Close closes the sockets.
func (k *Netlink) Close() {
	k.handle.Close()
	k.raw.Close()
	for _, fd := range k.icmp {
		_ = unix.Close(fd)
	}
	clear(k.icmp)
}

// Lookup returns the next hops of the route to dst. It uses RTM_F_FIB_MATCH, so that the kernel returns all
// next hops instead of the one that a flow would take.
func (k *Netlink) Lookup(dst netip.Addr, mark uint32) ([]Hop, error) {
	found, err := k.handle.RouteGetWithOptions(dst.AsSlice(), &netlink.RouteGetOptions{Mark: mark, FIBMatch: true})
	if err != nil {
		return nil, fmt.Errorf("look up route to %s: %w", dst, err)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("look up route to %s: empty answer", dst)
	}
	r := found[0]
	if r.Type != unix.RTN_UNICAST {
		return nil, fmt.Errorf("route to %s is of type %d: want a unicast route toward the other node", dst, r.Type)
	}
	if len(r.MultiPath) == 0 {
		return []Hop{hop(dst, &r, r.LinkIndex, r.Gw, 0)}, nil
	}
	hops := make([]Hop, 0, len(r.MultiPath))
	for _, p := range r.MultiPath {
		if p.Flags&(unix.RTNH_F_DEAD|unix.RTNH_F_LINKDOWN) == 0 {
			hops = append(hops, hop(dst, &r, p.LinkIndex, p.Gw, p.Hops))
		}
	}
	if len(hops) == 0 {
		return nil, fmt.Errorf("route to %s: every next hop is down", dst)
	}
	return hops, nil
}

func hop(dst netip.Addr, r *netlink.Route, link int, gw net.IP, hops int) Hop {
	via := addr(gw)
	if !via.IsValid() || via.IsUnspecified() {
		via = dst
	}
	p, _ := netdev.RoutePrefix(r.Dst)
	return Hop{Link: link, Gateway: via, MTU: r.MTU, Weight: hops + 1, Default: IsDefault(p)}
}

// Link returns the name, MAC address and MTU of an Ethernet device.
func (k *Netlink) Link(index int) (Link, error) {
	l, err := netdev.LinkByIndexAt(k.raw, index)
	if err != nil {
		return Link{}, fmt.Errorf("read link %d: %w", index, err)
	}
	a := l.Attrs()
	if len(a.HardwareAddr) != 6 {
		return Link{}, fmt.Errorf("link %s is not Ethernet (%d-byte address)", a.Name, len(a.HardwareAddr))
	}
	return Link{Name: a.Name, MAC: packet.MAC(a.HardwareAddr), MTU: a.MTU}, nil
}

// Routes lists the IPv6 routes in the given tables.
func (k *Netlink) Routes(tables ...int) ([]Route, error) {
	var out []Route
	for _, table := range tables {
		found, err := netdev.RetryDump(func() ([]netlink.Route, error) {
			return k.handle.RouteListFiltered(unix.AF_INET6, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
		})
		if err != nil {
			return nil, fmt.Errorf("list routes of table %d: %w", table, err)
		}
		for _, r := range found {
			if p, ok := netdev.RoutePrefix(r.Dst); ok {
				out = append(out, routeFrom(r, p))
			}
		}
	}
	return out, nil
}

func routeFrom(r netlink.Route, p netip.Prefix) Route {
	out := Route{Table: r.Table, Prefix: p, Metric: r.Priority, Protocol: uint8(r.Protocol), Unreachable: r.Type == unix.RTN_UNREACHABLE}
	// Leave the gateway and device of an unreachable route empty. The kernel reports the loopback device for
	// such a route, although picot adds it without a device.
	if !out.Unreachable {
		out.Gateway = addr(r.Gw)
		out.Link = r.LinkIndex
	}
	return out
}

func routeTo(r Route) *netlink.Route {
	out := &netlink.Route{
		Family: unix.AF_INET6, Table: r.Table, Priority: r.Metric, Protocol: netlink.RouteProtocol(r.Protocol),
		Dst: &net.IPNet{IP: r.Prefix.Addr().AsSlice(), Mask: net.CIDRMask(r.Prefix.Bits(), 128)},
	}
	if r.Unreachable {
		out.Type = unix.RTN_UNREACHABLE
		return out
	}
	out.Gw = r.Gateway.AsSlice()
	out.LinkIndex = r.Link
	return out
}

// AddRoute adds a route, or replaces the one with the same prefix and metric.
func (k *Netlink) AddRoute(r Route) error {
	if err := k.handle.RouteReplace(routeTo(r)); err != nil {
		return fmt.Errorf("add route %s via %s in table %d: %w", r.Prefix, via(r), r.Table, err)
	}
	return nil
}

// DeleteRoute deletes a route. A missing route is not an error.
func (k *Netlink) DeleteRoute(r Route) error {
	if err := k.handle.RouteDel(routeTo(r)); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("delete route %s via %s in table %d: %w", r.Prefix, via(r), r.Table, err)
	}
	return nil
}

func via(r Route) string {
	if r.Unreachable {
		return "unreachable"
	}
	return r.Gateway.String()
}

// Rules lists the IPv6 rules.
func (k *Netlink) Rules() ([]Rule, error) {
	found, err := netdev.RetryDump(func() ([]netlink.Rule, error) { return k.handle.RuleList(unix.AF_INET6) })
	if errors.Is(err, unix.EAFNOSUPPORT) {
		return nil, nil // the kernel was booted with ipv6.disable=1
	}
	if err != nil {
		return nil, fmt.Errorf("list rules: %w", err)
	}
	out := make([]Rule, len(found))
	for i, r := range found {
		out[i] = Rule{Priority: r.Priority, Protocol: r.Protocol, Mark: r.Mark, Not: r.Invert, Table: r.Table, Altered: hasConditions(r)}
	}
	return out, nil
}

// hasConditions reports whether a rule depends on anything but the whole fwmark.
func hasConditions(r netlink.Rule) bool {
	return (r.Mask != nil && *r.Mask != ^uint32(0)) ||
		r.Src != nil ||
		r.Dst != nil ||
		r.IifName != "" ||
		r.OifName != "" ||
		r.Tos != 0 ||
		r.IPProto != 0 ||
		r.Sport != nil ||
		r.Dport != nil ||
		r.UIDRange != nil ||
		r.SuppressPrefixlen >= 0
}

func ruleTo(r Rule) *netlink.Rule {
	mask := ^uint32(0)
	out := netlink.NewRule()
	out.Family = unix.AF_INET6
	out.Priority = r.Priority
	out.Protocol = r.Protocol
	out.Invert = r.Not
	out.Table = r.Table
	// The kernel deletes the first rule that has all attributes of the request.
	if r.Mark != 0 && !r.Altered {
		out.Mark = r.Mark
		out.Mask = &mask
	}
	return out
}

// AddRule adds a policy rule. An existing rule is not an error.
func (k *Netlink) AddRule(r Rule) error {
	if err := k.handle.RuleAdd(ruleTo(r)); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add rule %d (table %d): %w", r.Priority, r.Table, err)
	}
	return nil
}

// DeleteRule deletes a policy rule. A missing rule is not an error.
func (k *Netlink) DeleteRule(r Rule) error {
	if err := k.handle.RuleDel(ruleTo(r)); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("delete rule %d (table %d): %w", r.Priority, r.Table, err)
	}
	return nil
}

// Addresses implements [Kernel].
func (k *Netlink) Addresses(own uint8) ([]nodeaddrs.InUse, error) {
	return nodeaddrs.Addresses(k.handle, own)
}

// Connections implements [Kernel].
func (k *Netlink) Connections() ([]nodeaddrs.InUse, error) { return nodeaddrs.Connections(k.handle) }

func addr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a
}
