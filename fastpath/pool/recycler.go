// SPDX-License-Identifier: Apache-2.0

package pool

import (
	_ "sync/atomic" // without this import, Go 1.27 does not inline the atomic operations of spsc.Ring here

	"picot.dev/picot/internal/spsc"
	"picot.dev/picot/xsk"
)

// A Recycler frees chunks for one worker, in any shard. Only that worker's thread may use it.
type Recycler struct {
	worker    int
	pool      *Pool
	lastShard *Shard // the shard of the chunk that was freed last

	// These slices are indexed by the other worker.
	returnIn, returnOut []*spsc.Ring[xsk.Addr]
	unpublished         []bool // true if the ring in returnOut has chunks that its reader cannot see yet

	returned [Batch]xsk.Addr // scratch space
}

// Recycler returns the Recycler of a worker. Call it once for each.
func (p *Pool) Recycler(worker int) Recycler {
	const cacheLine = 128 // no other worker's data may share one with the flags
	workers := len(p.returns)
	r := Recycler{
		worker:      worker,
		pool:        p,
		lastShard:   p.Shards[0],
		returnOut:   p.returns[worker],
		unpublished: make([]bool, workers, max(workers, cacheLine)),
	}
	for _, rings := range p.returns {
		r.returnIn = append(r.returnIn, rings[worker])
	}
	return r
}

// Free frees the chunk that contains the address "at". If the chunk belongs to another worker, it becomes free only
// after PublishReturns here and CollectReturns there.
func (r *Recycler) Free(at xsk.Addr) {
	s := r.lastShard
	if !s.Region.Contains(at) {
		// Finding the shard needs a slow division, and the next chunk is often in the same one.
		s = r.shardOf(at)
		r.lastShard = s
	}
	if s.Owner == r.worker {
		s.put(at.Chunk())
		return
	}
	r.returnOut[s.Owner].Stage(at.Chunk()) // the ring has room for all chunks of the owner
	r.unpublished[s.Owner] = true
}

func (r *Recycler) shardOf(at xsk.Addr) *Shard { return r.pool.Shards[r.pool.mem.ShardOf(at)] }

// PublishReturns lets the worker "owner" see its chunks that were passed to Free. If there are any, it returns true, and
// the caller must wake that worker.
func (r *Recycler) PublishReturns(owner int) bool {
	if !r.unpublished[owner] {
		return false
	}
	r.unpublished[owner] = false
	r.returnOut[owner].Publish()
	return true
}

// CollectReturns frees this worker's chunks that other workers have returned.
func (r *Recycler) CollectReturns() {
	for _, ring := range r.returnIn {
		for more := ring != nil; more; {
			n := ring.PopBatch(r.returned[:])
			for _, chunk := range r.returned[:n] {
				r.shardOf(chunk).put(chunk)
			}
			more = n == len(r.returned)
		}
	}
}

// HasReturns reports whether CollectReturns would free a chunk.
func (r *Recycler) HasReturns() bool {
	for _, ring := range r.returnIn {
		if ring != nil && ring.Len() > 0 {
			return true
		}
	}
	return false
}

// Unused returns the number of free chunks in the worker's shards.
func (r *Recycler) Unused() (n int) {
	for _, s := range r.pool.Shards {
		if s.Owner == r.worker {
			n += len(s.free)
		}
	}
	return n
}
