// SPDX-License-Identifier: Apache-2.0

//go:build !chunk4k

package xsk

// ChunkSize is the size in bytes of a chunk, one frame buffer that either the kernel or this process owns at
// a time. A frame never crosses the end of its chunk. The build tag chunk4k doubles the size, for network
// cards that need larger buffers (docs/reference/requirements.md#zero-copy).
const ChunkSize = 2048
