// SPDX-License-Identifier: Apache-2.0

// Package netns creates network namespaces, connects them with veth pairs, and runs functions and
// commands in them. The demo, the tests and the benchmarks all build their networks with it, and the
// router loads its kernel modules in a temporary namespace. Any goroutine may call any function.
package netns

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// threadFile refers to the network namespace of the thread that opens it.
const threadFile = "/proc/thread-self/ns/net"

// Namespace is an open network namespace. The caller must close it.
type Namespace struct {
	path    string
	file    *os.File
	netlink *netlink.Handle
}

// Open opens the network namespace that a file refers to, such as /run/netns/NAME.
func Open(path string) (*Namespace, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open network namespace: %w", err)
	}
	n := &Namespace{path: path, file: file}
	err = n.Do(func() (err error) {
		n.netlink, err = netlink.NewHandle(unix.NETLINK_ROUTE)
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open netlink socket in %s: %w", path, err), file.Close())
	}
	return n, nil
}

// New creates a network namespace without a name, with loopback up. The kernel removes the
// namespace when it is closed and no process runs in it, so a crash leaves nothing to clean up.
func New() (n *Namespace, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// Unshare moves this thread into the new namespace. Calling it inside DoAt moves the thread back to its
	// original namespace afterwards.
	err = DoAt(threadFile, func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create network namespace (needs root): %w", err)
		}
		if err := loopbackUp(); err != nil {
			return err
		}
		n, err = Open(threadFile)
		return err
	})
	if err != nil {
		return nil, err
	}
	n.path = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.FD())
	return n, nil
}

// loopbackUp sets the loopback device of the calling thread's namespace up.
func loopbackUp() error {
	const index = 1 // the loopback device always has index 1 (LOOPBACK_IFINDEX in include/net/flow.h)
	if err := netlink.LinkSetUp(&netlink.Device{Index: index}); err != nil {
		return fmt.Errorf("set loopback up: %w", err)
	}
	return nil
}

// Close closes the namespace's file descriptors. A named namespace exists until [Delete] is called.
func (n *Namespace) Close() error {
	n.netlink.Close()
	return n.file.Close()
}

// Path returns a file through which other processes can enter the namespace.
func (n *Namespace) Path() string { return n.path }

// FD returns a file descriptor of the namespace, which is valid until Close.
func (n *Namespace) FD() int { return int(n.file.Fd()) }

// Netlink returns a route netlink handle in the namespace, which is valid until Close.
func (n *Namespace) Netlink() *netlink.Handle { return n.netlink }

// Do runs f on the calling goroutine with its thread in the namespace, and returns f's error.
// Sockets and processes that f creates stay in the namespace, but goroutines that f starts do not
// run there. f may end the goroutine, as testing's FailNow does.
func (n *Namespace) Do(f func() error) error { return do(n.file, f) }

// DoAt is like [Namespace.Do] for the namespace that a file refers to, such as /run/netns/NAME.
func DoAt(path string, f func() error) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open network namespace: %w", err)
	}
	defer file.Close()
	return do(file, f)
}

func do(namespace *os.File, f func() error) (err error) {
	runtime.LockOSThread()
	home, err := os.Open(threadFile)
	if err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("open own network namespace: %w", err)
	}
	defer home.Close()
	if err := enter(namespace); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter network namespace: %w", err)
	}
	defer func() {
		if back := enter(home); back != nil {
			// The thread could not return to its original network namespace, so leave it locked to this
			// goroutine. Go then ends the thread together with the goroutine, and runs no other goroutine on
			// it.
			err = errors.Join(err, fmt.Errorf("leave network namespace: %w", back))
			return
		}
		runtime.UnlockOSThread()
	}()
	return f()
}

// enter moves the calling thread into a namespace. It fails if the file was closed.
func enter(namespace *os.File) error {
	raw, err := namespace.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNET) })
	return errors.Join(closed, err)
}

// Command prepares a command that runs in the namespace. Unlike `ip netns exec`, the command keeps
// the caller's mounts: it sees the same bpffs, and /sys/class/net shows the caller's devices. The
// process ID is that of the program itself, because nsenter replaces itself with the program.
func (n *Namespace) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + n.path, "--", program}, args...)...)
}

// Output runs a command and returns its stdout and stderr together. If the command fails, the error
// contains the command line and the output.
func Output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(string(out)))
	}
	// To name a veth's peer, ip(8) opens every named namespace of the machine. It prints this line for each one
	// that another process is just creating or deleting, and still succeeds.
	return strings.ReplaceAll(string(out), "Error: Peer netns reference is invalid.\n", ""), err
}

// Sysctl sets kernel parameters in the namespace. Each setting has the form name=value. As in
// sysctl(8), dots separate the parts of the name, and a slash stands for a dot in a device name.
func (n *Namespace) Sysctl(settings ...string) error {
	return n.Do(func() error { return sysctl(settings...) })
}

func sysctl(settings ...string) error {
	toPath := strings.NewReplacer(".", "/", "/", ".")
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		if err := os.WriteFile("/proc/sys/"+toPath.Replace(name), []byte(value), 0); err != nil {
			return fmt.Errorf("sysctl %s: %w", s, err)
		}
	}
	return nil
}
