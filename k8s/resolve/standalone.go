// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// Candidates are the valid objects of a directory of manifests, with unique names.
type Candidates struct {
	Networks  []model.Network
	Refused   []string // the names of the Networks that exist but are invalid
	Nodes     []model.Node
	Endpoints []model.Endpoint
	Bindings  []Explicit
	Policies  []model.Policy
	// Namespaces has the labels of the namespaces that have a manifest, and nil if that is invalid. Any other
	// namespace has no label but its name.
	Namespaces map[string]*model.Namespace
}

// Explicit is a binding that is written as an FDBEntry or Neighbor manifest, instead of being derived from an
// endpoint.
type Explicit struct {
	Key     model.Key
	Binding model.Binding
}

// Standalone resolves the objects of all nodes when they come from manifest files. All namespaces may join
// all networks. The zero value is ready to use.
//
// The older object wins a conflict, but manifests have no creation times. So an object counts as created when
// Resolve first sees it with its present ID, locator, MAC or device. A new or edited object therefore never
// takes such a value away from another object.
//
// If objects appear at the same time, the first in the list is the oldest. An object that is in effect counts
// as older than every rejected object.
type Standalone struct {
	last    model.State
	created map[identity]int64
	clock   int64
}

// identity is the key under which a Standalone records when it first saw an object. In a conflict the older
// object wins. The key includes the fields that can conflict, so an object counts as new after one of them is
// edited.
type identity struct {
	object  model.Ref
	id      uint32
	locator netip.Prefix
	network string
	mac     packet.MAC
	device  device
}

// Resolve returns the desired state for the given objects, and their problems sorted by object. Each call
// passes the complete set of objects. The caller must not change the state.
func (s *Standalone) Resolve(c Candidates) (model.State, []model.Problem) {
	known := s.created
	s.created = map[identity]int64{}
	age := func(x identity) Age {
		s.created[x] = known[x]
		if known[x] == 0 {
			s.clock++
			s.created[x] = s.clock
		} else if s.inEffect(x.object) {
			return Age{Created: math.MinInt64 + known[x]}
		}
		return Age{Created: s.created[x]}
	}
	r := newSnapshot("")
	r.previous.Nodes = s.fallbackNodes(c.Nodes)
	for _, n := range c.Networks {
		r.putNetwork(n.Name, &networkRow{Network: n, age: age(identity{object: networkRef(n.Name), id: n.ID}), valid: true, selector: labels.Everything()})
	}
	for _, name := range c.Refused {
		// Mark the invalid Network as rejected by giving it an empty Problem. The caller of Resolve, which
		// parsed the manifest, reports the actual error.
		r.putNetwork(name, &networkRow{problems: []model.Problem{{}}})
	}
	for _, n := range c.Nodes {
		r.setNode(n, age(identity{object: nodeRef(n.Name), locator: n.Locator}), false, nil)
	}
	for _, v := range c.Endpoints {
		e := Endpoint{Endpoint: v}
		r.putEndpoint(e.EndpointKey, &endpointRow{Endpoint: e,
			age: age(identity{object: endpointRef(e.EndpointKey), network: e.Network, mac: e.MAC, device: e.device()})})
	}
	for _, p := range c.Policies {
		r.putPolicy(p.PolicyKey, &policyRow{Policy: p})
	}
	r.addNamespaces(&c)
	numberManifests(slices.Collect(maps.Values(r.endpoints)))
	r.bindEndpoints(s.last.Neighbors)
	var ofBindings []model.Problem
	for _, x := range c.Bindings {
		if p := r.addExplicit(x.Key, x.Binding); p != nil {
			ofBindings = append(ofBindings, *p)
		}
	}
	state, list := r.result()
	s.last = state
	return state, append(slices.DeleteFunc(list, func(p model.Problem) bool { return p.Is == nil }), ofBindings...)
}

// addNamespaces stores the labels of all namespaces that the candidates mention.
func (s *snapshot) addNamespaces(c *Candidates) {
	add := func(name string) {
		n, written := c.Namespaces[name]
		if !written && name != "" {
			n = &model.Namespace{}
		}
		publish(s.state.Namespaces, &s.delta.Namespaces, name, n)
	}
	for i := range c.Endpoints {
		add(c.Endpoints[i].Namespace)
	}
	for i := range c.Bindings {
		add(c.Bindings[i].Binding.Endpoint.Namespace)
	}
}

// inEffect reports whether the last call of Resolve accepted a Network, SRv6Node or NetworkEndpoint.
func (s *Standalone) inEffect(object model.Ref) (ok bool) {
	switch object.Kind {
	case v1alpha1.KindNetwork:
		_, ok = s.last.Networks[object.Name]
	case v1alpha1.KindSRv6Node:
		_, ok = s.last.Nodes[object.Name]
	case v1alpha1.KindNetworkEndpoint:
		_, ok = s.last.Endpoints[model.EndpointKey{Namespace: object.Namespace, Name: object.Name}]
	}
	return ok
}

// fallbackNodes returns the state that each node had after the last call of Resolve. A node keeps that state
// if its new locator is already in use. A node has no such fallback if it asks for a new locator and another
// node asks for its old one. This exception lets two nodes swap locators.
func (s *Standalone) fallbackNodes(nodes []model.Node) map[string]model.Node {
	fallback := map[string]model.Node{}
	for _, n := range nodes {
		last, ok := s.last.Nodes[n.Name]
		if ok && (last.Locator == n.Locator ||
			!slices.ContainsFunc(nodes, func(x model.Node) bool { return x.Name != n.Name && x.Locator.Overlaps(last.Locator) })) {
			fallback[n.Name] = last
		}
	}
	return fallback
}

// addExplicit stores the binding of an FDBEntry or Neighbor manifest, or returns why it cannot.
// The binding of an endpoint takes precedence, just as an API server refuses to create a second
// object for one key.
func (s *snapshot) addExplicit(k model.Key, b model.Binding) *model.Problem {
	self := model.Ref{Kind: k.Kind(), Name: k.Name()}
	n, ok := s.Network(k.Network)
	switch {
	case !ok:
		p := s.missingNetwork(self, k.Network)
		return &p
	case k.IsNeighbor():
		if p := AddressProblem(self, "spec.ip", k.IP.Addr(), &n); p != nil {
			return p
		}
	case k.MAC == n.Gateway.MAC:
		return &model.Problem{Object: self, Field: "spec.mac", Is: model.ErrDuplicate, Holder: networkRef(n.Name),
			Cause: fmt.Sprintf("%s is the gateway's MAC of %s", k.MAC, networkRef(n.Name)), Remedy: "delete the object"}
	}
	held := s.store.Binding(k)
	if held == nil {
		s.SetBinding(k, b)
		return nil
	}
	// A Neighbor manifest may define the same binding as an endpoint does. In that case take the Router flag
	// from the Neighbor, because a NetworkEndpoint has no field for it.
	if b.MAC == held.MAC && b.Router != model.RouterUnknown {
		merged := *held
		merged.Router = b.Router
		s.SetBinding(k, merged)
	}
	holder := endpointRef(held.Endpoint.EndpointKey)
	p := &model.Problem{Object: self, Is: model.ErrDuplicate, Holder: holder, Remedy: "delete the object, because the endpoint already defines it"}
	switch {
	case b.Static && b.MAC != held.MAC:
		p.Field = "status.mac"
		p.Cause = fmt.Sprintf("%s has the MAC %s of %s", k.IP, held.MAC, holder)
	case b.Static && b.Node != held.Node:
		p.Field = "status.managingNode"
		p.Cause = fmt.Sprintf("%s on node %s already defines this binding", holder, held.Node)
	default:
		return nil
	}
	return p
}
