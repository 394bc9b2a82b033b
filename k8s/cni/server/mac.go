// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// readClusterID reads the UID of the Namespace kube-system, unless the Server has it. Kubernetes protects that
// Namespace, so the derived MACs outlast a new installation and a recreated Network.
func (s *Server) readClusterID(ctx context.Context) error {
	if s.ClusterID() != "" {
		return nil
	}
	namespace, err := s.o.Client.Core().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if err != nil {
		return request.RetryLater("read Namespace %s: %v", metav1.NamespaceSystem, err)
	}
	s.clusterID.Store(string(namespace.UID))
	return nil
}

// ClusterID returns the ID from which the MACs are derived. It is empty until the first ADD has read it.
func (s *Server) ClusterID() string {
	id, _ := s.clusterID.Load().(string)
	return id
}

// readFDBEntry reads the FDBEntry of an attachment's MAC from the API server. It returns nil if there is none.
func (s *Server) readFDBEntry(ctx context.Context, a *cniapi.Attachment) (*v1alpha1.FDBEntry, error) {
	mac, err := packet.ParseMAC(a.MAC)
	if err != nil {
		return nil, request.Refuse("%v", err)
	}
	f, err := s.o.Client.FDBEntries().Get(ctx, model.FDBName(a.Network, mac), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read who has the MAC %s: %w", a.MAC, err)
	}
	return f, nil
}

// avoidTakenMAC replaces the MAC that picot has derived from a name if another namespace has it, in the attachment's
// Network or in that of a VLAN. Anyone can compute that MAC and ask for it while the pod is absent, and the pod could
// then never start.
func (s *Server) avoidTakenMAC(ctx context.Context, r *cniapi.Request, a *cniapi.Attachment) error {
	mac, _ := packet.ParseMAC(a.MAC)
	for _, v := range append([]cniapi.VLAN{{Network: a.Network}}, r.Trunk...) {
		// Most pods need no request. If the cache is behind, this ADD fails and the next one finds the FDBEntry.
		if _, _, cached := s.o.Source.Stored(model.MACKey(v.Network, mac)); !cached && s.o.Source.Hosted(v.Network) {
			continue
		}
		f, err := s.readFDBEntry(ctx, &cniapi.Attachment{Network: v.Network, MAC: a.MAC})
		if err != nil {
			return err
		}
		if f != nil && f.Status != nil && f.Status.Endpoint != nil && f.Status.Endpoint.Namespace != r.Pod.Namespace {
			a.MAC = request.SpareMAC(r, a)
			break
		}
	}
	return nil
}

// checkMAC returns an error if another workload has an attachment's MAC. The reservation then keeps its
// former MAC.
func (s *Server) checkMAC(ctx context.Context, res *request.Reservation, pod *metav1.ObjectMeta, a *cniapi.Attachment) error {
	holder, err := s.holderOfMAC(ctx, res, a)
	if holder == nil {
		return err
	}
	s.logTaken(pod, a.MAC, *holder)
	name := holder.NameFor(pod.Namespace, "NetworkEndpoint "+holder.String())
	taken := fmt.Sprintf("MAC %s in Network %s belongs to %s", a.MAC, a.Network, name)
	if advice := s.siblingAdvice(ctx, pod, *holder); advice != "" {
		return request.RetryLater("%s, and %s", taken, advice)
	}
	return request.RetryLater("%s", taken).Advise("ask for another one")
}

// holderOfMAC returns the endpoint of another workload that has an attachment's MAC, or nil if there is none.
func (s *Server) holderOfMAC(ctx context.Context, res *request.Reservation, a *cniapi.Attachment) (*model.EndpointKey, error) {
	mac, _ := packet.ParseMAC(a.MAC)
	if b, _, _ := s.o.Source.Stored(model.MACKey(a.Network, mac)); b.Endpoint.Namespace == res.Key.Namespace && b.Reservation == res.Key.Name {
		return nil, nil
	}
	f, err := s.readFDBEntry(ctx, a)
	switch {
	case f == nil:
		return nil, err
	case f.Spec.Source != v1alpha1.SourceStatic || f.Status == nil || f.Status.Endpoint == nil:
		return nil, nil
	case f.Status.Endpoint.Namespace == res.Key.Namespace && f.Status.Reservation == res.Key.Name:
		return nil, nil
	}
	return &model.EndpointKey{Namespace: f.Status.Endpoint.Namespace, Name: f.Status.Endpoint.Name}, nil
}
