// SPDX-License-Identifier: Apache-2.0

package testkit

import (
	"testing"

	"golang.org/x/sys/unix"
)

// ReservePort returns a TCP port of 127.0.0.1 on which a server with SO_REUSEADDR can listen. A socket stays bound to it
// until the test ends, so that the kernel assigns the port to no other program.
func ReservePort(t testing.TB) int {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	Must(t, err)
	unix.CloseOnExec(fd)
	t.Cleanup(func() { Must(t, unix.Close(fd)) })
	Must(t, unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	bound, err := unix.Getsockname(fd)
	Must(t, err)
	return bound.(*unix.SockaddrInet4).Port
}
