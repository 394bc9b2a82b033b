// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"picot.dev/picot/agent/kernel/delta"
	"picot.dev/picot/internal/packet"
)

// ErrUnresolved means that a route exists but the kernel has not resolved the MAC address of any next hop
// yet. [Watch] signals when that changes.
var ErrUnresolved = errors.New("no next hop resolved yet")

// NextHop holds the link, MAC addresses and MTU that a worker needs to send a packet to another node.
type NextHop struct {
	LinkIndex int
	Gateway   netip.Addr
	DstMAC    packet.MAC
	SrcMAC    packet.MAC
	MTU       int  // the size in bytes of the largest outer IPv6 packet that can be sent through this next hop
	Weight    int  // the weight of the next hop in its ECMP set
	Default   bool // true if the next hop is that of a default route
}

// Result is the outcome of resolving one target address. NextHops holds the resolved next hops, sorted by
// link and gateway, and Err is set if there are none. Missing counts the route's next hops that are
// unresolved or unusable.
type Result struct {
	NextHops []NextHop
	Missing  int
	Err      error
}

// Resolver finds the next hops of target addresses, and has the kernel keep these neighbours resolved. Its
// only change to the kernel is the managed flag of neighbours. Only the method Relevant is safe for
// concurrent use.
type Resolver struct {
	kernel  Kernel
	owner   Owner
	managed *delta.Tracker[NeighborKey, struct{}]
	usable  map[NeighborKey]bool // for each neighbour that is a next hop, whether its MAC was resolved at the last check

	hops map[netip.Addr][]Hop // the next hops of each destination address, as of the last route lookup
	uses map[NeighborKey]int  // for each neighbour, the number of stored next hops that lead through that neighbour

	results map[netip.Addr]Result // for each target, the result of the last lookup without a transient error

	// inUse is the set of neighbours that are next hops. It is atomic because any goroutine may read it
	// through the method Relevant.
	inUse atomic.Pointer[map[NeighborKey]struct{}]
}

// NewResolver returns a Resolver without targets.
func NewResolver(k Kernel, o Owner) *Resolver {
	return &Resolver{
		kernel: k, owner: o, hops: map[netip.Addr][]Hop{}, uses: map[NeighborKey]int{}, results: map[netip.Addr]Result{},
		managed: delta.New(delta.Options[NeighborKey, struct{}]{
			Compare: NeighborKey.compare,
			Equal:   func(struct{}, struct{}) bool { return true },
		}),
	}
}

// Resolve replaces the set of targets, which are the SIDs of other nodes, and returns a Result for each. It
// releases the neighbours that no target needs any more. It returns an error only if it cannot read the
// neighbour table, or if another read fails with a transient error (see [IsTransient]). The results are then
// the previous ones, so that working next hops stay in use.
func (r *Resolver) Resolve(now time.Time, targets []netip.Addr) (map[netip.Addr]Result, error) {
	return r.resolve(now, targets, true)
}

// Add is like Resolve, but it keeps the existing targets and does not look up their routes again. Only
// Resolve removes targets.
func (r *Resolver) Add(now time.Time, targets []netip.Addr) (map[netip.Addr]Result, error) {
	return r.resolve(now, targets, false)
}

func (r *Resolver) resolve(now time.Time, targets []netip.Addr, all bool) (map[netip.Addr]Result, error) {
	results, err := r.lookUp(now, targets, all)
	if err != nil {
		return maps.Clone(r.results), err
	}
	if all {
		clear(r.results)
	}
	maps.Copy(r.results, results)
	return results, nil
}

// lookUp asks the kernel for the next hops of the targets. If all is true, it forgets all other targets.
func (r *Resolver) lookUp(now time.Time, targets []netip.Addr, all bool) (map[netip.Addr]Result, error) {
	table, err := r.kernel.Neighbors()
	if err != nil {
		return nil, err
	}
	known := make(map[NeighborKey]Neighbor, len(table))
	for _, n := range table {
		known[n.NeighborKey] = n
	}
	results := make(map[netip.Addr]Result, len(targets))
	hops := make([][]Hop, len(targets))
	for i, dst := range targets {
		switch found, err := r.kernel.Lookup(dst, r.owner.Mark); {
		case IsTransient(err):
			return nil, err
		case err != nil:
			results[dst] = Result{Err: err}
		default:
			slices.SortFunc(found, func(a, b Hop) int { return a.key().compare(b.key()) })
			hops[i] = found
		}
	}
	if all {
		clear(r.hops)
		clear(r.uses)
	}
	for i, dst := range targets {
		r.setHops(dst, hops[i])
	}
	r.keepAlive(now, known)

	links := map[int]linkAnswer{}
	for _, dst := range targets {
		if found := r.hops[dst]; len(found) > 0 {
			results[dst] = r.assemble(dst, found, known, links)
		}
	}
	for _, l := range links {
		if IsTransient(l.err) {
			return nil, l.err
		}
	}
	return results, nil
}

// setHops stores the next hops of a target and updates the use count of their neighbours.
func (r *Resolver) setHops(dst netip.Addr, found []Hop) {
	for _, h := range r.hops[dst] {
		r.uses[h.key()]--
		if r.uses[h.key()] == 0 {
			delete(r.uses, h.key())
		}
	}
	delete(r.hops, dst)
	if len(found) > 0 {
		r.hops[dst] = found
	}
	for _, h := range found {
		r.uses[h.key()]++
	}
}

func (h Hop) key() NeighborKey { return NeighborKey{h.Link, h.Gateway} }

// keepAlive sets the kernel's "managed" flag on the neighbour entries of the next hops in use, so that the
// kernel keeps them resolved. It clears the flag from all other entries on which picot had set it. Otherwise a router
// that changed its MAC would become a black hole.
func (r *Resolver) keepAlive(now time.Time, known map[NeighborKey]Neighbor) {
	used := map[NeighborKey]struct{}{}
	need := map[NeighborKey]struct{}{}
	usable := map[NeighborKey]bool{}
	for k := range r.uses {
		n := known[k]
		used[k] = struct{}{}
		usable[k] = n.Usable
		// Do not set the managed flag on permanent and noarp neighbour entries: they never expire, and
		// setting the flag would make them dynamic. Also skip entries that another program manages.
		if !n.Fixed && (!n.Managed || r.owner.ownsNeighbor(n)) {
			need[k] = struct{}{}
		}
	}
	r.inUse.Store(&used)
	r.managed.ReplaceActual(r.managedByPicot(known))
	r.managed.ReplaceDesired(maps.All(need))
	r.usable = usable
	r.managed.Apply(now, neighborWriter{r.kernel, r.owner})
}

// managedByPicot returns the neighbour entries on which picot has set NTF_EXT_MANAGED.
//
// It omits a neighbour that has just stopped answering, because that neighbour may have a new MAC. The caller
// then sets the flag again, which makes the kernel send a multicast solicitation at once. Otherwise the
// kernel would wait five seconds (neigh_managed_work, interval_probe_time_ms).
func (r *Resolver) managedByPicot(known map[NeighborKey]Neighbor) iter.Seq2[NeighborKey, struct{}] {
	return func(yield func(NeighborKey, struct{}) bool) {
		for k, n := range known {
			lost := r.usable[k] && !n.Usable
			if r.owner.ownsNeighbor(n) && !lost && !yield(k, struct{}{}) {
				return
			}
		}
	}
}

type neighborWriter struct {
	kernel Kernel
	owner  Owner
}

func (w neighborWriter) Write(k NeighborKey, _ struct{}) error {
	return w.kernel.Manage(k, w.owner.Protocol)
}
func (w neighborWriter) Delete(k NeighborKey) error { return w.kernel.Unmanage(k) }

// linkAnswer caches one result of Kernel.Link.
type linkAnswer struct {
	link Link
	err  error
}

func (r *Resolver) assemble(dst netip.Addr, found []Hop, known map[NeighborKey]Neighbor, links map[int]linkAnswer) Result {
	var out Result
	var broken error
	for _, h := range found {
		l, asked := links[h.Link]
		if !asked {
			l.link, l.err = r.kernel.Link(h.Link)
			links[h.Link] = l
		}
		n := known[h.key()]
		if l.err != nil || !n.Usable {
			broken = errors.Join(broken, l.err)
			out.Missing++
			continue
		}
		mtu := l.link.MTU
		if h.MTU > 0 {
			mtu = min(mtu, h.MTU)
		}
		out.NextHops = append(out.NextHops, NextHop{
			LinkIndex: h.Link, Gateway: h.Gateway, DstMAC: n.MAC, SrcMAC: l.link.MAC, MTU: mtu, Weight: h.Weight, Default: h.Default,
		})
	}
	if len(out.NextHops) == 0 {
		out.Err = fmt.Errorf("route to %s via %s: %w", dst, found[0].Gateway, ErrUnresolved)
		if broken != nil {
			out.Err = fmt.Errorf("route to %s: %w", dst, broken)
		}
	}
	return out
}

// Relevant reports whether a neighbour is the next hop to any of the resolved destinations. It is safe to
// call from any goroutine, including the one that runs [Watch].
func (r *Resolver) Relevant(k NeighborKey) bool {
	used := r.inUse.Load()
	if used == nil {
		return true // the next hops are unknown until Resolve has run, so treat every neighbour as relevant
	}
	_, ok := (*used)[k]
	return ok
}

// UsesLink reports whether a next hop of the last Resolve is on the device with this index.
func (r *Resolver) UsesLink(index int) bool {
	for k := range r.uses {
		if k.Link == index {
			return true
		}
	}
	return false
}

// Failures returns the neighbours for which setting or clearing the kernel's "managed" flag failed. That flag
// makes the kernel keep a neighbour's MAC resolved.
func (r *Resolver) Failures() []delta.Failure[NeighborKey] { return r.managed.Failures() }

// NextRetry returns when the caller should call Resolve again to retry failures, and false if there are none.
func (r *Resolver) NextRetry() (time.Time, bool) { return r.managed.NextRetry() }
