// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"cmp"
	"fmt"
	"os"
	"slices"

	"picot.dev/picot/fastpath/fifo"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/udp"
)

// This file decides when the engine takes and returns memory. The frame memory has addresses for all possible
// ports and uplinks, but pages only for these shards:
//
//	a workload shard          while it has a port
//	an uplink's shard         while it has a queue
//	a worker's shard for UDP  as far as packets have used it
//	all shards                on huge pages
//
// The layout is fixed, because an upgrade needs the same one in both agents. A shard gets all its pages with its first
// port, so that traffic allocates nothing. Once a second, the agent frees the pages of unused shards, by punching holes
// into the memfd. Huge pages are reserved for the pod anyway, and stay.
//
// A page beyond a cgroup's limit causes no error; the kernel kills the process. So the agent reads the limit and the
// usage before each allocation, and keeps a reserve free for the memory that traffic needs. After a restart, the ports
// that were open before get their memory first. The tests are in test/e2e/memory_test.go.

// A MemoryLimit returns an error unless the process can allocate "need" more bytes without being killed. The
// argument "frames" is the size of the frame memory that it holds, which an earlier process may have allocated.
type MemoryLimit func(need, frames int) error

// These are upper estimates in bytes, for comparisons with the MemoryLimit.
const (
	// processReserve stays free for the program's code and for the growth of its heap between two collections.
	processReserve = 12 << 20
	// workerReserve stays free for each worker's buffers, fragments and UDP shard, which get their pages under traffic.
	workerReserve = 15 << 20
	// handoffEntry and returnEntry are the sizes of an entry in the two rings between a pair of workers.
	handoffEntry, returnEntry = 48, 8
)

// smallestPage is the smallest page size of Linux. A step of this size reaches every page of any size.
const smallestPage = 4096

// portMemoryWith returns an upper estimate of the bytes that a port costs without its shard: its program, its maps, its
// rings and the agent's own structures.
func portMemoryWith(pageSize int) int {
	// The kernel rounds each of these up to whole pages: four rings, the program and its machine code, and two maps.
	const roundedUp = 8
	return 256<<10 + roundedUp*(pageSize-smallestPage)
}

// memoryReserve returns the number of bytes that must stay free, so that traffic cannot exhaust the memory.
func (c *Config) memoryReserve() int {
	return processReserve + c.Workers*workerReserve + c.ringMemory() + udp.MaxQueued(c.Workers) + fifo.SmallSize
}

// ringMemory returns an upper estimate of the rings that [Engine.connect] and [pool.New] create, which get their pages under traffic.
// Every chunk has an entry at each worker but its owner, and a ring's size is rounded up to a power of two.
func (c *Config) ringMemory() int {
	chunks := (c.workloadShards() + c.uplinkShards()) * c.ChunksPerShard
	return (c.Workers - 1) * (c.Workers*handoffRing*handoffEntry + 2*chunks*returnEntry)
}

// checkLimit returns the error of the MemoryLimit unless the given number of bytes are free.
func (e *Engine) checkLimit(need int) error {
	switch {
	case e.config.MemoryLimit == nil:
		return nil
	case e.mem.HugePages():
		return e.config.MemoryLimit(need, 0) // huge pages have a limit of their own
	}
	return e.config.MemoryLimit(need, e.mem.Allocated())
}

// CheckRoom returns the error of the MemoryLimit unless the process can allocate n more bytes, for an uplink or an open port.
// That may take half of the reserve for traffic.
func (e *Engine) CheckRoom(n int) error { return e.checkLimit(n + e.config.memoryReserve()/2) }

// unallocated returns the number of bytes of frame memory that have no pages.
func (e *Engine) unallocated() int { return e.mem.Len() - e.mem.Allocated() }

// Place names the worker that serves a workload port, and the region (shard) of frame memory that the port
// uses.
type Place struct {
	Worker int
	Shard  int
}

// Place chooses a worker and a region (shard) of frame memory for a new port: the least used shard of the
// worker with the fewest ports. If the memory limit leaves no room for another shard, the port joins a shard
// that is in use. The error is ErrFull or that of the MemoryLimit.
//
// Place reserves nothing. The caller must open the port's sockets on that shard of [Engine.Memory].
func (e *Engine) Place() (Place, error) { return e.place(false) }

// PlaceAgain is Place for a port that was open before, for example until a restart. Such a port may use half of the
// reserve, so that a slightly larger heap does not cut off a running workload.
func (e *Engine) PlaceAgain() (Place, error) { return e.place(true) }

func (e *Engine) place(again bool) (Place, error) {
	choices, load := e.shardsWithRoom()
	if len(choices) == 0 {
		return Place{}, ErrFull
	}
	best, reserve := choices[0], e.config.memoryReserve()
	used := slices.DeleteFunc(choices, func(s *pool.Shard) bool { return load[s.Index] == 0 })
	portMemory := portMemoryWith(os.Getpagesize())
	need := portMemory
	if load[best.Index] == 0 {
		// A new shard must leave room for all the ports that can still join it or another shard in use.
		need = min(best.Region.Len(), e.unallocated()) + e.config.PortsPerShard*portMemory
		for _, s := range used {
			need += (e.config.PortsPerShard - load[s.Index]) * portMemory
		}
	}
	err := e.checkLimit(need + reserve)
	switch {
	case err == nil:
	case len(used) > 0:
		// This port was counted when the shard was taken, so it is refused only if memory has since become scarce.
		best, err = used[0], e.checkLimit(portMemory+reserve/2)
	case again:
		err = e.checkLimit(need + reserve/2)
	}
	if err != nil {
		return Place{}, err
	}
	return Place{Worker: best.Owner, Shard: best.Index}, nil
}

// shardsWithRoom returns the workload shards that can take another port, the best first. It also returns the number
// of workload sockets in each shard, by the shard's index.
func (e *Engine) shardsWithRoom() (choices []*pool.Shard, load []int) {
	load = make([]int, len(e.pool.Shards))
	byWorker := make([]int, len(e.workers))
	ports := make([]int, len(e.workers)) // the worker of its first socket also sends to a port
	for _, s := range e.slots {
		if s != nil && s.sock.is(anyPort) {
			load[s.sock.shard.Index]++
			byWorker[s.worker.id]++
			if s.sock.queue == 0 {
				ports[s.worker.id]++
			}
		}
	}
	for _, s := range e.pool.Shards[:e.config.workloadShards()] {
		if load[s.Index] < e.config.PortsPerShard {
			choices = append(choices, s)
		}
	}
	// Some shards exist only so that all workers have equally many. A worker begins such a shard last, or the memory of
	// a node's ports would depend on the number of workers.
	rank := func(s *pool.Shard) int {
		if load[s.Index] == 0 && s.Index*e.config.PortsPerShard >= e.config.MaxPorts {
			return e.config.PortsPerShard
		}
		return load[s.Index]
	}
	slices.SortStableFunc(choices, func(a, b *pool.Shard) int {
		return cmp.Or(ports[a.Owner]-ports[b.Owner], byWorker[a.Owner]-byWorker[b.Owner], rank(a)-rank(b), a.Owner-b.Owner)
	})
	return choices, load
}

// ReleaseMemory frees the pages of the shards that no socket needs, and those of empty queues. Call it regularly, because
// the frames of a closed port may still wait at another worker, and another process may allocate pages during a takeover.
// If nothing has changed, it costs one system call. Do not call it between opening a socket and adding it to the engine.
func (e *Engine) ReleaseMemory() error {
	released, err := e.queues.pool.Release()
	if err != nil {
		return err
	}
	allocated := e.mem.Allocated()
	if released || allocated != e.queues.sizedAt {
		// The reserve covers only small queues, so that they never cost a port its memory.
		e.queues.sizedAt = allocated
		e.queues.pool.SetSmall(e.checkLimit(e.config.memoryReserve()+fifo.PoolSize-fifo.SmallSize) != nil)
	}
	if e.mem.HugePages() || e.life.in(held) || allocated == e.neededMemory {
		return nil
	}
	e.neededMemory = allocated
	inUse := map[*pool.Shard]bool{}
	for _, s := range e.slots {
		if s != nil {
			inUse[s.sock.shard] = true
		}
	}
	for _, s := range e.pool.Shards[:len(e.pool.Shards)-len(e.workers)] {
		if inUse[s] || !e.mem.HasPages(s.Region) {
			continue
		}
		e.neededMemory = 0
		empty := false
		e.runOn(e.workers[s.Owner], func() { empty = s.Retire() })
		if !empty {
			continue
		}
		if err := e.mem.Release(s.Region); err != nil {
			return err
		}
	}
	return nil
}

// PlaceQueue is [Engine.Place] for a further queue of a port. It chooses the worker with the fewest of the port's queues.
// A quarter of all seats are only for new ports. Without a seat or memory, the queue joins another one of its port.
func (e *Engine) PlaceQueue(port int) (Place, error) {
	own := e.portSlots(port)
	if len(own) == 0 {
		return Place{}, fmt.Errorf("port %d: %w", port, ErrUnknown)
	}
	atWorker, inShard := map[int]int{}, map[*pool.Shard]int{}
	for _, s := range own {
		atWorker[s.worker.id]++
		inShard[s.sock.shard]++
	}
	choices, load := e.shardsWithRoom()
	freeSeats := 0
	for _, s := range choices {
		freeSeats += e.config.PortsPerShard - load[s.Index]
	}
	if freeSeats > e.config.MaxPorts/4 {
		// The queues at one worker fill a shard before they take another, which saves memory.
		best := slices.MinFunc(choices, func(a, b *pool.Shard) int {
			return cmp.Or(atWorker[a.Owner]-atWorker[b.Owner], inShard[b]-inShard[a])
		})
		if load[best.Index] > 0 || e.checkLimit(best.Region.Len()+e.config.memoryReserve()) == nil {
			return Place{Worker: best.Owner, Shard: best.Index}, nil
		}
	}
	s := slices.MinFunc(own, func(a, b *slot) int { return load[a.sock.shard.Index] - load[b.sock.shard.Index] })
	return Place{Worker: s.worker.id, Shard: s.sock.shard.Index}, nil
}

// Census counts the chunks by their current location. The counts add up to the total number of chunks.
type Census struct {
	Free, Fill, Batch, TX, Handoff int
}

// Total returns the number of chunks in all locations.
func (c Census) Total() int { return c.Free + c.Fill + c.Batch + c.TX + c.Handoff }

// chunks returns the number of chunks in the frame memory.
func (e *Engine) chunks() int { return len(e.pool.Shards) * e.config.ChunksPerShard }

// Frames counts how many frame buffers are free, in a ring, or in use by a worker. Any remaining buffers
// count as Handoff, which means in transit between workers. The workers keep running during the count, so the
// result is exact only while there is no traffic.
func (e *Engine) Frames() Census {
	c := Census{}
	for _, w := range e.workers {
		e.runOn(w, func() {
			c.Free += w.chunks.Unused()
			for _, k := range w.socks {
				if k != nil {
					c.Fill += k.quota.Filled()
					c.Batch += len(k.parts)
					c.TX += k.outstanding()
				}
			}
		})
	}
	c.Handoff = max(0, e.chunks()-c.Total())
	return c
}
