// SPDX-License-Identifier: Apache-2.0

package packet

// These functions are for a packet that is the concatenation of several pieces of memory.

// Gather fills b with the first bytes of the pieces, and returns how many it has copied.
func Gather(b []byte, pieces [][]byte) (n int) {
	for _, piece := range pieces {
		if n == len(b) {
			break
		}
		n += copy(b[n:], piece)
	}
	return n
}

// AppendFrom appends the parts of the pieces that follow the first "skip" bytes. No part is empty.
func AppendFrom(parts, pieces [][]byte, skip int) [][]byte {
	for _, piece := range pieces {
		if skip < len(piece) {
			parts = append(parts, piece[skip:])
		}
		skip = max(skip-len(piece), 0)
	}
	return parts
}
