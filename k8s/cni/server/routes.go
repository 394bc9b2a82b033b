// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"slices"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
)

// groupRoutes returns the destinations of a Network's groups, in the families of a pod's addresses.
func groupRoutes(n *model.Network, addresses []netip.Prefix) (list []netip.Prefix) {
	for _, a := range addresses {
		list = append(list, hostroutes.Groups(n, a.Addr())...)
	}
	slices.SortFunc(list, netip.Prefix.Compare)
	return slices.Compact(list)
}
