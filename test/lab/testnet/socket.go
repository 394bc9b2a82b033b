// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
)

// Release closes a TCP listener or a UDP socket, and returns when its port is free. Use it if the test binds the port
// again, or expects the port to refuse packets.
//
// Close alone is not enough: each process that a parallel test starts holds a copy of all descriptors between fork and
// exec, and the socket lives until the last copy is closed.
func Release(t testing.TB, socket io.Closer) {
	t.Helper()
	raw, err := socket.(syscall.Conn).SyscallConn()
	testkit.Must(t, err)
	var (
		domain, kind, namespace int
		address                 unix.Sockaddr
		errs                    [4]error
	)
	testkit.Must(t, raw.Control(func(fd uintptr) {
		domain, errs[0] = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DOMAIN)
		kind, errs[1] = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TYPE)
		address, errs[2] = unix.Getsockname(int(fd))
		namespace, errs[3] = unix.IoctlRetInt(int(fd), unix.SIOCGSKNS)
	}))
	testkit.Must(t, errs[:]...)
	defer unix.Close(namespace)
	testkit.Must(t, socket.Close())
	testkit.Eventually(t, "the port of a closed socket is free", func() error {
		return netns.DoAt(fmt.Sprint("/proc/self/fd/", namespace), func() error { return tryBind(domain, kind, address) })
	})
}

// tryBind binds a socket for a moment. No process starts meanwhile, because it would inherit that socket.
func tryBind(domain, kind int, address unix.Sockaddr) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := unix.Socket(domain, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if kind == unix.SOCK_STREAM {
		// The connections that the listener has accepted may keep the port.
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	}
	return errors.Join(err, unix.Bind(fd, address))
}
