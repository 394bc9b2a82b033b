// SPDX-License-Identifier: Apache-2.0

package xsk

import "sync/atomic"

// Each ring has a producer index and a consumer index. They wrap at 2^32; a ring's size is a power of two, so
// masking works across the wrap. This process caches the kernel's index and reloads it only when the cached
// value is too small for a call. It stores its own index once per batch.
//
// Go's atomics are sequentially consistent. That provides the store-release and load-acquire that the kernel
// requires, and the full barrier between storing the producer index and reading the wake-up flag.
//
// The rings are shared memory, and after an upgrade they contain values that another process wrote. So this package
// ignores and counts an impossible index, an address outside the memory, and excess completions. BenchmarkCall includes
// the cost of these checks. Tests: TestHostileIndices, FuzzHostileKernel, TestNoChunkIsLost.

// producer holds the indices of a ring that this process writes: the fill ring or the TX ring.
type producer struct {
	next uint32 // this process's private copy of the producer index
	cons uint32 // the last valid consumer index that the kernel stored
	size uint32
	own  *uint32 // the shared producer index, written by this process
	peer *uint32 // the shared consumer index, written by the kernel
	bad  uint64  // how often the kernel stored a consumer index that is out of range
}

// reload discards the cached ring indices and reads both from shared memory. If the kernel's consumer index
// is out of range, the ring counts as full until the kernel stores a valid one.
func (p *producer) reload() {
	p.next = atomic.LoadUint32(p.own)
	p.cons = p.next - p.size
	p.refresh()
}

// room returns the number of free entries. It reads the kernel's index only if the cached number is less than
// want.
func (p *producer) room(want uint32) uint32 {
	if n := p.size - (p.next - p.cons); n >= want {
		return n
	}
	return p.refresh()
}

func (p *producer) refresh() uint32 {
	c := atomic.LoadUint32(p.peer)
	// Accept the kernel's consumer index only if it lies between its previous value and the ring's producer
	// index.
	if c-p.cons <= p.next-p.cons {
		p.cons = c
	} else {
		p.bad++
	}
	return p.size - (p.next - p.cons)
}

// publish advances the ring's producer index by n, so that the kernel sees the entries that were just
// written.
func (p *producer) publish(n uint32) {
	p.next += n
	atomic.StoreUint32(p.own, p.next)
}

// consumer holds the indices of a ring that this process reads: the RX ring or the completion ring.
type consumer struct {
	next uint32 // this process's private copy of the consumer index
	prod uint32 // this process's copy of the kernel's producer index, as last read and found valid
	size uint32
	own  *uint32 // the shared consumer index, written by this process
	peer *uint32 // the shared producer index, written by the kernel
	bad  uint64  // how often the kernel stored a producer index that is out of range
}

// reload discards the cached indices and reads both from the shared ring.
func (c *consumer) reload() {
	c.next = atomic.LoadUint32(c.own)
	c.prod = c.next
	c.refresh()
}

// ready returns the number of entries that can be read. It reads the kernel's index only if the cached number
// is less than want.
func (c *consumer) ready(want uint32) uint32 {
	if n := c.prod - c.next; n >= want {
		return n
	}
	return c.refresh()
}

func (c *consumer) refresh() uint32 {
	p := atomic.LoadUint32(c.peer)
	// Accept the kernel's producer index only if it has not moved backward, and is at most one ring size
	// ahead of the consumer index.
	if n := p - c.next; n <= c.size && n >= c.prod-c.next {
		c.prod = p
	} else {
		c.bad++
	}
	return c.prod - c.next
}

// release advances the ring's consumer index by n, so that the kernel can reuse the entries that were just
// read.
func (c *consumer) release(n uint32) {
	c.next += n
	atomic.StoreUint32(c.own, c.next)
}
