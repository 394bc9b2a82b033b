// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// hostnameLabel is the label in which KubeVirt puts a guest's host name. That can differ from the VM's name.
const hostnameLabel = "vm.kubevirt.io/name"

// describeGuest sets the fields of an endpoint that the workload gets by DHCP and Router Advertisements. They
// affect only the pod itself, so there is no need to check here that the pod really belongs to a VM.
func describeGuest(spec *v1alpha1.NetworkEndpointSpec, a *cniapi.Attachment, pod *metav1.ObjectMeta) {
	name, isGuest := pod.Name, a.Guest
	if vm := request.KubeVirtOwner(pod, request.KindInstance); vm != nil {
		name, isGuest = cmp.Or(pod.Labels[hostnameLabel], vm.Name), true
	}
	spec.Hostname = hostname(name)
	spec.AutoconfigureIPv6 = isGuest || a.SLAAC
	if text, ok := pod.Annotations[wellknown.AutoconfigureIPv6Annotation]; ok {
		spec.AutoconfigureIPv6 = text == "true"
	}
	for _, r := range slices.Concat(a.Routes, a.IPAMRoutes) {
		// A pod's kernel accepts routes that an endpoint cannot hold, such as one to a multicast prefix.
		to := r.Dst.Masked()
		if !to.IsValid() || to.Addr().IsMulticast() || to.Addr().IsLoopback() || to.Addr().Is4In6() {
			continue
		}
		route := v1alpha1.GuestRoute{To: v1alpha1.Prefix(to.String())}
		if packet.IPFromAddr(r.GW).IsHost() && r.GW.Is4() == to.Addr().Is4() {
			route.Via = v1alpha1.IPAddress(r.GW.String())
		}
		spec.Routes = append(spec.Routes, route)
	}
	for _, g := range a.Gateways {
		route := v1alpha1.GuestRoute{To: v1alpha1.Prefix(netip.PrefixFrom(g, 0).Masked().String())}
		if a.Assigned {
			route.Via = v1alpha1.IPAddress(g.String())
		}
		if a.DefaultRoute && len(spec.Routes) < cniapi.MaxRoutes && !slices.ContainsFunc(spec.Routes, func(r v1alpha1.GuestRoute) bool { return r.To == route.To }) {
			spec.Routes = append(spec.Routes, route)
		}
	}
}

// hostname returns the first label of a name, shortened to the length of a DNS label. It returns "" if that is
// not a valid host name.
func hostname(name string) string {
	name, _, _ = strings.Cut(strings.ToLower(name), ".")
	name = strings.TrimRight(name[:min(len(name), validation.DNS1123LabelMaxLength)], "-")
	if len(validation.IsDNS1123Label(name)) > 0 {
		return ""
	}
	return name
}
