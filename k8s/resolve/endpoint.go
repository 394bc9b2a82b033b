// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// Endpoint is a stored NetworkEndpoint, before conflicts with other objects are resolved. Callers
// must not change it.
type Endpoint struct {
	model.Endpoint
	Version    model.Version // version of the NetworkEndpoint object; zero if the endpoint comes from a manifest
	Generation int64
	Deleting   bool
	Admitted   bool // true if the endpoint has joined its network
	Kept       bool // true if the endpoint stays in effect after its API object is deleted; see [Resolver.Keep]
	Released   bool // true from the end of Kept until the object next changes
	Missing    bool // true if the API object is gone and the endpoint remains only because of [Resolver.Keep]
	Finalizers []string
	// Attachment is the ID that the CNI plugin gave to the pod's interface. It is empty if the CNI plugin did
	// not create the endpoint.
	Attachment string
	// Incoming is true for the target of a live migration from another CNI plugin; see [Endpoint.AwaitsGuest].
	Incoming bool
	Status   v1alpha1.NetworkEndpointStatus
	// Problems are the endpoint's validation errors. They are set only if there is no earlier valid state to
	// fall back on.
	Problems []model.Problem
}

// Finalized reports whether the endpoint has picot's finalizer.
func (e *Endpoint) Finalized() bool {
	return slices.Contains(e.Finalizers, v1alpha1.EndpointFinalizer)
}

// Entitled reports whether the endpoint may have its device, MAC and addresses. That is the case if it is
// valid, has been admitted to its network, and is not being removed.
func (e *Endpoint) Entitled() bool { return e.Admitted && !e.ending() && len(e.Problems) == 0 }

func (e *Endpoint) ending() bool { return e.Deleting && !e.Kept }

// Keys returns the keys of the bindings that the endpoint asks for: its MAC, then its addresses.
func (e *Endpoint) Keys() []model.Key {
	if e.MAC.IsZero() {
		return nil
	}
	keys := []model.Key{model.MACKey(e.Network, e.MAC)}
	for _, a := range slices.Concat(e.Addresses, e.VirtualAddresses) {
		keys = append(keys, model.AddrKey(e.Network, a))
	}
	return keys
}

// Owns reports whether the binding b belongs to the endpoint. If the endpoint is protected from deletion (see
// [Resolver.Keep]), the binding's UID need not match. It is then enough that b names the endpoint's
// namespace, name and node.
func (e *Endpoint) Owns(b *model.Binding) bool {
	if e.Version.UID == "" { // an endpoint from a manifest has no UID, so compare its namespace and name
		return b.Endpoint.EndpointKey == e.EndpointKey
	}
	return b.Endpoint.UID == e.UID || (e.Kept && b.Endpoint.EndpointKey == e.EndpointKey && b.Node == e.Node)
}

// HasReservation reports whether the binding b, whose key is k, reserves its MAC or address for the endpoint.
func (e *Endpoint) HasReservation(k model.Key, b *model.Binding) bool {
	return b.Reserves(k) && b.Endpoint.Namespace == e.Namespace && (b.Endpoint.Name == e.Name || b.Endpoint.Name == e.Reservation)
}

// endpointRow is an Endpoint with the fields that only the Resolver needs.
type endpointRow struct {
	Endpoint
	age        Age
	ignored    []model.Problem // the errors of the endpoint's current spec that do not disconnect it
	pod        types.UID       // the Pod for which the CNI plugin created the endpoint, if any
	admittedBy string          // the UID of the Network that admitted the endpoint; "" if not known yet
	// segmentStored is true if an agent has stored the endpoint's segment, so that no other endpoint may have it.
	segmentStored bool
	podProfile    *model.Profile // the current profile of the endpoint's pod; nil until the agent has seen the Pod
	// shaper holds the rates of the qdiscs on the endpoint's port, which picot enforces in their place.
	shaper model.Bandwidth
}

// continues reports whether e is the same attachment as old, which may be nil.
func (e *endpointRow) continues(old *endpointRow) bool {
	return old != nil && (old.UID == e.UID || (old.Kept && e.Kept))
}

func newEndpointRow(o *v1alpha1.NetworkEndpoint) *endpointRow {
	v, list := ParseEndpoint(o)
	// The API server refuses invalid labels, but may have stored some under another CRD. That workload keeps its port.
	var ignored []model.Problem
	if i := slices.IndexFunc(list, func(p model.Problem) bool { return p.Field == LabelsField }); i >= 0 {
		p := list[i]
		p.Kept = true
		p.Cause += ", so each policy of the namespace in this Network isolates the endpoint"
		ignored = append(ignored, p)
		list = slices.Delete(list, i, i+1)
		v.InvalidLabels = true
	}
	var pod types.UID
	if len(o.OwnerReferences) > 0 && o.Labels[cniapi.Label] != "" {
		pod = o.OwnerReferences[0].UID
	}
	return &endpointRow{
		ignored: ignored,
		pod:     pod,
		Endpoint: Endpoint{
			Endpoint:   v,
			Attachment: o.Labels[cniapi.Label],
			Incoming:   o.Spec.IncomingMigration && o.Labels[cniapi.Label] != "",
			Version:    version(&o.ObjectMeta),
			Generation: o.Generation,
			Deleting:   o.DeletionTimestamp != nil,
			Admitted:   Joined(o),
			Finalizers: slices.Clone(o.Finalizers),
			Status:     *o.Status.DeepCopy(),
			Problems:   list,
		},
		age: AgeOf(&o.ObjectMeta),
	}
}

// Endpoint returns a stored endpoint.
func (r *Resolver) Endpoint(k model.EndpointKey) (Endpoint, bool) {
	if e := r.endpoints[k]; e != nil {
		return e.Endpoint, true
	}
	return Endpoint{}, false
}

// Endpoints returns all stored endpoints.
func (r *Resolver) Endpoints() []Endpoint {
	list := make([]Endpoint, 0, len(r.endpoints))
	for _, e := range r.endpoints {
		list = append(list, e.Endpoint)
	}
	return list
}

// EndpointProblems returns the problems of an endpoint.
func (r *Resolver) EndpointProblems(k model.EndpointKey) []model.Problem {
	r.resolveEndpoint(k)
	return r.problems[endpointRef(k)]
}

// Members returns the set of stored endpoints that name a network. The caller must not change it.
func (r *Resolver) Members(network string) map[model.EndpointKey]bool { return r.members[network] }

// EndpointsWith returns the stored endpoints that have the MAC or address k in their spec. The
// caller must not change the slice.
func (r *Resolver) EndpointsWith(k model.Key) []model.EndpointKey { return r.claimed[k] }

// Claimants returns the valid endpoints that ask for the MAC or IP address k, the oldest first.
func (r *Resolver) Claimants(k model.Key) []Endpoint {
	rows := r.oldestFirst(r.claimed[k])
	list := make([]Endpoint, 0, len(rows))
	for _, e := range rows {
		list = append(list, e.Endpoint)
	}
	return list
}

// Hosted returns the networks that are in effect and have a valid endpoint on this node. The node needs the
// bindings of these networks only.
func (r *Resolver) Hosted() map[string]bool {
	hosted := map[string]bool{}
	for _, e := range r.endpoints {
		if _, ok := r.state.Networks[e.Network]; ok && e.Admitted && len(e.Problems) == 0 {
			hosted[e.Network] = true
		}
	}
	return hosted
}
