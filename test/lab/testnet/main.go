// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Main runs the tests, and then fails the run if they left behind an open file descriptor, a network
// namespace or a bpffs mount:
//
//	func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }
//
// Main never forces a garbage collection, because a finalizer could hide a forgotten Close.
func Main(m *testing.M) int {
	before := settledFDs()
	code := m.Run()
	if left := Leftovers(before, time.Minute); len(left) > 0 {
		for _, l := range left {
			fmt.Fprintln(os.Stderr, "left behind:", l)
		}
		return max(code, 1)
	}
	return code
}

// FDs maps the number of each open file descriptor to its target in /proc/self/fd.
type FDs map[string]string

// OpenFDs returns the file descriptors that the process has open.
func OpenFDs() FDs {
	const dir = "/proc/self/fd"
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	fds := FDs{}
	for _, e := range entries {
		// Readlink fails for the descriptor that ReadDir itself used, which is closed by now.
		if target, err := os.Readlink(filepath.Join(dir, e.Name())); err == nil {
			fds[e.Name()] = target
		}
	}
	return fds
}

// Leftovers lists the file descriptors, network namespaces and mounts that this process's tests have leaked.
// It ignores the descriptors in the argument "before". It first waits up to the given time for the resources
// to be released.
func Leftovers(before FDs, within time.Duration) []string {
	deadline := time.Now().Add(within)
	for {
		var left []string
		for fd, target := range OpenFDs() {
			if before[fd] != target && !splicePipe(fd, target) {
				left = append(left, fmt.Sprintf("descriptor %s: %s", fd, target))
			}
		}
		namespaces, mounts := ownedBy(func(pid int) bool { return pid == os.Getpid() })
		for _, name := range namespaces {
			left = append(left, "netns "+name)
		}
		for _, dir := range mounts {
			left = append(left, "mount "+dir)
		}
		if len(left) == 0 || time.Now().After(deadline) {
			slices.Sort(left)
			return left
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// splicePipe reports whether a file descriptor is a pipe that the Go runtime owns. io.Copy between two
// sockets takes such a pipe from a pool that only a garbage collection empties
// (internal/poll/splice_linux.go). These pipes are recognised by their size of 1 MiB.
func splicePipe(fd, target string) bool {
	n, err := strconv.Atoi(fd)
	if err != nil || !strings.HasPrefix(target, "pipe:") {
		return false
	}
	size, err := unix.FcntlInt(uintptr(n), unix.F_GETPIPE_SZ, 0)
	return err == nil && size == 1<<20
}

// settledFDs returns the open file descriptors after making the Go runtime open its network poller, whose
// descriptors would otherwise look like a leak.
func settledFDs() FDs {
	if r, w, err := os.Pipe(); err == nil {
		r.Close()
		w.Close()
	}
	return OpenFDs()
}
