// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/cni/multus"
)

// These Pod annotations are defined by the Kubernetes Network Plumbing Working Group.
const (
	multusNetworksKey = multus.Annotation
	statusKey         = "k8s.v1.cni.cncf.io/network-status"
)

// networkStatus is one entry of a Pod's network-status annotation.
type networkStatus struct {
	Name      string               `json:"name"`
	Interface string               `json:"interface"`
	IPs       []v1alpha1.IPAddress `json:"ips,omitempty"`
	MAC       v1alpha1.MACAddress  `json:"mac,omitempty"`
	Default   bool                 `json:"default"`
}

// attachedByMultus reports whether Multus, or a similar plugin, set up a pod's network. It looks for the
// cluster's default network in the pod's network-status annotation. Multus always lists that network there,
// and picot never does.
func attachedByMultus(pod *corev1.Pod) bool {
	var list []struct{ Default bool }
	// Ignore a decoding error, because a network-status annotation that is not valid JSON cannot be from
	// Multus.
	_ = json.Unmarshal([]byte(pod.Annotations[statusKey]), &list)
	return slices.ContainsFunc(list, func(n struct{ Default bool }) bool { return n.Default })
}

// listedInStatus returns the entries of a pod's network-status annotation, or none if it is invalid.
func listedInStatus(pod *corev1.Pod) (list []networkStatus) {
	if json.Unmarshal([]byte(pod.Annotations[statusKey]), &list) != nil {
		return nil
	}
	return list
}

// unplugged reports whether Multus has removed an interface from a running pod. The agent misses the DEL of
// such an interface if it is not running at that time.
func unplugged(pod *corev1.Pod, ifname string) bool {
	return attachedByMultus(pod) && !slices.ContainsFunc(listedInStatus(pod), func(s networkStatus) bool { return s.Interface == ifname })
}

// writeStatus lists a pod's interfaces in its network-status annotation, unless Multus maintains that
// annotation.
func (c *checker) writeStatus(ctx context.Context, pod *corev1.Pod, has []attached) error {
	if attachedByMultus(pod) || (len(has) == 0 && pod.Annotations[wellknown.NetworksAnnotation] == "" && !c.wroteStatus(pod)) {
		return nil
	}
	if pod.Annotations[multusNetworksKey] != "" && !hasSandbox(pod) {
		// Multus is still setting up this pod's network. It will write the network-status annotation when it
		// has finished.
		return nil
	}
	list := []networkStatus{}
	for _, a := range has {
		if spec := &a.Endpoint.Spec; !a.Lost() {
			list = append(list, networkStatus{Name: string(spec.Network), Interface: a.Interface, IPs: spec.Addresses, MAC: spec.MAC})
		}
	}
	text, err := json.Marshal(list)
	if old := pod.Annotations[statusKey]; err != nil || old == string(text) || (old == "" && len(list) == 0) {
		return err
	}
	patch := client.MergePatch(client.VersionOf(pod), map[string]any{"metadata": map[string]any{"annotations": map[string]string{statusKey: string(text)}}})
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// Write the annotation through the Pod's status subresource, so that the agent needs no right to change the
	// Pod's spec.
	if _, err := c.o.Client.Core().Pods(pod.Namespace).Patch(ctx, pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status"); err != nil {
		return fmt.Errorf("write the annotation %s of Pod %s/%s: %w", statusKey, pod.Namespace, pod.Name, err)
	}
	return nil
}

// wroteStatus reports whether a pod's network-status annotation lists picot's Networks and nothing else. The
// agent must empty such an annotation when the pod's last interface is removed.
func (c *checker) wroteStatus(pod *corev1.Pod) bool {
	list := listedInStatus(pod)
	return len(list) > 0 && !slices.ContainsFunc(list, func(s networkStatus) bool {
		_, known := c.o.Source.Network(s.Name)
		return !known
	})
}
