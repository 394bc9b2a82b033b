// SPDX-License-Identifier: Apache-2.0

package srv6

// Batch tells the receiver that a frame is a segment of a longer TCP or UDP packet, which a workload has handed over at
// once. It is one byte of the outer source address, and only the UDP transport sets it: with native SRv6, routers would
// hash that address, and send the last segment on another path.
type Batch byte

// These are the flags of a Batch.
const (
	Batched      Batch = 0x01 // the frame is such a segment, and the sender's node has computed its checksums
	MoreSegments Batch = 0x02 // it is not the last segment of its packet
)

// batchAt is the offset of the Batch in the outer IPv6 header. It follows the source's locator.
const batchAt = 16

// MarkSegment marks the outer IPv6 header of segment i of a packet with n segments.
func MarkSegment(outer []byte, i, n int) {
	flags := Batched
	if i < n-1 {
		flags |= MoreSegments
	}
	outer[batchAt] = byte(flags)
}

// TakeBatch returns the Batch of an outer IPv6 header, and clears it there.
func TakeBatch(outer []byte) Batch {
	flags := Batch(outer[batchAt])
	outer[batchAt] = 0
	return flags
}
