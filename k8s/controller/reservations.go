// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/source"
)

// releasePause is how long the controller waits after a reservation was deleted, so that one check handles
// a burst of deletions.
const releasePause = time.Second

// reservations deletes the reserved bindings that no NetworkEndpoint asks for. There are two kinds.
// A Neighbor is left over if an agent stops after allocating an address and before creating the endpoint. And
// the bindings of a stopped VM are left over when its reservation is deleted or gets other addresses.
// Kubernetes cannot delete those, because a cluster-scoped object cannot have an owner in a namespace.
//
// It also recreates the missing bindings of stopped VMs, for example after their Network was recreated.
type reservations struct {
	client   *client.Client
	users    *users
	networks *source.Networks
	node     string // the replica's node, which the bindings that it creates name as their managing node
	after    time.Duration
	log      *slog.Logger
	seen     map[string]time.Time // for the UID of each reserved binding, when this replica first saw it
}

// run checks all reserved bindings periodically, and when users.recheck asks for it, until ctx ends.
func (r *reservations) run(ctx context.Context) {
	tick := time.NewTicker(min(time.Minute, r.after/2))
	defer tick.Stop()
	for {
		if err := r.check(ctx); err != nil && ctx.Err() == nil {
			r.log.Warn("check the reserved MACs and addresses", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-r.users.recheck:
			retry.Sleep(ctx, releasePause)
		}
	}
}

// noteNetworks asks for a check if one of the named Networks is new, because its reservations may have come first.
func (r *reservations) noteNetworks(names []string) {
	for _, name := range names {
		if n := r.networks.Object(name); n != nil && n.Status.ID == 0 {
			r.users.signal()
		}
	}
}

// check deletes the reserved bindings that no NetworkEndpoint asks for. A newly allocated address
// is kept until this replica has seen it for r.after, because its endpoint may be about to be created.
func (r *reservations) check(ctx context.Context) error {
	seen, listed := map[string]time.Time{}, map[string]bool{}
	held := map[string]int{}
	for _, resource := range []string{v1alpha1.ResourceNeighbors, v1alpha1.ResourceFDBEntries} {
		err := eachBinding(ctx, r.client, resource, metav1.ListOptions{LabelSelector: wellknown.ReservedLabel}, func(b listedBinding) error {
			since, known := r.seen[b.uid]
			if !known {
				since = time.Now()
			}
			seen[b.uid] = since
			listed[b.name] = true
			held[b.endpoint.Namespace+"/"+b.reservation]++
			if !b.unowned() || b.endpoint.Name == "" {
				return nil
			}
			if b.reservation == "" && (b.mac != "" || time.Since(since) < r.after) {
				return nil
			}
			return r.release(ctx, resource, &b)
		})
		if err != nil {
			return fmt.Errorf("check the reserved %s: %w", resource, err)
		}
	}
	r.seen = seen
	return errors.Join(r.restore(ctx, listed), r.adoptAll(ctx, held))
}

// restore creates the missing bindings of the reservations that no endpoint uses. The argument "listed" holds
// the names of all reserved bindings. A MAC or address that another workload has taken meanwhile stays with it.
func (r *reservations) restore(ctx context.Context, listed map[string]bool) error {
	if !r.users.endpoints.HasSynced() {
		return nil
	}
	all, used := r.users.endpoints.List(), map[string]bool{}
	for _, e := range all {
		used[e.Namespace+"/"+e.Spec.Reservation] = true
	}
	for _, e := range all {
		if e.Spec.ReservedFor == "" || used[e.Namespace+"/"+e.Name] {
			continue
		}
		network, ok := r.networks.Get(string(e.Spec.Network))
		if !ok {
			continue
		}
		for _, b := range reservedBindings(e, &network, r.node) {
			if listed[b.GetName()] || (e.IsHint() && !r.mayAskFor(b, e.Namespace)) {
				continue
			}
			resource := client.Resource{Name: v1alpha1.ResourceNeighbors}
			if _, ok := b.(*v1alpha1.FDBEntry); ok {
				resource.Name = v1alpha1.ResourceFDBEntries
			}
			if err := r.client.Create(ctx, resource, b); err == nil {
				r.log.Info("recreated a reserved binding", "binding", b.GetName(), "endpoint", e.Namespace+"/"+e.Name)
				r.users.signal() // the reservation may be complete now, and can then get its owner
			} else if !apierrors.IsAlreadyExists(err) {
				return fmt.Errorf("recreate the reserved binding %s: %w", b.GetName(), err)
			}
		}
	}
	return nil
}

// mayAskFor reports whether the workloads of a namespace may ask for the MAC or address of a binding.
func (r *reservations) mayAskFor(b client.Object, namespace string) bool {
	neighbor, ok := b.(*v1alpha1.Neighbor)
	if !ok {
		return true
	}
	network := r.networks.States(string(neighbor.Spec.Network)).Valid
	if network == nil {
		return false
	}
	ip, _ := netip.ParseAddr(string(neighbor.Spec.IP)) // reservedBindings has checked it
	return ipam.PoolOf(network).Grants(ip, namespace)
}

// release deletes a reserved binding, unless the NetworkEndpoint that it names exists and has the MAC or
// address in its spec.
func (r *reservations) release(ctx context.Context, resource string, b *listedBinding) error {
	asks := func(e *v1alpha1.NetworkEndpoint) bool {
		return e.Spec.Network == b.network && ((b.ip == "" && e.Spec.MAC == b.mac) || slices.Contains(e.Spec.Addresses, b.ip))
	}
	name := b.endpoint.Namespace + "/" + b.endpoint.Name
	// The cache saves a request for each stopped VM. It can be stale, so it never decides on a deletion.
	if e, ok := r.users.endpoints.Get(name); ok && asks(e) {
		return nil
	}
	e, err := r.client.Endpoints(b.endpoint.Namespace).Get(ctx, b.endpoint.Name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("read endpoint %s: %w", name, err)
	}
	if err == nil && asks(e) {
		return nil
	}
	err = r.client.Delete(ctx, client.Resource{Name: resource}, b.name, b.uid, b.version)
	switch {
	// The binding may have been deleted, or taken over by its endpoint, since it was listed. Neither case is
	// an error.
	case apierrors.IsNotFound(err), apierrors.IsConflict(err):
		return nil
	case err != nil:
		return fmt.Errorf("delete %s: %w", b.name, err)
	}
	r.log.Info("released an address that no endpoint claimed", "binding", b.name, "endpoint", name)
	return nil
}

// reservedBindings returns the FDBEntry and the Neighbors that the reservation e has while its VM is stopped.
// It leaves out addresses that are no longer in the network.
func reservedBindings(e *v1alpha1.NetworkEndpoint, n *source.NetworkObject, node string) (list []client.Object) {
	network := string(e.Spec.Network)
	ref := &v1alpha1.EndpointReference{Namespace: e.Namespace, Name: e.Name}
	metadata := func(name string) metav1.ObjectMeta {
		m := client.BindingMeta(name, network, n.Version.UID)
		m.Labels[wellknown.ReservedLabel] = "true"
		return m
	}
	if mac, err := packet.ParseMAC(string(e.Spec.MAC)); err == nil {
		list = append(list, &v1alpha1.FDBEntry{ObjectMeta: metadata(model.FDBName(network, mac)),
			Spec:   v1alpha1.FDBEntrySpec{Network: e.Spec.Network, MAC: e.Spec.MAC, Source: v1alpha1.SourceStatic},
			Status: &v1alpha1.FDBEntryStatus{ManagingNode: node, Endpoint: ref, Reservation: e.Name}})
	}
	subnets := model.Network{Prefixes: n.Prefixes, External: n.External}
	for _, text := range e.Spec.Addresses {
		ip, _ := netip.ParseAddr(string(text)) // an invalid address parses as the zero Addr, which is in no prefix
		if ip.String() == string(text) && subnets.Assignable(ip) {
			list = append(list, &v1alpha1.Neighbor{ObjectMeta: metadata(model.NeighborName(network, ip)),
				Spec:   v1alpha1.NeighborSpec{Network: e.Spec.Network, IP: text, Source: v1alpha1.SourceStatic},
				Status: &v1alpha1.NeighborStatus{ManagingNode: node, Endpoint: ref, Reservation: e.Name}})
		}
	}
	return list
}
