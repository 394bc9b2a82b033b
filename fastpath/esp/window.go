// SPDX-License-Identifier: Apache-2.0

package esp

import "math"

const (
	windowWords = 16
	// windowSize is the number of packets by which a packet may fall behind in its stream. A stream keeps its
	// order, except when its sender moves to another CPU or the underlay changes the path.
	windowSize = (windowWords - 1) * 64
)

// window records the sequence numbers that a stream has delivered, in a ring of bits (RFC 6479).
type window struct {
	top  uint32 // the highest of these numbers
	seen [windowWords]uint64
}

// admits reports whether n is neither a replay nor too old to tell.
func (w *window) admits(n uint32) bool {
	return n > w.top || (w.top-n < windowSize && w.seen[n/64%windowWords]&(1<<(n%64)) == 0)
}

// record marks n as delivered. Call it only for an authentic packet that the window admits.
func (w *window) record(n uint32) {
	if n > w.top {
		for i := range min(n/64-w.top/64, windowWords) {
			w.seen[(w.top/64+1+i)%windowWords] = 0
		}
		w.top = n
	}
	w.seen[n/64%windowWords] |= 1 << (n % 64)
}

// close makes the window admit nothing.
func (w *window) close() {
	w.top = math.MaxUint32
	for i := range w.seen {
		w.seen[i] = math.MaxUint64
	}
}
