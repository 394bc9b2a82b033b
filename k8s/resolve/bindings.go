// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"iter"
	"slices"

	"picot.dev/picot/internal/model"
)

// Bindings is the store of FDBEntries and Neighbors that a Resolver reads. The caller provides the store, so
// that the Resolver needs no second index of hundreds of thousands of bindings. The caller must make each
// change of the store inside [Resolver.ChangeBinding].
type Bindings interface {
	// Binding returns the binding with the given key. The caller must not modify it. The result is nil if the
	// object is missing, invalid or incomplete. As an exception, an incomplete Neighbor is returned if it
	// reserves an address for an endpoint.
	Binding(model.Key) *model.Binding
	// Keys yields the keys of all stored FDBEntries and Neighbors of a network.
	Keys(network string) iter.Seq[model.Key]
}

// ChangeBinding updates the desired state for a change of the binding with the key k. The caller stores the
// bindings, and must make the change inside the callback "edit". ChangeBinding reports whether an endpoint
// asks for the MAC or IP address in k.
func (r *Resolver) ChangeBinding(k model.Key, edit func()) (claimed bool) {
	own, linkLocal := r.effectOf(k)
	edit()
	newOwn, newLinkLocal := r.effectOf(k)
	if !sameEffect(own, newOwn) {
		r.delta.SetBinding(k, newOwn)
	}
	if !sameEffect(linkLocal, newLinkLocal) {
		r.delta.SetBinding(linkLocalKey(k), newLinkLocal)
	}
	if n := r.networks[k.Network]; k.IsNeighbor() && n.requestsID() && slices.Contains(n.Gateway.Addresses, k.IP.Addr()) {
		// The changed Neighbor has an IP address that is also listed for the network's gateway. Resolve the
		// network again, because the gateway may use an address only while no endpoint owns it.
		r.putNetwork(k.Network, n)
	}
	for _, e := range r.claimed[k] {
		r.followLabels(r.endpoints[e])
	}
	return len(r.claimed[k]) > 0
}

// publishBindings adds all bindings of a network to the changes that Take returns next. It is called after
// the network has changed.
func (r *Resolver) publishBindings(network string) {
	for k := range r.bindings.Keys(network) {
		own, linkLocal := r.effectOf(k)
		r.delta.SetBinding(k, own)
		if !k.IsNeighbor() {
			r.delta.SetBinding(linkLocalKey(k), linkLocal)
		}
	}
}

// effectOf returns the binding that is in effect for the MAC or IP address k. For a MAC, the second result is
// the binding of the IPv6 link-local address that is derived from the MAC.
func (r *Resolver) effectOf(k model.Key) (own, linkLocal *model.Binding) {
	if k.IsNeighbor() {
		return r.Binding(k), nil
	}
	return r.Binding(k), r.Binding(linkLocalKey(k))
}

func linkLocalKey(fdb model.Key) model.Key { return model.IPKey(fdb.Network, fdb.MAC.LinkLocal()) }

// Binding returns the binding that is in effect for the key k, or nil. An IP address can have several
// candidates. A static Neighbor wins. Otherwise, if the address is the EUI-64 link-local address of a MAC
// with a static FDBEntry, it is bound to that MAC. A learned Neighbor comes last.
func (r *Resolver) Binding(k model.Key) *model.Binding {
	n, ok := r.state.Networks[k.Network]
	if !ok || (k.IsNeighbor() && !n.Contains(k.IP.Addr())) {
		return nil
	}
	stored := r.bound(k)
	mac, derived := k.IP.LinkLocalMAC()
	if !derived || (stored != nil && stored.Static) {
		return stored
	}
	if e := r.bound(model.MACKey(k.Network, mac)); e != nil {
		return cmp.Or(model.LinkLocal(mac, e), stored)
	}
	return stored
}

// bound returns the stored binding with the key k. It returns nil if there is none, or if the object only
// reserves an address for a future endpoint.
func (r *Resolver) bound(k model.Key) *model.Binding {
	if b := r.bindings.Binding(k); b != nil && !b.Reserves(k) {
		return b
	}
	return nil
}

// sameEffect compares two bindings, except for the fields that the agent's tables do not use.
func sameEffect(a, b *model.Binding) bool {
	if a == nil || b == nil || a == b {
		return a == b
	}
	x := *a
	x.LastObserved = b.LastObserved
	x.Created = b.Created
	x.InstanceID = b.InstanceID
	x.Version = b.Version
	return x == *b
}
