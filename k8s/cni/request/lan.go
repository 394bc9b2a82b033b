// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/ipam"
)

// This file has the rules for the addresses of pods and VMs in a Network with an external port or without prefixes.

// HasUnknownHosts reports whether each address of n outside its allocation ranges may belong to a host that picot
// does not know: one on the LAN, or a guest of a plain switch.
func HasUnknownHosts(n *model.Network) bool { return n.External.Enabled() || n.IsPlainSwitch() }

// UsesAnyAddress reports whether n has unknown hosts, and port security lets the pod use any address, as they do.
func UsesAnyAddress(pod *metav1.ObjectMeta, n *model.Network) bool {
	return HasUnknownHosts(n) && n.RightsOf(pod.Namespace, pod.Labels).PortSecurity != model.SecurityMACAndIP
}

// outsideRanges reports whether spec.allocation leaves an address to the unknown hosts.
func outsideRanges(n *model.Network, ip netip.Addr) bool {
	return len(n.Allocation.Ranges) == 0 || n.Allocation.LeavesOut(ip)
}

// checkAnySubnetAddress checks an address that a pod asks for in a Network that takes any subnet.
func checkAnySubnetAddress(n *model.Network, p netip.Prefix, hasLength bool) error {
	ip := p.Addr()
	if !n.Assignable(ip) {
		return Refuse("%s is not a global unicast address", ip).Advise("ask for an address of the subnet that the other hosts use")
	}
	if !hasLength {
		usual := 64
		if ip.Is4() {
			usual = 24
		}
		return Refuse("address %s needs a prefix length, because Network %s lists no prefixes", ip, n.Name).
			Advise("write it like %s/%d", ip, usual)
	}
	if purpose := model.NonHostAddress(ip, p); purpose != "" {
		return Refuse("%s is the %s of %s", ip, purpose, p.Masked()).Advise("ask for another one")
	}
	return nil
}

// checkDHCP returns an error if a pod could not get or use a lease of the IPAM plugin dhcp. The error lists all
// settings that the Network lacks.
func (in *Input) checkDHCP() error {
	if !in.DHCP {
		return nil
	}
	pod, network := in.Pod, in.Call.Network
	if KubeVirtOwner(pod, KindInstance) != nil {
		return Refuse("ipam type dhcp is not for a VM, whose guest runs its own DHCP client").
			Advise("choose a NetworkAttachmentDefinition without ipam")
	}
	n, _ := in.Networks.Network(network)
	var missing []string
	if !n.DHCP.ServerInNetwork {
		missing = append(missing, "spec.dhcp.server: Network")
	}
	if n.RightsOf(pod.Namespace, pod.Labels).PortSecurity == model.SecurityMACAndIP {
		missing = append(missing, "portSecurity: MAC for this pod")
	}
	if !n.AnySubnet() && !slices.ContainsFunc(n.Prefixes, is4) {
		missing = append(missing, "the DHCP server's subnet in spec.prefixes")
	}
	// On a LAN without prefixes, members also find each other through the external port.
	findsByLAN := n.AnySubnet() && n.External.Enabled()
	if !findsByLAN && !n.Learning.Enabled {
		missing = append(missing, "spec.learning.enabled: true")
	}
	if len(missing) > 0 {
		return Refuse("Network %s does not allow ipam type dhcp", network).
			Advise("remove ipam, or ask an administrator for %s", strings.Join(missing, " and "))
	}
	return nil
}

// primaryInterface is the interface that a container runtime requests for each pod.
const primaryInterface = "eth0"

// lanServes reports whether the DHCP server of a LAN serves the guests of a Network.
func lanServes(n *model.Network) bool { return n.External.Enabled() && n.DHCP.ServerInNetwork }

// Member returns the allocator's rules for one interface of a pod.
func Member(pod *metav1.ObjectMeta, n *model.Network, a *cniapi.Attachment) ipam.Member {
	isTap := a.Guest && cniapi.IsDeviceName(a.Device)
	isVM := isTap || KubeVirtOwner(pod, KindInstance) != nil
	granted := n.IsPlainSwitch() && n.RightsOf(pod.Namespace, pod.Labels).ChooseAddress == model.ChooseAny
	return ipam.Member{
		AnyAddress: granted || UsesAnyAddress(pod, n),
		LeasesIPv4: isVM && lanServes(n) && a.Interface != primaryInterface, // a runtime needs an address on eth0
		Within:     prefixesIn(pod, n.Name),
	}
}
