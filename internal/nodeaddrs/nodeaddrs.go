// SPDX-License-Identifier: Apache-2.0

// Package nodeaddrs reads the IPv6 addresses that a node depends on from the kernel. The controller allocates no
// locator that covers one of them, and the agent refuses such a locator.
package nodeaddrs

import (
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
)

// DefaultProtocol is the default protocol number of picot's routes.
const DefaultProtocol = 112

// InUse is an address or prefix that the node itself needs. A locator must not cover it, because picot's
// rules would make it unreachable and the XDP program would take its packets.
type InUse struct {
	Prefix netip.Prefix
	// What describes the address or prefix in messages, for example "the node's address fd00::1".
	What string
}

// Covered returns the description of the first address or prefix in uses that lies within locator, or "" if
// there is none.
func Covered(uses []InUse, locator netip.Prefix) string {
	for _, u := range uses {
		if u.Prefix.Bits() >= locator.Bits() && locator.Contains(u.Prefix.Addr()) {
			return u.What
		}
	}
	return ""
}

func addressInUse(what string, a netip.Addr) InUse {
	return InUse{netip.PrefixFrom(a, a.BitLen()), what + " " + a.String()}
}

// Addresses lists this node's IPv6 addresses, routers and on-link prefixes, as the routing tables show them.
// The argument "own" is the protocol number of picot's routes. Those routes are skipped, because other nodes
// choose their next hops.
func Addresses(handle *netlink.Handle, own uint8) ([]InUse, error) {
	found, err := netdev.RetryDump(func() ([]netlink.Route, error) {
		return handle.RouteListFiltered(unix.AF_INET6, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	var local, others []InUse
	routers := map[netip.Addr]bool{}
	router := func(ip net.IP) {
		a, _ := netip.AddrFromSlice(ip)
		if a.IsGlobalUnicast() && !routers[a] {
			routers[a] = true
			others = append(others, addressInUse("the router", a))
		}
	}
	for _, r := range found {
		p, ok := netdev.RoutePrefix(r.Dst)
		if !ok || uint8(r.Protocol) == own {
			continue
		}
		router(r.Gw)
		for _, h := range r.MultiPath {
			router(h.Gw)
		}
		switch {
		case !p.Addr().IsGlobalUnicast():
		case r.Type == unix.RTN_LOCAL:
			local = append(local, InUse{p, "the node's address " + p.Addr().String()})
		case leadsToHosts(&r, p):
			others = append(others, InUse{p, "the on-link prefix " + p.String()})
		}
	}
	return append(local, others...), nil
}

// leadsToHosts reports whether a route leads to directly attached hosts. Three kinds of route do: the route
// for the prefix of a local address, an on-link route from a router advertisement, and a route to a pod.
// Other routes do not count, because they could lead to a locator.
func leadsToHosts(r *netlink.Route, p netip.Prefix) bool {
	if r.Type != unix.RTN_UNICAST || r.Gw != nil || len(r.MultiPath) > 0 || r.Encap != nil {
		return false
	}
	return r.Protocol == unix.RTPROT_KERNEL || r.Protocol == unix.RTPROT_RA || p.Bits() > 64
}

// Connections lists the remote addresses of the established TCP connections in the calling thread's network
// namespace. They include the addresses at which the agent and the kubelet reach the API server.
func Connections(handle *netlink.Handle) (uses []InUse, err error) {
	sockets, err := netdev.RetryDump(func() ([]*netlink.Socket, error) { return handle.SocketDiagTCP(unix.AF_INET6) })
	if err != nil {
		return nil, fmt.Errorf("list TCP connections: %w", err)
	}
	seen := map[netip.Addr]bool{}
	for _, s := range sockets {
		a, _ := netip.AddrFromSlice(s.ID.Destination)
		if s.State == netlink.TCP_ESTABLISHED && !a.Is4In6() && !seen[a] {
			seen[a] = true
			uses = append(uses, addressInUse("the node's TCP peer", a))
		}
	}
	return uses, nil
}

// Cache holds the addresses that this node depends on, so that the controller allocates no locator that
// covers one of them. They are read from the kernel, because Node objects list neither routers nor the API
// server. That needs no capability.
type Cache struct {
	Node     string // the name of this node, for messages
	Protocol uint8  // the protocol number of picot's routes

	uses []InUse
	read time.Time
}

// Covers checks whether a locator contains an address that this node depends on. It returns a description of
// that address, or "" if there is none. It is not safe for concurrent use.
func (c *Cache) Covers(locator netip.Prefix) string {
	// Read the node's addresses at most every five seconds, because thousands of nodes may need a locator at
	// once.
	if time.Since(c.read) > 5*time.Second {
		if handle, err := netlink.NewHandle(unix.NETLINK_ROUTE); err == nil {
			// Ignore errors from reading the node's addresses. They are reported elsewhere: each agent reads
			// the addresses again when it checks the locators for its own node.
			addresses, _ := Addresses(handle, c.Protocol)
			connections, _ := Connections(handle)
			handle.Close()
			c.uses = append(addresses, connections...)
			c.read = time.Now()
		}
	}
	if what := Covered(c.uses, locator); what != "" {
		return what + " on node " + c.Node
	}
	return ""
}
