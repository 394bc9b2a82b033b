// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// A bad edit of an object must not interrupt working traffic. The API server refuses most mistakes, but it
// accepts conflicts between objects, and values that only a newer version of picot understands. In these
// cases the last valid state of the object stays in effect, and the Resolver reports a problem.
//
// A policy has no last valid state, because its edit may be meant to close a pod.

// Remember gives the Resolver the last state of the previous agent process. If an object is invalid when the
// Resolver first sees it, the Resolver uses the object's state from the previous agent instead. Call Remember
// before the Set methods.
func (r *Resolver) Remember(last model.State) {
	r.previous = model.State{Networks: maps.Clone(last.Networks), Endpoints: maps.Clone(last.Endpoints), Nodes: maps.Clone(last.Nodes),
		Policies: maps.Clone(last.Policies)}
	for _, e := range last.Endpoints {
		r.join(&e)
		if r.segments.holders[e.Segment] == nil {
			r.segments.retire(&e) // only that endpoint gets it again
		}
	}
}

// ForgetPrevious discards the objects of one kind that Remember received from the previous agent process.
// Call it once the Resolver has received all existing objects of that kind. An object that arrives later is
// new, and must not inherit the state of an old object with the same name.
func (r *Resolver) ForgetPrevious(kind string) {
	switch {
	case kind == v1alpha1.KindNetwork:
		for name := range r.previous.Networks {
			r.policies.changed(name)
		}
		r.previous.Networks = nil
	case kind == model.KindPolicy:
		r.policies.policiesListed = true
	case kind == v1alpha1.KindNetworkEndpoint:
		for k := range r.previous.Endpoints {
			r.WantPolicies(k.Namespace) // its port may outlive a stale list
		}
		r.previous.Endpoints = nil
		r.policies.endpointsListed = true
		r.ReleasePolicies()
	case kind == v1alpha1.KindSRv6Node && r.previous.Nodes != nil:
		r.previous.Nodes = nil
		r.retryBlocked()
	}
	if r.policies.policiesListed && r.policies.endpointsListed {
		r.recordMissedChanges()
		r.previous.Policies = nil
	}
}

// markKept marks the problems of an invalid object as not fatal, and adds to each message that the object's
// last valid state stays in effect.
func markKept(list []model.Problem) []model.Problem {
	for i := range list {
		list[i].Kept = true
		list[i].Cause += ", so the last valid state stays in effect"
	}
	return list
}

// lastNetwork returns the last valid state of a Network. A recreated Network has none.
func (r *Resolver) lastNetwork(o *v1alpha1.Network, id uint32) (model.Network, bool) {
	if n := r.networks[o.Name]; n != nil {
		return n.Network, n.valid && n.age.UID == string(o.UID)
	}
	last, ok := r.previous.Networks[o.Name]
	return last, ok && last.ID == id
}

// lastNode returns the last valid state of an SRv6Node. A recreated SRv6Node has none.
func (r *Resolver) lastNode(name, uid string) (model.Node, bool) {
	if n := r.nodes[name]; n.requestsLocator() {
		return n.Node, n.age.UID == uid
	}
	last, ok := r.previous.Nodes[name]
	return last, ok
}

// lastEndpoint returns the last valid state of the endpoint e. The argument old is the stored version that e
// replaces, or nil.
func (r *Resolver) lastEndpoint(e, old *endpointRow) (model.Endpoint, bool) {
	if old != nil {
		return old.Endpoint.Endpoint, old.UID == e.UID && len(old.Problems) == 0
	}
	last, ok := r.previous.Endpoints[e.EndpointKey]
	last.Standby = false
	return last, ok && last.UID == e.UID
}

// withFreeGateway returns the network without those gateway addresses that an endpoint already owns, and a
// problem for each of them. The gateway gets such an address once the endpoint is gone.
func (r *Resolver) withFreeGateway(n model.Network) (model.Network, []model.Problem) {
	var list []model.Problem
	n.Gateway.Addresses = slices.DeleteFunc(slices.Clone(n.Gateway.Addresses), func(a netip.Addr) bool {
		b := r.bound(model.AddrKey(n.Name, a))
		// The gateway loses the address only if an endpoint has a static binding for it. If the binding names
		// its endpoint without a UID, as in manifests, an endpoint of that name must exist.
		if b == nil || !b.Static || (b.Endpoint.UID == "" && r.endpoints[b.Endpoint.EndpointKey] == nil) {
			return false
		}
		holder := endpointRef(b.Endpoint.EndpointKey)
		list = append(list, model.Problem{Object: networkRef(n.Name), Field: "spec.gateway.addresses", Is: model.ErrDuplicate,
			Holder: holder, Kept: true, Cause: fmt.Sprintf("%s is used by a workload, which keeps it", a), Private: holder.String(),
			Remedy: "give the gateway another address"})
		return true
	})
	return n, list
}
