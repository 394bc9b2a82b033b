// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

// definitionTTL is how long a NetworkAttachmentDefinition is cached.
const definitionTTL = 5 * time.Minute

// definition is the cached state of a NetworkAttachmentDefinition.
type definition struct {
	// networks has the Networks that the NetworkAttachmentDefinition attaches pods to, the untagged one first. It
	// is empty if the definition does not exist or does not use picot.
	networks []string
	// stored has only the spec. It is nil if networks is empty, or if the spec is too large to keep.
	stored *multus.Definition
	read   time.Time
}

// absentFromMultus returns a problem for each picot network that a pod requests through Multus but was not
// given. It reads only the NetworkAttachmentDefinitions for which the pod has no interface, so a healthy pod causes
// no API request.
func (c *checker) absentFromMultus(ctx context.Context, pod *corev1.Pod, has []attached) (found []defect) {
	if request.KubeVirtOwner(&pod.ObjectMeta, request.KindInstance) != nil {
		// KubeVirt adds a hot-plugged network to the annotation of the running pod, and may then migrate the
		// VM to a pod that has it. KubeVirt itself reports an interface that a VM's pod lacks.
		return nil
	}
	listed := slices.DeleteFunc(listedInStatus(pod), func(s networkStatus) bool { return c.isOutdated(pod, s, has) })
	requested := multus.Definitions(pod.Namespace, pod.Annotations[multusNetworksKey])
	if !slices.ContainsFunc(listed, func(s networkStatus) bool { return s.Default }) {
		requested = append(requested, multus.DefaultDefinition(pod.Annotations)...)
	}
	for _, name := range requested {
		if slices.ContainsFunc(listed, func(s networkStatus) bool { return s.Name == name.String() }) {
			continue
		}
		networks := c.networksOf(ctx, name)
		if len(networks) == 0 || slices.ContainsFunc(has, func(a attached) bool {
			// The VLAN of another trunk does not replace this interface.
			return !cniapi.IsVLAN(a.Interface) && string(a.Endpoint.Spec.Network) == networks[0]
		}) {
			continue
		}
		cause := "Multus did not run when the pod started, or the annotation that names it was changed later"
		remedy := recreatePod
		if pod.Spec.HostNetwork {
			cause = "a pod with hostNetwork gets none"
			remedy = "remove one of the two"
		}
		found = append(found, defect{missing: true, restart: !pod.Spec.HostNetwork, network: networks[0], byMultus: true, Remedy: remedy,
			Cause: fmt.Sprintf("no interface for NetworkAttachmentDefinition %s, because %s", name, cause)})
	}
	return found
}

// isOutdated reports whether an entry of a pod's network-status annotation describes an interface that picot gave
// to an earlier sandbox of the pod, but not to the present one.
func (c *checker) isOutdated(pod *corev1.Pod, s networkStatus, has []attached) bool {
	name := cniapi.EndpointName(pod.Name, s.Interface)
	present := slices.ContainsFunc(has, func(a attached) bool { return a.Endpoint.Name == name })
	return !present && c.wasGiven(pod, s)
}

// isForeign reports whether the cache shows that a NetworkAttachmentDefinition does not use picot. Another plugin
// may then have given a pod an interface with the name and the MAC of picot's. The name is "namespace/name".
func (c *checker) isForeign(name string) bool {
	namespace, name, _ := strings.Cut(name, "/")
	d, cached := c.definitions[types.NamespacedName{Namespace: namespace, Name: name}]
	return cached && len(d.networks) == 0
}

// networksOf returns the Networks that a NetworkAttachmentDefinition attaches pods to, if any.
func (c *checker) networksOf(ctx context.Context, name types.NamespacedName) []string {
	return c.definitionOf(ctx, name).networks
}

// definitionOf returns a NetworkAttachmentDefinition from the cache, and reads it if it is not there.
func (c *checker) definitionOf(ctx context.Context, name types.NamespacedName) definition {
	d, ok := c.definitions[name]
	if ok {
		return d
	}
	switch stored, err := multus.ReadDefinition(ctx, c.o.Client, name); {
	case err == nil:
		d.networks, _ = stored.Networks()
		if len(d.networks) > 0 && len(stored.Spec) <= cniapi.MaxAnnotation {
			d.stored = &multus.Definition{Spec: stored.Spec}
		}
	case !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err):
		return d // the next check of the pod reads the definition again
	}
	d.read = time.Now()
	c.definitions[name] = d
	return d
}

// attachedDefinition returns the definition from which a running pod has got the interface of an endpoint, or "". It
// prefers the result that Multus has reported, because the request may have been edited since.
func attachedDefinition(pod *corev1.Pod, endpoint string) string {
	if !attachedByMultus(pod) {
		return request.RequestedDefinition(&pod.ObjectMeta, endpoint)
	}
	for _, s := range listedInStatus(pod) {
		if strings.Contains(s.Name, "/") && request.IsEndpointFor(endpoint, s.Interface) {
			return s.Name
		}
	}
	return ""
}

// forgetEndedPods frees the definitions that wait for a new sandbox of a pod which has left the node.
func (c *checker) forgetEndedPods() {
	existing := map[types.UID]bool{}
	for _, pod := range c.pods.List() {
		existing[pod.UID] = true
	}
	c.o.Source.ForgetEndedPods(existing)
}
