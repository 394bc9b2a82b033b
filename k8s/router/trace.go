// SPDX-License-Identifier: Apache-2.0

package router

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/internal/packet"
)

const routeRemedy = "check the routes of its Networks, and recreate the router's pod if they are newer"

// Trace returns how the open router would handle a frame that begins a flow and must not be fragmented. It asks the
// kernel for the route and the filter, because a pod keeps the routes of its start, and its last valid filter. It sends
// nothing and changes nothing.
func (r *Router) Trace(frame []byte) (status.RouterStep, error) {
	var l packet.Layout
	if !packet.Parse(frame, &l) || l.L3Len == 0 {
		return status.RouterStep{}, errors.New("the frame has no IP packet")
	}
	legs := append(slices.Clone(r.networks), r.cluster)
	mac := packet.Ethernet(frame).Destination()
	i := slices.IndexFunc(legs, func(x leg) bool { return bytes.Equal(x.mac, mac[:]) })
	if i < 0 {
		return status.RouterStep{}, fmt.Errorf("the router has no interface with the MAC %s", mac)
	}
	in := legs[i]
	src, dst := l.Source.Addr(), packet.Destination(frame, &l).Addr()
	drop := func(cause, remedy string) (status.RouterStep, error) {
		return status.RouterStep{Verdict: status.RouterDrops, In: in.name, Cause: cause, Remedy: remedy}, nil
	}
	filter, open, err := installedFilter()
	if err != nil {
		return status.RouterStep{}, err
	}
	if !open {
		return drop("it is closed", "read the log of the router's pod, which names the cause")
	}

	routes, err := netlink.RouteGetWithOptions(dst.AsSlice(), &netlink.RouteGetOptions{IifIndex: in.index, SrcAddr: src.AsSlice()})
	if isRefusal(err) {
		return drop(fmt.Sprintf("its kernel has no route for packets from %s on %s to %s (%v)", src, in.name, dst, err), routeRemedy)
	}
	if err != nil {
		return status.RouterStep{}, fmt.Errorf("look up the route to %s: %w", dst, err)
	}
	if len(routes) == 0 {
		return status.RouterStep{}, fmt.Errorf("look up the route to %s: the kernel's answer is empty", dst)
	}
	route := routes[0]
	if route.Type == unix.RTN_LOCAL && in.name != ClusterInterface {
		if filter != nil && slices.ContainsFunc(r.cluster.addresses, func(p netip.Prefix) bool { return p.Addr() == dst }) {
			return drop(fmt.Sprintf("%s is its own address in the cluster", dst), "use the router's address in the Network")
		}
		return status.RouterStep{Verdict: status.RouterReceives, In: in.name}, nil
	}
	if in.name == ClusterInterface {
		return drop("it lets only replies and forwarded ports pass from "+ClusterInterface, "connect to a forwarded port of the router's own address")
	}
	if route.Type != unix.RTN_UNICAST {
		return drop(fmt.Sprintf("%s is not the address of one host", dst), "")
	}
	link, err := netdev.LinkByIndex(route.LinkIndex)
	if err != nil {
		return status.RouterStep{}, fmt.Errorf("read the interface of the route to %s: %w", dst, err)
	}
	out := link.Attrs()
	if !r.lets(in.name, out.Name) {
		return drop(fmt.Sprintf("its route to %s leads to %s, and it forwards nothing from %s to %s", dst, out.Name, in.name, out.Name), routeRemedy)
	}
	if decision := filter.decide(dst, isDNS(frame, &l)); filter != nil && !decision.passes {
		return drop(fmt.Sprintf("%s %s", dst, decision.Cause), decision.Remedy)
	}
	mtu := out.MTU
	if route.MTU > 0 {
		mtu = min(mtu, route.MTU)
	}
	if l.L3Len > mtu {
		return drop(fmt.Sprintf("it has %d bytes, but the MTU behind %s is %d", l.L3Len, out.Name, mtu), "send shorter packets, as the router's ICMP error requests")
	}

	step := status.RouterStep{Verdict: status.RouterForwards, In: in.name, Out: out.Name, OutMAC: out.HardwareAddr.String(), Source: src.String()}
	if route.Gw != nil {
		step.NextHop = route.Gw.String()
	}
	if r.masquerades() {
		own := slices.IndexFunc(r.cluster.addresses, func(p netip.Prefix) bool { return p.Addr().Is4() == dst.Is4() })
		if own < 0 {
			return drop(ClusterInterface+" has no address of this family", "use the cluster's address family")
		}
		step.Verdict = status.RouterMasquerades
		step.Source = r.cluster.addresses[own].Addr().String()
	}
	return step, nil
}

func isDNS(frame []byte, l *packet.Layout) bool {
	hasPorts := (l.Proto == unix.IPPROTO_TCP || l.Proto == unix.IPPROTO_UDP) && l.L4 != 0 && l.L4+4 <= l.End()
	return hasPorts && binary.BigEndian.Uint16(frame[l.L4+2:]) == dnsPort
}

// isRefusal reports whether the error of a route lookup means that the kernel would drop the packet. The errors are
// those of fib_props in net/ipv4/fib_semantics.c, and of the reverse path filter.
func isRefusal(err error) bool {
	errno, _ := errors.AsType[unix.Errno](err)
	return slices.Contains([]unix.Errno{unix.ENETUNREACH, unix.EHOSTUNREACH, unix.EACCES, unix.EINVAL, unix.EXDEV}, errno)
}
