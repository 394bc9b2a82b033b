// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"io"

	"picot.dev/picot/internal/together"
)

// This file closes sockets, and keeps the copies of Config.HoldSockets in step with them.

// descriptors returns the descriptors of the AF_XDP socket and the packet socket of k, as far as it has them.
func (k *sock) descriptors() (fds []int) {
	if k.is(anyXDP) && k.xs.FD() >= 0 {
		fds = append(fds, k.xs.FD())
	}
	if k.packet != nil {
		fds = append(fds, k.packet.FD())
	}
	return fds
}

// holdCopies announces new sockets. Any goroutine may call it.
func (e *Engine) holdCopies(fds ...int) {
	if e.config.HoldSockets != nil {
		e.config.HoldSockets(fds)
	}
}

// closeSlots closes this process's descriptors of the sockets together, after their copies. No worker may use them.
func (e *Engine) closeSlots(slots []*slot) error {
	var fds []int
	var sockets []io.Closer
	for _, s := range slots {
		fds = append(fds, s.sock.descriptors()...)
		if s.sock.is(anyXDP) {
			sockets = append(sockets, s.sock.xs)
		}
		if s.sock.packet != nil {
			sockets = append(sockets, s.sock.packet)
		}
	}
	if e.config.ReleaseSockets != nil {
		e.config.ReleaseSockets(fds)
	}
	return together.Close(sockets, io.Closer.Close)
}
