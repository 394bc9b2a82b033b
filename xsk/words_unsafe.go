// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"sync/atomic"
	"unsafe"
)

// Words returns a mapping from mmap(2) as atomic words, which are valid for as long as the mapping is.
func Words(mapping []byte) []atomic.Uint64 {
	return unsafe.Slice((*atomic.Uint64)(unsafe.Pointer(unsafe.SliceData(mapping))), len(mapping)/8)
}
