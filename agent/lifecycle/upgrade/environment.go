// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control"
)

// environment identifies an agent's machine, network namespace and pin directory. A takeover requires the
// same environment: an agent in another one would stop a healthy agent and then find none of its devices. A
// zero field could not be read, and matches any value.
type environment struct {
	Netns uint64 // the inode number that identifies the agent's network namespace (namespaces(7))
	// Cookie is an ID of the agent's network namespace that the kernel never reuses (SO_NETNS_COOKIE, Linux
	// 5.14).
	Cookie uint64
	PinDev uint64 // this field and the next identify the pin directory by its device number and inode
	PinIno uint64
	Boot   string // the kernel's boot ID, from /proc/sys/kernel/random/boot_id
}

// environmentOf returns the environment of the calling process.
func environmentOf(c *Config) (h environment) {
	var st unix.Stat_t
	if unix.Stat("/proc/thread-self/ns/net", &st) == nil {
		h.Netns = st.Ino
	}
	if fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err == nil {
		h.Cookie, _ = unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
		_ = unix.Close(fd)
	}
	if unix.Stat(c.PinDir(), &st) == nil {
		h.PinDev = st.Dev
		h.PinIno = st.Ino
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	h.Boot = strings.TrimSpace(string(boot))
	return h
}

// differs describes the first difference between two environments, with both values and the remedy. It
// returns "" if all known fields match.
func (h environment) differs(older environment) string {
	differ := func(a, b uint64) bool { return a != 0 && b != 0 && a != b }
	switch {
	case h.Boot != "" && older.Boot != "" && h.Boot != older.Boot:
		return fmt.Sprintf("boot ID: the new agent's is %s, the running agent's is %s: do not share the run directory with another machine", h.Boot, older.Boot)
	case differ(h.Netns, older.Netns), differ(h.Cookie, older.Cookie):
		return fmt.Sprintf("network namespace: the new agent's is net:[%d], cookie %d, the running agent's is net:[%d], cookie %d: start the new agent in the running agent's network namespace (in a pod: hostNetwork: true)",
			h.Netns, h.Cookie, older.Netns, older.Cookie)
	case differ(h.PinDev, older.PinDev), differ(h.PinIno, older.PinIno):
		return fmt.Sprintf("pin directory: the new agent's is inode %d on device %s, the running agent's is inode %d on device %s: give the new agent the running agent's --bpffs (in a pod: the same hostPath volume)",
			h.PinIno, deviceNumber(h.PinDev), older.PinIno, deviceNumber(older.PinDev))
	}
	return ""
}

func deviceNumber(dev uint64) string { return fmt.Sprintf("%d:%d", unix.Major(dev), unix.Minor(dev)) }

// netnsLockOf converts a file descriptor from the old agent into a listener. The descriptor is an abstract unix
// socket. While that socket is open, no other agent can start in this network namespace.
func netnsLockOf(fd int) (*net.UnixListener, error) {
	f := os.NewFile(uintptr(fd), "netns lock")
	defer f.Close() // the listener stays open, because net.FileListener duplicates the descriptor
	l, err := net.FileListener(f)
	if err != nil {
		return nil, fmt.Errorf("lock the network namespace: %w", err)
	}
	u, is := l.(*net.UnixListener)
	if !is {
		_ = l.Close()
		return nil, fmt.Errorf("lock the network namespace: %T: %w", l, syscall.EINVAL)
	}
	return u, nil
}

func lockNetns() (*net.UnixListener, error) {
	lock, err := control.LockNetns(exitTimeout)
	if errors.Is(err, control.ErrAgentRunning) {
		err = fmt.Errorf("%w: %w", ErrRuns, err)
	}
	return lock, err
}

// netnsLockFD returns the descriptor of the abstract unix socket that excludes other agents from this network
// namespace, or -1 if there is none. During a takeover the new agent gets a duplicate of the descriptor.
func (a *Owner) netnsLockFD() int {
	fd := -1
	if a.netnsLock == nil {
		return fd
	}
	if raw, err := a.netnsLock.SyscallConn(); err == nil {
		_ = raw.Control(func(f uintptr) { fd = int(f) })
	}
	return fd
}
