// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
)

// checkSettings adds the findings about the routes and name servers of a pod's interfaces to the report. They
// include the defects in "routes".
func (c *checker) checkSettings(report *Report, pod *corev1.Pod, has []attached, routes *routeCheck) {
	undelivered := slices.Clone(routes.defects)
	for _, a := range has {
		spec := &a.Endpoint.Spec
		isGuest := isForGuest(a.Record)
		if a.Lost() || (!isGuest && len(spec.Routes) == 0) {
			continue
		}
		n, hasNetwork := c.o.Source.Network(string(spec.Network))
		e, hasEndpoint := c.o.Source.Endpoint(a.Key())
		if !hasNetwork || !hasEndpoint {
			continue
		}
		undelivered = append(undelivered, defaultRouteToNowhere(&n, &e.Endpoint)...)
		if isGuest {
			undelivered = append(undelivered, undeliveredToGuest(&n, &e.Endpoint)...)
		}
	}
	if len(undelivered) > 0 {
		f := fault{found: podFinding(pod, undelivered)}
		f.found.Code = finding.RouteMissing
		f.addTo(report, pod)
	}
}

// isForGuest reports whether a recorded interface is set up for a guest.
func isForGuest(r *records.Record) bool {
	return r.Endpoint.Spec.InstanceID != "" || (r.Endpoint.Spec.AutoconfigureIPv6 && !r.PlainSLAAC)
}

// enableNAT is the remedy for a Network whose spec.nat has no effect.
const enableNAT = "ask an administrator to set nat.enabled for the Network's spec.nat"

// defaultRouteToNowhere returns a defect if an endpoint asks for a default route through a gateway that has no routes.
func defaultRouteToNowhere(n *model.Network, e *model.Endpoint) []defect {
	if len(n.Routes) > 0 || len(n.Gateway.Addresses) == 0 ||
		!slices.ContainsFunc(e.Guest.Routes, func(r model.Route) bool { return r.To.Bits() == 0 && (!r.Via.IsValid() || n.Gateway.Has(r.Via)) }) {
		return nil
	}
	remedy := "add a default route to spec.routes of the Network, or remove the request"
	if n.NAT.Inactive() {
		remedy = enableNAT + ", or remove the request"
	}
	return []defect{{
		Cause:  fmt.Sprintf("it asks for a default route through the gateway of Network %s, which has no routes", n.Name),
		Remedy: remedy,
	}}
}

// undeliveredToGuest returns a defect for each setting of a Network that a guest cannot get or use.
func undeliveredToGuest(n *model.Network, e *model.Endpoint) (found []defect) {
	g, address := request.GuestOf(n, e), request.LeasedAddress(n, e)
	gets4 := address.IsValid() && !n.DHCP.ServerInNetwork
	gets6 := e.Guest.AutoconfigureIPv6 && n.Has6() && !n.DHCP.RouterInNetwork
	check := func(o hostroutes.Offer) {
		// A default route to the gateway replaces the routes that are left out.
		if o.LeftOut.IsValid() && !n.Gateway.Has(o.Router) {
			found = append(found, defect{
				Cause:  fmt.Sprintf("Network %s has too many routes for a guest, so those from %s on are left out", n.Name, o.LeftOut),
				Remedy: "merge the Network's routes into wider ones, or ask for a default route",
			})
		}
	}
	if gets4 {
		check(g.IPv4(address.Addr()))
	}
	if gets6 {
		check(g.IPv6())
	}
	if gets6 && n.External.Enabled() && hostroutes.HasRoutes(n, netip.IPv6Unspecified()) {
		found = append(found, defect{
			Cause:  fmt.Sprintf("only the LAN's router can give a guest the IPv6 routes of Network %s", n.Name),
			Remedy: "set spec.dhcp.routerAdvertisements of the Network to Network",
		})
	}
	addRoute := "add a route to spec.routes of the Network"
	if n.NAT.Inactive() {
		addRoute = enableNAT
	}
	for _, server := range n.DHCP.DNSServers {
		getsFamily := (server.Is4() && gets4) || (server.Is6() && gets6)
		if getsFamily && !g.Reaches(server) {
			found = append(found, defect{
				Cause:  fmt.Sprintf("Network %s has no route to its name server %s", n.Name, server),
				Remedy: addRoute + ", or change its spec.dhcp.dnsServers",
			})
		}
	}
	return found
}

// unleased returns a defect for each request in the spec of a VM that picot's leases do not meet. The map has the
// Network of each of the pod's interfaces.
func unleased(vm *request.VM, has []attached, networks map[string]*model.Network, restart string) (found []defect) {
	has = slices.DeleteFunc(slices.Clone(has), func(a attached) bool { return cniapi.IsVLAN(a.Interface) })
	dnsLost := len(vm.Instance.DNS.Nameservers) > 0 && len(has) == vm.Instance.Networks // no other server offers them
	for _, a := range has {
		n := networks[a.Interface]
		if n == nil {
			return nil
		}
		leased := !n.DHCP.ServerInNetwork && slices.ContainsFunc(a.Endpoint.Spec.Addresses, func(ip v1alpha1.IPAddress) bool { return !strings.Contains(string(ip), ":") })
		dnsLost = dnsLost && leased && len(n.DHCP.DNSServers) == 0
		x := vm.Instance.Interface(a.Interface)
		add := func(reason, remedy string) {
			found = append(found, defect{Cause: fmt.Sprintf("the guest does not get the dhcpOptions of interface %s, because %s", x.Name, reason), Remedy: remedy})
		}
		switch {
		case x.DHCPOptions == nil && x.DHCPProblem == nil:
		case n.DHCP.ServerInNetwork:
			add("Network "+n.Name+" has its own DHCP server", "set the options in that server")
		case !leased:
			add("it has no IPv4 address from picot", "remove the options, or ask for an address")
		case x.DHCPProblem != nil:
			add(x.DHCPProblem.Cause, x.DHCPProblem.Remedy+", and "+restart)
		}
	}
	if dnsLost && len(has) > 0 {
		found = append(found, defect{
			Cause:  "picot's DHCP server does not offer the name servers in the VM's dnsConfig",
			Remedy: "list them in spec.dhcp.dnsServers of the Network",
		})
	}
	return found
}
