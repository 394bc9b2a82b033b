// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
)

// users tracks the endpoints that have joined each network, because a deleted network waits for
// them. Rejected endpoints do not count, so a tenant cannot block the deletion of a network that it may
// not use. Reservations count, and only agents and administrators may create them.
type users struct {
	endpoints *client.Informer[*v1alpha1.NetworkEndpoint] // all NetworkEndpoints of the cluster, indexed by network
	// recheck signals that reserved bindings may be missing or left over. They can be missing when the
	// endpoints have just been listed, for example after picot was installed again.
	recheck chan struct{}
	// suspects are the endpoints that may be orphans.
	suspects suspects[*v1alpha1.NetworkEndpoint]
	// deletedOn, if set, is called with the node of an endpoint that is deleted and waits for its finalizer.
	deletedOn func(node string)
	nat       bool // the setting nat
}

// newUsers returns a tracker of the endpoints in each network. It takes two callbacks, which must not block:
// "changed" is called with a network's name when one of its endpoints changes, and "listed" is called once
// all endpoints have been listed.
func newUsers(c *client.Client, log *slog.Logger, changed func(network string), listed func()) *users {
	network := func(e *v1alpha1.NetworkEndpoint) string { return string(e.Spec.Network) }
	u := &users{recheck: make(chan struct{}, 1)}
	u.endpoints = client.NewInformer(c.Endpoints(""), client.InformerOptions[*v1alpha1.NetworkEndpoint]{
		Trim: trimEndpoint, Index: network, Synced: func() {
			listed()
			u.signal()
		}, Log: log,
		Changed: func(e *v1alpha1.NetworkEndpoint, deleted bool) {
			u.suspects.set(e.Namespace+"/"+e.Name, e, !deleted && mayBeOrphan(e))
			if !deleted && e.DeletionTimestamp != nil && u.deletedOn != nil {
				u.deletedOn(e.Spec.NodeName)
			}
			changed(network(e))
			if deleted {
				u.noteDeleted(e)
			} else if e.IsHint() || u.hintUsedBy(e) != nil {
				u.signal()
			}
		},
	})
	return u
}

// noteDeleted signals u.recheck if the last object that kept a workload's MAC and addresses was deleted: its
// reservation, or an endpoint that still used a deleted or restored reservation.
func (u *users) noteDeleted(e *v1alpha1.NetworkEndpoint) {
	reservation, reserved := u.endpoints.Get(e.Namespace + "/" + e.Spec.Reservation)
	if e.Spec.ReservedFor != "" || (e.Spec.Reservation != "" && (!reserved || reservation.IsHint())) {
		u.signal()
	}
}

func (u *users) signal() {
	select {
	case u.recheck <- struct{}{}:
	default:
	}
}

// trimEndpoint returns a copy of an endpoint with only its network, addresses, reservation and Ready
// condition. That condition shows whether the endpoint has joined the network. A reservation also keeps its MAC,
// interface and owner, its users keep their MAC, and an endpoint that may be an orphan keeps its node and most metadata.
func trimEndpoint(e *v1alpha1.NetworkEndpoint) *v1alpha1.NetworkEndpoint {
	out := &v1alpha1.NetworkEndpoint{Spec: v1alpha1.NetworkEndpointSpec{
		Network: e.Spec.Network, Addresses: slices.Concat(e.Spec.Addresses, e.Spec.VirtualAddresses), Reservation: e.Spec.Reservation}}
	if e.Spec.ReservedFor != "" {
		out.Spec.ReservedFor = e.Spec.ReservedFor
		out.Spec.MAC = e.Spec.MAC
		out.Spec.Interface = e.Spec.Interface
		out.OwnerReferences = e.OwnerReferences
	}
	if e.Spec.Reservation != "" {
		out.Spec.MAC = e.Spec.MAC
	}
	if mayBeOrphan(e) {
		out.Labels = e.Labels
		out.OwnerReferences = e.OwnerReferences
		out.Spec.NodeName = e.Spec.NodeName
		out.Finalizers = e.Finalizers
		out.DeletionTimestamp = e.DeletionTimestamp
	}
	if c := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionReady); c != nil {
		out.Status.Conditions = []metav1.Condition{{Type: c.Type, Status: c.Status, Reason: c.Reason}}
	}
	return out
}

// withoutRouters returns the endpoints of a network, except those of the routers that picot runs. Kubernetes deletes
// those routers only after their Network, and they must not keep its owner from editing it.
func (u *users) withoutRouters(network string) []*v1alpha1.NetworkEndpoint {
	return slices.DeleteFunc(u.endpoints.ByIndex(network), func(e *v1alpha1.NetworkEndpoint) bool {
		return u.nat && e.Namespace == wellknown.NATNamespace
	})
}

// hasMembers reports whether a network has an endpoint that has joined, or a reservation with an owner. Kubernetes
// never deletes a reservation without an owner, so a deleted Network does not wait for one.
func (u *users) hasMembers(network string) bool {
	return slices.ContainsFunc(u.withoutRouters(network), func(e *v1alpha1.NetworkEndpoint) bool {
		return resolve.Joined(e) || (e.Spec.ReservedFor != "" && !e.IsHint())
	})
}

// namespacesShown is the maximum number of namespaces in the message of the InUse condition.
const namespacesShown = 3

// of returns a network's InUse condition. It also returns the prefixes that contain an address
// of an endpoint. The result ok is false until the endpoints have been listed.
//
// The condition's message neither counts nor names endpoints. If it did, each new pod would change the
// Network's status, and every node would receive that update.
func (u *users) of(network string, prefixes []netip.Prefix) (c metav1.Condition, inUse []string, ok bool) {
	ok = u.endpoints.HasSynced()
	c = metav1.Condition{Type: v1alpha1.ConditionInUse, Status: metav1.ConditionFalse, Reason: "NoEndpoints", Message: "no endpoint has joined the network"}
	namespaces := map[string]bool{}
	used := make([]bool, len(prefixes))
	for _, e := range u.withoutRouters(network) {
		if !resolve.Joined(e) && e.Spec.ReservedFor == "" {
			continue
		}
		namespaces[e.Namespace] = true
		for _, text := range e.Spec.Addresses {
			a, _ := netip.ParseAddr(string(text)) // an invalid address parses as the zero Addr, which is in no prefix
			for i, p := range prefixes {
				used[i] = used[i] || p.Contains(a)
			}
		}
	}
	for i, p := range prefixes {
		if used[i] {
			inUse = append(inUse, p.String())
		}
	}
	if names := slices.Sorted(maps.Keys(namespaces)); len(names) > 0 {
		c.Status = metav1.ConditionTrue
		c.Reason = "HasEndpoints"
		c.Message = fmt.Sprintf("NetworkEndpoints of namespace %s have joined (kubectl get nep -A --field-selector spec.network=%s)", finding.Names(names, namespacesShown), network)
	}
	return c, inUse, ok
}
