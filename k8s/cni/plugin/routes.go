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
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/utils/ptr"

	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/router"
)

// A pod may already have routes to the same destinations as picot's, through other interfaces. The plugin
// keeps those routes, so they apply again when picot's interface is deleted. It resolves the conflicts as follows:
//
//   - A duplicate route gets the next free metric, so the earlier interface is preferred.
//   - picot's default route must override an existing one, so it gets the lower metric (default_route.go).
//   - If the routes of two interfaces overlap, each interface gets a routing table for packets from its own
//     addresses (source_tables.go).

// ipv6Metric is the kernel's default metric for IPv6 routes.
const ipv6Metric = 1024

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
	deletes, err := multusDeletes(a)
	if err != nil {
		return err
	}
	index := l.Attrs().Index
	for _, r := range a.Routes {
		if a.MultusDefaultRoute && r.Dst.Bits() == 0 && onLink(a, r.GW) != 0 {
			if err := addHostRoute(index, r.GW); err != nil {
				return fmt.Errorf("add the route to the gateway %s by %s in the pod: %w", r.GW, a.Interface, err)
			}
		}
	}
	hasHiddenDefault := false
	for _, r := range routes {
		route := kernelRoute(index, a, r)
		// KubeVirt reads the routes of a launcher pod, which are meant for its guest.
		isPodsDefault := isDefault(route) && route.Table == unix.RT_TABLE_MAIN && !a.Launcher
		switch {
		case isPodsDefault && deletes && a.MultusOtherDefaultRoute:
			// Multus would delete the route from the main table, but the replies from the interface's addresses need it.
			route.Table = firstTable + index
			hasHiddenDefault = true
			err = addWithFreeMetric(route)
		case !isPodsDefault || (c.usesDHCP() && r.Priority > 0): // the priority of a lease is an ordinary metric
			err = addWithFreeMetric(route)
		case deletes:
			err = overrideDespiteMultus(route)
		case a.MultusDefaultRoute: // the route must also win against a later interface if it has no rival yet
			err = overrideDefaultRoutes(asOverride(route))
		default:
			err = overrideDefaultRoutes(route)
		}
		if err != nil {
			return fmt.Errorf("add the route to %s by %s in the pod: %w", route.Dst, a.Interface, err)
		}
	}
	return routeBySource(index, a, hasHiddenDefault)
}

// kernelRoute converts a route of the CNI result for the interface with the given index.
func kernelRoute(index int, a *cniapi.Attachment, r *types.Route) netlink.Route {
	route := netlink.Route{LinkIndex: index, Dst: new(ipNet(prefixOf(&r.Dst))), Gw: r.GW, MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority}
	// An IPAM plugin can name the table for which the plugin sbr then adds a rule.
	route.Table = cmp.Or(ptr.Deref(r.Table, 0), unix.RT_TABLE_MAIN)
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
	return route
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

// routesOfAllTables returns the routes of all the pod's tables.
func routesOfAllTables() ([]netlink.Route, error) {
	routes, err := netlinksafe.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	if err != nil {
		return nil, fmt.Errorf("list the pod's routes: %w", err)
	}
	return slices.DeleteFunc(routes, func(r netlink.Route) bool { return r.Dst == nil }), nil
}

// podRoutes returns the routes that apply to packets from any source: those of the main table, and of the table default
// that follows it. It leaves out the routes to the IPv6 link-local prefix, which every interface has, and those to groups,
// for which the source address selects the interface. It also leaves out placeholders, which route nothing.
func podRoutes() ([]netlink.Route, error) {
	routes, err := routesOfAllTables()
	return slices.DeleteFunc(routes, func(r netlink.Route) bool {
		if r.Table != unix.RT_TABLE_MAIN {
			return r.Table != unix.RT_TABLE_DEFAULT || !isDefault(r)
		}
		linkLocal6 := r.Dst.IP.To4() == nil && r.Dst.IP.IsLinkLocalUnicast()
		return r.Dst.IP.IsMulticast() || r.Dst.IP.Equal(net.IPv4bcast) || linkLocal6 || isPlaceholder(r)
	}), err
}

// preferred returns the route that the kernel chooses for each destination.
func preferred(routes []netlink.Route) map[netip.Prefix]netlink.Route {
	best := map[netip.Prefix]netlink.Route{}
	for _, r := range routes {
		old, found := best[prefixOf(r.Dst)]
		precedes := r.Priority < old.Priority
		if r.Table != old.Table {
			precedes = r.Table == unix.RT_TABLE_MAIN
		}
		if !found || precedes {
			best[prefixOf(r.Dst)] = r
		}
	}
	return best
}

// filter returns the routes for which keep is true.
func filter(routes []netlink.Route, keep func(netlink.Route) bool) []netlink.Route {
	return slices.DeleteFunc(slices.Clone(routes), func(r netlink.Route) bool { return !keep(r) })
}

func ipNet(p netip.Prefix) net.IPNet {
	return net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func prefixOf(n *net.IPNet) netip.Prefix {
	length, _ := n.Mask.Size()
	address, _ := netip.AddrFromSlice(n.IP)
	return netip.PrefixFrom(address.Unmap(), length)
}
