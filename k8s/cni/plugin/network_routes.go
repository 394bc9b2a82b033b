// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/router"
)

// networkMetric is the metric of the routes from a Network's spec.routes. It exceeds the kernel's defaults. So for
// the same destination the pod prefers a route that it asked for, or a network in which it has an interface.
const networkMetric = 2048

// otherSubnetMetric replaces networkMetric if the Network has no prefixes, and the next hop is outside the interface's
// subnets. The pod may have another interface in the next hop's subnet, and then prefers that one.
const otherSubnetMetric = 2 * networkMetric

// networkRoutes returns the routes of the Network that the interface gets besides the routes in "asked". It leaves
// out a default route if the pod has one, or asked for one. For a guest's interface the pod's routes do not count.
func networkRoutes(netns ns.NetNS, a *cniapi.Attachment, asked []*types.Route) (routes []*types.Route, err error) {
	var has []netip.Prefix
	var byOtherSubnet []netlink.Route // the pod's default routes with otherSubnetMetric
	for _, r := range asked {
		has = append(has, prefixOf(&r.Dst))
	}
	if len(a.NetworkRoutes) > 0 && !a.Guest {
		err = netns.Do(func(ns.NetNS) error {
			existing, err := podRoutes()
			for _, r := range existing {
				has = append(has, prefixOf(r.Dst))
				if r.Priority == otherSubnetMetric && prefixOf(r.Dst).Bits() == 0 {
					byOtherSubnet = append(byOtherSubnet, r)
				}
			}
			return err
		})
	}
	for _, r := range a.NetworkRoutes {
		metric := networkMetric
		if len(a.Prefixes) == 0 && !a.Guest && onLink(a, r.GW) != 0 {
			metric = otherSubnetMetric
		}
		// A default route by another subnet yields only to a next hop in this interface's own subnet.
		inOwnSubnet := len(a.Prefixes) == 0 && metric == networkMetric
		yields := inOwnSubnet && slices.ContainsFunc(byOtherSubnet, func(old netlink.Route) bool { return old.Gw.Equal(r.GW.AsSlice()) })
		if r.Dst.Bits() > 0 || !slices.Contains(has, r.Dst) || yields {
			routes = append(routes, &types.Route{Dst: ipNet(r.Dst), GW: r.GW.AsSlice(), Priority: metric})
		}
	}
	return routes, err
}

// routeReplies makes a router's pod send every packet that it forwards from the cluster into the network. So the
// router also serves the prefixes and routes that the Network gets later. Call it in the pod's network namespace.
func routeReplies(index int, a *cniapi.Attachment) error {
	routes, err := podRoutes()
	if err == nil {
		err = addTable(index, routes)
	}
	errs := []error{err}
	for _, g := range a.NextHops() {
		route := netlink.Route{LinkIndex: index, Table: firstTable + index, Dst: new(ipNet(netip.PrefixFrom(g, 0).Masked())), Gw: g.AsSlice(), Flags: onLink(a, g)}
		rule := netlink.NewRule()
		rule.Priority = rulePriority
		rule.Table = route.Table
		rule.IifName = router.ClusterInterface
		rule.Family = netlink.FAMILY_V6
		if g.Is4() {
			rule.Family = netlink.FAMILY_V4
		}
		errs = append(errs, addWithFreeMetric(route), netlink.RuleAdd(rule))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("add the router's routing table for %s: %w", a.Interface, err)
	}
	return nil
}
