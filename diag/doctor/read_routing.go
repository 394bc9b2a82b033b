// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
)

func readRouting(ctx context.Context, c *Config, f *Facts) Routing {
	r := Routing{Paths: map[string]Path{}}
	k, err := routes.Open(nil)
	if err != nil {
		return Routing{Err: err}
	}
	defer k.Close()
	if r.Rules, err = k.Rules(); err != nil {
		return Routing{Err: err}
	}
	tables := []int{unix.RT_TABLE_MAIN, c.Owner.Table, c.Owner.GuardTable}
	slices.Sort(tables)
	if r.Routes, err = k.Routes(slices.Compact(tables)...); err != nil {
		return Routing{Err: err}
	}
	if r.Local, err = localAddresses(); err != nil {
		return Routing{Err: err}
	}
	if f.Desired == nil {
		return r
	}
	neighbors, err := k.Neighbors()
	if err != nil {
		return Routing{Err: err}
	}
	known := map[routes.NeighborKey]routes.Neighbor{}
	for _, n := range neighbors {
		known[n.NeighborKey] = n
	}
	for name, n := range f.Desired.State.Nodes {
		if name != c.Node {
			r.Paths[name] = readPath(c, f, k, n, known, r.Routes)
		}
	}
	if c.Transport != model.UDP && (c.Ping == PingAlways || c.Ping == PingAuto && f.Agent.Runs) {
		pingAll(ctx, c.Owner.Mark, r.Paths, func(node string, w Path) int { return packetSize(c, f, node, w) })
	}
	return r
}

// readPath looks up the route to another node's locator with the agent's firewall mark, as the agent does. If
// that node has an explicit next hop or is on the same link, only a running agent installs this route. Without
// an agent, readPath then looks up the route to the next hop instead.
func readPath(c *Config, f *Facts, k *routes.Netlink, n model.Node, known map[routes.NeighborKey]routes.Neighbor, all []routes.Route) Path {
	var w Path
	l, err := srv6.LocatorFrom(n.Locator)
	if err != nil {
		return Path{Err: err}
	}
	w.Target = srv6.NewSID(l, c.Function, 0, 0).Addr()
	first := w.Target
	if len(n.Via) > 0 {
		first = n.Via[0]
	}
	var hops []routes.Hop
	if !f.Agent.Runs {
		next, link := plannedHop(c, f, &n, all)
		if w.Planned = next.IsValid(); w.Planned {
			first = next
		}
		if next.IsLinkLocalUnicast() {
			hops = []routes.Hop{{Link: link, Gateway: next}}
		}
	}
	if hops == nil {
		if hops, w.Err = k.Lookup(first, c.Owner.Mark); w.Err != nil {
			return w
		}
	}
	w.Owner = ownerOf(all, first)
	for _, h := range hops {
		hop := Hop{Gateway: h.Gateway, MTU: h.MTU}
		if l, err := k.Link(h.Link); err == nil {
			hop.Device = l.Name
			if hop.MTU == 0 || l.MTU < hop.MTU {
				hop.MTU = l.MTU
			}
		}
		n := known[routes.NeighborKey{Link: h.Link, IP: h.Gateway}]
		if hop.Usable = n.Usable; n.Usable {
			hop.MAC = n.MAC.String()
		}
		w.Hops = append(w.Hops, hop)
	}
	return w
}

// plannedHop returns the next hop through which an agent would route a node's locator, or the zero Addr if the
// agent would install no route. For a link-local next hop it also returns the index of the device.
func plannedHop(c *Config, f *Facts, n *model.Node, all []routes.Route) (next netip.Addr, link int) {
	r := f.UDP.Routes[n.Name]
	routed := slices.ContainsFunc(all, func(x routes.Route) bool {
		return x.Table == unix.RT_TABLE_MAIN && !x.Unreachable && x.Prefix.Bits() > 0 && x.Prefix.Contains(n.Locator.Addr())
	})
	switch {
	case n.NextHop.IsValid() && !r.OnLink && len(c.Uplinks) > 0:
		return n.NextHop, f.Devices[c.Uplinks[0]].Index
	case n.NextHop.IsValid():
		return n.NextHop, r.Link
	case !r.OnLink || routed:
		return netip.Addr{}, 0
	case n.Receives != nil && n.Receives.LinkLocal.IsValid():
		return n.Receives.LinkLocal, r.Link
	}
	if i := slices.IndexFunc(n.Addresses, netip.Addr.Is6); i >= 0 {
		return n.Addresses[i], r.Link
	}
	return netip.Addr{}, 0
}

// ownerOf returns the protocol number of the most specific route to dst. That number tells which program
// installed the route.
func ownerOf(all []routes.Route, dst netip.Addr) (protocol uint8) {
	bits := -1
	for _, r := range all {
		if !r.Unreachable && r.Prefix.Contains(dst) && r.Prefix.Bits() > bits {
			bits, protocol = r.Prefix.Bits(), r.Protocol
		}
	}
	return protocol
}

func localAddresses() (out []LocalAddress, err error) {
	all, err := netlink.AddrList(nil, unix.AF_INET6)
	if err != nil {
		return nil, fmt.Errorf("this node's addresses: %w", err)
	}
	for _, a := range all {
		ip, ok := netip.AddrFromSlice(a.IP)
		if !ok {
			continue
		}
		l, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil {
			continue // skip an address whose device was deleted after the addresses were listed
		}
		bits, _ := a.Mask.Size()
		out = append(out, LocalAddress{netip.PrefixFrom(ip, bits), l.Attrs().Name})
	}
	return out, nil
}
