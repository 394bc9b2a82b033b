// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
)

// Cache holds the objects that an agent watches. source.Source implements it, and describes the methods.
type Cache interface {
	ValidNetwork(name string) (n *model.Network, uid string)
	Hosted(network string) bool
	NodeAddresses() []netip.Addr
	Stored(model.Key) (b model.Binding, binds, ok bool)
}

// WithCache makes the Allocator use an agent's cache, which [Allocator.Choose] and [Allocator.Held] need. Call it
// before any other method. It returns a.
func (a *Allocator) WithCache(c Cache) *Allocator {
	a.cache = c
	return a
}

// chosenFor is how long Choose remembers its results, so that two pods of one node never get the same address before
// the cache has the Neighbor.
const chosenFor = 30 * time.Second

// Choose is like Allocate for a new endpoint, but sends no request: it returns addresses that the cache shows as
// free. The endpoint's node then creates each Neighbor in one write. If another node has been faster, the endpoint
// gets a conflict, and the caller must delete it and call Allocate.
//
// Choose returns false if only Allocate can decide.
func (a *Allocator) Choose(network string, endpoint types.NamespacedName, wanted []netip.Addr) ([]netip.Prefix, bool) {
	pool := a.cachedPool(network)
	if pool == nil || !a.cache.Hosted(network) {
		return nil, false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	c := chooser{a, pool, network, endpoint}
	for _, ip := range wanted {
		if !pool.Grants(ip, endpoint.Namespace) || c.stateOf(ip) != free {
			return nil, false
		}
	}
	list, ok := pool.complete(wanted, c.anyFree)
	for _, p := range list {
		k := model.AddrKey(network, p.Addr())
		a.chosen[k] = endpoint
		time.AfterFunc(chosenFor, func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			delete(a.chosen, k)
		})
	}
	return list, ok
}

// Held is like Allocate for a reservation that has stored addresses, but sends no request. It returns false unless
// the cache shows that all addresses of the result are reserved for it.
func (a *Allocator) Held(network string, reservation types.NamespacedName, stored, wanted []netip.Addr) ([]netip.Prefix, bool) {
	pool := a.cachedPool(network)
	if pool == nil || !a.cache.Hosted(network) {
		return nil, false
	}
	for _, ip := range slices.Concat(stored, wanted) {
		k := model.AddrKey(network, ip)
		b, _, _ := a.cache.Stored(k)
		reserved := b.Reserves(k) && !b.Virtual && b.Endpoint.EndpointKey == model.EndpointKey(reservation)
		if !reserved || !slices.Contains(stored, ip) || pool.Usable(ip) != nil {
			return nil, false
		}
	}
	return pool.complete(wanted, func(f *family) []netip.Addr { return pool.kept(f, stored) })
}

// cachedPool returns the Pool of a network, or nil unless the cache has a valid state of it.
func (a *Allocator) cachedPool(network string) *Pool {
	if a.cache == nil {
		return nil
	}
	n, uid := a.cache.ValidNetwork(network)
	if n == nil {
		return nil
	}
	return a.poolOf(n, uid)
}

// poolOf returns the Pool of a network. The nodes may be among the hosts behind an external port.
func (a *Allocator) poolOf(n *model.Network, uid string) *Pool {
	var nodes []netip.Addr
	if n.External.Enabled() && a.cache != nil {
		nodes = a.cache.NodeAddresses()
	}
	pool := PoolOf(n, nodes...)
	pool.uid = uid
	pool.member = a.member
	return pool
}

// complete returns the wanted addresses, and the result of "other" for each family that they lack, with IPv4 first.
// It returns false if a family that the network allocates gets no address.
func (p *Pool) complete(wanted []netip.Addr, other func(*family) []netip.Addr) (list []netip.Prefix, ok bool) {
	for i := range p.families {
		f := &p.families[i]
		addresses := p.only(f, wanted)
		if len(addresses) == 0 {
			addresses = other(f)
		}
		if len(addresses) == 0 && p.chooses(f) {
			return nil, false
		}
		for _, ip := range addresses {
			with, _ := p.prefix(ip)
			list = append(list, with)
		}
	}
	return list, true
}

// only returns the addresses of one family.
func (p *Pool) only(f *family, list []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(list), func(ip netip.Addr) bool { return p.family(ip) != f })
}

// kept returns the stored addresses of one family that an endpoint keeps without asking for them. In a network
// without prefixes it keeps none, because only a request has their prefix length.
func (p *Pool) kept(f *family, stored []netip.Addr) []netip.Addr {
	if p.anySubnet() {
		return nil
	}
	return slices.DeleteFunc(p.only(f, stored), p.outside)
}

// chooser is the state of one call of Choose.
type chooser struct {
	*Allocator
	pool     *Pool
	network  string
	endpoint types.NamespacedName
}

// addressState is what the cache shows about an address.
type addressState uint8

const (
	free addressState = iota
	taken
	// undecided means that the Neighbor has no node, or belongs to an earlier endpoint of this name. The endpoint
	// should get that address again.
	undecided
)

func (c chooser) stateOf(ip netip.Addr) addressState {
	k := model.AddrKey(c.network, ip)
	b, _, stored := c.cache.Stored(k)
	other, chosen := c.chosen[k]
	switch {
	case stored && (b.Node == "" || b.Endpoint.EndpointKey == model.EndpointKey(c.endpoint)):
		return undecided
	case stored, chosen && other != c.endpoint:
		return taken
	}
	return free
}

// anyFree returns one free address of a family, or none. It begins with the addresses that Allocate would try.
func (c chooser) anyFree(whole *family) []netip.Addr {
	f, err := c.pool.choice(whole)
	if err != nil || !c.pool.chooses(whole) { // Allocate reports the error
		return nil
	}
	seed := seedOf(c.network, c.endpoint.Namespace, c.endpoint.Name)
	for i := range uint64(attempts) {
		ip := f.candidate(seed, i)
		switch c.stateOf(ip) {
		case free:
			return []netip.Addr{ip}
		case undecided:
			return nil
		}
	}
	first := rand.Uint64N(f.size)
	for i := range f.size {
		if ip := f.at((first + i) % f.size); c.stateOf(ip) == free {
			return []netip.Addr{ip}
		}
	}
	return nil
}
