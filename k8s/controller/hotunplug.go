// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/time/rate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/cni/multus"
)

const (
	kindVirtualMachine, kindInstance = "VirtualMachine", "VirtualMachineInstance"
	// The controller reads unusedRate VMs or definitions per second from the API server, after a burst of
	// unusedBurst. A cluster can have thousands of stopped VMs.
	unusedRate, unusedBurst = 2, 50
)

// unplugged deletes the reservation of an interface that was removed from its VM, or that has moved to
// another network, and that of a VLAN that was removed from its trunk. It waits until no endpoint uses the reservation.
type unplugged struct {
	client *client.Client
	users  *users
	after  time.Duration // how long a reservation must be obsolete, so that a brief change of the VM loses nothing
	limit  *rate.Limiter
	log    *slog.Logger
	since  map[types.UID]time.Time // when each obsolete reservation was first found to be so
}

// run checks the unused reservations periodically, until ctx ends.
func (u *unplugged) run(ctx context.Context) {
	for retry.Sleep(ctx, u.after/6) {
		if !u.users.endpoints.Watching() {
			u.since = nil
		} else if err := u.check(ctx); err != nil && ctx.Err() == nil {
			u.log.Warn("check the reservations of removed interfaces", "error", err)
		}
	}
}

// vmKey identifies the VM that owns a reservation.
type vmKey struct{ namespace, kind, name string }

func vmKeyOf(e *v1alpha1.NetworkEndpoint) vmKey {
	return vmKey{e.Namespace, e.OwnerReferences[0].Kind, e.OwnerReferences[0].Name}
}

func (u *unplugged) check(ctx context.Context) (last error) {
	reserved := map[vmKey][]*v1alpha1.NetworkEndpoint{}
	used := map[string]bool{}
	for _, e := range u.users.endpoints.List() {
		used[e.Namespace+"/"+e.Spec.Reservation] = true
		if o := e.OwnerReferences; e.Spec.Interface != "" && len(o) == 1 && (o[0].Kind == kindVirtualMachine || o[0].Kind == kindInstance) {
			reserved[vmKeyOf(e)] = append(reserved[vmKeyOf(e)], e)
		}
	}
	isUsed := func(e *v1alpha1.NetworkEndpoint) bool { return used[e.Namespace+"/"+e.Name] }
	before := u.since
	u.since = map[types.UID]time.Time{}
	for key, all := range reserved {
		unused := slices.DeleteFunc(slices.Clone(all), isUsed)
		if len(unused) == 0 {
			continue
		}
		if err := u.limit.Wait(ctx); err != nil {
			return err
		}
		r := vmReservations{vmKey: key, client: u.client, limit: u.limit, all: all, isUsed: isUsed, networks: map[string][]string{}}
		obsolete, err := r.obsolete(ctx, unused)
		if err != nil {
			last = err
		}
		for _, e := range obsolete {
			since, known := before[e.UID]
			if !known {
				since = time.Now()
			}
			u.since[e.UID] = since
			if time.Since(since) < u.after {
				continue
			}
			if err := u.release(ctx, e); err != nil {
				last = fmt.Errorf("delete the reservation %s/%s: %w", e.Namespace, e.Name, err)
			}
		}
	}
	return last
}

// vmReservations is one check of the reservations of a VM.
type vmReservations struct {
	vmKey
	client   *client.Client
	limit    *rate.Limiter
	all      []*v1alpha1.NetworkEndpoint
	isUsed   func(*v1alpha1.NetworkEndpoint) bool
	networks map[string][]string // the results of networksOf, by the interface's Definition
}

// obsolete returns those of the unused reservations that the VM no longer needs.
func (r *vmReservations) obsolete(ctx context.Context, unused []*v1alpha1.NetworkEndpoint) ([]*v1alpha1.NetworkEndpoint, error) {
	// The instance has the former interfaces of its VirtualMachine until KubeVirt applies a change.
	for _, kind := range slices.Compact([]string{r.kind, kindInstance}) {
		vm, err := multus.ReadVM(ctx, r.client, kind, r.namespace, r.name)
		switch {
		case apierrors.IsNotFound(err) && kind == r.kind:
			return nil, nil // Kubernetes deletes the reservations
		case apierrors.IsNotFound(err):
			continue
		case err != nil:
			return nil, err
		}
		var unneeded []*v1alpha1.NetworkEndpoint
		for _, e := range unused {
			needed, err := r.isNeeded(ctx, vm, e)
			if err != nil {
				return nil, err
			}
			if !needed {
				unneeded = append(unneeded, e)
			}
		}
		if len(unneeded) == 0 {
			return nil, nil
		}
		unused = unneeded
	}
	return unused, nil
}

// isNeeded reports whether the spec of a VM needs the unused reservation e. Those of an existing interface stay until
// another one replaces them, because they store the MAC.
func (r *vmReservations) isNeeded(ctx context.Context, vm *multus.VM, e *v1alpha1.NetworkEndpoint) (bool, error) {
	x := vm.Interface(e.Spec.Interface)
	if x.ID == "" || x.Unplugged {
		return r.awaitsTrunk(ctx, vm, e.Spec.Network)
	}
	siblings := r.ofInterface(e.Spec.Interface)
	if len(siblings) == 1 {
		return true, nil
	}
	networks, err := r.networksOf(ctx, x)
	wanted := func(e *v1alpha1.NetworkEndpoint) bool { return slices.Contains(networks, string(e.Spec.Network)) }
	replaced := slices.ContainsFunc(siblings, r.isUsed) || slices.ContainsFunc(siblings, wanted)
	return wanted(e) || !replaced, err
}

// awaitsTrunk reports whether a trunk of the VM is in a network, and has no reservation there. The trunk then takes
// over that of a removed interface when the VM starts (k8s/cni/request).
func (r *vmReservations) awaitsTrunk(ctx context.Context, vm *multus.VM, network v1alpha1.NetworkName) (bool, error) {
	inNetwork := func(e *v1alpha1.NetworkEndpoint) bool { return e.Spec.Network == network }
	for _, x := range vm.Interfaces {
		if x.Unplugged || slices.ContainsFunc(r.ofInterface(x.ID), inNetwork) {
			continue
		}
		networks, err := r.networksOf(ctx, x)
		if err != nil {
			return false, err
		}
		isTrunk := len(networks) > 1
		if isTrunk && slices.Contains(networks, string(network)) {
			return true, nil
		}
	}
	return false, nil
}

// ofInterface returns the reservations of the interface with an ID.
func (r *vmReservations) ofInterface(id string) []*v1alpha1.NetworkEndpoint {
	return slices.DeleteFunc(slices.Clone(r.all), func(e *v1alpha1.NetworkEndpoint) bool { return e.Spec.Interface != id })
}

// networksOf returns the Networks of an interface.
func (r *vmReservations) networksOf(ctx context.Context, x multus.VMInterface) ([]string, error) {
	all, read := r.networks[x.Definition]
	if read {
		return all, nil
	}
	for _, name := range multus.Definitions(r.namespace, x.Definition) {
		if err := r.limit.Wait(ctx); err != nil {
			return nil, err
		}
		networks, err := multus.ReadNetworks(ctx, r.client, name)
		if err != nil {
			return nil, err
		}
		all = append(all, networks...)
	}
	r.networks[x.Definition] = all
	return all, nil
}

// release deletes a reservation, unless it has changed or a pod has begun to use it during the check.
func (u *unplugged) release(ctx context.Context, e *v1alpha1.NetworkEndpoint) error {
	if slices.ContainsFunc(u.users.endpoints.ByIndex(string(e.Spec.Network)), func(x *v1alpha1.NetworkEndpoint) bool {
		return x.Namespace == e.Namespace && x.Spec.Reservation == e.Name
	}) {
		return nil
	}
	err := u.client.Endpoints(e.Namespace).Delete(ctx, e.Name, client.Preconditions(string(e.UID), e.ResourceVersion))
	if err == nil {
		u.log.Info("deleted the reservation of an interface that has left its network", "endpoint", e.Namespace+"/"+e.Name, "network", e.Spec.Network)
	}
	return client.IgnoreOutdated(err)
}
