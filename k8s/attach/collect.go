// SPDX-License-Identifier: Apache-2.0

package attach

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/binding"
	"picot.dev/picot/internal/cni"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/source"
)

// check returns the attachments of an ID as they are stored; each must be ready.
func (s *Server) check(ctx context.Context, r *cni.Request) ([]cni.Attachment, error) {
	list, err := s.list(ctx, r.Pod.Namespace, cni.Label+"="+r.ID)
	if err != nil {
		return nil, err
	}
	all := []cni.Attachment{}
	for _, e := range list {
		if c := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionReady); c == nil || c.Status != metav1.ConditionTrue {
			return nil, later("NetworkEndpoint %s/%s is not ready: run kubectl describe nep -n %s %s", e.Namespace, e.Name, e.Namespace, e.Name)
		}
		a := cni.Attachment{Endpoint: e.Name, Network: string(e.Spec.Network), Device: e.Spec.Interface, MAC: string(e.Spec.MAC)}
		for _, text := range e.Spec.Addresses {
			if ip, err := netip.ParseAddr(string(text)); err == nil {
				a.Addresses = append(a.Addresses, netip.PrefixFrom(ip, ip.BitLen()))
			}
		}
		all = append(all, a)
	}
	return all, nil
}

// collect deletes this node's endpoints of a network configuration that belong to none
// of the valid attachments.
func (s *Server) collect(ctx context.Context, r *cni.Request) error {
	list, err := s.list(ctx, "", cni.Label)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range list {
		if id := e.Labels[cni.Label]; e.Spec.NodeName == s.o.Node && strings.HasPrefix(id, r.ID) && !slices.Contains(r.Valid, id) {
			errs = append(errs, s.remove(ctx, &e))
		}
	}
	return errors.Join(errs...)
}

// list reads the endpoints that a label selector matches.
func (s *Server) list(ctx context.Context, namespace, selector string) ([]v1alpha1.NetworkEndpoint, error) {
	var list v1alpha1.NetworkEndpointList
	if err := s.o.Client.List(ctx, endpoints(namespace), metav1.ListOptions{LabelSelector: selector}, &list); err != nil {
		return nil, fmt.Errorf("list the NetworkEndpoints of pods: %w", err)
	}
	return list.Items, nil
}

// sweepEvery is between two searches for endpoints without a device.
const sweepEvery = 30 * time.Second

// Run deletes endpoints that lost their device, until ctx ends.
func (s *Server) Run(ctx context.Context) {
	missing := map[string]bool{} // UIDs, of the last search
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(sweepEvery):
		}
		if s.available() == nil {
			missing = s.sweep(ctx, missing)
		}
	}
}

// sweep deletes the endpoints that have had no device since the last search, and
// returns those that have none now. The plugin makes the device before the endpoint, so
// it does not come any more.
func (s *Server) sweep(ctx context.Context, before map[string]bool) (missing map[string]bool) {
	missing = map[string]bool{}
	for _, e := range s.o.Source.Endpoints() {
		if e.Interface == "" || e.Deleting {
			continue
		}
		there, err := s.hasDevice(&e)
		if there || err != nil {
			continue
		}
		missing[e.UID] = true
		if !before[e.UID] {
			continue
		}
		if err := s.removeLost(ctx, e.EndpointRef); err != nil {
			s.o.Log.Warn("endpoint of a pod that ended is not deleted", "endpoint", e.EndpointKey.String(), "error", err)
		}
	}
	return missing
}

// hasDevice reports whether an endpoint still has its device. One that the plugin did not
// make outlives the pod, so its claim counts.
func (s *Server) hasDevice(e *source.Endpoint) (bool, error) {
	if e.Attachment == "" || cni.IsDeviceName(e.Interface) {
		return s.o.Exists(e.Interface)
	}
	holder, err := s.o.Claims.Holder(e.Interface)
	return holder == e.Attachment, err
}

// removeLost deletes an endpoint if the plugin made it.
func (s *Server) removeLost(ctx context.Context, ref binding.EndpointRef) error {
	var e v1alpha1.NetworkEndpoint
	err := s.o.Client.Get(ctx, endpoints(ref.Namespace), ref.Name, &e)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if e.Labels[cni.Label] == "" || string(e.UID) != ref.UID {
		return nil
	}
	s.o.Log.Info("deleting the endpoint of a pod whose device is gone", "endpoint", ref.String(), "device", e.Spec.Interface)
	return s.remove(ctx, &e)
}
