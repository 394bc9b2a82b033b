// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/ipam"
)

// allocatorFor returns the allocator with the rules for one interface of a pod.
func (s *Server) allocatorFor(pod *metav1.ObjectMeta, a *cniapi.Attachment) *ipam.Allocator {
	n, _ := s.o.Source.Network(a.Network)
	return s.o.Allocator.For(request.Member(pod, &n, a))
}

// setAskedLengths gives each of the addresses the prefix length with which the pod has asked for it.
func setAskedLengths(addresses, asked []netip.Prefix) {
	for _, p := range asked {
		if i := slices.Index(request.Addrs(addresses), p.Addr()); i >= 0 {
			addresses[i] = p
		}
	}
}

// warnOfNoAddress records an Event on a pod that starts without an address. It is no lasting finding, because the
// pod may configure one itself.
func (s *Server) warnOfNoAddress(pod *metav1.ObjectMeta, n *model.Network, a *cniapi.Attachment) {
	remedy := "ask an administrator for spec.prefixes and spec.allocation.ranges in the Network"
	subnet := "the LAN"
	if n.IsPlainSwitch() {
		remedy = "ask an administrator for spec.prefixes in the Network, from which picot allocates addresses"
		subnet = "the guests' subnet"
	}
	if request.UsesAnyAddress(pod, n) {
		remedy = "ask for a free address of " + subnet + `, like "ips": ["192.168.1.53/24"], or ` + remedy
		if n.DHCP.ServerInNetwork {
			remedy = `use a NetworkAttachmentDefinition with "ipam": {"type": "dhcp"}, or ` + remedy
		}
	}
	s.o.Events.Pod(&corev1.Pod{ObjectMeta: *pod}, true, string(finding.NoAddress), fmt.Sprintf(
		"interface %s gets no address from Network %s: %s", a.Interface, n.Name, remedy))
}
