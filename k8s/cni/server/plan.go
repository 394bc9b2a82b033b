// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/retry"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

// asks reports whether a pod's annotation lists picot networks. The CNI plugin sends this request if the
// container runtime does not pass it the pod's annotations.
func (s *Server) asks(ctx context.Context, r *cniapi.Request) (bool, error) {
	objects, err := s.podObjects(ctx, r, cniapi.PathAsks)
	if err != nil || !cniapi.AsksForNetworks(objects.pod.Annotations) {
		return false, err
	}
	s.passOn(r, cniapi.PathPlan, objects)
	return true, nil
}

// plan returns the attachments that a pod should get. The plugin creates nothing for a pod that is refused.
func (s *Server) plan(ctx context.Context, r *cniapi.Request) ([]cniapi.Attachment, error) {
	return s.decide(ctx, r, false)
}

// planDHCP is like plan, for a configuration with the IPAM plugin dhcp. The endpoint gets no address.
func (s *Server) planDHCP(ctx context.Context, r *cniapi.Request) ([]cniapi.Attachment, error) {
	return s.decide(ctx, r, true)
}

// decide reads the input of [request.Decide], and calls it.
func (s *Server) decide(ctx context.Context, r *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error) {
	if err := s.available(); err != nil {
		return nil, err
	}
	if err := s.awaitPolicies(ctx, r.Pod.Namespace); err != nil {
		return nil, err
	}
	o, err := s.objects(ctx, r, cniapi.PathPlan)
	if err != nil {
		return nil, err
	}
	in := s.input(r, o)
	in.DHCP = dhcp
	all, wants, err := in.Interfaces()
	if err != nil {
		return nil, err
	}
	if err := s.join(ctx, all); err != nil {
		return nil, err
	}
	in.Identities = map[string]request.Identity{}
	for i, a := range all {
		res, err := s.readReservation(ctx, r, o, &a)
		if err == nil && !cniapi.IsVLAN(a.Interface) && (wants[i].MAC == "" || res.Migrates(a.Network)) {
			err = s.planMAC(ctx, r, res, &a)
		}
		if err != nil {
			return nil, err
		}
		in.Identities[a.Interface] = request.Identity{Reservation: res, MAC: a.MAC}
		if len(all) == 1 && res != nil && res.Stored != nil && res.User == nil {
			o.idle = res
		}
	}
	in.Chain, err = s.readChain(ctx, r, o.pod)
	if err != nil {
		return nil, err
	}
	in.Existing, err = s.interfacesOf(r.Pod)
	if err != nil {
		return nil, err
	}
	if s.rehearsal != nil {
		in.Existing = s.rehearsal.existing(in.Existing)
	}
	all, err = request.Decide(in)
	if err == nil {
		s.passOn(r, cniapi.PathAttach, o)
	}
	return all, err
}

// input returns the part of a decision's input that needs no further request to the API server.
func (s *Server) input(r *cniapi.Request, o *podObjects) *request.Input {
	in := &request.Input{
		Call: r, Pod: o.pod, Ports: o.ports, Tap: o.tap, NamespaceLabels: o.namespaceLabels, VM: o.vm,
		Cluster: s.ClusterID(), Networks: s.o.Source,
	}
	if s.o.Findings != nil {
		in.Findings = s.o.Findings()
	}
	return in
}

// readChain reads the plugins behind picot in the NetworkAttachmentDefinition of a request. It returns nil if there
// is no such definition.
func (s *Server) readChain(ctx context.Context, r *cniapi.Request, pod *metav1.ObjectMeta) (*request.Chain, error) {
	selections := multus.Selections(pod.Namespace, pod.Annotations)
	i := slices.IndexFunc(selections, func(x multus.Selection) bool { return x.Interface == r.Interface })
	if i < 0 || r.Network == "" {
		return nil, nil
	}
	name := selections[i].NamespacedName
	d, err := multus.ReadDefinition(ctx, s.o.Client, name)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil, nil
	}
	if err != nil {
		return nil, request.RetryLater("%v", err)
	}
	return &request.Chain{Definition: name, Chain: d.Chain(&selections[i])}, nil
}

// interfacesOf returns the interfaces that the present sandbox of a pod has.
func (s *Server) interfacesOf(pod cniapi.Pod) (all []cniapi.Attachment, err error) {
	for _, e := range s.o.Source.Endpoints() {
		if e.Namespace != pod.Namespace || e.Attachment == "" || !cniapi.IsEndpointOf(e.Name, pod.Name) || (e.Deleting && !e.Kept) {
			continue
		}
		there, err := s.HasDevice(e.Attachment, e.Interface)
		if err != nil {
			return nil, err
		}
		if there { // an endpoint without a device is left over from an earlier sandbox
			all = append(all, cniapi.Attachment{Endpoint: e.Name, Network: e.Network, Interface: e.Name[strings.LastIndexByte(e.Name, '.')+1:]})
		}
	}
	return all, nil
}

// awaitPolicies keeps a pod waiting while the agent might lack a policy for it. After an outage of the API server each
// watch returns by itself, within ten seconds.
func (s *Server) awaitPolicies(ctx context.Context, namespace string) error {
	for end := time.Now().Add(10 * time.Second); !s.o.Source.PoliciesCurrent() || !s.o.Source.WantPolicies(namespace); {
		if time.Now().After(end) || !retry.Sleep(ctx, 50*time.Millisecond) {
			return request.RetryLater("agent of node %s cannot watch the MultiNetworkPolicies in the API server", s.o.Node)
		}
	}
	return nil
}
