// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/plugins/pkg/netlinksafe"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/router"
)

// If a pod has default-route in Multus' annotation, Multus edits the pod's routes after each plugin (CmdAdd in its
// pkg/multus/multus.go):
//
//   - It deletes the default routes of the plugin's interface in both families, even if the pod has asked for only
//     one. Some versions, such as 4.2.3, fail to find these routes, and delete nothing.
//   - It adds a default route via each listed gateway, without the flag onlink. For the empty list it adds none.
//
// The pod must get the same paths as without Multus in each case. So the plugin restores the default routes of eth0. If
// Multus has deleted those, it will also delete picot's. But it sees only the main table. So the plugin then keeps the
// routes of that family in the table default, which the kernel reads after the main table: first picot's, then the others.

const (
	// restoredMetric is the metric of a restored default route. It differs from the kernel's defaults, which Multus uses
	// for its own routes.
	restoredMetric = networkMetric
	// restoredProtocol marks a restored default route.
	restoredProtocol = 113
	// placeholderProtocol marks the routes of addPlaceholder. Their metric follows that of every real default route.
	placeholderProtocol = 114
	placeholderMetric   = 2 * demotion
	// defaultRulePriority is the priority of the kernel's IPv4 rule for the table default. IPv6 has no such rule.
	defaultRulePriority = 32767
)

// podAddsDefaultRoute reports whether the empty list in Multus' annotation may be meant to make room for a route from a
// LAN's router, or from the pod's own DHCP client.
func podAddsDefaultRoute(a *cniapi.Attachment) bool {
	return a.MultusDefaultRoute && a.DefaultRoute && (a.SLAAC || len(a.Prefixes)+len(a.Addresses) == 0)
}

// multusDeletes reports whether Multus may delete the default routes of an interface after ADD. The evidence is that
// eth0 has lost its own. Call it in the pod's network namespace.
func multusDeletes(a *cniapi.Attachment) (bool, error) {
	if !a.MultusDefaultRoute && !a.MultusOtherDefaultRoute {
		return false, nil
	}
	primary, err := netdev.LinkByName(router.ClusterInterface)
	if errors.Is(err, unix.ENODEV) || a.Interface == router.ClusterInterface {
		return a.MultusDefaultRoute, nil // there is no evidence, and the route that the pod asks for must survive
	} else if err != nil {
		return false, fmt.Errorf("find %s in the pod: %w", router.ClusterInterface, err)
	}
	routes, err := defaultRoutes()
	return !slices.ContainsFunc(routes, func(r netlink.Route) bool {
		cameBack := r.Protocol == restoredProtocol || r.Protocol == unix.RTPROT_RA
		return r.LinkIndex == primary.Attrs().Index && !cameBack
	}), err
}

// overrideDespiteMultus is like overrideDefaultRoutes, for a route that Multus may delete from the main table. Call it in
// the pod's network namespace.
func overrideDespiteMultus(route netlink.Route) error {
	rivals, err := rivalsOf(route)
	if err != nil {
		return err
	}
	if route.Dst.IP.To4() == nil {
		if err := netlink.RuleAdd(defaultRule()); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the IPv6 rule for the table default: %w", err)
		}
	}
	route = asOverride(route)
	reserve := route
	reserve.Table = unix.RT_TABLE_DEFAULT
	// In the main table, the route would precede the reserve of an earlier interface.
	if err := addWithFreeMetric(reserve); err != nil || slices.ContainsFunc(rivals, isOverride) {
		return err
	}
	for _, r := range rivals {
		// The next Router Advertisement would bring its route back, and the moved one would never expire.
		if r.Protocol == unix.RTPROT_RA {
			continue
		}
		if err := moveRoute(r, unix.RT_TABLE_DEFAULT, r.Priority+demotion); err != nil {
			return err
		}
		if r.Family == netlink.FAMILY_V6 && r.Protocol == restoredProtocol {
			if err := addPlaceholder(r); err != nil {
				return err
			}
		}
	}
	return addWithFreeMetric(route)
}

// addPlaceholder leaves a copy of eth0's IPv6 default route in the main table, behind a route of the type throw that keeps
// packets from it. Multus 4.1 removes only the IPv4 route from the result that it keeps for CHECK. So the primary plugin still
// looks for this one there (ValidateExpectedRoute in the CNI plugins), and CRI-O ends a pod whose CHECK fails.
func addPlaceholder(restored netlink.Route) error {
	throw := netlink.Route{Dst: restored.Dst, Type: unix.RTN_THROW, Priority: placeholderMetric, Protocol: placeholderProtocol}
	unused := netlink.Route{Dst: restored.Dst, LinkIndex: restored.LinkIndex, Gw: restored.Gw, Priority: placeholderMetric + 1, Protocol: placeholderProtocol}
	for _, r := range []netlink.Route{throw, unused} {
		if err := netlink.RouteReplace(&r); err != nil {
			return fmt.Errorf("add a placeholder for the IPv6 default route of %s: %w", router.ClusterInterface, err)
		}
	}
	return nil
}

func isPlaceholder(r netlink.Route) bool { return r.Protocol == placeholderProtocol }

// defaultRule returns the rule that makes IPv6 read the table default, as IPv4 does.
func defaultRule() *netlink.Rule {
	rule := netlink.NewRule()
	rule.Family = netlink.FAMILY_V6
	rule.Priority = defaultRulePriority
	rule.Table = unix.RT_TABLE_DEFAULT
	rule.Protocol = routeProtocol
	return rule
}

// deleteUnusedDefaultRule deletes the defaultRule and the placeholders if the rule's table is empty. Call it in the pod's
// network namespace.
func deleteUnusedDefaultRule() error {
	routes, err := routesOfAllTables()
	inUse := slices.ContainsFunc(routes, func(r netlink.Route) bool {
		return r.Family == netlink.FAMILY_V6 && r.Table == unix.RT_TABLE_DEFAULT && isDefault(r)
	})
	if err != nil || inUse {
		return err
	}
	for _, r := range filter(routes, isPlaceholder) {
		r.Flags = 0
		if err := netlink.RouteDel(&r); err != nil {
			return fmt.Errorf("delete the placeholder for the IPv6 default route of %s: %w", router.ClusterInterface, err)
		}
	}
	// A kernel without IPv6 does not support the request.
	if err := netlink.RuleDel(defaultRule()); err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EAFNOSUPPORT) {
		return fmt.Errorf("delete the IPv6 rule for the table default: %w", err)
	}
	return nil
}

// restoreDefaultRoutes gives eth0 the default routes back that Multus has deleted. The pod needs them for its replies
// to the kubelet, and for a family that it has not asked to move.
func (s *setup) restoreDefaultRoutes() error {
	if !s.attachments[0].MultusDefaultRoute {
		return nil
	}
	peer := peerLinkLocal(s.netns)
	return s.netns.Do(func(ns.NetNS) error {
		l, err := netdev.LinkByName(router.ClusterInterface)
		if errors.Is(err, unix.ENODEV) {
			return nil
		} else if err != nil {
			return fmt.Errorf("find %s in the pod: %w", router.ClusterInterface, err)
		}
		routes, err := podRoutes()
		if err != nil {
			return err
		}
		for _, r := range deletedDefaults(routes, l.Attrs().Index, peer) {
			if err := addWithFreeMetric(r); err != nil {
				return fmt.Errorf("restore the default route of %s via %s in the pod: %w", router.ClusterInterface, r.Gw, err)
			}
		}
		return nil
	})
}

// peerLinkLocal returns the IPv6 link-local address of the node's end of eth0, or the zero Addr. Calico uses it as the
// gateway, and no other route of the pod names it.
func peerLinkLocal(netns ns.NetNS) netip.Addr {
	inPod, _ := podLink(netns, router.ClusterInterface) // restoreDefaultRoutes reports the error
	if inPod == nil {
		return netip.Addr{}
	}
	peer, err := netdev.LinkByIndex(inPod.Attrs().ParentIndex)
	if err != nil {
		return netip.Addr{}
	}
	isOtherEnd := peer.Type() == "veth" && peer.Attrs().ParentIndex == inPod.Attrs().Index
	if !isOtherEnd || peer.Attrs().MasterIndex != 0 { // the port of a bridge routes nothing
		return netip.Addr{}
	}
	addresses, _ := netlinksafe.AddrList(peer, netlink.FAMILY_V6) // it is only a hint
	for _, a := range addresses {
		if a.IP.IsLinkLocalUnicast() {
			return prefixOf(a.IPNet).Addr()
		}
	}
	return netip.Addr{}
}

// deletedDefaults returns the default routes that an interface had. Multus does not pass them on. peer is the IPv6
// gateway if the routes give no hint.
func deletedDefaults(routes []netlink.Route, index int, peer netip.Addr) (deleted []netlink.Route) {
	// A route with several next hops has no LinkIndex, and Multus does not delete it.
	if slices.ContainsFunc(routes, func(r netlink.Route) bool { return isDefault(r) && (r.LinkIndex == index || r.LinkIndex == 0) }) {
		return nil
	}
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		own := filter(routes, func(r netlink.Route) bool {
			return r.LinkIndex == index && prefixOf(r.Dst).Addr().Is4() == family.Is4()
		})
		gw := gatewayOf(own)
		if len(own) > 0 && family.Is6() {
			gw = cmp.Or(gw, peer)
		}
		if gw.IsValid() {
			all := ipNet(netip.PrefixFrom(family, 0))
			deleted = append(deleted, netlink.Route{LinkIndex: index, Dst: &all, Gw: gw.AsSlice(), Priority: restoredMetric, Protocol: restoredProtocol})
		}
	}
	return deleted
}

// gatewayOf infers an interface's gateway from its routes of one family. It returns the zero Addr if they give no hint.
func gatewayOf(routes []netlink.Route) netip.Addr {
	var nextHop, host, first netip.Addr
	for _, r := range routes {
		switch to := prefixOf(r.Dst); {
		case r.Gw != nil: // as with flannel, OVN-Kubernetes and ptp
			nextHop, _ = netip.AddrFromSlice(r.Gw)
		case to.IsSingleIP() && r.Protocol != unix.RTPROT_KERNEL: // as with Calico and Cilium
			host = to.Addr()
		case !to.IsSingleIP(): // the default of host-local
			first = to.Addr().Next()
		}
	}
	return cmp.Or(nextHop.Unmap(), host, first)
}

// addHostRoute adds an on-link route to a gateway, so that another program can use it without the flag onlink. Call it in
// the pod's network namespace.
func addHostRoute(index int, gateway netip.Addr) error {
	host := ipNet(netip.PrefixFrom(gateway, gateway.BitLen()))
	return addWithFreeMetric(netlink.Route{LinkIndex: index, Dst: &host, Scope: netlink.SCOPE_LINK})
}
