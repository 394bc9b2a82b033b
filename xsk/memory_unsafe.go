// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"fmt"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// preferNode asks the kernel to allocate the pages of a new mapping on the given NUMA node (mbind(2)).
func preferNode(mapping []byte, node int) error {
	const bits = 64
	var mask [16]uint64
	if node < 0 || node >= len(mask)*bits {
		return fmt.Errorf("prefer NUMA node %d: %w", node, unix.EINVAL)
	}
	mask[node/bits] = 1 << (node % bits)
	// The system call mbind ignores the last bit of the NUMA node mask, so pass the mask's length in bits
	// plus one.
	_, _, errno := unix.Syscall6(unix.SYS_MBIND, uintptr(unsafe.Pointer(&mapping[0])), uintptr(len(mapping)),
		unix.MPOL_PREFERRED, uintptr(unsafe.Pointer(&mask)), uintptr(len(mask)*bits+1), 0)
	if errno != 0 {
		return fmt.Errorf("prefer NUMA node %d: %w", node, errno)
	}
	return nil
}

// touch makes a write access to every page of a mapping. It atomically ORs 0, so the contents stay unchanged.
func touch(mapping []byte, pageSize int) {
	for i := 0; i < len(mapping); i += pageSize {
		atomic.OrUint32((*uint32)(unsafe.Pointer(&mapping[i])), 0)
	}
}
