// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// adoptTimeout is the time limit for the requests about one reservation.
const adoptTimeout = 30 * time.Second

// adoptAll gives the reservations that a backup has restored without an owner back to their workloads, so that
// Kubernetes deletes them together again. The argument "held" counts the reserved bindings of each reservation. One
// that has not got its MAC and all its addresses stays a hint, which its workload replaces at the next start.
func (r *reservations) adoptAll(ctx context.Context, held map[string]int) (last error) {
	for key, count := range held {
		if e, ok := r.users.endpoints.Get(key); ok && e.IsHint() && count > len(e.Spec.Addresses) {
			if err := client.IgnoreOutdated(r.adopt(ctx, e)); err != nil {
				last = fmt.Errorf("set the owner of the reservation %s: %w", key, err)
			}
		}
	}
	return last
}

// adopt makes the object that spec.reservedFor names the owner of a reservation.
func (r *reservations) adopt(ctx context.Context, e *v1alpha1.NetworkEndpoint) error {
	kind, name, _ := strings.Cut(e.Spec.ReservedFor, "/")
	group, known := map[string]schema.GroupVersion{
		"VirtualMachine":         {Group: "kubevirt.io", Version: "v1"},
		"VirtualMachineInstance": {Group: "kubevirt.io", Version: "v1"},
		"StatefulSet":            {Group: "apps", Version: "v1"},
	}[kind]
	if !known || len(validation.IsDNS1123Subdomain(name)) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	owner, err := r.client.Metadata(group.WithResource(strings.ToLower(kind)+"s"), e.Namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil || owner.DeletionTimestamp != nil {
		return err
	}
	owners := []metav1.OwnerReference{{APIVersion: group.String(), Kind: kind, Name: name, UID: owner.UID}}
	patch := client.MergePatch(client.VersionOf(e), map[string]any{"metadata": map[string]any{"ownerReferences": owners}})
	_, err = r.client.Endpoints(e.Namespace).Patch(ctx, e.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}
