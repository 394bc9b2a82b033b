// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

// networkRow is a stored Network.
type networkRow struct {
	model.Network
	age        Age
	deleting   bool // true if the Network was deleted, and waits for its members
	statusID   uint32
	statusLink *link           // the link that status.external names, or nil
	valid      bool            // true if model.Network is usable, because it holds the current spec or the last valid one
	selector   labels.Selector // selects the namespaces that may join; nil if spec.namespaceSelector is missing or invalid
	problems   []model.Problem // the Network's problems, other than conflicts with other objects

	// unusedHops are the next hops of routes that this node lacks, and that other nodes may use; see keepWithoutRoutes.
	unusedHops []netip.Addr
}

// allocated reports whether the controller has confirmed the network's ID in status.id.
func (n *networkRow) allocated() bool { return n.ID != 0 && n.ID == n.statusID }

// requestsID reports whether the network competes for its ID with other networks that ask for the same ID. A
// valid network always competes. An invalid network competes only if the ID is already in its status, because
// other nodes may still use the network's last valid state. n may be nil.
func (n *networkRow) requestsID() bool { return n != nil && (n.valid || n.allocated()) }

// EnableNAT gives each Network with spec.nat its default routes, and trusts the routers' namespace in those Networks.
// Call it before the Set methods.
func (r *Resolver) EnableNAT() { r.natNamespace = wellknown.NATNamespace }

// SetNetwork stores a Network, or deletes it if o is nil.
func (r *Resolver) SetNetwork(name string, o *v1alpha1.Network) {
	if o == nil {
		r.putNetwork(name, nil)
		return
	}
	v, list := ParseNetwork(o)
	n := &networkRow{Network: v, age: AgeOf(&o.ObjectMeta), statusID: uint32(o.Status.ID), valid: len(list) == 0}
	n.deleting = o.DeletionTimestamp != nil
	if e := o.Status.External; e != nil {
		n.statusLink = &link{e.Device, uint16(e.VLAN)}
	}
	if last, ok := r.lastNetwork(o, v.ID); ok && !n.valid {
		n.Network = last
		list = markKept(list)
		n.valid = true
		if old := r.networks[name]; old != nil {
			n.unusedHops = old.unusedHops
		}
	} else if !n.valid && apimeta.IsStatusConditionTrue(o.Status.Conditions, v1alpha1.ConditionInUse) {
		n.valid = keepWithoutRoutes(list)
		n.unusedHops = listedNextHops(&o.Spec)
	}
	if n.valid { // the last valid state may come from an agent with another setting
		n.SetNATNamespace(r.natNamespace)
	}
	// A Network without an ID is not reported as a problem, because the controller is about to allocate an
	// ID for it.
	list = slices.DeleteFunc(list, func(p model.Problem) bool { return errors.Is(p.Is, model.ErrNoID) })
	n.problems = slices.Concat(list, n.parseSelector(o))
	if c := apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionOverlap); c != nil && c.Status == metav1.ConditionTrue {
		n.problems = append(n.problems, model.Problem{Object: networkRef(name), Field: "spec.prefixes", Cause: c.Message, Is: model.ErrOverlap, Kept: true})
	}
	r.putNetwork(name, n)
}

// putNetwork stores n as the named network and updates the index of IDs. If n is nil, it deletes the network.
func (r *Resolver) putNetwork(name string, n *networkRow) {
	r.ids.changed = append(r.ids.changed, name)
	if (n == nil) != (r.networks[name] == nil) { // a policy depends only on whether a Network exists
		r.policies.changed(name)
	}
	r.needsLabels = r.needsLabels || (n != nil && n.Isolation.NeedsLabels())
	if old := r.networks[name]; old.requestsID() {
		r.ids.set(old.ID, name, false)
	}
	r.indexLink(name, r.networks[name], false)
	delete(r.networks, name)
	if n != nil {
		r.networks[name] = n
	}
	r.indexLink(name, n, true)
	if n.requestsID() {
		r.ids.set(n.ID, name, true)
	}
}

// ResolveNetworks applies the pending changes of Networks, and returns the names of the networks whose state
// or problems may have changed. The methods Take, State and Problems call ResolveNetworks themselves. The
// methods that read a single network or endpoint do not call it.
func (r *Resolver) ResolveNetworks() []string {
	names := r.ids.take()
	holders := map[uint32]*networkRow{}
	for _, name := range names {
		if n := r.networks[name]; n.requestsID() && (holders[n.ID] == nil || n.beats(holders[n.ID])) {
			holders[n.ID] = n
		}
	}
	for _, name := range names {
		next, list := r.effectiveNetwork(r.networks[name], holders)
		r.setProblems(networkRef(name), list)
		if publish(r.state.Networks, &r.delta.Networks, name, next) {
			r.publishBindings(name)
		}
		for k := range r.members[name] {
			r.admit(r.endpoints[k])
		}
	}
	return names
}

// beats reports whether the network n takes precedence over another network with the same ID. A network that
// has the ID in its status wins, and otherwise the older one.
func (n *networkRow) beats(other *networkRow) bool {
	if n.allocated() != other.allocated() {
		return n.allocated()
	}
	return n.age.Compare(other.age) < 0
}

// effectiveNetwork resolves the conflicts of the network n with other objects, and returns the resulting
// network and its problems. The network is nil if n is nil or invalid, or if another network owns its ID.
func (r *Resolver) effectiveNetwork(n *networkRow, holders map[uint32]*networkRow) (*model.Network, []model.Problem) {
	switch {
	case n == nil:
		return nil, nil
	case n.requestsID() && holders[n.ID] != n:
		holder := networkRef(holders[n.ID].Name)
		return nil, append([]model.Problem{{Object: networkRef(n.Name), Field: "spec.id", Is: model.ErrDuplicate, Holder: holder,
			Cause: fmt.Sprintf("id %d is used by %s", n.ID, holder), Remedy: "give each network a unique id"}}, n.problems...)
	case !n.valid:
		return nil, n.problems
	}
	next, list := r.withFreeGateway(n.Network)
	list = append(list, r.withOwnLink(n, &next)...)
	return &next, slices.Concat(n.problems, list)
}

// Network returns the network with the given name. It returns false if the Network does not exist, was
// rejected, or has no ID yet.
func (r *Resolver) Network(name string) (model.Network, bool) {
	n, ok := r.state.Networks[name]
	return n, ok
}

// ValidNetwork returns the last valid state of a Network and its UID, or nil if it has none. Unlike
// [Resolver.Network], it ignores conflicts with other objects: the addresses of a LAN or a gateway must stay free
// while a conflict lasts. The caller must not change the result.
func (r *Resolver) ValidNetwork(name string) (n *model.Network, uid string) {
	row := r.networks[name]
	if row == nil || !row.valid {
		return nil, ""
	}
	n = &row.Network
	if row.unusedHops != nil {
		// A pod with such an address would get the traffic that other nodes route there.
		n = new(row.Network)
		n.NextHops = row.unusedHops
	}
	return n, row.age.UID
}

// NetworkNames returns the names of all Networks, in no order.
func (r *Resolver) NetworkNames() []string { return slices.Collect(maps.Keys(r.networks)) }

// NetworkUID returns the UID of the named Network. It returns "" if the Network does not exist, or is invalid
// and has no ID in its status.
func (r *Resolver) NetworkUID(name string) string {
	if n := r.networks[name]; n.requestsID() {
		return n.age.UID
	}
	return ""
}

// NetworkProblems returns the problems of a Network.
func (r *Resolver) NetworkProblems(name string) []model.Problem { return r.problems[networkRef(name)] }

// MissingNetwork returns the reason why a network is not in effect.
func (r *Resolver) MissingNetwork(name string) error {
	if list := r.NetworkProblems(name); len(list) > 0 {
		return &list[0]
	}
	p := r.missingNetwork(model.Ref{}, name)
	p.Field = ""
	return &p
}

// missingNetwork returns the Problem to report for an object whose Network does not exist, was rejected, or
// has no ID yet.
func (r *Resolver) missingNetwork(object model.Ref, network string) model.Problem {
	p := model.Problem{Object: object, Field: "spec.network", Is: model.ErrUnknown}
	switch {
	case r.networks[network] == nil:
		p.Cause = fmt.Sprintf("Network %s does not exist", network)
		p.Remedy = "create the Network, or give an existing one"
	case len(r.NetworkProblems(network)) > 0:
		p.Cause = fmt.Sprintf("Network %s was rejected", network)
		p.Remedy = "fix the Network"
	default:
		p.Cause = fmt.Sprintf("Network %s has no id yet", network)
		p.Remedy = "wait until the controller has allocated one"
	}
	return p
}
