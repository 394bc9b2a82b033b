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
	"picot.dev/picot/k8s/resolve"
)

// VirtualAddresses returns the virtual addresses that a pod asks for in one network. The function lookUp returns
// a network by its name.
func VirtualAddresses(pod *metav1.ObjectMeta, network string, lookUp func(string) (model.Network, bool)) (list []netip.Addr, err error) {
	text := strings.TrimSpace(pod.Annotations[wellknown.VirtualAddressesAnnotation])
	if text == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		name, address, _ := strings.Cut(strings.TrimSpace(part), "=")
		ip, err := netip.ParseAddr(address)
		if err != nil || ip.Zone() != "" {
			return nil, refuseAnnotation(pod, wellknown.VirtualAddressesAnnotation, "invalid entry %.80q", part).
				Advise(`write it like "red=10.0.0.100, red=fd00::100"`)
		}
		n, ok := lookUp(name)
		if !ok {
			return nil, refuseAnnotation(pod, wellknown.VirtualAddressesAnnotation, "Network %.80q does not exist", name).
				Advise(nameANetwork, network)
		}
		if name != network || slices.Contains(list, ip) {
			continue
		}
		if n.AnySubnet() && !n.Assignable(ip) {
			return nil, refuseAnnotation(pod, wellknown.VirtualAddressesAnnotation, "%s is not a global unicast address", ip).
				Advise("choose an address of the subnet that the other hosts use")
		}
		if !n.Assignable(ip) {
			// This also refuses link-local addresses, with which a pod could take the one of another pod.
			return nil, refuseAnnotation(pod, wellknown.VirtualAddressesAnnotation, "%s is outside the prefixes of Network %s", ip, name).
				Advise("choose an address in %v", n.Prefixes)
		}
		if p := resolve.AddressProblem(model.Ref{}, "", ip, &n); p != nil {
			return nil, refuseAnnotation(pod, wellknown.VirtualAddressesAnnotation, "%s", p.Cause).Advise("%s", p.Remedy)
		}
		list = append(list, ip)
		if len(list) > cniapi.MaxAddresses {
			return nil, refuseAnnotation(pod, wellknown.VirtualAddressesAnnotation, "too many addresses in Network %s", name).
				Advise("list at most %d", cniapi.MaxAddresses)
		}
	}
	return list, nil
}
