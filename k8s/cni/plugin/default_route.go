// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The default route that a pod asks for is an ordinary one in the main table, and has the lowest metric there. Two more
// specific routes, such as 0.0.0.0/1 and 128.0.0.0/1, would also override the default route of a VPN client in the pod.
// The same metric would not do either: IPv4 then prefers whichever gateway is known to be reachable
// (fib_select_default in net/ipv4/fib_semantics.c).
//
// The pod keeps its other default routes. So they apply again as soon as picot's interface is gone, even without DEL.
//
// Call the functions of this file in the pod's network namespace.
const (
	// routeProtocol marks a default route that overrides others. In a source table, it marks the routes that follow from
	// the main table.
	routeProtocol = 112
	// overrideMetric6 precedes the usual IPv6 default routes. Moving those would be useless, because the next Router
	// Advertisement can bring them back. IPv4 has no metric below the usual 0.
	overrideMetric6 = ipv6Metric / 2
	// demotion is added to the metric of a default route that would precede picot's.
	demotion = 7_069_000
)

func isDefault(r netlink.Route) bool  { return prefixOf(r.Dst).Bits() == 0 }
func isOverride(r netlink.Route) bool { return r.Protocol == routeProtocol }
func isDemoted(r netlink.Route) bool  { return r.Priority/demotion == 1 }

func defaultRoutes() ([]netlink.Route, error) {
	routes, err := podRoutes()
	return filter(routes, isDefault), err
}

// rivalsOf returns the default routes of other interfaces that have the family of a new default route.
func rivalsOf(route netlink.Route) ([]netlink.Route, error) {
	routes, err := defaultRoutes()
	return filter(routes, func(r netlink.Route) bool {
		return r.LinkIndex != route.LinkIndex && prefixOf(r.Dst) == prefixOf(route.Dst)
	}), err
}

// asOverride marks a default route as one that overrides others.
func asOverride(route netlink.Route) netlink.Route {
	route.Protocol = routeProtocol
	if route.Priority == 0 && route.Dst.IP.To4() == nil {
		route.Priority = overrideMetric6
	}
	return route
}

// overrideDefaultRoutes adds a default route that precedes those of other interfaces. It follows an earlier route that
// does the same.
func overrideDefaultRoutes(route netlink.Route) error {
	rivals, err := rivalsOf(route)
	if err != nil {
		return err
	}
	if len(rivals) > 0 {
		route = asOverride(route)
	}
	for _, r := range rivals {
		if !isOverride(r) && r.Priority <= route.Priority {
			if err := moveRoute(r, r.Table, r.Priority+demotion); err != nil {
				return err
			}
		}
	}
	return addWithFreeMetric(route)
}

// endOverride gives the demoted default routes their place back, in each family that no longer has an overriding route.
func endOverride() error {
	routes, err := defaultRoutes()
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range filter(routes, isDemoted) {
		if !slices.ContainsFunc(routes, func(o netlink.Route) bool { return o.Family == r.Family && isOverride(o) }) {
			errs = append(errs, moveRoute(r, unix.RT_TABLE_MAIN, r.Priority-demotion))
		}
	}
	return errors.Join(append(errs, deleteUnusedDefaultRule())...)
}

// moveRoute replaces a default route, because the kernel can change neither its table nor its metric.
func moveRoute(old netlink.Route, table, metric int) error {
	// The kernel refuses the flags that it has set itself, such as linkdown.
	old.Flags &= unix.RTNH_F_ONLINK
	for _, hop := range old.MultiPath {
		hop.Flags &= unix.RTNH_F_ONLINK
	}
	moved := old
	moved.Table = table
	moved.Priority = metric
	err := addWithFreeMetric(moved)
	if err == nil {
		err = netlink.RouteDel(&old)
	}
	if err != nil {
		return fmt.Errorf("change the metric of the default route via %s from %d to %d: %w", old.Gw, old.Priority, metric, err)
	}
	return nil
}
