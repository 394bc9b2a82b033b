// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/resolve"
)

// collect handles the CNI command GC for one CNI network configuration. It deletes the endpoints on this node
// that were created through that configuration. It keeps those that the container runtime lists as still
// valid.
func (s *Server) collect(ctx context.Context, r *cniapi.Request) error {
	stale := func(id string) bool { return id != "" && strings.HasPrefix(id, r.ID) && !slices.Contains(r.Valid, id) }
	s.o.Records.Drop(func(x *records.Record) bool { return stale(x.ID) })
	if err := s.available(); err != nil {
		return err
	}
	var errs []error
	for _, e := range s.o.Source.Endpoints() {
		if stale(e.Attachment) && !e.Kept {
			errs = append(errs, s.Remove(ctx, e.EndpointRef))
		}
	}
	return errors.Join(errs...)
}

// list reads the NetworkEndpoints of a namespace that match a label selector from the API server.
func (s *Server) list(ctx context.Context, namespace, selector string) ([]v1alpha1.NetworkEndpoint, error) {
	list, err := s.o.Client.Endpoints(namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return nil, fmt.Errorf("list the NetworkEndpoints of pods: %w", err)
	}
	return list.Items, nil
}

// sweepEvery is the interval between searches for endpoints whose device is gone.
const sweepEvery = 30 * time.Second

// sweepAll periodically deletes the endpoints of pods whose network device no longer exists. It runs until
// ctx ends.
func (s *Server) sweepAll(ctx context.Context) {
	// missing holds the UIDs of the endpoints that had no device at the previous call of sweep.
	missing := map[string]bool{}
	for retry.Sleep(ctx, sweepEvery) {
		if s.available() == nil {
			missing = s.sweep(ctx, missing)
		}
	}
}

// sweep deletes a pod's endpoint if two consecutive calls find that its device is missing. Such a device is
// gone for good, because the plugin creates a device before its endpoint. The result holds the UIDs of the
// endpoints without a device. Pass it to the next call.
func (s *Server) sweep(ctx context.Context, before map[string]bool) (missing map[string]bool) {
	missing = map[string]bool{}
	for _, e := range s.o.Source.Endpoints() {
		if e.Attachment == "" || e.Interface == "" || e.Deleting {
			continue
		}
		there, err := s.HasDevice(e.Attachment, e.Interface)
		if there || err != nil {
			continue
		}
		missing[e.UID] = true
		if !before[e.UID] {
			continue
		}
		if err := s.removeLost(ctx, &e); err != nil {
			s.o.Log.Warn("cannot delete the endpoint of an ended pod", "endpoint", e.EndpointKey.String(), "error", err)
		}
	}
	return missing
}

// HasDevice reports whether a pod's attachment still has its device. A device that the plugin did not create
// still exists after the pod has ended, so for such a device HasDevice checks whether it is still locked
// for the attachment (see cniapi.DeviceLocks).
func (s *Server) HasDevice(id, device string) (bool, error) {
	if cniapi.IsDeviceName(device) {
		return s.o.Exists(device)
	}
	holder, err := s.o.DeviceLocks.Holder(device)
	return holder == id, err
}

// removeLost deletes a pod's endpoint whose device is gone.
func (s *Server) removeLost(ctx context.Context, e *resolve.Endpoint) error {
	s.o.Log.Info("deleting the endpoint of a pod whose device is gone", "endpoint", e.EndpointKey.String(), "device", e.Interface)
	s.o.Records.MarkLost(e.EndpointKey, e.Attachment)
	return s.Remove(ctx, e.EndpointRef)
}
