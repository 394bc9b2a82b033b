// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"errors"
	"sync"

	"golang.org/x/sys/unix"
)

// CanHandOver reports whether the kernel lets another process continue an AF_XDP socket with [FromFD]. Before Linux 6.4,
// the rings of a bound socket cannot be mapped (xsk_mmap in net/xdp/xsk.c). It returns true if it cannot try that, as
// in a process that may not open AF_XDP sockets. The first call takes some milliseconds. Any goroutine may call it.
func CanHandOver() bool { return canHandOver() }

var canHandOver = sync.OnceValue(func() bool { return !refusesSecondMapping() })

// refusesSecondMapping binds a socket, and maps its rings again.
//
// It uses the loopback device, because every network namespace has one, and the process may lack the right to create a
// device or a namespace. The socket gets none of the device's frames, because no XDP program redirects to it.
func refusesSecondMapping() bool {
	const (
		loopback = 1 // LOOPBACK_IFINDEX in include/net/flow.h
		chunks   = 64
	)
	m, err := NewMemory(MemoryOptions{ChunksPerShard: chunks})
	if err != nil {
		return false
	}
	defer m.Close()
	first, err := Open(m, m.Whole(), Options{IfIndex: loopback, Fill: chunks, Completion: chunks, RX: chunks, TX: chunks})
	if err != nil {
		return false
	}
	defer first.Close()
	second := newSocket(first.fd, first.region, first.options)
	defer second.unmap()
	return errors.Is(second.mapRings(), unix.EBUSY)
}
