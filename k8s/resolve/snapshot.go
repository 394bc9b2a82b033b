// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// snapshot is a Resolver for objects that are read only once. It stores the bindings itself, and
// adds the static bindings that the agent would write for the endpoints. Set the objects, then call
// bindEndpoints and result once.
type snapshot struct {
	*Resolver
	store bindingMap
}

// newSnapshot returns an empty snapshot for the endpoints of one node.
func newSnapshot(node string) *snapshot {
	store := bindingMap{}
	return &snapshot{New(node, store), store}
}

// bindingMap stores bindings by network and key. It implements [Bindings].
type bindingMap map[string]map[model.Key]*model.Binding

func (m bindingMap) Binding(k model.Key) *model.Binding      { return m[k.Network][k] }
func (m bindingMap) Keys(network string) iter.Seq[model.Key] { return maps.Keys(m[network]) }

// SetBinding stores a binding. It must be either a valid, complete binding or a Neighbor that reserves an
// address for an endpoint.
func (s *snapshot) SetBinding(k model.Key, b model.Binding) {
	if s.store[k.Network] == nil {
		s.store[k.Network] = map[model.Key]*model.Binding{}
	}
	s.ChangeBinding(k, func() { s.store[k.Network][k] = &b })
}

// result returns the desired state, and the problems sorted by object.
func (s *snapshot) result() (model.State, []model.Problem) {
	s.ForgetPrevious(v1alpha1.KindSRv6Node)
	state := model.NewState()
	state.Apply(s.Take())
	list := slices.Concat(slices.Collect(maps.Values(s.problems))...)
	slices.SortStableFunc(list, func(a, b model.Problem) int { return cmp.Compare(a.Object.String(), b.Object.String()) })
	return state, list
}

// bindEndpoints adds the static bindings that package k8s/bindings would write in a cluster. A free MAC or IP
// address goes to the oldest endpoint that asks for it. An endpoint that does not get its MAC gets no IP
// addresses.
//
// The argument "previous" holds the Neighbors of the last result, so that endpoints keep the addresses that
// they already have.
func (s *snapshot) bindEndpoints(previous map[model.Key]*model.Binding) {
	s.ResolveNetworks()
	var holders []*Endpoint
	for _, e := range s.oldestFirst(slices.Collect(maps.Keys(s.endpoints))) {
		n, ok := s.Network(e.Network)
		if ok && !e.MAC.IsZero() && e.MAC != n.Gateway.MAC && s.bind(&e.Endpoint, model.MACKey(e.Network, e.MAC)) {
			holders = append(holders, &e.Endpoint)
		}
	}
	for _, e := range holders {
		n, _ := s.Network(e.Network)
		// This loop lets endpoints keep the addresses that they already own. It ignores the network's
		// gateway, so that a gateway configured later cannot take an endpoint's address.
		n.Gateway = model.Gateway{}
		for _, k := range e.Keys()[1:] {
			b := previous[k]
			owned := b != nil && b.Static && !b.Derived && e.Owns(b)
			if owned && AddressProblem(model.Ref{}, "", k.IP.Addr(), &n) == nil {
				s.bind(e, k)
			}
		}
	}
	for _, e := range holders {
		n, _ := s.Network(e.Network)
		for _, k := range e.Keys()[1:] {
			if AddressProblem(model.Ref{}, "", k.IP.Addr(), &n) == nil {
				s.bind(e, k)
			}
		}
	}
}

// bind creates a static binding of the MAC or address k for the endpoint e, and returns true. It returns
// false if a static binding of another owner already exists.
func (s *snapshot) bind(e *Endpoint, k model.Key) bool {
	if s.blockingBinding(e, k) != nil {
		return false
	}
	if held := s.store.Binding(k); held != nil && e.Shares(k, held) {
		return true
	}
	b := model.Binding{Static: true, Virtual: e.IsVirtual(k), Node: e.Node, Endpoint: e.EndpointRef}
	if k.IsNeighbor() {
		b.MAC = e.MAC
	} else {
		n, _ := s.Network(e.Network)
		b.Segment = e.Segment
		b.Profile = e.Profile
		b.Groups = e.Groups
		b.Roles = n.RightsOf(e.Namespace, e.PodLabels).Roles
		b.AutoconfigureIPv6 = e.Guest.AutoconfigureIPv6
	}
	s.SetBinding(k, b)
	return true
}
