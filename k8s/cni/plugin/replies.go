// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"os"

	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/k8s/cni/replies"
	"picot.dev/picot/k8s/router"
)

// Call the functions of this file in the pod's network namespace.

// routeUDPReplies extends the pod's source-based routing to UDP sockets that are bound to no address. It only warns
// if the kernel refuses, because most pods have no such server.
func routeUDPReplies() {
	primary := 0
	if l, err := netdev.LinkByName(router.ClusterInterface); err == nil {
		primary = l.Attrs().Index
	}
	rules, err := sourceRules()
	var addresses []replies.Address
	for _, r := range rules {
		if r.Src != nil {
			link := r.Table - firstTable
			addresses = append(addresses, replies.Address{IP: prefixOf(r.Src).Addr(), Link: link, Primary: link == primary})
		}
	}
	if err == nil {
		err = replies.Set(addresses)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "picot: UDP servers in this pod must bind to an address:", err)
	}
}
