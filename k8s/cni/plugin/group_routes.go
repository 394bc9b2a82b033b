// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// groupMetric6 is below 256, the metric of the route to ff00::/8 that the kernel gives each interface.
const groupMetric6 = 128

// addGroupRoutes makes an interface the one for the groups of programs that name none. They would otherwise use
// eth0. Call it in the pod's network namespace.
func addGroupRoutes(index int, a *cniapi.Attachment) error {
	for _, to := range a.GroupRoutes {
		route := netlink.Route{LinkIndex: index, Dst: new(ipNet(to)), Scope: netlink.SCOPE_LINK, Priority: networkMetric}
		if to.Addr().Is6() {
			// The kernel's own routes are in the table local, which precedes all others.
			route.Table = unix.RT_TABLE_LOCAL
			route.Type = unix.RTN_MULTICAST
			route.Scope = netlink.SCOPE_UNIVERSE
			route.Priority = groupMetric6
		}
		if err := addWithFreeMetric(route); err != nil {
			return fmt.Errorf("add the route to %s by %s in the pod: %w", to, a.Interface, err)
		}
	}
	return nil
}
