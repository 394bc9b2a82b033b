// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/k8s/router"
)

// If a pod has default-route in Multus' annotation, Multus edits the pod's routes after each plugin (CmdAdd in its
// pkg/multus/multus.go):
//
//   - It deletes the default routes of the plugin's interface in both families, even if the pod has asked for only
//     one. Some versions, such as 4.2.3, fail to find these routes, and delete nothing.
//   - It adds a default route via each listed gateway, without the flag onlink.
//
// The pod must get the same paths as without Multus in each case. So the plugin restores the default routes of eth0, and
// always adds the two halves of its own, which Multus leaves alone.

// restoredMetric is the metric of a restored default route. It differs from the kernel's defaults, which Multus uses
// for its own routes.
const restoredMetric = networkMetric

// restoreDefaultRoutes gives eth0 the default routes back that Multus has deleted. The pod needs them for its replies
// to the kubelet, and for a family that it has not asked to move.
func (s *setup) restoreDefaultRoutes() error {
	if !s.attachments[0].MultusDefaultRoute {
		return nil
	}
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
		for _, r := range deletedDefaults(routes, l.Attrs().Index) {
			if err := addWithFreeMetric(r); err != nil {
				return fmt.Errorf("restore the default route of %s via %s in the pod: %w", router.ClusterInterface, r.Gw, err)
			}
		}
		return nil
	})
}

// deletedDefaults returns the default routes that an interface had. Multus does not pass them on.
func deletedDefaults(routes []netlink.Route, index int) (deleted []netlink.Route) {
	// A route with several next hops has no LinkIndex, and Multus does not delete it.
	if slices.ContainsFunc(routes, func(r netlink.Route) bool { return isDefault(r) && (r.LinkIndex == index || r.LinkIndex == 0) }) {
		return nil
	}
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		own := slices.DeleteFunc(slices.Clone(routes), func(r netlink.Route) bool {
			return r.LinkIndex != index || prefixOf(r.Dst).Addr().Is4() != family.Is4()
		})
		if gw := gatewayOf(own); gw.IsValid() {
			deleted = append(deleted, netlink.Route{LinkIndex: index, Dst: new(ipNet(netip.PrefixFrom(family, 0))), Gw: gw.AsSlice(), Priority: restoredMetric})
		}
	}
	return deleted
}

func isDefault(r netlink.Route) bool { return prefixOf(r.Dst).Bits() == 0 }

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
