// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/writer"
)

// This file keeps a deleted Network until its last member is gone. Only a Network with members has the finalizer,
// so an unused one can be deleted while no controller runs.

// protect returns the write that adds or removes the finalizer of a Network, if one is needed.
func (n *networks) protect(name string) writer.Op {
	o := n.view.Object(name)
	if o == nil || !n.users.endpoints.HasSynced() {
		return writer.Op{}
	}
	finalizers := withoutNetworkFinalizer(o)
	switch has, needs := len(finalizers) < len(o.Finalizers), n.isHeld(o); {
	case has == needs:
		return writer.Op{}
	case needs && o.DeletionTimestamp != nil: // the API server accepts no new finalizer on a deleted object
		return writer.Op{}
	case needs:
		finalizers = append(finalizers, v1alpha1.NetworkFinalizer)
	}
	return writer.Op{
		Verb: writer.Patch, Resource: client.Resource{Name: v1alpha1.ResourceNetworks}, Name: name, Object: &v1alpha1.Network{},
		Patch: finalizersPatch(o, finalizers), Last: o.DeletionTimestamp != nil && len(finalizers) == 0,
	}
}

// isHeld reports whether the deletion of a Network must wait for its members.
func (n *networks) isHeld(o *v1alpha1.Network) bool {
	return o.Annotations[wellknown.AllowDisruptionAnnotation] != "true" && n.users.hasMembers(o.Name)
}

// terminating returns a finding if the Network was deleted and waits for its members.
func (n *networks) terminating(name string) finding.List {
	if o := n.view.Object(name); o == nil || o.DeletionTimestamp == nil || !n.isHeld(o) {
		return nil
	}
	f := finding.Finding{
		Code: finding.NetworkTerminating, Object: networkRef(name), Severity: finding.Workload,
		Cause: "it was deleted, so it accepts no new workloads and disappears with its last member, even if it is applied again",
	}
	endpoints := n.users.withoutRouters(name)
	var obstacles []string
	if slices.ContainsFunc(endpoints, resolve.Joined) {
		obstacles = append(obstacles, "the workloads that run in it")
	}
	if unused := unusedReservations(endpoints); len(unused) > 0 {
		obstacles = append(obstacles, "the reservations that stopped or moved workloads have left in it")
		f.Private = "unused reservations: " + finding.Names(unused, reservationsShown)
	}
	if len(obstacles) == 0 { // the last member has just left
		return nil
	}
	f.Remedy = fmt.Sprintf("delete %s (kubectl get nep -A --field-selector spec.network=%s), or annotate it with %s=true to remove it now",
		strings.Join(obstacles, " and "), name, wellknown.AllowDisruptionAnnotation)
	return finding.List{f}
}

// reservationsShown is the maximum number of reservations that a finding names.
const reservationsShown = 3

// unusedReservations returns the names of the reservations that keep a Network although no member uses them. Their
// workloads may run in another Network by now.
func unusedReservations(endpoints []*v1alpha1.NetworkEndpoint) []string {
	unused := map[string]bool{}
	for _, e := range endpoints {
		if e.Spec.ReservedFor != "" && !e.IsHint() {
			unused[e.Namespace+"/"+e.Name] = true
		}
	}
	for _, e := range endpoints {
		if resolve.Joined(e) {
			delete(unused, e.Namespace+"/"+e.Spec.Reservation)
		}
	}
	return slices.Sorted(maps.Keys(unused))
}

func withoutNetworkFinalizer(o *v1alpha1.Network) []string {
	return slices.DeleteFunc(slices.Clone(o.Finalizers), func(s string) bool { return s == v1alpha1.NetworkFinalizer })
}

func finalizersPatch(o *v1alpha1.Network, finalizers []string) []byte {
	return client.MergePatch(client.VersionOf(o), map[string]any{"metadata": map[string]any{"finalizers": finalizers}})
}
