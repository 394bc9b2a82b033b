// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/resolve"
)

// Every node of a network receives each write of its Neighbors. So most pods get addresses that the agent's cache
// shows as free, and reserve nothing. The Neighbor's name still decides if two nodes choose the same address. The
// node that loses deletes its endpoint, and starts again with reserved addresses. Test: TestCostOfAPod.
//
// The agent reserves from the start, at the price of a second write, where a wrong choice could not be undone or would
// harm others: at the first start of a VM, and for a pod that is a next hop or has a virtual address.

// errAddressLost means that an address from the cache has turned out to be taken.
var errAddressLost = errors.New("another endpoint has taken the address")

// join waits until the cache has the bindings of a pod's networks. The pod does not count towards
// maxConcurrentAdds yet, so the list of a large network delays no pod of another.
func (s *Server) join(ctx context.Context, all []cniapi.Attachment) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	var networks []string
	for i := range all {
		networks = append(networks, all[i].Network)
	}
	if err := s.o.Source.Join(ctx, networks...); err != nil {
		return request.RetryLater("agent of node %s: %v", s.o.Node, err)
	}
	return nil
}

// createFromCache is like create, but sends only one request. It returns nil if the attachment needs create.
func (s *Server) createFromCache(ctx context.Context, r *cniapi.Request, a *cniapi.Attachment, o *podObjects) (*v1alpha1.NetworkEndpoint, error) {
	key := model.EndpointKey{Namespace: r.Pod.Namespace, Name: a.Endpoint}
	network, _ := s.o.Source.Network(a.Network)
	if _, exists := s.o.Source.Endpoint(key); exists || !s.isOrdinary(r, a, o, &network) {
		return nil, nil
	}
	if err := s.input(r, o).Admit(nil, a, &r.Attachments[0]); err != nil {
		return nil, err
	}
	e, err := s.describe(r, a, o)
	if err != nil {
		return nil, err
	}
	addresses := a.Addresses
	if !a.Assigned {
		var ok bool
		addresses, ok = s.allocatorFor(o.pod, a).Choose(a.Network, types.NamespacedName(key), request.Addrs(a.Addresses))
		if !ok {
			return nil, nil
		}
	}
	e.Spec.Addresses = specAddresses(addresses)
	stored, err := s.o.Client.Endpoints(key.Namespace).Create(ctx, e, metav1.CreateOptions{})
	switch {
	case apierrors.IsAlreadyExists(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("create NetworkEndpoint %s: %w", key, err)
	}
	a.Addresses = addresses
	return stored, nil
}

// isOrdinary reports whether an attachment needs no reservation of any kind. It returns false after an error, which
// create then reports.
func (s *Server) isOrdinary(r *cniapi.Request, a *cniapi.Attachment, o *podObjects, n *model.Network) bool {
	if (a.Assigned && request.HasUnknownHosts(n)) || slices.ContainsFunc(request.Addrs(a.Addresses), n.IsNextHop) {
		return false
	}
	if res, err := s.input(r, o).ReservationOf(a); res != nil || err != nil {
		return false
	}
	if routes, err := request.NextHopRoutes(o.pod, a.Network, s.o.Source.Network); len(routes) > 0 || err != nil {
		return false
	}
	virtual, err := request.VirtualAddresses(o.pod, a.Network, s.o.Source.Network)
	return len(virtual) == 0 && err == nil
}

// hasLostAddress reports whether an endpoint cannot have one of its addresses.
func (s *Server) hasLostAddress(key model.EndpointKey) bool {
	return slices.ContainsFunc(s.o.Source.EndpointProblems(key), func(p model.Problem) bool {
		return strings.HasPrefix(p.Field, resolve.FieldAddresses)
	})
}

// heldAddresses returns the addresses of a workload that starts again, if the cache shows them as still reserved.
func (s *Server) heldAddresses(res *request.Reservation, pod *metav1.ObjectMeta, a *cniapi.Attachment) ([]netip.Prefix, bool) {
	if res.Stored == nil || res.Stored.IsHint() || a.Assigned {
		return nil, false
	}
	var stored []netip.Addr
	for _, text := range res.Stored.Spec.Addresses {
		ip, err := netip.ParseAddr(string(text))
		if err != nil {
			return nil, false
		}
		stored = append(stored, ip)
	}
	return s.allocatorFor(pod, a).Held(a.Network, res.Key, stored, request.Addrs(a.Addresses))
}
