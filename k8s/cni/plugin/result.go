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
		result.IPs = append(result.IPs, &current.IPConfig{Interface: new(inPod), Address: ipNet(p), Gateway: gateway.AsSlice()})
		if s.forGuest || onLink(a, gateway) == 0 {
			continue
		}
		if err := s.netns.Do(func(ns.NetNS) error { return addGatewayRoute(a.Interface, gateway) }); err != nil {
			return fmt.Errorf("add the route to the gateway %s by %s in the pod: %w", gateway, a.Interface, err)
		}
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
	for _, g := range nextHops(a) {
		// A Network without prefixes can carry subnets that its router does not serve.
		serves := len(a.Prefixes) > 0 || a.DefaultRoute || g.IsLinkLocalUnicast()
		if serves && g.Is4() == p.Addr().Is4() {
			return g
		}
	}
	return netip.Addr{}
}

// addGatewayRoute adds an on-link route to a gateway outside the pod's subnets. picot's own routes need none, because
// they have the flag onlink. But the kernel would refuse the route that sbr adds without that flag, and the pod would
// not start. A gateway that the pod reaches by another interface gets no route, so no packet changes its path.
//
// Call it in the pod's network namespace.
func addGatewayRoute(ifname string, gateway netip.Addr) error {
	l, err := netdev.LinkByName(ifname)
	if err != nil {
		return err
	}
	paths, _ := netlink.RouteGet(gateway.AsSlice()) // it fails if the pod has no route
	if len(paths) == 0 || paths[0].LinkIndex != l.Attrs().Index || !paths[0].Gw.Equal(gateway.AsSlice()) {
		return nil
	}
	host := ipNet(netip.PrefixFrom(gateway, gateway.BitLen()))
	return addWithFreeMetric(netlink.Route{LinkIndex: l.Attrs().Index, Dst: &host, Scope: netlink.SCOPE_LINK})
}
