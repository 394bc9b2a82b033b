// SPDX-License-Identifier: Apache-2.0

package netns

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// dir is the directory in which iproute2 keeps named namespaces.
const dir = "/run/netns"

// Path returns the file of a named namespace.
func Path(name string) string { return filepath.Join(dir, name) }

// Names returns the names of all named namespaces on the machine.
func Names() ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}

// Add creates a named namespace with loopback up and duplicate address detection off, so that
// addresses are usable at once. The caller must call [Delete], also after an error.
//
// The namespace does not inherit the machine's reverse path filter, which would hide the frames that a
// test looks for, and only on some distributions.
func Add(ctx context.Context, name string) error {
	if _, err := Output(exec.CommandContext(ctx, "ip", "netns", "add", name)); err != nil {
		return err
	}
	return DoAt(Path(name), func() error {
		return errors.Join(sysctl("net.ipv6.conf.all.accept_dad=0", "net.ipv6.conf.default.accept_dad=0",
			"net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.default.rp_filter=0"), loopbackUp())
	})
}

// Delete removes the name of a namespace, if the name exists. The kernel removes the namespace
// when no process uses it any more.
func Delete(ctx context.Context, name string) error {
	_, err := Output(exec.CommandContext(ctx, "ip", "netns", "delete", name))
	if _, gone := os.Stat(Path(name)); errors.Is(gone, os.ErrNotExist) {
		return nil
	}
	return err
}

// killAfter is how long Destroy waits after SIGTERM before it sends SIGKILL.
const killAfter = 3 * time.Second

// Destroy terminates all other processes in the named namespaces, and then deletes the namespaces.
func Destroy(ctx context.Context, names ...string) error {
	errs := []error{endProcesses(ctx, names)}
	for _, name := range names {
		errs = append(errs, Delete(ctx, name))
	}
	return errors.Join(errs...)
}

func endProcesses(ctx context.Context, names []string) error {
	signal := unix.SIGTERM
	started := time.Now()
	for {
		pids := Processes(names...)
		if len(pids) == 0 {
			return nil
		}
		if time.Since(started) > killAfter {
			signal = unix.SIGKILL
		}
		for _, pid := range pids {
			// An error in sending the signal is ignored, because the process may have exited already.
			_ = unix.Kill(pid, signal)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("terminate processes %v in network namespaces %v: %w", pids, names, ctx.Err())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Processes returns the IDs of the processes in the named namespaces, except the caller's own.
func Processes(names ...string) []int {
	var st unix.Stat_t
	inodes := map[[2]uint64]bool{}
	for _, name := range names {
		if unix.Stat(Path(name), &st) == nil {
			inodes[[2]uint64{st.Dev, st.Ino}] = true
		}
	}
	entries, _ := os.ReadDir("/proc")
	var pids []int
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		// Stat fails for a zombie process, which no longer has a namespace.
		if unix.Stat(filepath.Join("/proc", e.Name(), "ns/net"), &st) == nil && inodes[[2]uint64{st.Dev, st.Ino}] {
			pids = append(pids, pid)
		}
	}
	return pids
}
