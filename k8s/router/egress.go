// SPDX-License-Identifier: Apache-2.0

package router

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// egressTable is the number of the routing table for packets from the network, and the priority of its rules.
// They precede the rules of the CNI plugin, whose priority is 7069.
const egressTable = 7068

// routeEgress makes the pod forward the packets from its network by the routes of eth0 alone. The pod also has the
// Network's routes as they were at its start. These could contain the cluster's addresses, and would then lead back
// into the network. routeEgress names the routes and rules that it had to write.
func (r *Router) routeEgress() (written []string, err error) {
	if !r.masquerades() {
		return nil, nil
	}
	for _, p := range r.cluster.addresses {
		rule := netlink.NewRule()
		rule.Priority = egressTable
		rule.Table = egressTable
		rule.IifName = r.networks[0].name
		rule.Family = netlink.FAMILY_V6
		if p.Addr().Is4() {
			rule.Family = netlink.FAMILY_V4
		}
		ofAnyTable := &netlink.Route{LinkIndex: r.cluster.index, Table: unix.RT_TABLE_UNSPEC}
		routes, err := netlink.RouteListFiltered(rule.Family, ofAnyTable, netlink.RT_FILTER_OIF|netlink.RT_FILTER_TABLE)
		if err != nil {
			return written, fmt.Errorf("list the routes of %s: %w", ClusterInterface, err)
		}
		copies, err := netlink.RouteListFiltered(rule.Family, &netlink.Route{Table: egressTable}, netlink.RT_FILTER_TABLE)
		if err != nil {
			return written, fmt.Errorf("list routing table %d: %w", egressTable, err)
		}
		// Under some versions of Multus, the CNI plugin keeps the default route of eth0 in the table default.
		routes = slices.DeleteFunc(routes, func(o netlink.Route) bool { return o.Table != unix.RT_TABLE_MAIN && o.Table != unix.RT_TABLE_DEFAULT })
		// No link-local packet is forwarded, and the kernel may add that route after the router's start.
		routes = slices.DeleteFunc(routes, func(o netlink.Route) bool { return o.Dst.String() == "fe80::/64" })
		for i, route := range routes {
			// Of several routes with the same destination and metric, the table can hold only one copy.
			sameKey := func(o netlink.Route) bool {
				return o.Dst.String() == route.Dst.String() && o.Priority == route.Priority
			}
			same := func(o netlink.Route) bool {
				sameNextHop := o.LinkIndex == route.LinkIndex && o.Gw.Equal(route.Gw)
				return sameKey(o) && sameNextHop && o.Type == route.Type && o.MTU == route.MTU
			}
			if slices.ContainsFunc(routes[:i], sameKey) || slices.ContainsFunc(copies, same) {
				continue
			}
			route.Table = egressTable
			route.Flags = route.Flags & unix.RTNH_F_ONLINK
			if err := netlink.RouteReplace(&route); err != nil {
				return written, fmt.Errorf("copy the route to %s into routing table %d: %w", route.Dst, egressTable, err)
			}
			written = append(written, "route to "+route.Dst.String())
		}
		if err := netlink.RuleAdd(rule); err == nil {
			written = append(written, "routing rule for "+rule.IifName)
		} else if !errors.Is(err, unix.EEXIST) {
			return written, fmt.Errorf("add the routing rule for packets from %s: %w", rule.IifName, err)
		}
	}
	return written, nil
}
