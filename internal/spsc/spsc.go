// SPDX-License-Identifier: Apache-2.0

package spsc

import (
	"math/bits"
	"sync/atomic"
)

// padding is the gap in bytes between the producer's and the consumer's fields: two cache lines, because x86
// CPUs prefetch cache lines in pairs.
const padding = 128

// Ring is a queue of at most [Ring.Cap] elements. Use a fixed-size T without
// pointers: a popped slot keeps its old value until it is overwritten.
type Ring[T any] struct {
	slots []T
	mask  uint32

	_ [padding]byte
	// Only the producer thread writes tail, nextTail and seenHead.
	tail     atomic.Uint32 // the write position that the producer has published to the consumer
	nextTail uint32        // the producer's private write position, which includes elements not yet published
	seenHead uint32        // the consumer's read position, as the producer last loaded it

	_ [padding]byte
	// Only the consumer thread writes head, nextHead and seenTail.
	head     atomic.Uint32 // the consumer's read position in the ring, published for the producer
	nextHead uint32        // the consumer's private copy of its read position, which saves an atomic load
	seenTail uint32        // the producer's write position, as the consumer last loaded it

	_ [padding]byte
}

// New returns an empty ring. It rounds the capacity, which must be below 2^31, up to a power of two.
func New[T any](capacity int) *Ring[T] {
	size := 1 << bits.Len(uint(max(capacity, 1)-1))
	return &Ring[T]{slots: make([]T, size), mask: uint32(size - 1)}
}

// Cap returns the number of elements that the ring holds when it is full.
func (r *Ring[T]) Cap() int { return len(r.slots) }

// Push adds one element and reports whether there was room. Only the producer may call it.
func (r *Ring[T]) Push(v T) bool {
	t := r.nextTail
	if t-r.seenHead > r.mask {
		r.seenHead = r.head.Load()
		if t-r.seenHead > r.mask {
			return false
		}
	}
	s := r.slots
	s[t&uint32(len(s)-1)] = v
	r.nextTail = t + 1
	r.tail.Store(t + 1)
	return true
}

// Stage adds all elements, or none if they do not fit. The consumer sees them only after the next Publish or
// Push, so that many elements share one atomic store. Only the producer may call it.
func (r *Ring[T]) Stage(vs ...T) bool {
	if r.room(len(vs)) < len(vs) {
		return false
	}
	for _, v := range vs {
		r.slots[r.nextTail&r.mask] = v
		r.nextTail++
	}
	return true
}

// Publish makes the elements that [Ring.Stage] added visible to the consumer. Only the producer may call it.
func (r *Ring[T]) Publish() { r.tail.Store(r.nextTail) }

// Free returns the number of free slots in the ring, which the consumer may increase at any time. Only the
// producer may call it.
func (r *Ring[T]) Free() int { return r.room(len(r.slots)) }

// Fits reports whether the ring has n free slots. It is cheaper than Free. Only the producer may call it.
func (r *Ring[T]) Fits(n int) bool { return r.room(n) >= n }

// room returns a lower bound of the number of free slots. It reloads the consumer's index only if the cached
// index leaves fewer than want slots.
func (r *Ring[T]) room(want int) int {
	room := len(r.slots) - int(r.nextTail-r.seenHead)
	if room < want {
		r.seenHead = r.head.Load()
		room = len(r.slots) - int(r.nextTail-r.seenHead)
	}
	return room
}

// Pop removes and returns the oldest element, or returns false if the ring is empty. Only the consumer may
// call it.
func (r *Ring[T]) Pop() (v T, ok bool) {
	h := r.nextHead
	if h == r.seenTail {
		r.seenTail = r.tail.Load()
		if h == r.seenTail {
			return v, false
		}
	}
	s := r.slots
	v = s[h&uint32(len(s)-1)]
	r.nextHead = h + 1
	r.head.Store(h + 1)
	return v, true
}

// PopBatch moves up to len(out) of the oldest elements to out and returns their number. Only the consumer may
// call it.
func (r *Ring[T]) PopBatch(out []T) int {
	n := min(len(out), r.ready(len(out)))
	if n == 0 {
		return 0
	}
	at := int(r.nextHead & r.mask)
	first := copy(out[:n], r.slots[at:])
	copy(out[first:n], r.slots)
	r.nextHead += uint32(n)
	r.head.Store(r.nextHead)
	return n
}

// Len returns the number of waiting elements, which the producer may increase at any time. Only the consumer
// may call it.
func (r *Ring[T]) Len() int { return r.ready(len(r.slots)) }

// ready returns a lower bound of the number of waiting elements. It reloads the producer's index only if the
// cached index shows fewer than want elements.
func (r *Ring[T]) ready(want int) int {
	n := int(r.seenTail - r.nextHead)
	if n < want {
		r.seenTail = r.tail.Load()
		n = int(r.seenTail - r.nextHead)
	}
	return n
}
