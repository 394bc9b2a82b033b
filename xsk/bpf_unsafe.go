// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// BPFObjectID returns the kernel's ID of the BPF program or map with the descriptor fd. It takes one system call,
// whereas the BPF library also reads a file in /proc and all instructions of a program.
func BPFObjectID(fd int) (uint32, error) {
	// Both struct bpf_prog_info and struct bpf_map_info begin with these fields (linux/bpf.h).
	var info struct{ _, id uint32 }
	attr := struct {
		fd, size uint32
		info     unsafe.Pointer
	}{uint32(fd), uint32(unsafe.Sizeof(info)), unsafe.Pointer(&info)}
	_, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_OBJ_GET_INFO_BY_FD, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
	if errno != 0 {
		return 0, fmt.Errorf("read the ID of a BPF object: %w", errno)
	}
	return info.id, nil
}
