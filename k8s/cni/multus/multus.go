// SPDX-License-Identifier: Apache-2.0

// Package multus reads the requests that pods make to Multus. Any goroutine may call its functions.
package multus

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
)

const (
	// Annotation is the annotation in which a Pod lists its networks for Multus.
	Annotation = "k8s.v1.cni.cncf.io/networks"
	// DefaultAnnotation is the annotation in which a Pod chooses the network of its eth0.
	DefaultAnnotation = "v1.multus-cni.io/default-network"
	// maxDefinitions is the maximum number of NetworkAttachmentDefinitions that picot reads for one pod.
	maxDefinitions = 16
	requestTimeout = 10 * time.Second
)

// Definitions returns the NetworkAttachmentDefinitions that a pod's annotation names, as
// "ns/name@interface, ..." or as a JSON list. It skips invalid names: Multus reports them.
func Definitions(namespace, text string) (names []types.NamespacedName) {
	for _, s := range parseSelections(namespace, text) {
		names = append(names, s.NamespacedName)
	}
	return names
}

// DefaultDefinition returns the NetworkAttachmentDefinition that a pod with these annotations has chosen for its eth0.
// It returns none if the annotation lacks a namespace, because only Multus' configuration says which one applies then.
func DefaultDefinition(annotations map[string]string) []types.NamespacedName {
	return Definitions("", annotations[DefaultAnnotation])
}

// Request holds those fields of a pod's request for an interface that Multus may not pass to the CNI plugin.
type Request struct {
	Interface string `json:"interface"`
	// DefaultRoute has the same meaning as in [cniapi.Selection].
	DefaultRoute []netip.Addr `json:"default-route"`
	// Bandwidth reaches the plugin only if the definition lists that capability, and never for eth0.
	Bandwidth cniapi.Bandwidth `json:"bandwidth"`
}

// RequestFor returns what a pod with these annotations asks of Multus for an interface.
func RequestFor(annotations map[string]string, ifname string) Request {
	for i, r := range requestsIn(annotations[Annotation]) {
		if cmp.Or(r.Interface, fmt.Sprintf("net%d", i+1)) == ifname {
			return r
		}
	}
	if list := requestsIn(annotations[DefaultAnnotation]); len(list) == 1 && cmp.Or(list[0].Interface, "eth0") == ifname {
		return Request{Bandwidth: list[0].Bandwidth}
	}
	return Request{}
}

// HasDefaultRoute reports whether a pod with these annotations asks Multus for the default routes of any interface.
func HasDefaultRoute(annotations map[string]string) bool {
	return slices.ContainsFunc(requestsIn(annotations[Annotation]), func(r Request) bool { return r.DefaultRoute != nil })
}

func requestsIn(text string) (list []Request) {
	_ = json.Unmarshal([]byte(text[:min(len(text), cniapi.MaxAnnotation)]), &list) // only the JSON form has fields
	return list
}

// ReadNetworks returns the [Definition.Networks] of a NetworkAttachmentDefinition. It returns none if the definition
// does not exist or may not be read.
func ReadNetworks(ctx context.Context, api *client.Client, name types.NamespacedName) (networks []string, err error) {
	d, err := ReadDefinition(ctx, api, name)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	networks, _ = d.Networks()
	return networks, nil
}

// ReadDefinition reads a NetworkAttachmentDefinition from the API server.
func ReadDefinition(ctx context.Context, api *client.Client, name types.NamespacedName) (*Definition, error) {
	body, err := api.Core().RESTClient().Get().Timeout(requestTimeout).
		AbsPath("/apis/k8s.cni.cncf.io/v1/namespaces", name.Namespace, "network-attachment-definitions", name.Name).DoRaw(ctx)
	d := &Definition{}
	if err == nil {
		err = json.Unmarshal(body, d)
	}
	if err != nil {
		return nil, fmt.Errorf("read NetworkAttachmentDefinition %s: %w", name, err)
	}
	return d, nil
}
