// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/plugins/pkg/netlinksafe"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/utils/ptr"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/router"
)

// A pod may already have routes to the same destinations as picot's, through other interfaces. The plugin
// does not change those routes, so they apply again when picot's interface is deleted. It resolves the
// conflicts as follows:
//
//   - A duplicate route gets the next free metric, so the earlier interface is preferred.
//   - picot's default route must override an existing one, so it is also added as two more specific routes,
//     such as 0.0.0.0/1 and 128.0.0.0/1.
//   - If the routes of two interfaces overlap, each interface gets a routing table for packets from its own
//     addresses. Otherwise replies, such as those to the kubelet's probes, could leave through the wrong
//     interface. UDP replies first need the right source address (package replies).
const (
	rulePriority = 7069
	// firstTable is the base for the numbers of a pod's routing tables. An interface's own table has the
	// number firstTable + the interface's index.
	firstTable = 7069 << 16
	// ipv6Metric is the kernel's default metric for IPv6 routes.
	ipv6Metric = 1024
)

// routes returns the [cniapi.Attachment.OwnRoutes] to add in the pod.
func (c *call) routes(a *cniapi.Attachment) (routes []*types.Route) {
	asked := *a
	asked.DefaultRoute = a.DefaultRoute || c.IsDefaultGateway
	for _, r := range asked.OwnRoutes() {
		routes = append(routes, &types.Route{Dst: ipNet(r.Dst), GW: r.GW.AsSlice()})
	}
	return routes
}

// primaryAddresses returns the addresses of the pod's eth0. Call it in the pod's network namespace.
func primaryAddresses() (all []netip.Addr, _ error) {
	l, err := netdev.LinkByName(router.ClusterInterface)
	if errors.Is(err, unix.ENODEV) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("find %s in the pod: %w", router.ClusterInterface, err)
	}
	addresses, err := netlinksafe.AddrList(l, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list the addresses of %s in the pod: %w", router.ClusterInterface, err)
	}
	for _, x := range addresses {
		all = append(all, prefixOf(x.IPNet).Addr())
	}
	return all, nil
}

// checkPrimary refuses a network whose prefixes contain an address of the pod's eth0, because the network's
// routes would capture the pod's traffic to the cluster's other pods. The controller also looks for such
// overlaps, but misses them if the cluster's CNI plugin assigns addresses outside the Nodes' pod ranges.
func checkPrimary(a *cniapi.Attachment, primary []netip.Addr) error {
	for _, ip := range primary {
		if i := slices.IndexFunc(a.Prefixes, func(p netip.Prefix) bool { return p.Contains(ip) }); i >= 0 && ip.IsGlobalUnicast() {
			return invalid(fmt.Errorf("prefix %s of Network %s contains the pod's address %s on %s: choose a prefix outside the cluster's pod range",
				a.Prefixes[i], a.Network, ip, router.ClusterInterface))
		}
	}
	return nil
}

// addRoutes adds routes through an interface that already has its addresses. Call it in the pod's network
// namespace.
func (c *config) addRoutes(l netlink.Link, a *cniapi.Attachment, routes []*types.Route) error {
	before, err := podRoutes()
	if err != nil {
		return err
	}
	for _, r := range a.Routes {
		if a.MultusDefaultRoute && r.Dst.Bits() == 0 && onLink(a, r.GW) != 0 {
			if err := addHostRoute(l.Attrs().Index, r.GW); err != nil {
				return fmt.Errorf("add the route to the gateway %s by %s in the pod: %w", r.GW, a.Interface, err)
			}
		}
	}
	for _, r := range routes {
		dst := prefixOf(&r.Dst)
		all := []netip.Prefix{dst}
		// An IPAM plugin can name the table for which the plugin sbr then adds a rule.
		table := cmp.Or(ptr.Deref(r.Table, 0), unix.RT_TABLE_MAIN)
		ranksByMetric := a.Launcher || (c.usesDHCP() && r.Priority > 0)
		overrides := dst.Bits() == 0 && table == unix.RT_TABLE_MAIN && !ranksByMetric
		if overrides && (a.MultusDefaultRoute || slices.ContainsFunc(before, func(old netlink.Route) bool { return prefixOf(old.Dst) == dst })) {
			lower, upper := hostroutes.Halves(dst)
			all = append(all, lower, upper)
		}
		for _, p := range all {
			route := netlink.Route{LinkIndex: l.Attrs().Index, Dst: new(ipNet(p)), Gw: r.GW, MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority, Table: table}
			gw, _ := netip.AddrFromSlice(r.GW)
			route.Flags = onLink(a, gw.Unmap())
			if !gw.IsValid() {
				route.Scope = netlink.Scope(ptr.Deref(r.Scope, unix.RT_SCOPE_UNIVERSE))
			}
			// A DHCP server names the next hop 0.0.0.0 for a destination on the link (RFC 3442).
			if (a.Launcher && !gw.IsValid()) || r.GW.IsUnspecified() {
				route.Gw, route.Flags = nil, 0
				route.Scope = netlink.SCOPE_LINK // a later route may have its next hop there
			}
			if err := addWithFreeMetric(route); err != nil {
				return fmt.Errorf("add the route to %s by %s in the pod: %w", p, a.Interface, err)
			}
		}
	}
	return routeBySource(l.Attrs().Index, a)
}

// onLink returns the flags of a route via the next hop gw. A next hop outside the pod's own prefixes must be marked
// as on-link. The pod still reaches it directly, because all prefixes of a network share one broadcast domain.
func onLink(a *cniapi.Attachment, gw netip.Addr) int {
	if gw.IsValid() && !gw.IsLinkLocalUnicast() && !a.HasAddressIn(gw) {
		return unix.RTNH_F_ONLINK
	}
	return 0
}

func addWithFreeMetric(r netlink.Route) (err error) {
	if r.Priority == 0 && r.Dst.IP.To4() == nil {
		r.Priority = ipv6Metric
	}
	for range cniapi.MaxInterfaces * cniapi.MaxRoutes {
		err = netlink.RouteAdd(&r)
		if !errors.Is(err, unix.EEXIST) {
			break
		}
		r.Priority++
	}
	return err
}

// podRoutes returns the routes of the pod's main table, except those to the IPv6 link-local prefix, which
// every interface has, and those to groups, for which the source address selects the interface.
func podRoutes() ([]netlink.Route, error) {
	routes, err := netlinksafe.RouteList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list the pod's routes: %w", err)
	}
	return slices.DeleteFunc(routes, func(r netlink.Route) bool {
		if r.Dst == nil {
			return true
		}
		linkLocal6 := r.Dst.IP.To4() == nil && r.Dst.IP.IsLinkLocalUnicast()
		return r.Dst.IP.IsMulticast() || r.Dst.IP.Equal(net.IPv4bcast) || linkLocal6
	}), nil
}

// routeBySource sets up source-based routing if the routes of a new interface overlap with those of other
// interfaces. Each of these interfaces gets its own routing table.
func routeBySource(index int, a *cniapi.Attachment) error {
	routes, err := podRoutes()
	if err != nil {
		return err
	}
	links := overlapping(routes, index, a)
	for _, r := range routes {
		if a.MultusDefaultRoute && isDefault(r) && r.LinkIndex != 0 && r.LinkIndex != index {
			links[r.LinkIndex] = true // Multus may add a default route that overlaps it
		}
	}
	if len(links) == 0 {
		return nil
	}
	links[index] = true
	for i := range links {
		if err := addTable(i, routes); err != nil {
			return fmt.Errorf("add routing table %d in the pod: %w", firstTable+i, err)
		}
	}
	routeUDPReplies()
	return nil
}

// overlapping returns the other interfaces whose routes overlap those of the interface with the given index.
//
// A default route would overlap everything. So it counts only against another default route, or against a route that
// leads out of the network: that may contain the node's address, from which the kubelet sends its probes. With
// an external port, every route leads out.
func overlapping(routes []netlink.Route, index int, a *cniapi.Attachment) map[int]bool {
	own, others := map[netip.Prefix]bool{}, map[netip.Prefix][]int{}
	for _, r := range routes {
		if to := prefixOf(r.Dst); r.LinkIndex == index {
			own[to] = own[to] || a.External || (r.Protocol != unix.RTPROT_KERNEL && !slices.Contains(a.Prefixes, to))
		} else if r.LinkIndex != 0 {
			others[to] = append(others[to], r.LinkIndex)
		}
	}
	links := map[int]bool{}
	add := func(to netip.Prefix) {
		for _, i := range others[to] {
			links[i] = true
		}
	}
	// A pod can have thousands of routes, so look up the prefixes around each route instead of comparing all pairs.
	for to, leadsOut := range own {
		for bits := to.Bits(); bits > 0 || (bits == 0 && leadsOut); bits-- {
			add(netip.PrefixFrom(to.Addr(), bits).Masked())
		}
	}
	for to := range others {
		for bits := to.Bits(); bits >= 0; bits-- {
			if _, ok := own[netip.PrefixFrom(to.Addr(), bits).Masked()]; ok {
				add(to)
			}
		}
	}
	return links
}

// addTable copies the routes of a pod's interface to a routing table of its own, and adds rules that select
// this table for packets from the interface's addresses.
func addTable(index int, routes []netlink.Route) error {
	for _, r := range routes {
		if r.LinkIndex != index {
			continue
		}
		err := netlink.RouteReplace(&netlink.Route{
			Table: firstTable + index, LinkIndex: index, Dst: r.Dst, Gw: r.Gw, Via: r.Via, Scope: r.Scope,
			MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority, Flags: r.Flags & unix.RTNH_F_ONLINK,
		})
		if err != nil {
			return err
		}
	}
	addresses, err := netlinksafe.AddrList(&netlink.Device{Index: index}, netlink.FAMILY_ALL)
	for _, a := range addresses {
		if !a.IP.IsGlobalUnicast() {
			continue
		}
		rule := netlink.NewRule()
		rule.Priority = rulePriority
		rule.Table = firstTable + index
		rule.Src = netlink.NewIPNet(a.IP)
		if err := netlink.RuleAdd(rule); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return err
}

// deleteTables deletes the source-based routing tables and rules of interfaces that the pod no longer has. If
// only one such table would remain, it is deleted too, because its routes no longer overlap with those of
// another interface.
func deleteTables(netns string) error {
	return ns.WithNetNSPath(netns, func(ns.NetNS) error {
		rules, err := netlinksafe.RuleList(netlink.FAMILY_ALL)
		errs, used := []error{err}, map[int]bool{}
		rules = slices.DeleteFunc(rules, func(r netlink.Rule) bool { return r.Priority != rulePriority || r.Table <= firstTable })
		for _, r := range rules {
			if _, err := netdev.LinkByIndex(r.Table - firstTable); err == nil {
				used[r.Table] = true
			}
		}
		for _, r := range rules {
			if used[r.Table] && len(used) > 1 {
				continue
			}
			routes, err := netlinksafe.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: r.Table}, netlink.RT_FILTER_TABLE)
			errs = append(errs, err, netlink.RuleDel(&r))
			for _, route := range routes {
				route.Flags = 0
				errs = append(errs, netlink.RouteDel(&route))
			}
		}
		if len(rules) > 0 {
			routeUDPReplies()
		}
		return errors.Join(errs...)
	})
}

func ipNet(p netip.Prefix) net.IPNet {
	return net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func prefixOf(n *net.IPNet) netip.Prefix {
	length, _ := n.Mask.Size()
	address, _ := netip.AddrFromSlice(n.IP)
	return netip.PrefixFrom(address.Unmap(), length)
}
