// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// NamedPorts returns the ports of a pod that have a name. As in Kubernetes, those of sidecars count, and those of
// other init containers do not.
func NamedPorts(pod *corev1.Pod) (ports []v1alpha1.NamedPort) {
	sidecars := slices.DeleteFunc(slices.Clone(pod.Spec.InitContainers), func(c corev1.Container) bool {
		return c.RestartPolicy == nil || *c.RestartPolicy != corev1.ContainerRestartPolicyAlways
	})
	for _, c := range slices.Concat(pod.Spec.Containers, sidecars) {
		for _, p := range c.Ports {
			if p.Name != "" {
				ports = append(ports, v1alpha1.NamedPort{Name: p.Name, Port: p.ContainerPort, Protocol: string(p.Protocol)})
			}
		}
	}
	return ports
}

const (
	// maxUnknown is the number of unknown annotations that the agent keeps of one object.
	maxUnknown = 4
	// maxValue is the number of bytes that the agent keeps of an annotation that is no list of networks. It exceeds
	// every valid value.
	maxValue = 4096
	// maxReason is the number of bytes that the agent keeps of a problem that quotes a VM's spec.
	maxReason = 600
)

// KnownAnnotations returns the annotations that picot reads from a pod.
func KnownAnnotations() []string {
	return []string{wellknown.NetworksAnnotation, wellknown.KeepAddressesAnnotation, wellknown.VirtualAddressesAnnotation, wellknown.NextHopForAnnotation, wellknown.RouterAnnotation, wellknown.GROAnnotation, wellknown.AutoconfigureIPv6Annotation, wellknown.GroupsAnnotation, wellknown.AllocateFromAnnotation}
}

// IsUnknown reports whether an annotation is meant for picot, which does not know it. The domain may be misspelt too.
func IsUnknown(key string) bool {
	forPicot := strings.HasPrefix(key, "picot.") || strings.HasPrefix(key, "picot/")
	return forPicot && key != wellknown.SettingsAnnotation && !slices.Contains(KnownAnnotations(), key)
}

// TrimAnnotations returns a small copy of those annotations that ask something of picot or Multus.
func TrimAnnotations(annotations map[string]string) map[string]string {
	out := map[string]string{}
	var unknown []string
	for key, value := range annotations {
		switch {
		case key == wellknown.NetworksAnnotation, key == multus.Annotation:
			// Keep one byte more than the limit, so that the parser still rejects a long annotation.
			out[key] = Cut(value, cniapi.MaxAnnotation+1)
		case IsUnknown(key):
			unknown = append(unknown, key)
		case slices.Contains(KnownAnnotations(), key):
			out[key] = Cut(value, maxValue)
		}
	}
	slices.Sort(unknown)
	for _, key := range unknown[:min(len(unknown), maxUnknown)] {
		out[key] = ""
	}
	return out
}

// Cut returns a copy of the first n bytes of s, so that the memory of the whole string can be freed.
func Cut[S ~string](s S, n int) S { return S(strings.Clone(string(s[:min(len(s), n)]))) }

// RequestedDefinition returns the definition that a pod asks Multus to use for the interface of an endpoint, or "".
func RequestedDefinition(pod *metav1.ObjectMeta, endpoint string) string {
	direct, _ := cniapi.ParseNetworks(pod.Annotations[wellknown.NetworksAnnotation])
	isDirect := slices.ContainsFunc(direct, func(w cniapi.Selection) bool { return IsEndpointFor(endpoint, w.Interface) })
	if isDirect && KubeVirtOwner(pod, KindInstance) == nil { // a VM uses that annotation only for its requests
		return ""
	}
	for _, s := range multus.Selections(pod.Namespace, pod.Annotations) {
		if IsEndpointFor(endpoint, s.Interface) {
			return s.String()
		}
	}
	return ""
}

// IsEndpointFor reports whether an endpoint's name is that of a pod's interface, or of one of the interface's VLANs.
func IsEndpointFor(endpoint, ifname string) bool {
	return strings.HasSuffix(cniapi.CardOf(endpoint), cniapi.EndpointName("", ifname))
}

// PrimaryInterface is the name that container runtimes give a pod's first interface.
const PrimaryInterface = "eth0"

// PrimaryAddresses returns the addresses of a running pod's eth0. Its replacement gets addresses of the same ranges.
func PrimaryAddresses(pod *corev1.Pod) (all []netip.Addr) {
	for _, x := range pod.Status.PodIPs {
		if ip, err := netip.ParseAddr(x.IP); err == nil {
			all = append(all, ip)
		}
	}
	return all
}
