// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/resolve"
)

// An endpoint records the NetworkAttachmentDefinition that its pod asked for, so that the definition's policies keep
// selecting it. Multus does not pass that name to a plugin, so the agent reads it from the pod's annotations.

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
