// SPDX-License-Identifier: Apache-2.0

package router

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// outwardsTable is the number of the routing table for packets from the network, and the priority of its rules.
// They precede the rules of the CNI plugin, whose priority is 7069.
const outwardsTable = 7068

// routeOutwards makes the pod forward the packets from its network by the routes of eth0 alone. The pod also has the
// Network's routes as they were at its start. These could contain the cluster's addresses, and would then lead back
// into the network.
func (r *Router) routeOutwards() error {
	for _, p := range r.cluster.addresses {
		rule := netlink.NewRule()
		rule.Priority, rule.Table, rule.IifName, rule.Family = outwardsTable, outwardsTable, r.networks[0].name, netlink.FAMILY_V6
		if p.Addr().Is4() {
			rule.Family = netlink.FAMILY_V4
		}
		routes, err := netlink.RouteListFiltered(rule.Family, &netlink.Route{LinkIndex: r.cluster.index}, netlink.RT_FILTER_OIF)
		if err != nil {
			return fmt.Errorf("list the routes of %s: %w", ClusterInterface, err)
		}
		for _, route := range routes {
			route.Table, route.Flags = outwardsTable, route.Flags&unix.RTNH_F_ONLINK
			if err := netlink.RouteReplace(&route); err != nil {
				return fmt.Errorf("copy the route to %s into routing table %d: %w", route.Dst, outwardsTable, err)
			}
		}
		if err := netlink.RuleAdd(rule); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the routing rule for packets from %s: %w", rule.IifName, err)
		}
	}
	return nil
}
