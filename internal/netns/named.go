// SPDX-License-Identifier: Apache-2.0

package netns

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Dir is where iproute2 keeps named namespaces.
const Dir = "/run/netns"

// Path returns the file of a named namespace.
func Path(name string) string { return filepath.Join(Dir, name) }

// Add creates a named namespace with loopback up and duplicate address detection off, so that
// addresses are usable at once. The caller must call [Delete], also after an error.
func Add(ctx context.Context, name string) error {
	if err := ip(ctx, "netns", "add", name); err != nil {
		return err
	}
	return DoAt(Path(name), func() error {
		return errors.Join(
			os.WriteFile("/proc/sys/net/ipv6/conf/all/accept_dad", []byte("0"), 0),
			os.WriteFile("/proc/sys/net/ipv6/conf/default/accept_dad", []byte("0"), 0),
			ip(ctx, "link", "set", "lo", "up"))
	})
}

// Delete removes the name of a namespace, if it exists. The namespace ends with its last user.
func Delete(ctx context.Context, name string) error {
	err := ip(ctx, "netns", "delete", name)
	if _, gone := os.Stat(Path(name)); errors.Is(gone, os.ErrNotExist) {
		return nil
	}
	return err
}

// Command prepares a command that runs in a named namespace. Unlike with `ip netns exec`, the mount
// namespace stays the caller's: bpffs and files are the same, and /sys/class/net shows the caller's
// devices. nsenter execs, so the process ID is the command's own.
func Command(ctx context.Context, name, program string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + Path(name), "--", program}, args...)...)
}

func ip(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, "ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
