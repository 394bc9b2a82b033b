// SPDX-License-Identifier: Apache-2.0

// Package fifo holds copies of the packets that wait for slow ports. A packet waits only behind those of its own sender,
// and a full queue drops from the sender that fills it.
//
// The queues of all workers take their pages from one [Pool], so their memory does not grow with the number of workers.
// Each [Queue] belongs to one thread. Only NewPool allocates, and nothing locks.
package fifo

import (
	"fmt"
	"math"
	"math/bits"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// PoolSize is the most memory that a Pool takes. The queues share 16 MiB, of which one sender can get half, and
	// one Network two thirds.
	PoolSize = (sharedPages + extraPages + blockPages) * pageSize
	// SmallSize replaces PoolSize while the Pool is small. One port then has room for 5,000 short frames.
	SmallSize = (smallPages + extraPages + blockPages) * pageSize

	pageSize    = 8 << 10
	pages       = PoolSize / pageSize
	sharedPages = 16 << 20 / pageSize
	smallPages  = 2 << 20 / pageSize
	// A block is the pages of one word of Pool.taken.
	blockPages = 64
)

// page is the number of a page of the Pool.
type page = uint16

// A Pool lends pages to queues. Any number of threads may use it.
type Pool struct {
	memory []byte
	taken  [pages / blockPages]atomic.Uint64 // has a bit for each page
	used   atomic.Int32                      // the number of pages that queues hold or have reserved
	dirty  atomic.Bool                       // true if a page was taken since the last Release
	small  atomic.Bool

	// Only the thread whose queue has a page uses these.
	next  [pages]page   // the page in which the last packet of a page continues
	items [pages]uint16 // the number of packets and records in a page
}

// A Usage counts the pages that the queues of one port, or of one Network, hold at all workers.
type Usage struct {
	pages   atomic.Int32
	senders atomic.Int32 // only for a port
}

// NewPool reserves the addresses of a Pool. The kernel adds memory only when a queue writes there.
func NewPool() (*Pool, error) {
	memory, err := unix.Mmap(-1, 0, PoolSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("map the memory of the ports' queues: %w", err)
	}
	// Clearing a huge page would delay the first queued frame. The call fails only if the kernel has no huge pages.
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE)
	return &Pool{memory: memory}, nil
}

// Close frees the Pool. No queue may be used afterwards.
func (p *Pool) Close() error { return unix.Munmap(p.memory) }

// Empty reports whether no queue has a packet.
func (p *Pool) Empty() bool { return p.used.Load() == 0 }

// SetSmall chooses whether the Pool may take only SmallSize. Queues that already hold more accept nothing until they shrink.
func (p *Pool) SetSmall(small bool) { p.small.Store(small) }

// shared returns the number of pages that the queues share.
func (p *Pool) shared() int {
	if p.small.Load() {
		return smallPages
	}
	return sharedPages
}

// Release returns the memory to the kernel if all queues are empty, and reports whether there was any. Call it regularly,
// from one goroutine.
func (p *Pool) Release() (released bool, err error) {
	if !p.Empty() || !p.dirty.Swap(false) {
		return false, nil
	}
	for i := range p.taken {
		if !p.taken[i].CompareAndSwap(0, math.MaxUint64) {
			p.dirty.Store(true)
			continue
		}
		err := unix.Madvise(p.memory[i*blockPages*pageSize:][:blockPages*pageSize], unix.MADV_DONTNEED)
		p.taken[i].Store(0)
		if err != nil {
			return true, fmt.Errorf("release the memory of the ports' queues: %w", err)
		}
	}
	return true, nil
}

// reserve reports whether the caller may take n pages. One block always stays free for Release.
func (p *Pool) reserve(n int) bool {
	if p.used.Add(int32(n)) > pages-blockPages {
		p.used.Add(int32(-n))
		return false
	}
	return true
}

// take returns a page that the caller has reserved. It prefers low numbers, which are likely in the CPU's cache.
func (p *Pool) take() page {
	if !p.dirty.Load() {
		p.dirty.Store(true)
	}
	for i := 0; ; i = (i + 1) % len(p.taken) {
		for word := p.taken[i].Load(); word != math.MaxUint64; word = p.taken[i].Load() {
			bit := bits.TrailingZeros64(^word)
			if p.taken[i].CompareAndSwap(word, word|1<<bit) {
				return page(i*blockPages + bit)
			}
		}
	}
}

func (p *Pool) free(g page) {
	p.taken[g/blockPages].And(^(1 << (g % blockPages)))
	p.used.Add(-1)
}

func (p *Pool) bytes(g page) []byte { return p.memory[int(g)*pageSize:][:pageSize] }
