// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/ipam"
)

// readReservation reads the reservation of an attachment from the API server. It returns nil if the attachment's MAC
// and addresses end with its pod.
func (s *Server) readReservation(ctx context.Context, r *cniapi.Request, o *podObjects, a *cniapi.Attachment) (*request.Reservation, error) {
	if o.idle != nil && len(r.Attachments) == 1 && string(o.idle.Stored.Spec.Network) == a.Network {
		return o.idle, nil
	}
	in := s.input(r, o)
	res, err := in.ReservationOf(a)
	if res == nil {
		return nil, err
	}
	if res.NeedsIdentify(o.pod) {
		list, err := s.listOfVM(ctx, o.pod.Namespace, res.VM)
		if err != nil {
			return nil, err
		}
		res.Identify(in.Cluster, o.pod, a, list)
	}
	if err := s.readStored(ctx, res, o.pod, a); err != nil {
		return nil, err
	}
	own := res.Further(o.pod, a)
	if own == nil {
		return res, nil
	}
	if err := s.readStored(ctx, own, o.pod, a); err != nil {
		return nil, err
	}
	return in.Separate(res, own, a)
}

// listOfVM reads the endpoints of a VM's running instance, followed by the reservations that the VM owns.
func (s *Server) listOfVM(ctx context.Context, namespace string, vm *request.VM) (all []v1alpha1.NetworkEndpoint, err error) {
	for _, selector := range []string{"spec.instanceID=" + string(vm.InstanceUID), "spec.reservedFor=" + vm.Owner.Kind + "/" + vm.Name} {
		list, err := s.o.Client.Endpoints(namespace).List(ctx, metav1.ListOptions{FieldSelector: selector})
		if err != nil {
			return nil, fmt.Errorf("list the NetworkEndpoints with %s: %w", selector, err)
		}
		all = append(all, list.Items...)
	}
	return all, nil
}

// readStored reads the NetworkEndpoint that stores a reservation, and those that use it.
func (s *Server) readStored(ctx context.Context, res *request.Reservation, pod *metav1.ObjectMeta, a *cniapi.Attachment) error {
	endpoints := s.o.Client.Endpoints(res.Key.Namespace)
	switch stored, err := endpoints.Get(ctx, res.Key.Name, metav1.GetOptions{}); {
	case apierrors.IsNotFound(err):
	case err != nil:
		return fmt.Errorf("read NetworkEndpoint %s: %w", res.Key, err)
	case stored.Spec.ReservedFor == "" || string(stored.Spec.Network) != a.Network:
		return request.Refuse("NetworkEndpoint %s exists, and is not a reservation in Network %s", res.Key, a.Network).Advise("delete it")
	case stored.DeletionTimestamp != nil:
		return request.RetryLater("NetworkEndpoint %s is being deleted", res.Key).Advise("remove its finalizers")
	default:
		res.Stored = stored
	}
	users, err := endpoints.List(ctx, metav1.ListOptions{FieldSelector: "spec.reservation=" + res.Key.Name + ",spec.network=" + a.Network})
	if err != nil {
		return fmt.Errorf("list the NetworkEndpoints that use the reservation %s: %w", res.Key, err)
	}
	if s.rehearsal != nil {
		users.Items = s.rehearsal.users(users.Items, res, a)
	}
	res.SetUsers(pod, users.Items)
	return nil
}

// planMAC chooses the MAC of an attachment that asks for none. It prefers that of the reservation, which may
// be nil. It writes nothing.
func (s *Server) planMAC(ctx context.Context, r *cniapi.Request, res *request.Reservation, a *cniapi.Attachment) error {
	if res == nil {
		return s.avoidTakenMAC(ctx, r, a)
	}
	if mac := res.InheritedMAC(); mac != "" {
		a.MAC = mac
		return nil
	}
	if e := cmp.Or(res.User, res.Stored); e != nil {
		a.MAC = string(e.Spec.MAC)
		if !e.IsHint() {
			return nil
		}
		if holder, err := s.holderOfMAC(ctx, res, a); holder == nil {
			return err
		}
	}
	a.MAC = request.MACOf(s.ClusterID(), a.Network, res.Key.Namespace, res.Seed).String()
	return s.avoidTakenMAC(ctx, r, a)
}

// reserve chooses the addresses of an attachment that has a reservation, and stores them together with its
// MAC. A MAC or address that the pod asks for replaces the stored one, unless another pod uses that now.
func (s *Server) reserve(ctx context.Context, res *request.Reservation, pod *metav1.ObjectMeta, a *cniapi.Attachment, routes []model.NetworkRoute) (err error) {
	if res.User != nil {
		err = s.shareAddresses(res.User, a)
	} else {
		err = s.checkMAC(ctx, res, pod, a)
		if err == nil {
			err = s.reserveAddresses(ctx, res, pod, a, routes)
		}
	}
	if err == nil {
		err = s.store(ctx, res, a)
	}
	if res.Stored == nil && apierrors.IsForbidden(err) {
		// A ResourceQuota has refused the reservation. Its addresses count in no quota, so they must not stay.
		return errors.Join(err, s.o.Allocator.Release(context.WithoutCancel(ctx), a.Network, res.Key))
	}
	return err
}

// shareAddresses gives an attachment the addresses of another pod's endpoint, except those that are no
// longer in the network.
func (s *Server) shareAddresses(e *v1alpha1.NetworkEndpoint, a *cniapi.Attachment) error {
	if string(e.Spec.MAC) != a.MAC {
		return request.RetryLater("NetworkEndpoint %s of an earlier pod has the MAC %s but not %s", e.Name, e.Spec.MAC, a.MAC).
			Advise("end that pod")
	}
	for _, ip := range specAddresses(a.Addresses) {
		if !slices.Contains(e.Spec.Addresses, ip) {
			return request.RetryLater("NetworkEndpoint %s of an earlier pod has this MAC but not %s", e.Name, ip).Advise("end that pod")
		}
	}
	if a.Assigned {
		return nil
	}
	network, _ := s.o.Source.Network(a.Network)
	a.Addresses = nil
	for _, text := range e.Spec.Addresses {
		ip, _ := netip.ParseAddr(string(text)) // an invalid address is in no network
		if prefix := network.PrefixOf(ip); prefix.IsValid() {
			a.Addresses = append(a.Addresses, netip.PrefixFrom(ip, prefix.Bits()))
		} else if network.Assignable(ip) {
			a.Addresses = append(a.Addresses, netip.PrefixFrom(ip, ip.BitLen()))
		}
	}
	return nil
}

// reserveAddresses sets the addresses of an attachment whose reservation no other pod uses. The allocator
// keeps the stored ones, unless the pod asks for others or their prefix was removed from the network.
func (s *Server) reserveAddresses(ctx context.Context, res *request.Reservation, pod *metav1.ObjectMeta, a *cniapi.Attachment, routes []model.NetworkRoute) (err error) {
	if held, ok := s.heldAddresses(res, pod, a); ok && len(routes) == 0 {
		a.Addresses = held
		return nil
	}
	wanted := request.Addrs(a.Addresses)
	if a.Assigned {
		err = s.reserveAssigned(ctx, pod, a, res.Key)
	} else {
		a.Addresses, err = s.allocatorFor(pod, a).Allocate(ctx, a.Network, res.Key, res.Seed, wanted, routes...)
	}
	switch {
	case errors.Is(err, ipam.ErrTaken) && len(wanted) == 0:
		return request.RetryLater("%v; the address was stored, so delete NetworkEndpoint %s to get another", err, res.Key)
	case err != nil:
		return s.allocationFailed(ctx, pod, err)
	}
	return nil
}

// store creates or updates the NetworkEndpoint that stores a reservation. A workload that was recreated under
// its name becomes a further owner, and Kubernetes removes the former one. An agent may neither remove an owner nor
// give a hint its first one, because it could then make Kubernetes delete the reservation. The controller adopts hints.
func (s *Server) store(ctx context.Context, res *request.Reservation, a *cniapi.Attachment) (err error) {
	e := &v1alpha1.NetworkEndpoint{
		Namespace: res.Key.Namespace, Name: res.Key.Name, OwnerReferences: []metav1.OwnerReference{res.Owner},
		Spec: v1alpha1.NetworkEndpointSpec{Network: v1alpha1.NetworkName(a.Network), ReservedFor: res.Owner.Kind + "/" + res.Owner.Name,
			MAC: v1alpha1.MACAddress(a.MAC), Addresses: specAddresses(a.Addresses), Interface: res.Interface},
	}
	if res.Stored != nil {
		e.Spec.Interface = cmp.Or(res.Interface, res.Stored.Spec.Interface)
		e.OwnerReferences = res.Stored.OwnerReferences
		owned := slices.ContainsFunc(e.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == res.Owner.UID })
		if !owned && !res.Stored.IsHint() {
			e.OwnerReferences = append([]metav1.OwnerReference{res.Owner}, e.OwnerReferences...)
		}
	}
	endpoints := s.o.Client.Endpoints(e.Namespace)
	switch old := res.Stored; {
	case old == nil:
		_, err = endpoints.Create(ctx, e, metav1.CreateOptions{})
	case old.Spec.MAC != e.Spec.MAC || old.Spec.Interface != e.Spec.Interface || !slices.Equal(old.Spec.Addresses, e.Spec.Addresses),
		!reflect.DeepEqual(old.OwnerReferences, e.OwnerReferences):
		patch := client.MergePatch(model.Version{ResourceVersion: old.ResourceVersion}, map[string]any{
			"metadata": map[string]any{"ownerReferences": e.OwnerReferences},
			"spec":     map[string]any{"reservedFor": e.Spec.ReservedFor, "mac": e.Spec.MAC, "addresses": e.Spec.Addresses, "interface": client.OrNull(e.Spec.Interface)},
		})
		_, err = endpoints.Patch(ctx, e.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		return fmt.Errorf("store the MAC and addresses in NetworkEndpoint %s: %w", res.Key, err)
	}
	return nil
}

// specAddresses converts the addresses of an attachment to those of a NetworkEndpoint.
func specAddresses(prefixes []netip.Prefix) (list []v1alpha1.IPAddress) {
	for _, p := range prefixes {
		list = append(list, v1alpha1.IPAddress(p.Addr().String()))
	}
	return list
}
