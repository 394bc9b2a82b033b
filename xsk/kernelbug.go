// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// This file keeps AF_XDP away from kernels with CVE-2025-40290 (Linux 6.16.8 to 6.17.10).
//
// They keep a list of a sent packet's chunks in skb->cb, and follow it when the packet is freed (xsk_destruct_skb in
// net/xdp/xsk.c). But that field belongs to whichever layer has the packet. The IP stack behind a veth overwrites it,
// and so do the queue below a VLAN or bond, and some drivers of cards, such as hv_netvsc and mana. The kernel
// then panics.
//
// Open and FromFD therefore refuse every device there, except for a list of cards. The agent, its trial, doctor and the
// tests all pass through them. They refuse also a socket that would only receive, because every socket has a tx ring. A
// trial cannot find the bug, because it would crash the node, and Ubuntu's version hides the patch level. So picot
// searches the kernel's BTF for the list's type. Test: scripts/test-kernels unsafe.
//
// The XDP programs prevent one more crash (xsk/xdp/load.go). The other crashes that Linux has fixed in AF_XDP, veth and
// generic XDP from 6.1 to 7.3.8 have no code in picot. Those of older kernels were not reviewed. Each of them needs one
// of these conditions:
//
//   - A shared UMEM, TX metadata, busy polling or unaligned chunks (CVE-2025-37920, CVE-2026-53250, CVE-2023-53240).
//     picot uses none of them.
//   - An invalid or repeated address in the fill ring (CVE-2026-90115, commit 94ae1259175f). This package checks each
//     address, and a chunk has one owner.
//   - An invalid TX descriptor, or too many for a frame (CVE-2026-74558, CVE-2026-74559). This package checks each
//     descriptor, and the maximum MTU bounds their number.
//   - A program that moves a frame's tail, or redirects to a device or CPU (commit 71578e43b8a6, and the fixes of
//     bpf_xdp_adjust_tail). picot's programs move only the head, and redirect only to sockets.
//   - A device-bound program in generic mode. The generic program is not bound.
//   - A veth with threaded NAPI, or with unequal or changing numbers of queues (the fixes of veth_poll). picot sets
//     none of them, and a pod's veth has one queue.
//   - A failed allocation of one page, in the middle of a long frame (commit 0f3776583d28). The kernel retries that
//     allocation, unless the whole node is out of memory and kills the agent.
//   - A kernel from before March 2024 (CVE-2024-26803, and the use after free in XDP_REDIRECT before 6.1.21). picot can
//     reach these on a veth with native XDP, so docs/reference/requirements.md requires the fixes.

// ErrKernelBug reports that the running kernel could crash if an AF_XDP socket sent a frame.
var ErrKernelBug = errors.New("AF_XDP could crash this kernel")

// safeDrivers returns the drivers of cards whose transmit path leaves that list alone, judging by their source.
func safeDrivers() []string {
	return []string{
		"bnxt_en", "ena", "gve", "i40e", "iavf", "ice", "igb", "igc", "ixgbe", "mlx5_core", "virtio_net", "vmxnet3",
	}
}

// CheckKernel returns an error that wraps [ErrKernelBug] if AF_XDP is unsafe on a veth, and on most other devices. Use
// a [PacketSocket] there. The first call takes a few milliseconds. Any goroutine may call it.
func CheckKernel() error { return runningKernel() }

var runningKernel = sync.OnceValue(func() error {
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return fmt.Errorf("%w: read its version: %w", ErrKernelBug, err)
	}
	return checkKernel(os.DirFS("/sys/kernel/btf"), unix.ByteSliceToString(name.Release[:]))
})

// checkKernel looks for the type of that list in the kernel's BTF. The fix has removed the type.
func checkKernel(btf fs.FS, release string) error {
	found, err := hasName(btf, "xsk_addr_head")
	if found {
		return fmt.Errorf("%w, which has CVE-2025-40290", ErrKernelBug)
	}
	// Distributions hide the patch level, as Ubuntu does in 6.17.0-8, so suspect the whole series.
	inSeries := func(prefix string) bool { return strings.HasPrefix(release, prefix) }
	if err != nil && slices.ContainsFunc([]string{"6.16.", "6.17.", "6.18.0-rc"}, inSeries) {
		return fmt.Errorf("%w, which may have CVE-2025-40290 (read its BTF: %w)", ErrKernelBug, err)
	}
	return nil
}

// btfBuffer is how many bytes of the kernel's BTF hasName holds at once.
const btfBuffer = 32 << 10

// hasName reports whether a name is in the kernel's BTF, where a zero byte precedes and follows each one
// (Documentation/bpf/btf.rst). Parsing the types would take megabytes.
func hasName(btf fs.FS, name string) (bool, error) {
	file, err := btf.Open("vmlinux")
	if err != nil {
		return false, err
	}
	defer file.Close()
	want := []byte("\x00" + name + "\x00")
	r := bufio.NewReaderSize(file, btfBuffer)
	if _, err := r.Peek(1); err != nil {
		return false, err // a container's runtime hides a file by making it empty
	}
	for {
		window, err := r.Peek(btfBuffer)
		switch {
		case bytes.Contains(window, want):
			return true, nil
		case errors.Is(err, io.EOF):
			return false, nil
		case err != nil:
			return false, err
		}
		// Keep the window's end, where the name may begin. Discarding buffered bytes cannot fail.
		_, _ = r.Discard(btfBuffer - len(want))
	}
}

// CheckDevice is like [CheckKernel], but accepts the cards that are safe on such a kernel. The device must be in the
// network namespace of the calling thread. [Open] and [FromFD] make this check themselves.
func CheckDevice(ifindex int) error {
	bug := CheckKernel()
	if bug == nil {
		return nil
	}
	driver, err := driverOf(ifindex)
	if err != nil {
		return fmt.Errorf("%w: read the device's driver: %w", bug, err)
	}
	if slices.Contains(safeDrivers(), driver) {
		return nil
	}
	return fmt.Errorf("driver %s: %w", driver, bug)
}

// driverOf returns the name of a device's driver, as "ethtool -i" prints it.
func driverOf(ifindex int) (string, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	var device unix.Ifreq
	device.SetUint32(uint32(ifindex))
	if err := unix.IoctlIfreq(fd, unix.SIOCGIFNAME, &device); err != nil {
		return "", err
	}
	info, err := unix.IoctlGetEthtoolDrvinfo(fd, device.Name())
	if err != nil {
		return "", err
	}
	return unix.ByteSliceToString(info.Driver[:]), nil
}
