// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// selections returns the interfaces that a pod asks for. That is one interface if the CNI request names a
// network, and otherwise the list in the pod's annotation.
func selections(r *cniapi.Request, pod *metav1.ObjectMeta) ([]cniapi.Selection, error) {
	if r.Network == "" {
		list, err := cniapi.ParseNetworks(pod.Annotations[wellknown.NetworksAnnotation])
		if err != nil {
			return nil, refuseAnnotation(pod, wellknown.NetworksAnnotation, "%v", err)
		}
		return list, nil
	}
	w := cniapi.Selection{Network: r.Network, Interface: r.Interface, MAC: r.MAC, IPs: r.Addresses, Bandwidth: r.Bandwidth}
	if err := w.Validate(); err != nil {
		return nil, Refuse("%v", err)
	}
	return []cniapi.Selection{w}, nil
}

// addDefaultRoute adds the field default-route of Multus' annotation to a pod's request. picot adds these routes
// itself, because Multus leaves the default route of eth0 in place since version 4.2.2.
func addDefaultRoute(w *cniapi.Selection, ofMultus *multus.Request) error {
	if ofMultus.DefaultRoute == nil || w.DefaultRoute != nil {
		return nil
	}
	w.DefaultRoute = ofMultus.DefaultRoute
	if err := w.ValidateRoutes(); err != nil {
		return Refuse("annotation %s: %v", multus.Annotation, err)
	}
	return nil
}

// checkSwitches checks the annotations of a pod that must be "true" or "false".
func checkSwitches(pod *metav1.ObjectMeta) error {
	for _, key := range []string{wellknown.GROAnnotation, wellknown.AutoconfigureIPv6Annotation, wellknown.RouterAnnotation} {
		if text, ok := pod.Annotations[key]; ok && text != "true" && text != "false" {
			return refuseAnnotation(pod, key, "invalid value %q", text).Advise(`write "true" or "false"`)
		}
	}
	return nil
}

// copyRequest copies the MAC address, IP addresses, routes and rate limits that a pod requested to its attachment.
// It returns an error if they do not fit the network.
func copyRequest(a *cniapi.Attachment, w *cniapi.Selection, n *model.Network) error {
	if mac, err := net.ParseMAC(w.MAC); err == nil {
		a.MAC = mac.String()
	}
	if a.MAC == n.Gateway.MAC.String() {
		return Refuse("%s is the MAC address of the gateway of Network %s", a.MAC, n.Name).Advise("choose another one")
	}
	for _, text := range w.IPs {
		p, err := addressIn(n, text)
		if err != nil {
			return err
		}
		if slices.Contains(n.Gateway.Addresses, p.Addr()) {
			return Refuse("%s is the gateway of Network %s", p.Addr(), n.Name).Advise("choose another address")
		}
		a.Addresses = append(a.Addresses, p)
	}
	a.Bandwidth = w.Bandwidth
	a.Routes = w.Routes
	a.DefaultRoute = w.DefaultRoute != nil && len(w.DefaultRoute) == 0
	for _, gw := range w.DefaultRoute {
		a.Routes = append(a.Routes, cniapi.Route{Dst: netip.PrefixFrom(gw, 0).Masked(), GW: gw})
	}
	for _, r := range a.Routes {
		if r.GW.IsGlobalUnicast() && !n.Contains(r.GW) {
			return Refuse("gateway %s of the route to %s is outside the prefixes of Network %s %v", r.GW, r.Dst, n.Name, n.Prefixes)
		}
	}
	return nil
}

const listOnce = "list each network once, or use a Network without prefixes"

// checkLimits checks that a pod does not get too many interfaces, or two in the same network. It counts the
// pod's existing interfaces together with the planned ones, because Multus adds interfaces one at a time. The VLANs of
// trunks do not count.
//
// A pod that runs no VM may have several interfaces in a network without prefixes, which can carry several subnets.
// Otherwise two interfaces may share a network only if the new one is an interface of a VM, or an
// existing device of the node, such as a second virtual function for a bond.
func (in *Input) checkLimits(planned []cniapi.Attachment) error {
	r, isVM := in.Call, in.VM != nil
	mayShare := r.Device != "" || slices.ContainsFunc(planned, func(a cniapi.Attachment) bool {
		res := in.Identities[a.Interface].Reservation
		return res != nil && res.Interface != ""
	})
	conflicts := func(others []cniapi.Attachment, network string) bool {
		return slices.ContainsFunc(others, func(a cniapi.Attachment) bool { return a.Network == network && (isVM || len(a.Prefixes) > 0) })
	}
	for i, a := range planned {
		if conflicts(planned[:i], a.Network) {
			return Refuse("Network %s is listed twice", a.Network).Advise("%s", listOnce)
		}
	}
	count := len(planned)
	for _, e := range in.Existing {
		if cniapi.IsVLAN(e.Interface) || slices.ContainsFunc(planned, func(a cniapi.Attachment) bool { return a.Endpoint == e.Endpoint }) {
			continue
		}
		if !mayShare && conflicts(planned, e.Network) {
			return Refuse("Pod %s/%s already has interface %s in Network %s", r.Pod.Namespace, r.Pod.Name, e.Interface, e.Network).
				Advise("%s", listOnce)
		}
		count++
		if count > cniapi.MaxInterfaces {
			return Refuse("Pod %s/%s asks for too many networks: a pod can have at most %d", r.Pod.Namespace, r.Pod.Name, cniapi.MaxInterfaces)
		}
	}
	return nil
}

// applyRequest checks what a pod asks of one interface against that interface's Network, and copies it to a.
func applyRequest(a *cniapi.Attachment, pod *metav1.ObjectMeta, w *cniapi.Selection, networks func(string) (model.Network, bool)) (err error) {
	if _, err := NextHopRoutes(pod, w.Network, networks); err != nil {
		return err
	}
	if _, err := VirtualAddresses(pod, w.Network, networks); err != nil {
		return err
	}
	if _, err := ListedGroups(pod, w.Network); err != nil {
		return err
	}
	network, _ := networks(w.Network)
	if KubeVirtOwner(pod, KindInstance) != nil {
		a.IgnoreRouters = true // a later change of the Network can make its advertisements multicast frames
	} else {
		a.SLAAC = network.DHCP.RouterInNetwork && UsesAnyAddress(pod, &network)
	}
	a.Router, err = isRouter(pod, &network)
	if err != nil {
		return err
	}
	return copyRequest(a, w, &network)
}

// addressIn parses an address that a pod requests, and checks that it lies in one of the network's prefixes.
// An address without a prefix length gets the length of that prefix.
func addressIn(n *model.Network, text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	bare := err != nil
	if bare {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			return p, Refuse("invalid address %q", text).Advise("want one such as 10.0.0.5 or 10.0.0.5/24")
		}
		p = netip.PrefixFrom(ip, ip.BitLen())
	}
	if n.AnySubnet() {
		return p, checkAnySubnetAddress(n, p, !bare)
	}
	prefix := n.PrefixOf(p.Addr())
	if !prefix.IsValid() {
		return p, Refuse("address %s is outside the prefixes of Network %s", p.Addr(), n.Name).Advise("ask for an address in %v", n.Prefixes)
	}
	if bare {
		p = netip.PrefixFrom(p.Addr(), prefix.Bits())
	}
	return p, nil
}
