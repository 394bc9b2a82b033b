// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	// maxDefinitions is the maximum number of NetworkAttachmentDefinitions that the agent reads for one pod.
	maxDefinitions = 16
	// definitionTTL is how long a NetworkAttachmentDefinition is cached.
	definitionTTL = 5 * time.Minute
)

// definition is the cached state of a NetworkAttachmentDefinition.
type definition struct {
	// network is the name of the Network that the NetworkAttachmentDefinition attaches pods to. It is empty
	// if the definition does not exist or does not use picot.
	network string
	read    time.Time
}

// parseMultusNetworks returns the NetworkAttachmentDefinitions that a pod's annotation names, as
// "ns/name@interface, ..." or as a JSON list. It skips invalid names: Multus reports them.
func parseMultusNetworks(namespace, text string) (names []types.NamespacedName) {
	var list []types.NamespacedName
	if json.Unmarshal([]byte(text), &list) != nil {
		list = nil
		for part := range strings.SplitSeq(text, ",") {
			name, _, _ := strings.Cut(strings.TrimSpace(part), "@")
			slash := strings.Index(name, "/")
			list = append(list, types.NamespacedName{Namespace: name[:max(slash, 0)], Name: name[slash+1:]})
		}
	}
	for _, n := range list[:min(len(list), maxDefinitions)] {
		n.Namespace = cmp.Or(n.Namespace, namespace)
		if len(validation.IsDNS1123Label(n.Namespace))+len(validation.IsDNS1123Subdomain(n.Name)) == 0 {
			names = append(names, n)
		}
	}
	return names
}

// absentFromMultus returns a problem for each picot network that a pod requests through Multus but was not
// given. It reads only the NetworkAttachmentDefinitions that are missing from the pod's network-status
// annotation, so a healthy pod causes no API request.
func (c *checker) absentFromMultus(ctx context.Context, pod *corev1.Pod, has []attached) (found []defect) {
	if kubeVirtOwner(&pod.ObjectMeta, kindInstance) != nil {
		// KubeVirt adds a hot-plugged network to the annotation of the running pod, and may then migrate the
		// VM to a pod that has it. KubeVirt itself reports an interface that a VM's pod lacks.
		return nil
	}
	listed := listedInStatus(pod)
	for _, name := range parseMultusNetworks(pod.Namespace, pod.Annotations[multusNetworksKey]) {
		if slices.ContainsFunc(listed, func(s networkStatus) bool { return s.Name == name.String() }) {
			continue
		}
		network := c.networkOf(ctx, name)
		if network == "" || slices.ContainsFunc(has, func(a attached) bool { return string(a.Endpoint.Spec.Network) == network }) {
			continue
		}
		cause, remedy := "Multus did not run when the pod started, or the annotation "+multusNetworksKey+" was changed later", recreatePod
		if pod.Spec.HostNetwork {
			cause, remedy = "a pod with hostNetwork gets none", "remove one of the two"
		}
		found = append(found, defect{missing: true, restart: !pod.Spec.HostNetwork, remedy: remedy,
			cause: fmt.Sprintf("no interface for NetworkAttachmentDefinition %s: %s", name, cause)})
	}
	return found
}

// networkOf returns the Network that a NetworkAttachmentDefinition attaches pods to, if any.
func (c *checker) networkOf(ctx context.Context, name types.NamespacedName) string {
	if d, ok := c.definitions[name]; ok {
		return d.network
	}
	body, err := c.o.Client.Core().RESTClient().Get().Timeout(requestTimeout).
		AbsPath("/apis/k8s.cni.cncf.io/v1/namespaces", name.Namespace, "network-attachment-definitions", name.Name).DoRaw(ctx)
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
		// Do not cache a failed read of the NetworkAttachmentDefinition, so that the next check of the pod
		// reads it again.
		return ""
	}
	type plugin struct{ Type, Network string }
	var object struct{ Spec struct{ Config string } }
	var config struct {
		plugin
		Plugins []plugin
	}
	d := definition{read: time.Now()}
	if err == nil && json.Unmarshal(body, &object) == nil && json.Unmarshal([]byte(object.Spec.Config), &config) == nil {
		for _, p := range append(config.Plugins, config.plugin) {
			if p.Type == "picot" {
				d.network = p.Network
			}
		}
	}
	c.definitions[name] = d
	return d.network
}
