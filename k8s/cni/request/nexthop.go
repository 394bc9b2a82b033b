// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// NextHopRoutes returns the routes of one network for which a pod asks to be a next hop. It skips an address
// family that the network lacks, so that one manifest fits all networks. The function lookUp returns a network by
// its name.
func NextHopRoutes(pod *metav1.ObjectMeta, network string, lookUp func(string) (model.Network, bool)) (routes []model.NetworkRoute, err error) {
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
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "invalid entry %.80q", part).
				Advise(`write it like "0.0.0.0/0, ::/0" or "red=10.9.0.0/16"`)
		}
		if _, ok := lookUp(name); !ok {
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %.80q does not exist", name).Advise("correct the name")
		}
		if name != network {
			continue
		}
		count++
		if count > cniapi.MaxAddresses {
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "too many routes of Network %s", name).
				Advise("list at most %d, and only one of those with the same next hops", cniapi.MaxAddresses)
		}
		switch i := slices.IndexFunc(n.Routes, func(r model.NetworkRoute) bool { return r.To == to }); {
		case i >= 0 && n.NAT.Serves(&n.Routes[i]) && !n.NAT.Trusts(pod.Namespace):
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "the route to %s leads to the routers in spec.nat of Network %s", to, name).
				Advise("remove the entry, because picot runs those routers")
		case !mayRoute(pod, &n):
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %s does not let this pod be a next hop", name).
				Advise("%s", askForRouter)
		case i >= 0:
			routes = append(routes, n.Routes[i])
		case to.Bits() == 0 && n.NAT.Inactive() && slices.ContainsFunc(n.NAT.Addresses, to.Contains):
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %s leaves the route to %s to spec.nat, which needs the setting nat", name, to).
				Advise("remove the entry, or ask an administrator to install picot with nat.enabled")
		case len(n.Routes) == 0 || slices.ContainsFunc(n.Prefixes, func(p netip.Prefix) bool { return p.Addr().Is4() == to.Addr().Is4() }):
			return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %s has no route to %s", name, to).
				Advise("add it to the Network's spec.routes, remove the entry, or write NETWORK=%s if it is meant for another network", to)
		}
	}
	if count > 0 && len(routes) == 0 {
		return nil, refuseAnnotation(pod, wellknown.NextHopForAnnotation, "Network %s has no prefix in the address family of these routes", network).
			Advise("list one of its spec.routes")
	}
	return routes, nil
}

// checkCovered returns an error unless the addresses that an IPAM plugin has chosen include a next hop of each route.
func checkCovered(routes []model.NetworkRoute, addresses []netip.Addr) error {
	for _, r := range routes {
		if !slices.ContainsFunc(addresses, func(ip netip.Addr) bool { return slices.Contains(r.Via, ip) }) {
			return Refuse("annotation %s: the IPAM plugin has chosen the addresses %v, and none is a next hop of the route to %s", wellknown.NextHopForAnnotation, addresses, r.To).
				Advise("let picot allocate the addresses")
		}
	}
	return nil
}

// isRouter reports whether a pod asks to be prepared for picot router. The plugin then sets sysctls and nftables
// rules that Kubernetes does not let a tenant set, so the network must trust the pod.
func isRouter(pod *metav1.ObjectMeta, n *model.Network) (bool, error) {
	asks := pod.Annotations[wellknown.RouterAnnotation] == "true"
	if asks && !mayRoute(pod, n) {
		return false, refuseAnnotation(pod, wellknown.RouterAnnotation, "Network %s does not let this pod be a router", n.Name).
			Advise("%s", askForRouter)
	}
	return asks, nil
}
