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
	"github.com/vishvananda/netlink/nl"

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
	errs := []error{addSourceRules(index)}
	for _, g := range a.NextHops() {
		errs = append(errs, routeRepliesVia(index, a, g))
	}
	if err := errors.Join(append(errs, rewriteTables())...); err != nil {
		return fmt.Errorf("add the router's routing table for %s: %w", a.Interface, err)
	}
	return nil
}

// routeRepliesVia gives the source table of a router's interface a default route via a gateway, and selects that table
// for the packets from the cluster that have the gateway's family.
func routeRepliesVia(index int, a *cniapi.Attachment, gateway netip.Addr) error {
	routes, errRoutes := defaultRoutes()
	rules, errRules := sourceRules()
	if err := errors.Join(errRoutes, errRules); err != nil {
		return err
	}
	all := netip.PrefixFrom(gateway, 0).Masked()
	// If the interface has the pod's default route, a second one would hide the path's MTU.
	if preferred(routes)[all].LinkIndex != index {
		route := netlink.Route{LinkIndex: index, Table: firstTable + index, Dst: new(ipNet(all)), Gw: gateway.AsSlice(), Flags: onLink(a, gateway)}
		if err := addWithFreeMetric(route); err != nil {
			return err
		}
	}
	rule := netlink.NewRule()
	rule.Priority = rulePriority
	rule.Table = firstTable + index
	rule.IifName = router.ClusterInterface
	rule.Family = nl.GetIPFamily(gateway.AsSlice())
	// The first network wins. A second rule would catch the packets that its table leaves to the main table.
	if slices.ContainsFunc(rules, func(r netlink.Rule) bool { return r.Family == rule.Family && r.IifName == rule.IifName }) {
		return nil
	}
	return netlink.RuleAdd(rule)
}
