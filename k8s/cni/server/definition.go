// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/resolve"
)

// An endpoint records the NetworkAttachmentDefinition that its pod asked for, so that the definition's policies keep
// selecting it. Multus does not pass that name to a plugin, so the agent reads it from the pod's annotations.

// recordDefinition passes the name of a definition, NAME or NAMESPACE/NAME, to an endpoint. It ignores an invalid name.
func (s *Server) recordDefinition(key model.EndpointKey, attachment, name string) {
	for _, d := range multus.Definitions(key.Namespace, name) {
		s.o.Source.SetPodDefinition(key, attachment, d.Namespace, d.Name)
	}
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

// inheritFromSource gives the target of a live migration the definitions of its source.
func (s *Server) inheritFromSource(ctx context.Context, e *resolve.Endpoint) error {
	holder, _, _ := s.o.Source.Stored(model.MACKey(e.Network, e.MAC))
	if !holder.MayMigrateTo(&e.Endpoint) || holder.Endpoint.EndpointKey == e.EndpointKey || holder.Endpoint.Name == "" {
		return nil
	}
	source, err := s.o.Client.Endpoints(e.Namespace).Get(ctx, holder.Endpoint.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return request.RetryLater("read NetworkEndpoint %s, the source of the migration: %v", holder.Endpoint.EndpointKey, err)
	}
	s.o.Source.AddDefinitions(e.EndpointKey, e.Attachment, model.Definitions("").With(source.Status.Definitions...))
	return nil
}

// forgetEndedPods frees the definitions that wait for a new sandbox of a pod which has left the node.
func (c *checker) forgetEndedPods() {
	existing := map[types.UID]bool{}
	for _, pod := range c.pods.List() {
		existing[pod.UID] = true
	}
	c.o.Source.ForgetEndedPods(existing)
}
