// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// nextHopRoutes returns the routes of one network for which a pod asks to be a next hop. It skips an address
// family that the network lacks, so that one manifest fits all networks. The function lookUp returns a network by
// its name.
func nextHopRoutes(pod *metav1.ObjectMeta, network string, lookUp func(string) (model.Network, bool)) (routes []model.NetworkRoute, err error) {
	text := strings.TrimSpace(pod.Annotations[wellknown.NextHopForAnnotation])
	if text == "" {
		return nil, nil
	}
	n, _ := lookUp(network)
	count := 0
	for part := range strings.SplitSeq(text, ",") {
		name, prefix, named := strings.Cut(strings.TrimSpace(part), "=")
		if !named {
			name, prefix = network, name
		}
		to, err := netip.ParsePrefix(prefix)
		if err != nil {
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, `invalid entry %.80q: write it like "0.0.0.0/0, ::/0" or "red=10.9.0.0/16"`, part)
		}
		if _, ok := lookUp(name); !ok {
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %.80q does not exist: correct the name", name)
		}
		if name != network {
			continue
		}
		count++
		if count > cniapi.MaxAddresses {
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "too many routes of Network %s: list at most %d, and only one of those with the same next hops", name, cniapi.MaxAddresses)
		}
		switch i := slices.IndexFunc(n.Routes, func(r model.NetworkRoute) bool { return r.To == to }); {
		case !mayRoute(pod, &n):
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %s does not let this pod be a next hop: %s", name, askForRouter)
		case i >= 0:
			routes = append(routes, n.Routes[i])
		case len(n.Routes) == 0 || slices.ContainsFunc(n.Prefixes, func(p netip.Prefix) bool { return p.Addr().Is4() == to.Addr().Is4() }):
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %s has no route to %s: add it to the Network's spec.routes, remove the entry, or write NETWORK=%s if it is meant for another network",
				name, to, to)
		}
	}
	if count > 0 && len(routes) == 0 {
		return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %s has no prefix in the address family of these routes: list one of its spec.routes", network)
	}
	return routes, nil
}

// checkCovered returns an error unless the addresses that an IPAM plugin has chosen include a next hop of each route.
func checkCovered(routes []model.NetworkRoute, addresses []netip.Addr) error {
	for _, r := range routes {
		if !slices.ContainsFunc(addresses, func(ip netip.Addr) bool { return slices.Contains(r.Via, ip) }) {
			return refuse("annotation %s: the IPAM plugin has chosen the addresses %v, and none is a next hop of the route to %s: let picot allocate the addresses",
				wellknown.NextHopForAnnotation, addresses, r.To)
		}
	}
	return nil
}
