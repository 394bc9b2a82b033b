// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
)

var (
	// ErrOwnAddress is wrapped by [Path.Err] if the destination is an address of this node.
	ErrOwnAddress = errors.New("the address belongs to this node")
	// ErrNoSource is wrapped by [Path.Err] if a route exists, but this node has no source address that is valid
	// for it. That is also the case during duplicate address detection, whose end [Watch] does not signal.
	ErrNoSource = errors.New("this node has no usable source address")
)

// Path describes how the kernel sends a UDP packet without an fwmark from this node to one destination.
type Path struct {
	// Err is set if the kernel cannot send to the destination. All other fields are then zero.
	Err    error
	Link   int        // the index of the outgoing device
	Source netip.Addr // the source address
	Bound  bool       // true if the sender chooses Source, and false if the kernel does
	// MTU is the size in bytes of the largest IP packet that the device, the route and the headers of IPsec allow.
	// It ignores the kernel's cached path MTU, which anyone can forge.
	MTU    int
	OnLink bool // true if the route has no gateway
	// IPsec is true if an outbound xfrm policy matches the source and destination addresses, for any protocol,
	// port or fwmark. It is also true if the policies cannot be read, but a transient error is returned in Err
	// instead.
	IPsec bool
}

// Paths implements [Kernel]. It opens sockets, so the calling thread must be in k's network namespace.
func (k *Netlink) Paths(to ...netip.AddrPort) []Path { return k.paths(netip.Addr{}, to...) }

// PathFrom implements [Kernel]. The calling thread must be in k's network namespace.
func (k *Netlink) PathFrom(source netip.Addr, to netip.AddrPort) Path { return k.paths(source, to)[0] }

// paths lets the kernel choose the source address if from is zero.
func (k *Netlink) paths(from netip.Addr, to ...netip.AddrPort) []Path {
	if len(to) == 0 {
		return nil
	}
	policies, policyErr := outboundPolicies()
	paths, links := make([]Path, len(to)), map[int]int{}
	for i, dst := range to {
		p, err := k.route(from, dst, 0)
		usable := 0
		if err == nil {
			p.Source, usable, err = sourceAndMTU(from, dst)
		}
		// A router does not forward packets with a link-local source (RFC 4291 section 2.5.6).
		if errors.Is(err, unix.EADDRNOTAVAIL) || (p.Source.Is6() && p.Source.IsLinkLocalUnicast() && !p.OnLink) {
			err = ErrNoSource
		}
		if err == nil && IsTransient(policyErr) {
			err = fmt.Errorf("list IPsec policies: %w", policyErr)
		}
		p.IPsec = policyErr != nil || slices.ContainsFunc(policies, func(s selector) bool {
			return s.from.Contains(p.Source) && s.to.Contains(dst.Addr())
		})
		if err == nil {
			err = k.setMTU(&p, from, dst, usable, links)
		}
		if err != nil {
			p = Path{Err: fmt.Errorf("find route to %s: %w", dst.Addr(), err)}
		}
		paths[i] = p
	}
	return paths
}

// setMTU sets MTU in p, which is a result of route. usable is the result of sourceAndMTU, and links
// caches the MTUs of the devices.
func (k *Netlink) setMTU(p *Path, from netip.Addr, dst netip.AddrPort, usable int, links map[int]int) (err error) {
	if links[p.Link] == 0 {
		l, err := netdev.LinkByIndexAt(k.raw, p.Link)
		if err != nil {
			return err
		}
		links[p.Link] = min(l.Attrs().MTU, math.MaxUint16)
	}
	device := links[p.Link]
	ipsecHeaders := 0
	if p.IPsec {
		// Read the cached path MTU again, so that an ICMP error which has just arrived does not count as headers.
		cached, err := k.route(from, dst, 0)
		if err != nil {
			return err
		}
		ipsecHeaders = max(0, cmp.Or(cached.MTU, device)-usable)
	}
	var entry Path
	if p.MTU != 0 {
		entry, err = k.route(from, dst, unix.RTM_F_FIB_MATCH)
	}
	p.MTU = min(cmp.Or(entry.MTU, device), device) - ipsecHeaders
	return err
}

// These are the attributes RTA_IP_PROTO and RTA_DPORT of linux/rtnetlink.h. The netlink library cannot send
// them, and a route lookup needs them to follow a policy rule that matches the UDP port.
const (
	rtaIPProto = 27
	rtaDPort   = 29
)

// route returns a Path in which only Link, Bound, MTU and OnLink are set. MTU is the cached path MTU, or else that of
// the route, or else 0. With the flag RTM_F_FIB_MATCH the kernel ignores its cache.
func (k *Netlink) route(from netip.Addr, dst netip.AddrPort, flags uint32) (Path, error) {
	req := k.request(unix.RTM_GETROUTE, 0)
	req.AddData(&nl.RtMsg{Family: uint8(nl.GetIPFamily(dst.Addr().AsSlice())), Dst_len: uint8(dst.Addr().BitLen()), Src_len: uint8(from.BitLen()), Flags: flags})
	if from.IsValid() {
		req.AddData(nl.NewRtAttr(unix.RTA_SRC, from.AsSlice()))
	}
	req.AddData(nl.NewRtAttr(unix.RTA_DST, dst.Addr().AsSlice()))
	req.AddData(nl.NewRtAttr(rtaIPProto, nl.Uint8Attr(unix.IPPROTO_UDP)))
	req.AddData(nl.NewRtAttr(rtaDPort, binary.BigEndian.AppendUint16(nil, dst.Port())))
	msgs, err := req.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWROUTE)
	if err != nil {
		return Path{}, err
	}
	if len(msgs) == 0 || len(msgs[0]) < unix.SizeofRtMsg {
		return Path{}, errors.New("empty answer")
	}
	switch kind := nl.DeserializeRtMsg(msgs[0]).Type; kind {
	case unix.RTN_UNICAST:
	case unix.RTN_LOCAL:
		return Path{}, ErrOwnAddress
	default:
		return Path{}, fmt.Errorf("the route is of type %d, not unicast", kind)
	}
	attrs, err := nl.ParseRouteAttr(msgs[0][unix.SizeofRtMsg:])
	p := Path{OnLink: true, Bound: from.IsValid()}
	for _, a := range attrs {
		switch {
		case a.Attr.Type == unix.RTA_OIF && len(a.Value) == 4:
			p.Link = int(binary.NativeEndian.Uint32(a.Value))
		case a.Attr.Type == unix.RTA_GATEWAY, a.Attr.Type == unix.RTA_VIA:
			p.OnLink = false
		case a.Attr.Type == unix.RTA_METRICS:
			p.MTU = mtuMetric(a.Value)
		}
	}
	return p, err
}

// mtuMetric returns the MTU in the value of an RTA_METRICS attribute, or 0 if it has none.
func mtuMetric(value []byte) int {
	metrics, _ := nl.ParseRouteAttr(value) // a malformed attribute has no MTU
	for _, m := range metrics {
		if m.Attr.Type == unix.RTAX_MTU && len(m.Value) == 4 {
			return int(binary.NativeEndian.Uint32(m.Value))
		}
	}
	return 0
}

// sourceAndMTU connects a UDP socket to dst, which sends no packet, and returns the socket's source address
// and MTU. A route lookup cannot replace this, because its MTU does not allow for the headers of IPsec.
func sourceAndMTU(from netip.Addr, dst netip.AddrPort) (source netip.Addr, mtu int, err error) {
	family := unix.AF_INET6
	level := unix.IPPROTO_IPV6
	option := unix.IPV6_MTU
	if dst.Addr().Is4() {
		family = unix.AF_INET
		level = unix.IPPROTO_IP
		option = unix.IP_MTU
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return source, 0, err
	}
	defer func() { _ = unix.Close(fd) }()
	if from.IsValid() {
		if err := unix.Bind(fd, sockaddr(from, 0)); err != nil {
			return source, 0, err
		}
	}
	if err := unix.Connect(fd, sockaddr(dst.Addr(), dst.Port())); err != nil {
		return source, 0, err
	}
	local, err := unix.Getsockname(fd)
	switch a := local.(type) {
	case *unix.SockaddrInet4:
		source = netip.AddrFrom4(a.Addr)
	case *unix.SockaddrInet6:
		source = netip.AddrFrom16(a.Addr)
	default:
		return source, 0, err
	}
	mtu, err = unix.GetsockoptInt(fd, level, option)
	return source, mtu, err
}

func sockaddr(a netip.Addr, port uint16) unix.Sockaddr {
	if a.Is4() {
		return &unix.SockaddrInet4{Addr: a.As4(), Port: int(port)}
	}
	return &unix.SockaddrInet6{Addr: a.As16(), Port: int(port)}
}

// selector holds the source and destination prefixes of an xfrm policy.
type selector struct{ from, to netip.Prefix }

// outboundPolicies returns the selectors of the xfrm policies that encrypt or block outbound packets. It omits
// the policies of xfrm devices, because they apply only to packets that a route leads to such a device.
//
// It parses the messages itself, because the netlink library takes an IPv6 prefix such as fd00::/16, whose
// last 12 bytes are zero, for an IPv4 prefix.
func outboundPolicies() ([]selector, error) {
	msgs, err := netdev.RetryDump(func() ([][]byte, error) {
		return nl.NewNetlinkRequest(nl.XFRM_MSG_GETPOLICY, unix.NLM_F_DUMP).Execute(unix.NETLINK_XFRM, nl.XFRM_MSG_NEWPOLICY)
	})
	if errors.Is(err, unix.EPROTONOSUPPORT) {
		return nil, nil // the kernel has no IPsec
	}
	var out []selector
	for _, m := range msgs {
		if len(m) < nl.SizeofXfrmUserpolicyInfo {
			return nil, errors.New("truncated xfrm policy")
		}
		p := nl.DeserializeXfrmUserpolicyInfo(m)
		attrs, err := nl.ParseRouteAttr(m[nl.SizeofXfrmUserpolicyInfo:])
		if err != nil {
			return nil, err
		}
		has := func(kind uint16) bool {
			return slices.ContainsFunc(attrs, func(a syscall.NetlinkRouteAttr) bool { return a.Attr.Type == kind })
		}
		bypass := netlink.PolicyAction(p.Action) == netlink.XFRM_POLICY_ALLOW && !has(nl.XFRMA_TMPL)
		if netlink.Dir(p.Dir) == netlink.XFRM_DIR_OUT && !has(nl.XFRMA_IF_ID) && !bypass {
			s := &p.Sel
			out = append(out, selector{xfrmPrefix(s.Family, s.Saddr, s.PrefixlenS), xfrmPrefix(s.Family, s.Daddr, s.PrefixlenD)})
		}
	}
	return out, err
}

func xfrmPrefix(family uint16, a nl.XfrmAddress, bits uint8) netip.Prefix {
	if family == unix.AF_INET {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte(a[:4])), int(bits))
	}
	return netip.PrefixFrom(netip.AddrFrom16(a), int(bits))
}
