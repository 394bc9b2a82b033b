// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// Resolver computes the desired state of a node from API objects. The caller passes each change of
// an object to a Set method, and collects the changes of the desired state with Take.
type Resolver struct {
	node     string
	bindings Bindings
	// natNamespace holds the routers of spec.nat. It is empty without the setting nat.
	natNamespace string
	// previous holds the last state of the previous agent process, as passed to Remember. If an
	// object is already invalid when the Resolver first sees it, the Resolver uses the version from this
	// state.
	previous model.State

	// These maps hold the objects that the caller has passed to the Resolver.
	networks  map[string]*networkRow
	nodes     map[string]*nodeRow
	endpoints map[model.EndpointKey]*endpointRow
	objects   map[model.EndpointKey]*v1alpha1.NetworkEndpoint
	kept      map[model.EndpointKey]keptEndpoint
	policies  policies

	// The following indexes let the Resolver find the objects that it must resolve again after a change.
	ids      idRequests
	locators locatorRequests
	links    map[link]map[string]bool // for each link, the networks that ask for an external port on it
	// blocked holds the updated SRv6Nodes whose new locator overlaps the locator of another node.
	// These updates are not in effect yet.
	blocked  map[string]model.Node
	claimed  map[model.Key][]model.EndpointKey     // for each MAC or IP address, the endpoints that ask for it
	devices  map[device][]model.EndpointKey        // for each device, the endpoints that name it
	members  map[string]map[model.EndpointKey]bool // for each network, the endpoints that name it
	tenants  map[string]map[model.EndpointKey]bool // for each namespace, its endpoints
	segments segments
	dirty    map[model.EndpointKey]bool // the endpoints whose state must be computed again after a change

	// state holds the objects that are in effect. It omits the bindings,
	// because the caller already stores them, and a second copy would waste memory.
	state       model.State
	delta       model.Delta
	problems    map[model.Ref][]model.Problem
	needsLabels bool
}

// New returns an empty Resolver for the endpoints of one node. The Resolver reads FDBEntries and
// Neighbors from bindings.
func New(node string, bindings Bindings) *Resolver {
	return &Resolver{
		node:      node,
		bindings:  bindings,
		networks:  map[string]*networkRow{},
		nodes:     map[string]*nodeRow{},
		endpoints: map[model.EndpointKey]*endpointRow{},
		objects:   map[model.EndpointKey]*v1alpha1.NetworkEndpoint{},
		kept:      map[model.EndpointKey]keptEndpoint{},
		policies:  newPolicies(),
		ids:       idRequests{names: map[uint32]map[string]bool{}, dirty: map[uint32]bool{}},
		locators:  locatorRequests{names: map[netip.Prefix]map[string]bool{}, dirty: map[netip.Prefix]bool{}},
		links:     map[link]map[string]bool{},
		blocked:   map[string]model.Node{},
		claimed:   map[model.Key][]model.EndpointKey{},
		devices:   map[device][]model.EndpointKey{},
		members:   map[string]map[model.EndpointKey]bool{},
		tenants:   map[string]map[model.EndpointKey]bool{},
		dirty:     map[model.EndpointKey]bool{},
		state:     model.NewState(),
		problems:  map[model.Ref][]model.Problem{},
		segments:  segments{holders: map[uint32]*endpointRow{}},
	}
}

// Take returns the changes of the desired state since the last call.
func (r *Resolver) Take() model.Delta {
	r.resolve()
	d := r.delta
	r.delta = model.Delta{}
	return d
}

// State returns the objects that are in effect, without bindings. The
// caller must not change the maps, which belong to the Resolver.
func (r *Resolver) State() model.State {
	r.resolve()
	return r.state
}

// Problems returns the problems of all objects but the bindings.
func (r *Resolver) Problems() map[model.Ref][]model.Problem {
	r.resolve()
	// A map never shrinks, and at a start all policies may have had a problem until the Networks arrived.
	r.problems = maps.Collect(maps.All(r.problems))
	return maps.Clone(r.problems)
}

func (r *Resolver) resolve() {
	r.ResolveNetworks()
	r.resolveNodes()
	r.resolvePolicies()
	for k := range r.dirty {
		r.resolveEndpoint(k)
	}
}

// Stored lists the objects of one kind that the Resolver has, whether they are in effect or not.
func (r *Resolver) Stored(kind string) []model.Ref {
	switch kind {
	case v1alpha1.KindNetwork:
		return refs(r.networks, networkRef)
	case v1alpha1.KindSRv6Node:
		return refs(r.nodes, nodeRef)
	case v1alpha1.KindNetworkEndpoint:
		return refs(r.endpoints, endpointRef)
	case model.KindPolicy:
		return refs(r.policies.rows, model.PolicyKey.Ref)
	case KindDefinition:
		return refs(r.policies.definitions, func(k model.Ref) model.Ref { return model.Ref{Kind: kind, Namespace: k.Namespace, Name: k.Name} })
	case model.KindFelix:
		return refs(r.state.Felix, func(name string) model.Ref { return model.Ref{Kind: kind, Name: name} })
	case KindNamespace:
		return refs(r.state.Namespaces, func(name string) model.Ref { return model.Ref{Kind: kind, Name: name} })
	}
	return nil
}

// SetFelix stores the settings of a FelixConfiguration if it applies to this node. nil deletes them.
func (r *Resolver) SetFelix(name string, f *model.Felix) {
	if names := model.FelixNames(r.node); slices.Contains(names[:], name) {
		publish(r.state.Felix, &r.delta.Felix, name, f)
	}
}

// Counts returns the number of stored Networks, SRv6Nodes and NetworkEndpoints, by kind.
func (r *Resolver) Counts() map[string]int {
	return map[string]int{
		v1alpha1.KindNetwork:         len(r.networks),
		v1alpha1.KindSRv6Node:        len(r.nodes),
		v1alpha1.KindNetworkEndpoint: len(r.endpoints),
	}
}

func refs[K comparable, V any](m map[K]V, ref func(K) model.Ref) []model.Ref {
	list := make([]model.Ref, 0, len(m))
	for k := range m {
		list = append(list, ref(k))
	}
	return list
}

func networkRef(name string) model.Ref { return model.Ref{Kind: v1alpha1.KindNetwork, Name: name} }

func nodeRef(name string) model.Ref { return model.Ref{Kind: v1alpha1.KindSRv6Node, Name: name} }

func endpointRef(k model.EndpointKey) model.Ref {
	return model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: k.Namespace, Name: k.Name}
}

// setProblems replaces the problems of one object.
func (r *Resolver) setProblems(ref model.Ref, list []model.Problem) {
	if len(list) == 0 {
		delete(r.problems, ref)
		return
	}
	r.problems[ref] = list
}

// publish sets state[k] to *next, or deletes the key if next is nil. It reports whether that changed
// anything. It also records any change in *delta.
func publish[K comparable, V any](state map[K]V, delta *map[K]*V, k K, next *V) bool {
	old, had := state[k]
	switch {
	case next == nil && !had, next != nil && had && reflect.DeepEqual(old, *next):
		return false
	case next == nil:
		delete(state, k)
	default:
		state[k] = *next
	}
	if *delta == nil {
		*delta = map[K]*V{}
	}
	(*delta)[k] = next
	return true
}

// Age orders objects by their creation. If two objects ask for the same ID, locator, device or address, the
// older one gets it.
type Age struct {
	Created int64  // the creation time in Unix seconds; for manifests, a sequence number
	UID     string // the object's UID, which orders objects that were created in the same second
}

// AgeOf returns the age of an API object.
func AgeOf(m *metav1.ObjectMeta) Age { return Age{m.CreationTimestamp.Unix(), string(m.UID)} }

// Compare returns a negative number if a is older than b, and a positive number if a is younger.
func (a Age) Compare(b Age) int {
	return cmp.Or(cmp.Compare(a.Created, b.Created), cmp.Compare(a.UID, b.UID))
}
