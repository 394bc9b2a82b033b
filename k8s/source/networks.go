// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
)

// NetworksOptions configures [Networks]. Client and Changed are required.
type NetworksOptions struct {
	Client *client.Client
	// Changed receives the names of the Networks whose status may need an update: all Networks after the
	// first list, and later each changed Network and the Networks that compete for its old or new ID.
	Changed func(names []string)
	NAT     bool         // the setting nat; see [resolve.Resolver.EnableNAT]
	Log     *slog.Logger // if Log is nil, nothing is logged
}

// Networks watches only the Network objects, for the controller. It is safe for concurrent use.
type Networks struct {
	s       *Source
	changed func(names []string)

	mu     sync.Mutex
	stored map[string]NetworkObject
	ids    map[int32]int // for each ID, the number of Networks that have it in their spec or status
	synced bool
}

// NetworkStates holds a Network as the watch last showed it, and its last valid state. The caller must change neither.
type NetworkStates struct {
	Object  *v1alpha1.Network // nil if the Network does not exist
	Valid   *model.Network    // nil if it has no valid state
	Invalid bool              // true if the spec of Object has a problem
}

// NetworkObject is a Network's cached state.
type NetworkObject struct {
	states NetworkStates

	Version    model.Version
	Generation int64
	SpecID     int32
	HasNAT     bool                   // true if the spec has the field nat, whether it is valid or not
	Prefixes   []netip.Prefix         // those of the Network's spec.prefixes that are valid
	Status     v1alpha1.NetworkStatus // shared with the cached object, so the caller must not change it
	Problems   []model.Problem
	// Resolved is true if the Network is in effect. External is then its external port, unless another Network
	// owns the link.
	Resolved bool
	External model.External
}

// NewNetworks returns a Networks, which sends no request until Run is called.
func NewNetworks(o NetworksOptions) *Networks {
	s := New(Options{Client: o.Client, Node: "-", NAT: o.NAT, Log: o.Log})
	n := &Networks{s: s, changed: o.Changed, stored: map[string]NetworkObject{}, ids: map[int32]int{}}
	s.OnChange(func(k Object) {
		if n.inSync() {
			o.Changed([]string{k.Name})
		}
	})
	return n
}

func (n *Networks) inSync() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.synced
}

// Run watches the Network objects until ctx ends.
func (n *Networks) Run(ctx context.Context) {
	n.s.followNetworksWith(ctx, n.store, func() {
		n.mu.Lock()
		n.synced = true
		names := slices.Sorted(maps.Keys(n.stored))
		n.mu.Unlock()
		n.changed(names)
	})
}

// store caches the Network o. If o is nil, it removes the named Network from the cache. The caller holds the
// Source's lock.
func (n *Networks) store(name string, o *v1alpha1.Network) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old, ok := n.stored[name]; ok {
		n.countIDs(&old, -1)
	}
	if o == nil {
		delete(n.stored, name)
		return
	}
	spec, problems := resolve.ParseNetwork(o)
	valid, _ := n.s.p.ValidNetwork(name)
	x := NetworkObject{
		states:     NetworkStates{Object: o, Valid: valid, Invalid: len(problems) > 0},
		Prefixes:   spec.Prefixes,
		Version:    client.VersionOf(o),
		Generation: o.Generation,
		SpecID:     o.Spec.ID,
		HasNAT:     o.Spec.NAT != nil,
		Status:     o.Status,
	}
	n.stored[name] = x
	n.countIDs(&x, 1)
}

// countIDs adds change to the count of each ID that a Network has.
func (n *Networks) countIDs(x *NetworkObject, change int) {
	for _, id := range slices.Compact([]int32{x.SpecID, x.Status.ID}) {
		n.ids[id] += change
		if n.ids[id] == 0 {
			delete(n.ids, id)
		}
	}
}

// Get returns the cached state of a Network. It returns false until the first list is complete.
func (n *Networks) Get(name string) (NetworkObject, bool) {
	n.s.mu.Lock()
	// Hold the Source's lock as well as n.mu, so that the cached Network and its problems belong to the same
	// version of the object.
	defer n.s.mu.Unlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	x, ok := n.stored[name]
	x.Problems = n.s.p.NetworkProblems(name)
	effective, resolved := n.s.p.Network(name)
	x.External = effective.External
	x.Resolved = resolved
	return x, ok && n.synced
}

// Object returns a Network as the watch last showed it, or nil. The caller must not change it. Unlike Get, Object
// does not wait for a running call of NetworksOptions.Changed.
func (n *Networks) Object(name string) *v1alpha1.Network { return n.States(name).Object }

// States is like Object, but also returns the Network's last valid state.
func (n *Networks) States(name string) NetworkStates {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stored[name].states
}

// Names returns the names of all networks.
func (n *Networks) Names() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Keys(n.stored))
}

// Overlapping returns the names of the networks that have a prefix that overlaps a prefix in list.
func (n *Networks) Overlapping(list []netip.Prefix) (names []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, x := range n.stored {
		if slices.ContainsFunc(x.Prefixes, func(p netip.Prefix) bool { return slices.ContainsFunc(list, p.Overlaps) }) {
			names = append(names, name)
		}
	}
	return names
}

// OtherHasID reports whether a Network other than the one with the given UID has id in its spec or status.
func (n *Networks) OtherHasID(uid string, id int32) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ids[id] == 0 {
		return false // as for nearly every new Network, so that only a conflict visits all Networks
	}
	for _, x := range n.stored {
		if x.Version.UID != uid && (x.SpecID == id || x.Status.ID == id) {
			return true
		}
	}
	return false
}

// NotOlder reports whether the first resourceVersion is at least as new as the second. Both must belong to
// the same kind of object.
func NotOlder(rv, than string) bool { return model.Revision(rv) >= model.Revision(than) }
