// SPDX-License-Identifier: Apache-2.0

package source

import (
	"maps"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/resolve"
)

// Endpoint returns the cached state of an endpoint of this node.
func (s *Source) Endpoint(k model.EndpointKey) (resolve.Endpoint, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.Endpoint(k)
}

// Endpoints returns the cached endpoints of this node.
func (s *Source) Endpoints() []resolve.Endpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.Endpoints()
}

// Network returns the network with the given name. It returns false if the Network does not exist, was
// rejected, or has no ID yet.
func (s *Source) Network(name string) (model.Network, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.Network(name)
}

// ValidNetwork returns the last valid state of a Network and its UID. [resolve.Resolver.ValidNetwork] has the details.
func (s *Source) ValidNetwork(name string) (n *model.Network, uid string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.ValidNetwork(name)
}

// NetworkNames returns the names of all Networks, in no order.
func (s *Source) NetworkNames() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.NetworkNames()
}

// MissingNetwork returns the reason why [Source.Network] does not find a network.
func (s *Source) MissingNetwork(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.MissingNetwork(name)
}

// EndpointProblems returns the problems of an endpoint of this node.
func (s *Source) EndpointProblems(k model.EndpointKey) []model.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.EndpointProblems(k)
}

// Claimants returns the valid endpoints of this node whose spec asks for the MAC or IP address k. The oldest
// endpoint comes first.
func (s *Source) Claimants(k model.Key) []resolve.Endpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.Claimants(k)
}

// Ready reports whether the Source has received the first list of the Networks, of this node's endpoints, and
// of the bindings that this node manages. All three are needed before static bindings can be written.
func (s *Source) Ready() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gates.Networks && s.gates.Endpoints && s.gates.Own
}

// Hosted reports whether the Source watches the bindings of a network and has received their first list.
func (s *Source) Hosted(network string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gates.Hosted[network]
}

// OwnStatic returns the keys of the static bindings that this node manages for the endpoint with the given
// UID.
func (s *Source) OwnStatic(uid string) []model.Key {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.p.own[uid]))
}

// Orphans returns the keys of the static bindings that this node manages for endpoints that no longer exist.
func (s *Source) Orphans() []model.Key {
	s.mu.Lock()
	defer s.mu.Unlock()
	orphans := maps.Clone(s.p.own)
	for _, e := range s.p.Endpoints() {
		delete(orphans, e.UID)
	}
	var keys []model.Key
	for _, m := range orphans {
		keys = slices.AppendSeq(keys, maps.Keys(m))
	}
	return keys
}

// EndpointsOf returns this node's endpoints in a network, and the bindings that they ask for.
func (s *Source) EndpointsOf(network string) []Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []Object
	for k := range s.p.Members(network) {
		keys = append(keys, s.p.endpointObjects(k)...)
	}
	return keys
}

// Counts returns how many objects of each kind are cached.
func (s *Source) Counts() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := s.p.Counts()
	counts[v1alpha1.KindFDBEntry] = s.p.fdb.count
	counts[v1alpha1.KindNeighbor] = s.p.neighbors.count
	return counts
}

// NetworkUID returns the UID of a network's object.
func (s *Source) NetworkUID(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.NetworkUID(name)
}

// Concerned returns the objects that may have to be written to the API server after the binding k has
// changed. These are the local endpoints that ask for the MAC or address of k, including those that are being
// deleted.
//
// If k is an FDBEntry, the result also includes all bindings of these endpoints. The reason is that an
// endpoint gets its IP addresses only if it owns its MAC.
func (s *Source) Concerned(k model.Key) []Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []Object
	for _, e := range s.p.EndpointsWith(k) {
		if !k.IsNeighbor() {
			keys = append(keys, s.p.endpointObjects(e)...)
			continue
		}
		keys = append(keys, EndpointObject(e))
	}
	return keys
}

// SetPodProfile records the current labels and named ports of the pod whose attachment has the endpoint k.
func (s *Source) SetPodProfile(k model.EndpointKey, attachment string, profile model.Profile) {
	s.mu.Lock()
	changed := s.p.SetPodProfile(k, attachment, profile)
	s.mu.Unlock()
	if changed {
		s.update(nil, func(p *projection) []Object { return p.endpointObjects(k) })
	}
}

// SetShaper sets a further limit for the endpoint k of an attachment.
func (s *Source) SetShaper(k model.EndpointKey, attachment string, limit model.Bandwidth) {
	s.mu.Lock()
	changed := s.p.SetShaper(k, attachment, limit)
	s.mu.Unlock()
	if changed {
		s.update(nil, func(p *projection) []Object { return p.endpointObjects(k) })
	}
}

// CheckNamespace returns an error if new endpoints of a namespace with these labels may not join a network.
func (s *Source) CheckNamespace(network, namespace string, labels map[string]string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.CheckNamespace(network, namespace, labels)
}

// CheckNotDeleted returns an error if a Network accepts no new pod of a namespace, because it is being deleted.
func (s *Source) CheckNotDeleted(network, namespace string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.CheckNotDeleted(network, namespace)
}

// Keep makes an endpoint of this node outlive its API object: the port and the bindings stay when
// the object is deleted, until Release is called. [resolve.Resolver.Keep] has the details.
func (s *Source) Keep(o *v1alpha1.NetworkEndpoint, networkUID string) {
	s.keep(model.EndpointKey{Namespace: o.Namespace, Name: o.Name}, o, networkUID)
}

// Release undoes [Source.Keep]: the endpoint is again removed when its NetworkEndpoint object is deleted.
func (s *Source) Release(k model.EndpointKey) { s.keep(k, nil, "") }

func (s *Source) keep(k model.EndpointKey, o *v1alpha1.NetworkEndpoint, networkUID string) {
	s.update(nil, func(p *projection) []Object { return p.changeEndpoint(k, func() { p.Keep(k, o, networkUID) }) })
	signal(s.hosted)
}

// Kept returns the last known NetworkEndpoint object of an endpoint that was passed to [Source.Keep], or nil
// for any other endpoint. The caller must not change the object.
func (s *Source) Kept(k model.EndpointKey) *v1alpha1.NetworkEndpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.p.Kept(k)
}

// NodeAddresses returns the addresses that the SRv6Nodes list.
func (s *Source) NodeAddresses() (list []netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.p.State().Nodes {
		list = append(list, n.Addresses...)
		if n.Receives != nil {
			list = append(list, n.Receives.Addresses...)
		}
	}
	return list
}
