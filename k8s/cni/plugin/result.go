// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// Multus and the plugins that follow picot read its CNI result, so that has the same content as the result of the
// plugins bridge and macvlan. The gateway of an address is not a route: Multus and KubeVirt go by the routes alone.
// Only a plugin such as sbr makes a default route of it, in a routing table for that address.

// describe adds an attachment's interfaces, addresses and routes to the CNI result.
func (s *setup) describe(a *cniapi.Attachment, routes []*types.Route) error {
	result := s.result
	onNode := &current.Interface{Name: a.Device}
	if l, err := netdev.LinkByName(a.Device); err == nil { // the MAC is optional
		onNode.Mac = l.Attrs().HardwareAddr.String()
	}
	result.Interfaces = append(result.Interfaces, onNode)
	inPod := s.podEnd(result)
	if inPod < 0 {
		inPod = len(result.Interfaces)
		result.Interfaces = append(result.Interfaces, &current.Interface{Name: a.Interface, Mtu: a.MTU, Sandbox: s.Netns})
	}
	result.Interfaces[inPod].Mac = a.MAC
	result.Routes = append(result.Routes, routes...)
	for _, p := range a.Addresses {
		gateway := s.gatewayFor(a, p)
		if gateway.IsValid() && !s.forGuest {
			var reached bool
			err := s.netns.Do(func(ns.NetNS) (err error) {
				reached, err = reachGateway(a.Interface, gateway)
				return err
			})
			if err != nil {
				return fmt.Errorf("add the route to the gateway %s by %s in the pod: %w", gateway, a.Interface, err)
			}
			if !reached || gateway.Is4() != p.Addr().Is4() {
				gateway = netip.Addr{}
			}
		}
		result.IPs = append(result.IPs, &current.IPConfig{Interface: new(inPod), Address: ipNet(p), Gateway: gateway.AsSlice()})
	}
	return nil
}

// gatewayFor returns the gateway of one of an attachment's addresses, or the zero Addr if it has none.
func (s *setup) gatewayFor(a *cniapi.Attachment, p netip.Prefix) netip.Addr {
	if i := slices.IndexFunc(s.ipamIPs, func(ip *current.IPConfig) bool { return prefixOf(&ip.Address).Addr() == p.Addr() }); i >= 0 {
		gateway, _ := netip.AddrFromSlice(s.ipamIPs[i].Gateway)
		return gateway.Unmap()
	}
	// With an external port, the pod itself may be the router.
	if i := slices.IndexFunc(a.Gateways, p.Contains); i >= 0 && a.Gateways[i] != p.Addr() {
		return a.Gateways[i]
	}
	for _, g := range a.NextHops() {
		// A Network without prefixes can carry subnets that its router does not serve.
		serves := len(a.Prefixes) > 0 || a.DefaultRoute || g.IsLinkLocalUnicast()
		if serves && g.Is4() == p.Addr().Is4() {
			return g
		}
	}
	return netip.Addr{}
}

// reachGateway reports whether the kernel accepts a gateway as a next hop on an interface without the flag onlink. The
// result may name no other gateway, because sbr would fail to add its route, and the pod would not start.
//
// picot's own routes have that flag if the gateway is outside the pod's subnets. If the pod reaches the gateway by such
// a route, reachGateway adds an on-link route to it. Otherwise it adds none, so no packet changes its path.
//
// Call it in the pod's network namespace.
func reachGateway(ifname string, gateway netip.Addr) (bool, error) {
	if gateway.Is6() && gateway.IsLinkLocalUnicast() {
		return true, nil // it needs no route (ip6_validate_gw in net/ipv6/route.c)
	}
	l, err := netdev.LinkByName(ifname)
	if err != nil {
		return false, err
	}
	index := l.Attrs().Index
	// Both lookups fail if the pod has no route. Without FIBMatch, the first would assume that an IPv4 address is on the link.
	own, _ := netlink.RouteGetWithOptions(gateway.AsSlice(), &netlink.RouteGetOptions{OifIndex: index, FIBMatch: true})
	if len(own) > 0 && own[0].LinkIndex == index && own[0].Gw == nil {
		return own[0].Type == unix.RTN_UNICAST, nil
	}
	paths, _ := netlink.RouteGet(gateway.AsSlice())
	if len(paths) == 0 || paths[0].LinkIndex != index || !paths[0].Gw.Equal(gateway.AsSlice()) {
		return false, nil
	}
	return true, addHostRoute(index, gateway)
}
