// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"slices"

	"github.com/containernetworking/cni/pkg/types"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// launcherMetric is the metric of the routes of a launcher pod's interface. They are meant for the guest, so the pod
// itself must prefer the default route of eth0.
const launcherMetric = 1 << 24

// launcherRoutes replaces the IPv4 routes that an ordinary pod would get with those of the guest's lease.
func launcherRoutes(a *cniapi.Attachment, routes []*types.Route) []*types.Route {
	routes = slices.DeleteFunc(routes, func(r *types.Route) bool { return r.Dst.IP.To4() != nil })
	for _, r := range a.LeaseRoutes {
		routes = append(routes, &types.Route{Dst: ipNet(r.Dst), GW: r.GW.AsSlice()})
	}
	for _, r := range routes {
		r.Priority = launcherMetric
	}
	return routes
}
