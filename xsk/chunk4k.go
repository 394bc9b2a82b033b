// SPDX-License-Identifier: Apache-2.0

//go:build chunk4k

package xsk

// ChunkSize is the size in bytes of a chunk.
const ChunkSize = 4096
