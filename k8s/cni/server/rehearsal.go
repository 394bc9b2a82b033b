// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/plugin"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/ipam"
)

// A rehearsal runs the steps of an ADD, those of the plugin included, with dry runs in place of the writes. Unlike
// request.Decide alone, it also finds taken addresses, a full pool and a spent quota.

// rehearsal is the ADD of a pod that does not exist yet. That pod has the name and the metadata of the present one.
type rehearsal struct {
	*Server // its writes change nothing
	pod     *corev1.Pod
	// read holds the Pod and its Namespace for all calls.
	read *podObjects
	// primary lists the addresses of the new pod's eth0.
	primary []netip.Addr
	// endpoints lists the NetworkEndpoints that the new pod has so far.
	endpoints []v1alpha1.NetworkEndpoint
	// given lists the interfaces that the new pod has so far.
	given []cniapi.Attachment
}

// Rehearse begins the rehearsal for the replacement of a pod. The result rehearses one call of the plugin. It returns
// all interfaces that the new pod has by then, or the error with which the pod would fail to start.
func (s *Server) Rehearse(pod *corev1.Pod) func(context.Context, multus.Invocation, string) ([]cniapi.Attachment, error) {
	dry := &Server{o: s.o}
	dry.o.Client = s.o.Client.DryRun()
	dry.o.Allocator = s.o.Allocator.ForReplacement()
	dry.o.Log = slog.New(slog.DiscardHandler)
	dry.clusterID.Store(s.ClusterID())
	x := &rehearsal{Server: dry, pod: pod, read: newPodObjects(pod, time.Now()), primary: request.PrimaryAddresses(pod)}
	dry.rehearsal = x
	return func(ctx context.Context, invocation multus.Invocation, ifname string) ([]cniapi.Attachment, error) {
		err := x.add(ctx, invocation, ifname)
		return x.given, err
	}
}

// Predict runs the plugin's own checks for one call, as [plugin.Predict] does. decide stands in for the agent.
// complete is false if an IPAM plugin has yet to choose one of the addresses.
func (*Server) Predict(call multus.Invocation, ifname string, primary []netip.Addr, decide func(*cniapi.Request, bool) ([]cniapi.Attachment, error)) (_ []cniapi.Attachment, complete bool, _ error) {
	p, err := plugin.Predict(call.Config, call.Args, ifname, primary, decide)
	return p.Attachments, len(p.Choices) == 0, err
}

// add rehearses one call of the plugin.
func (x *rehearsal) add(ctx context.Context, invocation multus.Invocation, ifname string) error {
	x.read.idle = nil
	var r *cniapi.Request
	p, err := plugin.Predict(invocation.Config, invocation.Args, ifname, x.primary, func(asked *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error) {
		r = asked
		r.ID = cniapi.ID("rehearsal", string(x.pod.UID), ifname)
		r.Pod = cniapi.Pod{Namespace: x.pod.Namespace, Name: x.pod.Name}
		return x.decide(ctx, r, dhcp)
	})
	all := p.Attachments
	if err != nil || len(all) == 0 {
		return err
	}
	r.Attachments = all
	if err := x.checkRoom(r); err != nil {
		return err
	}
	if r.Device != "" && r.Device != multus.UnknownDevice {
		if err := x.checkDevice(r, r.Device); err != nil {
			return err
		}
	}
	for _, choice := range p.Choices {
		if err := x.checkChoice(ctx, r, choice); err != nil {
			return err
		}
	}
	for i := range all {
		a := &all[i]
		if err := x.give(a); err != nil {
			return err
		}
		if err := x.createEndpoint(ctx, r, a); err != nil {
			return err
		}
		if a.Interface == request.PrimaryInterface {
			x.primary = nil
			if !a.Guest {
				x.primary = request.Addrs(a.Addresses)
				for _, within := range slices.Concat(p.Choices...) {
					x.primary = append(x.primary, within.First, within.Last)
				}
			}
		}
	}
	return nil
}

// existing returns the interfaces that the new pod has besides those of the current call.
func (x *rehearsal) existing(present []cniapi.Attachment) []cniapi.Attachment {
	return slices.Concat(x.given, slices.DeleteFunc(present, func(a cniapi.Attachment) bool { return !x.returns(a.Endpoint) }))
}

// returns reports whether the new pod gets an endpoint of the present one again, although no call has rehearsed it so
// far. That holds for eth0 and for what the pod still asks of Multus, whose configuration may be in a file that the
// agent cannot read.
func (x *rehearsal) returns(endpoint string) bool {
	if slices.ContainsFunc(x.given, func(g cniapi.Attachment) bool { return g.Endpoint == endpoint }) {
		return false
	}
	return request.IsEndpointFor(endpoint, request.PrimaryInterface) || request.RequestedDefinition(&x.pod.ObjectMeta, endpoint) != ""
}

// users returns the endpoints that use a reservation when the new pod gets the interface a. present lists those that
// use it now. The present pod ends before its replacement starts, so only the new pod's earlier interfaces count.
func (x *rehearsal) users(present []v1alpha1.NetworkEndpoint, res *request.Reservation, a *cniapi.Attachment) []v1alpha1.NetworkEndpoint {
	order := []string{request.PrimaryInterface}
	for _, s := range multus.Selections(x.pod.Namespace, x.pod.Annotations) {
		order = append(order, s.Interface)
	}
	earlier := order[:max(slices.Index(order, cniapi.CardOf(a.Interface)), 0)]
	all := slices.DeleteFunc(present, func(e v1alpha1.NetworkEndpoint) bool {
		isEarlier := slices.ContainsFunc(earlier, func(ifname string) bool { return request.IsEndpointFor(e.Name, ifname) })
		return cniapi.IsEndpointOf(e.Name, x.pod.Name) && (!isEarlier || !x.returns(e.Name))
	})
	for _, e := range x.endpoints {
		if e.Spec.Reservation == res.Key.Name {
			all = append(all, e)
		}
	}
	return all
}

// give adds an interface to the new pod. It returns an error if an earlier one has its MAC or one of its addresses,
// which a dry run cannot show.
func (x *rehearsal) give(a *cniapi.Attachment) error {
	for _, earlier := range x.given {
		shares := slices.ContainsFunc(request.Addrs(a.Addresses), func(ip netip.Addr) bool { return slices.Contains(request.Addrs(earlier.Addresses), ip) })
		if earlier.Network == a.Network && (earlier.MAC == a.MAC || shares) {
			return fmt.Errorf("it asks for two interfaces with the same MAC or address in Network %s", a.Network)
		}
	}
	x.given = append(x.given, *a)
	return nil
}

// admit returns the endpoint of an attachment with its addresses, or the reason why it would never become ready.
func (x *rehearsal) admit(ctx context.Context, r *cniapi.Request, a *cniapi.Attachment) (*v1alpha1.NetworkEndpoint, error) {
	e, err := x.describe(r, a, x.read)
	if err == nil {
		err = x.allocate(ctx, r, x.read, a, e)
	}
	if err == nil && e.Spec.Reservation == "" {
		err = x.checkConflicts(ctx, types.NamespacedName(keyOf(e)), a)
	}
	return e, err
}

// createEndpoint is like Server.create, but does not wait until the present pod's endpoint is gone.
func (x *rehearsal) createEndpoint(ctx context.Context, r *cniapi.Request, a *cniapi.Attachment) error {
	e, err := x.admit(ctx, r, a)
	if err != nil {
		return err
	}
	x.endpoints = append(x.endpoints, *e)
	if _, exists := x.o.Source.Endpoint(keyOf(e)); exists {
		return nil // a quota would count the endpoint twice
	}
	if a.Device == multus.UnknownDevice {
		e.Spec.Interface = cniapi.DeviceName(r.ID, a.Interface)
	}
	_, err = x.o.Client.Endpoints(e.Namespace).Create(ctx, e, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create NetworkEndpoint %s: %w", e.Name, err)
	}
	return nil
}

// checkConflicts returns an error if the new endpoint would never become ready, because another one has its MAC or
// an address that it asks an IPAM plugin for.
func (x *rehearsal) checkConflicts(ctx context.Context, key types.NamespacedName, a *cniapi.Attachment) error {
	holder, err := x.holderOfMAC(ctx, &request.Reservation{Key: key}, a)
	if err != nil {
		return err
	}
	if holder != nil && types.NamespacedName(*holder) != key {
		return fmt.Errorf("MAC %s in Network %s belongs to %s", a.MAC, a.Network, holder.NameFor(key.Namespace, "NetworkEndpoint "+holder.String()))
	}
	if a.Assigned {
		if err := x.reserveAssigned(ctx, &x.pod.ObjectMeta, a, key); errors.Is(err, ipam.ErrTaken) {
			return err
		}
	}
	return nil
}
