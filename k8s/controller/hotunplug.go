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
	// The controller checks unusedRate reservations per second, after a burst of unusedBurst. Each check reads
	// a VM from the API server, and a cluster can have thousands of stopped VMs.
	unusedRate, unusedBurst = 2, 50
)

// unplugged deletes the reservation of an interface that was removed from its VM, or that has moved to
// another network. It waits until no endpoint uses the reservation.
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

// vmInterface identifies an interface of a VM.
type vmInterface struct{ namespace, vm, id string }

func vmInterfaceOf(e *v1alpha1.NetworkEndpoint) vmInterface {
	return vmInterface{e.Namespace, e.Spec.ReservedFor, e.Spec.Interface}
}

func (u *unplugged) check(ctx context.Context) (last error) {
	reserved := map[vmInterface][]*v1alpha1.NetworkEndpoint{}
	used := map[string]bool{}
	for _, e := range u.users.endpoints.List() {
		used[e.Namespace+"/"+e.Spec.Reservation] = true
		if o := e.OwnerReferences; e.Spec.Interface != "" && len(o) == 1 && (o[0].Kind == kindVirtualMachine || o[0].Kind == kindInstance) {
			reserved[vmInterfaceOf(e)] = append(reserved[vmInterfaceOf(e)], e)
		}
	}
	isUsed := func(e *v1alpha1.NetworkEndpoint) bool { return used[e.Namespace+"/"+e.Name] }
	before := u.since
	u.since = map[types.UID]time.Time{}
	for _, all := range reserved {
		for _, e := range slices.DeleteFunc(slices.Clone(all), isUsed) {
			if err := u.limit.Wait(ctx); err != nil {
				return err
			}
			obsolete, err := u.isObsolete(ctx, e, all, isUsed)
			if obsolete {
				since, known := before[e.UID]
				if !known {
					since = time.Now()
				}
				u.since[e.UID] = since
				if time.Since(since) >= u.after {
					err = u.release(ctx, e)
				}
			}
			if err != nil {
				last = fmt.Errorf("reservation %s/%s: %w", e.Namespace, e.Name, err)
			}
		}
	}
	return last
}

// isObsolete reports whether a VM no longer needs the unused reservation e. The argument "all" holds the
// reservations of the same interface. The last one of an existing interface stays, because it stores the MAC.
func (u *unplugged) isObsolete(ctx context.Context, e *v1alpha1.NetworkEndpoint, all []*v1alpha1.NetworkEndpoint, isUsed func(*v1alpha1.NetworkEndpoint) bool) (bool, error) {
	owner, exists := e.OwnerReferences[0], false
	wanted := map[v1alpha1.NetworkName]bool{}
	// The instance has the former interfaces of its VirtualMachine until KubeVirt applies a change.
	for _, kind := range slices.Compact([]string{owner.Kind, kindInstance}) {
		vm, err := multus.ReadVM(ctx, u.client, kind, e.Namespace, owner.Name)
		switch {
		case apierrors.IsNotFound(err) && kind == owner.Kind:
			return false, nil // Kubernetes deletes the reservation
		case apierrors.IsNotFound(err):
			continue
		case err != nil:
			return false, err
		}
		x := vm.Interface(e.Spec.Interface)
		if x.ID == "" || x.Unplugged {
			continue
		}
		exists = true
		if len(all) == 1 {
			return false, nil
		}
		for _, name := range multus.Definitions(e.Namespace, x.Definition) {
			networks, err := multus.ReadNetworks(ctx, u.client, name)
			if err != nil {
				return false, err
			}
			for _, network := range networks {
				wanted[v1alpha1.NetworkName(network)] = true
			}
		}
	}
	replaced := slices.ContainsFunc(all, func(x *v1alpha1.NetworkEndpoint) bool { return isUsed(x) || wanted[x.Spec.Network] })
	return !exists || (replaced && !wanted[e.Spec.Network]), nil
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
