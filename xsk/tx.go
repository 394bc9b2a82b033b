// SPDX-License-Identifier: Apache-2.0

package xsk

// txRing is the ring on which the kernel gets frames to transmit.
type txRing struct {
	producer
	flags   *uint32
	entries []ringDesc
	refused uint32 // the bits of Desc.Options that this socket does not allow
}

// push writes descs to the ring and returns how many it wrote. It stops when the ring is full or a descriptor
// is invalid. The kernel would skip such a descriptor without returning its chunk, so the chunk would be lost
// (xp_aligned_validate_desc in net/xdp/xsk_queue.h).
func (r *txRing) push(descs []Desc, in Region, rejected *uint64) int {
	entries := r.entries
	next := r.next
	refused := r.refused
	n := min(len(descs), int(r.room(uint32(len(descs)))))
	if n == 0 || len(entries) == 0 {
		return 0
	}
	for i, d := range descs[:n] {
		rel := uint64(d.Addr - in.base)
		off := rel % ChunkSize
		if rel >= in.size || d.Len == 0 || off+uint64(d.Len) > ChunkSize || d.Options&refused != 0 {
			*rejected++
			n = i
			break
		}
		entries[int(next+uint32(i))&(len(entries)-1)] = ringDesc{addr: ringAddr(rel), len: d.Len, options: d.Options}
	}
	if n > 0 {
		r.publish(uint32(n))
	}
	return n
}
