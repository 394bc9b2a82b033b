// SPDX-License-Identifier: Apache-2.0

package model

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// NAT describes the routers that picot runs for a network. A network without spec.nat has the zero value.
type NAT struct {
	// Addresses are those of spec.nat. The pool never has them.
	Addresses []netip.Addr
	// Namespace holds the routers. It is empty without the setting nat, and the network then has no routes to the
	// addresses. [Network.SetNATNamespace] sets it.
	Namespace string
}

// Has reports whether spec.nat lists an address.
func (n *NAT) Has(ip netip.Addr) bool { return slices.Contains(n.Addresses, ip) }

// Inactive reports whether the network has spec.nat, but picot runs without the setting nat.
func (n *NAT) Inactive() bool { return len(n.Addresses) > 0 && n.Namespace == "" }

// Trusts reports whether a namespace holds the network's routers. Its pods may join the network, and have [RoleRouter].
func (n *NAT) Trusts(namespace string) bool { return n.Namespace != "" && n.Namespace == namespace }

// Reserves reports whether only the network's routers may get an address.
func (n *NAT) Reserves(ip netip.Addr) bool { return n.Namespace != "" && n.Has(ip) }

// Withholds reports whether the new pods of a namespace may not get an address, because it is for the routers.
func (n *NAT) Withholds(ip netip.Addr, namespace string) bool {
	return n.Reserves(ip) && !n.Trusts(namespace)
}

// Serves reports whether all next hops of a route are addresses of the routers. A route of spec.routes may list them too.
func (n *NAT) Serves(r *NetworkRoute) bool {
	return len(r.Via) > 0 && !slices.ContainsFunc(r.Via, func(a netip.Addr) bool { return !n.Reserves(a) })
}

// SetNATNamespace trusts the routers of a namespace, and appends a default route for each family of their addresses.
// The empty name undoes both. It has no effect on a network without spec.nat.
func (n *Network) SetNATNamespace(namespace string) {
	if len(n.NAT.Addresses) == 0 {
		return
	}
	// A valid spec.routes has no default route in these families, so such a route comes from an earlier call.
	routes := slices.DeleteFunc(slices.Clone(n.Routes), func(r NetworkRoute) bool { return r.To.Bits() == 0 && n.NAT.Serves(&r) })
	n.NAT.Namespace = namespace
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		via := slices.DeleteFunc(slices.Clone(n.NAT.Addresses), func(a netip.Addr) bool { return a.Is4() != family.Is4() })
		if namespace != "" && len(via) > 0 {
			routes = append(routes, NetworkRoute{To: netip.PrefixFrom(family, 0), Via: via})
		}
	}
	n.SetRoutes(routes)
}

// NATSettings describes all that the CNI plugin fixes when a router's pod starts: its address with the prefix length, the
// gateway to which it sends replies, and the MTU. The routers restart if this text changes. It lacks the other prefixes and
// the routes, because a router reaches them through that gateway.
func (n *Network) NATSettings() string {
	var text strings.Builder
	for _, a := range slices.SortedFunc(slices.Values(n.NAT.Addresses), netip.Addr.Compare) {
		own := netip.PrefixFrom(a, n.PrefixOf(a).Bits())
		fmt.Fprintf(&text, "%s via %s, ", own, GatewayFor(a, n.Gateway.Addresses, []netip.Prefix{own}))
	}
	fmt.Fprintf(&text, "mtu %d", n.MTU)
	return text.String()
}
