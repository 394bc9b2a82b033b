// SPDX-License-Identifier: Apache-2.0

// Package routestest provides a fake kernel for tests of package routes and its users. The fake holds routes,
// rules, neighbours and links in memory, counts each operation, and fails on demand.
package routestest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"syscall"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/nodeaddrs"
)

// Op names an operation of the fake kernel, for Count and FailNext.
type Op string

// These are the operations that a test can count or make fail.
const (
	Lookup      Op = "lookup"
	Link        Op = "link"
	Paths       Op = "paths"
	Addresses   Op = "addresses"
	Neighbors   Op = "neighbors"
	Manage      Op = "manage"
	Unmanage    Op = "unmanage"
	Routes      Op = "routes"
	AddRoute    Op = "add-route"
	DeleteRoute Op = "delete-route"
	Rules       Op = "rules"
	AddRule     Op = "add-rule"
	DeleteRule  Op = "delete-rule"
)

// ErrInjected is wrapped by the errors that FailNext causes.
var ErrInjected = errors.New("injected failure")

// Kernel is a fake routes.Kernel. It is safe for concurrent use.
type Kernel struct {
	mu        sync.Mutex
	fib       map[netip.Addr][]routes.Hop
	paths     map[netip.Addr]routes.Path
	links     map[int]routes.Link
	local     map[int][]netip.Addr
	neighbors map[routes.NeighborKey]routes.Neighbor
	routes    map[routeKey]routes.Route
	rules     map[routes.Rule]struct{}

	addresses, connections []nodeaddrs.InUse

	log   []string
	fail  map[Op]int
	cause map[Op]error // the error with which each operation in "fail" fails
	count map[Op]int
}

type routeKey struct {
	table  int
	prefix netip.Prefix
	metric int
}

// Loopback is the index of the loopback device.
const Loopback = 1

// New returns a fake kernel without routes, rules, neighbours or links. Its only address is ::1, which shows
// that IPv6 is enabled.
func New() *Kernel {
	return &Kernel{
		fib: map[netip.Addr][]routes.Hop{}, paths: map[netip.Addr]routes.Path{}, links: map[int]routes.Link{},
		local:     map[int][]netip.Addr{Loopback: {netip.IPv6Loopback()}},
		neighbors: map[routes.NeighborKey]routes.Neighbor{}, routes: map[routeKey]routes.Route{},
		rules: map[routes.Rule]struct{}{}, count: map[Op]int{}, fail: map[Op]int{}, cause: map[Op]error{},
	}
}

// FailNext makes the next n calls of an operation fail. A negative n makes all calls fail, and 0 ends the
// failures.
func (k *Kernel) FailNext(op Op, n int) { k.FailWith(op, n, ErrInjected) }

// FailWith is like FailNext, but the calls return the given error.
func (k *Kernel) FailWith(op Op, n int, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.fail[op], k.cause[op] = n, err
}

// SetHops sets the next hops that Lookup returns for an address. Without hops the address has no route.
func (k *Kernel) SetHops(dst netip.Addr, hops ...routes.Hop) {
	k.mu.Lock()
	k.fib[dst] = hops
	k.mu.Unlock()
}

// SetPath sets the path that Paths returns for an address. The zero Path means that the address has no route.
func (k *Kernel) SetPath(dst netip.Addr, p routes.Path) {
	k.mu.Lock()
	k.paths[dst] = p
	k.mu.Unlock()
}

// SetLink adds or replaces the link with the given index.
func (k *Kernel) SetLink(index int, l routes.Link) {
	k.mu.Lock()
	k.links[index] = l
	k.mu.Unlock()
}

// SetLinkAddresses replaces the addresses of the link with the given index.
func (k *Kernel) SetLinkAddresses(index int, a ...netip.Addr) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.local[index] = a
}

// LinkAddresses implements routes.Kernel.
func (k *Kernel) LinkAddresses() (map[int][]netip.Addr, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Clone(k.local), nil
}

// SetNeighbor adds or replaces an entry of the neighbour table.
func (k *Kernel) SetNeighbor(n routes.Neighbor) {
	k.mu.Lock()
	k.neighbors[n.NeighborKey] = n
	k.mu.Unlock()
}

// PlantRoute adds a route as another program would. The change is not counted or logged.
func (k *Kernel) PlantRoute(r routes.Route) {
	k.mu.Lock()
	k.routes[key(r)] = r
	k.mu.Unlock()
}

// PlantRule adds a rule as another program would. The change is not counted or logged.
func (k *Kernel) PlantRule(r routes.Rule) {
	k.mu.Lock()
	k.rules[r] = struct{}{}
	k.mu.Unlock()
}

// LoseRoute removes a route as another program would. The change is not counted or logged.
func (k *Kernel) LoseRoute(r routes.Route) {
	k.mu.Lock()
	delete(k.routes, key(r))
	k.mu.Unlock()
}

// LoseRule removes a rule as another program would. The change is not counted or logged.
func (k *Kernel) LoseRule(r routes.Rule) {
	k.mu.Lock()
	delete(k.rules, r)
	k.mu.Unlock()
}

// Mutations returns the successful mutations since the last call, in order.
func (k *Kernel) Mutations() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	log := k.log
	k.log = nil
	return log
}

// Count returns how often an operation was called, including calls that failed.
func (k *Kernel) Count(op Op) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.count[op]
}

// begin counts a call of an operation, and returns an error if FailNext asked for one. The caller holds k.mu.
func (k *Kernel) begin(op Op) error {
	k.count[op]++
	n := k.fail[op]
	if n == 0 {
		return nil
	}
	if n > 0 {
		k.fail[op] = n - 1
	}
	return fmt.Errorf("%s: %w", op, k.cause[op])
}

// mutate runs one mutation under the lock and logs it.
func (k *Kernel) mutate(op Op, what any, do func()) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.begin(op); err != nil {
		return fmt.Errorf("%w: %v", err, what)
	}
	do()
	k.log = append(k.log, fmt.Sprintf("%s %v", op, what))
	return nil
}

func key(r routes.Route) routeKey { return routeKey{r.Table, r.Prefix, r.Metric} }

// Lookup implements routes.Kernel.
func (k *Kernel) Lookup(dst netip.Addr, mark uint32) ([]routes.Hop, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.begin(Lookup); err != nil {
		return nil, err
	}
	if len(k.fib[dst]) == 0 {
		return nil, fmt.Errorf("look up route to %s: %w", dst, syscall.ENETUNREACH)
	}
	return slices.Clone(k.fib[dst]), nil
}

// Paths implements routes.Kernel. Each destination counts as one call.
func (k *Kernel) Paths(to ...netip.AddrPort) []routes.Path {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := make([]routes.Path, len(to))
	for i, dst := range to {
		out[i] = k.paths[dst.Addr()]
		if err := k.begin(Paths); err != nil {
			out[i] = routes.Path{Err: err}
		} else if out[i] == (routes.Path{}) {
			out[i].Err = fmt.Errorf("find route to %s: %w", dst.Addr(), syscall.ENETUNREACH)
		}
	}
	return out
}

// PathFrom implements routes.Kernel. The source address does not change the route.
func (k *Kernel) PathFrom(source netip.Addr, to netip.AddrPort) routes.Path {
	p := k.Paths(to)[0]
	if p.Err == nil {
		p.Source, p.Bound = source, true
	}
	return p
}

// TooBig implements routes.Kernel. This kernel receives no ICMP errors.
func (*Kernel) TooBig() map[netip.AddrPort]bool { return nil }

// Link implements routes.Kernel.
func (k *Kernel) Link(index int) (routes.Link, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.begin(Link); err != nil {
		return routes.Link{}, err
	}
	l, ok := k.links[index]
	if !ok {
		return l, fmt.Errorf("read link %d: no such device", index)
	}
	return l, nil
}

// SetInUse sets the results of Addresses and Connections.
func (k *Kernel) SetInUse(addresses, connections []nodeaddrs.InUse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.addresses = addresses
	k.connections = connections
}

// Addresses implements routes.Kernel.
func (k *Kernel) Addresses(uint8) ([]nodeaddrs.InUse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.begin(Addresses); err != nil {
		return nil, err
	}
	return k.addresses, nil
}

// Connections implements routes.Kernel.
func (k *Kernel) Connections() ([]nodeaddrs.InUse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.connections, nil
}

// Neighbors implements routes.Kernel.
func (k *Kernel) Neighbors() ([]routes.Neighbor, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.begin(Neighbors); err != nil {
		return nil, err
	}
	return slices.Collect(maps.Values(k.neighbors)), nil
}

// Manage implements routes.Kernel.
func (k *Kernel) Manage(n routes.NeighborKey, protocol uint8) error {
	return k.mutate(Manage, n, func() {
		e := k.neighbors[n]
		e.NeighborKey = n
		e.Managed = true
		e.Protocol = protocol
		k.neighbors[n] = e
	})
}

// Unmanage implements routes.Kernel.
func (k *Kernel) Unmanage(n routes.NeighborKey) error {
	return k.mutate(Unmanage, n, func() {
		if e, ok := k.neighbors[n]; ok {
			e.Managed, e.Protocol = false, 0
			k.neighbors[n] = e
		}
	})
}

// Routes implements routes.Kernel.
func (k *Kernel) Routes(tables ...int) ([]routes.Route, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.begin(Routes); err != nil {
		return nil, err
	}
	var out []routes.Route
	for _, r := range k.routes {
		if slices.Contains(tables, r.Table) {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b routes.Route) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), a.Prefix.Addr().Compare(b.Prefix.Addr()))
	})
	return out, nil
}

// AddRoute implements routes.Kernel.
func (k *Kernel) AddRoute(r routes.Route) error {
	return k.mutate(AddRoute, fmt.Sprintf("%s table %d", r.Prefix, r.Table), func() { k.routes[key(r)] = r })
}

// DeleteRoute implements routes.Kernel.
func (k *Kernel) DeleteRoute(r routes.Route) error {
	return k.mutate(DeleteRoute, fmt.Sprintf("%s table %d", r.Prefix, r.Table), func() { delete(k.routes, key(r)) })
}

// Rules implements routes.Kernel.
func (k *Kernel) Rules() ([]routes.Rule, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.begin(Rules); err != nil {
		return nil, err
	}
	return slices.Collect(maps.Keys(k.rules)), nil
}

// AddRule implements routes.Kernel.
func (k *Kernel) AddRule(r routes.Rule) error {
	return k.mutate(AddRule, fmt.Sprintf("%d table %d", r.Priority, r.Table), func() { k.rules[r] = struct{}{} })
}

// DeleteRule implements routes.Kernel.
func (k *Kernel) DeleteRule(r routes.Rule) error {
	return k.mutate(DeleteRule, fmt.Sprintf("%d table %d", r.Priority, r.Table), func() { delete(k.rules, r) })
}
