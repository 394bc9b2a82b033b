// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// limitRetransmissions makes the kernel end a connection whose data is not acknowledged within answerWithin. HTTP/1.1
// has no ping, and TCP sends no keepalive while it retransmits.
func limitRetransmissions(_, _ string, c syscall.RawConn) error {
	var set error
	err := c.Control(func(fd uintptr) {
		set = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(answerWithin.Milliseconds()))
	})
	return errors.Join(err, set)
}
