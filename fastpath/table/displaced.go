// SPDX-License-Identifier: Apache-2.0

package table

import (
	"slices"
	"sync/atomic"

	"picot.dev/picot/internal/packet"
)

// Displaced remembers the flows of one network that began while their usual next hop was not alive, and the next
// hop that each took instead. Such a flow stays there when the usual one returns, because a router that does NAT has
// the flow's only state. All other flows need no entry.
//
// It is a cache of 16,384 flows in which a new entry replaces the oldest of its bucket. Entries do not expire, so an
// idle connection keeps its own. A flow that has lost its entry takes the result of [NetworkView.Choose].
//
// The zero value is empty. All workers use it without a lock; two that write to one bucket at once can lose an entry.
type Displaced struct {
	// An entry has 32 bits of the flow's hash in its upper half, and 32 bits of the next hop's seed in its lower
	// half. The newest entry of a bucket comes first, and unused ones are 0.
	buckets [2048][8]atomic.Uint64
}

func (d *Displaced) bucket(flow uint64) (bucket *[8]atomic.Uint64, key uint64) {
	h := packet.Scramble(flow)
	return &d.buckets[h%uint64(len(d.buckets))], h >> 32
}

func (d *Displaced) find(flow uint64) (seed uint32, ok bool) {
	bucket, key := d.bucket(flow)
	for i := range bucket {
		if e := bucket[i].Load(); e == 0 || e>>32 == key {
			return uint32(e), e != 0
		}
	}
	return 0, false
}

func (d *Displaced) add(flow uint64, seed uint32) {
	bucket, key := d.bucket(flow)
	for i := len(bucket) - 1; i > 0; i-- {
		bucket[i].Store(bucket[i-1].Load())
	}
	bucket[0].Store(key<<32 | uint64(seed))
}

// Steer is like [NetworkView.Choose], but keeps a [Displaced] flow with its next hop while that is alive. It records
// the flow only if opens is true, which means that the packet can begin a connection.
func (v *NetworkView) Steer(r Route, flow uint64, opens bool) *Router {
	via := v.via(r)
	if v.displaced == nil || len(via) < 2 {
		return v.Choose(r, flow)
	}
	seed, known := v.displaced.find(flow)
	if known {
		for _, i := range via {
			if h := &v.routers[i]; h.Alive && uint32(h.seed) == seed {
				return h
			}
		}
	}
	chosen := v.Choose(r, flow)
	if !opens || chosen == nil || !chosen.Alive {
		return chosen
	}
	preferred := func(i int32) bool { return !v.routers[i].Alive && v.routers[i].score(flow) > chosen.score(flow) }
	if known || slices.ContainsFunc(via, preferred) {
		v.displaced.add(flow, uint32(chosen.seed))
	}
	return chosen
}

// SetDisplaced sets the cache of a network's displaced flows, or removes it if d is nil. It reports whether that is a
// change, and does nothing for a network that SetNetwork has not added.
func (b *Builder) SetDisplaced(id NetworkID, d *Displaced) (changed bool) {
	n := b.networks[id]
	if n == nil || !n.known || n.displaced == d {
		return false
	}
	n.displaced = d
	b.dirtyNetworks = append(b.dirtyNetworks, n)
	return true
}
