// SPDX-License-Identifier: Apache-2.0

//go:build !chunk4k

package xsk

// ChunkSize is the size in bytes of a chunk, the unit of ownership. A frame never crosses the end of
// its chunk. The build tag chunk4k doubles it, for cards that need that (docs/requirements.md).
const ChunkSize = 2048
