// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
)

// run runs a command to its end. The error holds what it reported.
func run(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}

// inNetns is [netns.Command] for a command that ends with the lab.
func (l *Lab) inNetns(ctx context.Context, ns, name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(l.life, cancel)
	cmd := netns.Command(ctx, ns, name, args...)
	// A descendant that holds the pipes must not hold up Wait.
	cmd.WaitDelay = time.Second
	return cmd
}

func (l *Lab) addNetns(name string) error {
	l.spaces = append(l.spaces, name)
	return netns.Add(l.life, name)
}

// ip runs `ip` commands in a namespace, one a line.
func (l *Lab) ip(ns string, lines ...string) error {
	cmd := exec.CommandContext(l.life, "ip", "-n", ns, "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	if _, err := run(cmd); err != nil {
		return fmt.Errorf("%w (%s)", err, strings.Join(lines, "; "))
	}
	return nil
}

func (l *Lab) sysctl(ns string, settings ...string) error {
	_, err := run(l.inNetns(l.life, ns, "sysctl", append([]string{"-qw"}, settings...)...))
	return err
}

// removeNetns ends what runs in the namespaces, then deletes them.
func removeNetns(ctx context.Context, names []string) error {
	var errs []error
	inodes := map[uint64]bool{}
	for _, name := range names {
		var st unix.Stat_t
		if err := unix.Stat(netns.Path(name), &st); err == nil {
			inodes[st.Ino] = true
		}
	}
	errs = append(errs, endProcesses(ctx, inodes))
	for _, name := range names {
		errs = append(errs, netns.Delete(ctx, name))
	}
	return errors.Join(errs...)
}

// endProcesses ends every process whose network namespace is one of a lab's own:
// no one is there but what was started for it. SIGTERM first.
func endProcesses(ctx context.Context, inodes map[uint64]bool) error {
	if len(inodes) == 0 {
		return nil
	}
	signal := unix.SIGTERM
	started := time.Now()
	for {
		pids := processesIn(inodes)
		if len(pids) == 0 {
			return nil
		}
		if time.Since(started) > 3*time.Second {
			signal = unix.SIGKILL
		}
		for _, pid := range pids {
			_ = unix.Kill(pid, signal) // it may be gone by now
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("processes %v in the lab's namespaces do not end: %w", pids, ctx.Err())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func processesIn(inodes map[uint64]bool) []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		// A zombie has no namespace any more: stat fails.
		var st unix.Stat_t
		if unix.Stat(filepath.Join("/proc", e.Name(), "ns/net"), &st) == nil && inodes[st.Ino] {
			pids = append(pids, pid)
		}
	}
	return pids
}
