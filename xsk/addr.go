// SPDX-License-Identifier: Apache-2.0

package xsk

import "golang.org/x/sys/unix"

// KernelHeadroom is how many bytes the kernel leaves free at the start of a
// chunk before a received frame (XDP_PACKET_HEADROOM).
const KernelHeadroom = unix.XDP_PACKET_HEADROOM

// MaxFrame is the length of the longest frame that fits into one chunk.
const MaxFrame = ChunkSize - KernelHeadroom

// Addr is the position of a byte in a [Memory], as an offset from the start of that Memory.
type Addr uint64

// Chunk returns the address of the first byte of the chunk (frame buffer) that contains the address a. Use it
// to find the buffer of a frame that the kernel has finished sending.
func (a Addr) Chunk() Addr { return a &^ (ChunkSize - 1) }

// Desc is one frame, or one fragment of it, in a Memory.
type Desc struct {
	Addr    Addr
	Len     uint32 // the length of the frame or fragment in bytes
	Options uint32 // OptionContinues or 0
}

// OptionContinues marks a descriptor whose frame continues in the next descriptor. Receive sets it, and Transmit
// accepts it, only on a socket with Options.MultiBuffer.
const OptionContinues = unix.XDP_PKT_CONTD

// ringAddr is a frame address in the form that AF_XDP rings use: an offset from the start of the socket's
// UMEM, and not of the whole Memory.
type ringAddr uint64

// ringDesc has the layout of struct xdp_desc (linux/if_xdp.h).
type ringDesc struct {
	addr    ringAddr
	len     uint32
	options uint32
}

// Region is the part of a Memory that a socket registers. Get one from
// [Memory.Whole] or [Memory.Shard]. The zero Region is empty.
type Region struct {
	base Addr
	size uint64
}

// Base is the address of the region's first byte.
func (r Region) Base() Addr { return r.base }

// Len is the region's size in bytes.
func (r Region) Len() int { return int(r.size) }

// Chunks is the region's size in chunks.
func (r Region) Chunks() int { return int(r.size / ChunkSize) }

// Contains reports whether a lies in the region.
func (r Region) Contains(a Addr) bool { return uint64(a-r.base) < r.size }
