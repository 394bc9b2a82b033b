// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

// The error of a failed address allocation may wrap one of these errors. Test for them with errors.Is.
var (
	// ErrFull means that every address of a family is taken.
	ErrFull = errors.New("no free address")
	// ErrTaken means that a requested address belongs to another endpoint, or to a static Neighbor.
	ErrTaken = errors.New("address is taken")
	// ErrReleasing means that the address still belongs to a deleted endpoint that had the same name as the
	// requesting endpoint. Retry later.
	ErrReleasing = errors.New("address is not released yet")
)

// Allocator allocates addresses for the endpoints of one node. Create it with [New].
type Allocator struct {
	api    *client.Client
	node   string
	cache  Cache // may be nil
	member Member
	// journal may be nil.
	journal Journal
	// replacing is true if the requesting endpoint will be deleted first, unless it is a reservation.
	replacing bool

	// All results of For share these fields.
	mu     *sync.Mutex
	chosen map[model.Key]types.NamespacedName // the recent results of Choose
}

// New returns an Allocator for the endpoints of a node. The API server lets an agent reserve addresses only
// for its own node.
func New(api *client.Client, node string) *Allocator {
	return &Allocator{api: api, node: node, mu: new(sync.Mutex), chosen: map[model.Key]types.NamespacedName{}}
}

// Journal is called before a write that takes the address k from the holder of a learned Neighbor. Its result is called
// with the error of that write.
type Journal func(k model.Key, from model.Binding) (done func(error))

// WithJournal makes the Allocator report the learned addresses that it takes. Call it before any other method. It
// returns a.
func (a *Allocator) WithJournal(j Journal) *Allocator {
	a.journal = j
	return a
}

// ForReplacement returns a view of the Allocator that reserves nothing. Its Allocate, Reserve and ReserveVirtual tell
// what a new endpoint would get after the present one of that name has been deleted.
func (a *Allocator) ForReplacement() *Allocator {
	view := *a
	view.api = a.api.DryRun()
	view.replacing = true
	view.journal = nil
	return &view
}

// Allocate reserves and returns an endpoint's addresses in a network, each with the length of its prefix. The
// result has the addresses in wanted, and one address of each other IP family that the network allocates. An
// endpoint that already has addresses keeps them, so the call can be repeated. The caller must then create
// the endpoint with these addresses, or call Release; an unclaimed reservation is deleted after [Unclaimed].
//
// A hash of name, or of the endpoint's name if that is empty, chooses among the free addresses. The endpoint also
// gets one next hop of each of the given routes.
//
// An error wraps ErrFull, ErrTaken, ErrReleasing or an error of the API server. A failed call leaves no new
// reservation.
func (a *Allocator) Allocate(ctx context.Context, network string, endpoint types.NamespacedName, name string, wanted []netip.Addr, routes ...model.NetworkRoute) ([]netip.Prefix, error) {
	return a.run(ctx, network, &request{Allocator: a, endpoint: endpoint, routes: routes, seed: seedOf(network, endpoint.Namespace, cmp.Or(name, endpoint.Name))}, wanted)
}

func seedOf(network, namespace, name string) string { return network + "/" + namespace + "/" + name }

// Reserve is like Allocate, but reserves only the wanted addresses.
func (a *Allocator) Reserve(ctx context.Context, network string, endpoint types.NamespacedName, wanted []netip.Addr) ([]netip.Prefix, error) {
	return a.run(ctx, network, &request{Allocator: a, endpoint: endpoint, onlyWanted: true}, wanted)
}

func (a *Allocator) run(ctx context.Context, network string, r *request, wanted []netip.Addr) ([]netip.Prefix, error) {
	if err := r.readPool(ctx, network); err != nil {
		return nil, err
	}
	addresses, err := r.reserveAll(ctx, wanted)
	if err != nil {
		r.undo(ctx)
		return nil, fmt.Errorf("allocate in network %s for endpoint %s: %w", network, r.endpoint, err)
	}
	out := make([]netip.Prefix, 0, len(addresses))
	for _, ip := range addresses {
		with, _ := r.pool.prefix(ip)
		out = append(out, with)
	}
	return out, nil
}

// readPool sets r.pool from the cache, or else from the Network in the API server.
func (r *request) readPool(ctx context.Context, network string) error {
	r.pool = r.cachedPool(network)
	if r.pool != nil {
		return nil
	}
	o, err := r.api.Networks().Get(ctx, network, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("allocate for endpoint %s: read network %s: %w", r.endpoint, network, err)
	}
	n, err := validate(o)
	if err != nil {
		return fmt.Errorf("allocate in network %s: %w", network, err)
	}
	r.pool = r.poolOf(n, string(o.UID))
	return nil
}

// reserveAll reserves all addresses that the requesting endpoint should get, and returns them with IPv4
// first.
func (r *request) reserveAll(ctx context.Context, wanted []netip.Addr) (list []netip.Addr, err error) {
	has, err := r.current(ctx)
	if err == nil && r.hint {
		has, err = r.reserveHinted(ctx, has)
	}
	if err != nil {
		return nil, err
	}
	if err := r.pool.Check(wanted, has, r.endpoint.Namespace); err != nil {
		return nil, err
	}
	wanted, err = r.reserveNextHops(ctx, wanted, has)
	if err != nil {
		return nil, err
	}
	for i := range r.pool.families {
		f := &r.pool.families[i]
		asked := r.pool.only(f, wanted)
		if len(asked) == 0 && !r.onlyWanted {
			asked = r.pool.kept(f, has)
		}
		for _, ip := range asked {
			if err := r.reserve(ctx, ip, true); err != nil {
				return nil, err
			}
			list = append(list, ip)
		}
		if len(asked) > 0 || !r.pool.chooses(f) || r.onlyWanted {
			continue
		}
		ip, err := r.reserveAny(ctx, f)
		if err != nil {
			return nil, err
		}
		list = append(list, ip)
	}
	return list, nil
}

// reserveHinted reserves and returns those addresses of a reservation without an owner that its workload could also
// ask for. The reservation may come from another cluster or namespace, so it gives no right to any address.
func (r *request) reserveHinted(ctx context.Context, hinted []netip.Addr) (list []netip.Addr, err error) {
	for _, ip := range hinted {
		_, nextHop := r.pool.nextHops[ip]
		unwanted := r.pool.outside(ip) && !nextHop
		if unwanted || r.pool.anySubnet() || !r.pool.Grants(ip, r.endpoint.Namespace) {
			continue
		}
		if err := r.reserve(ctx, ip, true); err == nil {
			list = append(list, ip)
		} else if !errors.Is(err, ErrTaken) {
			return nil, err
		}
	}
	return list, nil
}

// attempts is the number of addresses that the allocator tries to reserve without knowing whether they are
// free. If all are taken, it lists the network's Neighbors to find a free one. In a half-full range, 1 of 256
// allocations needs that list.
const attempts = 8

// reserveAny reserves any free address of one IP family. If none is free, it takes over the address of a
// learned Neighbor.
func (r *request) reserveAny(ctx context.Context, whole *family) (netip.Addr, error) {
	f, err := r.pool.choice(whole)
	if err != nil {
		return netip.Addr{}, err
	}
	for i := range uint64(attempts) {
		ip := f.candidate(r.seed, i)
		if err := r.reserve(ctx, ip, false); !errors.Is(err, ErrTaken) {
			return ip, err
		}
	}
	for {
		u, err := r.inUse(ctx, f)
		if u.own.IsValid() || err != nil {
			return u.own, err
		}
		if err := r.pool.checkRoom(whole, Usage{Family: f.name, Taken: uint64(len(u.taken) - len(u.learned)), Size: f.size}); err != nil {
			return netip.Addr{}, err
		}
		// Another node may reserve an address that was free when the Neighbors were listed. Try several
		// addresses, and list the Neighbors again if all of them are taken.
		for range attempts {
			ip, learned := u.next(f)
			if !ip.IsValid() {
				break
			}
			if err := r.reserve(ctx, ip, learned); !errors.Is(err, ErrTaken) {
				return ip, err
			}
		}
	}
}

// used holds the addresses of one family that have a Neighbor.
type used struct {
	taken map[netip.Addr]bool
	// learned holds the addresses that the allocator may take away if no address is free. They
	// are the learned addresses of one endpoint: the one that has the most of them.
	learned []netip.Addr
	// own is an address that is already reserved for the requesting endpoint, if there is one.
	own netip.Addr
}

// next returns a random address that the allocator should try to reserve: a free one, or a learned one if
// none is free. It never returns an address twice, and returns the zero Addr when none is left.
func (u *used) next(f *family) (ip netip.Addr, learned bool) {
	if uint64(len(u.taken)) < f.size {
		i := rand.Uint64N(f.size)
		for u.taken[f.at(i)] {
			i = (i + 1) % f.size
		}
		u.taken[f.at(i)] = true
		return f.at(i), false
	}
	if len(u.learned) == 0 {
		return ip, false
	}
	i := rand.N(len(u.learned))
	ip = u.learned[i]
	u.learned = slices.Delete(u.learned, i, i+1)
	return ip, true
}

// inUse lists the network's Neighbors and returns their addresses of one family.
func (r *request) inUse(ctx context.Context, f *family) (*used, error) {
	u := &used{taken: map[netip.Addr]bool{}}
	learned := map[v1alpha1.EndpointReference][]netip.Addr{}
	err := eachNeighbor(ctx, r.api, wellknown.NetworkLabel+"="+r.pool.network, func(n *v1alpha1.Neighbor) error {
		ip, err := netip.ParseAddr(string(n.Spec.IP))
		if err != nil || !f.contains(ip) || isBlank(n) {
			return nil
		}
		u.taken[ip] = true
		if r.owns(n) || (r.replacing && r.uses(n)) {
			u.own = ip
		}
		if canTake(n) {
			var behind v1alpha1.EndpointReference
			if n.Status != nil && n.Status.Endpoint != nil {
				behind = *n.Status.Endpoint
			}
			learned[behind] = append(learned[behind], ip)
			if len(learned[behind]) > len(u.learned) {
				u.learned = learned[behind]
			}
		}
		return nil
	})
	return u, err
}

// Release deletes the address reservations that Allocate made for an endpoint. Call it if the endpoint will
// not be created after all. The addresses of an existing endpoint are released when the endpoint is deleted.
func (a *Allocator) Release(ctx context.Context, network string, endpoint types.NamespacedName) error {
	err := eachNeighbor(ctx, a.api, wellknown.NetworkLabel+"="+network+","+wellknown.ReservedLabel, func(n *v1alpha1.Neighbor) error {
		if !reservedFor(n, endpoint) || n.Status.ManagingNode != a.node {
			return nil
		}
		return a.remove(ctx, n)
	})
	if err != nil {
		return fmt.Errorf("release the addresses of endpoint %s in network %s: %w", endpoint, network, err)
	}
	return nil
}
