// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// FromFD returns a Socket for a bound AF_XDP socket that another process has opened. The memory, region and
// options must be those that the other process used. FromFD maps the socket's rings and continues at their
// current indices, so no queued frames are lost. If the other process still uses the socket, wait until it
// has stopped, and then call Reload before any other method.
//
// Older kernels refuse that with EBUSY; see [CanHandOver].
//
// On success the Socket owns fd. On error the caller must close fd.
func FromFD(fd int, m *Memory, r Region, o Options) (*Socket, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := m.check(r); err != nil {
		return nil, err
	}
	domain, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN)
	if err != nil {
		return nil, fmt.Errorf("adopt fd %d: %w: %w", fd, ErrNotSocket, err)
	}
	if domain != unix.AF_XDP {
		return nil, fmt.Errorf("adopt fd %d of address family %d: %w", fd, domain, ErrNotSocket)
	}
	s := newSocket(fd, r, o)
	if err := s.adopt(); err != nil {
		s.unmap()
		return nil, fmt.Errorf("adopt fd %d: %w", fd, err)
	}
	unix.CloseOnExec(fd)
	return s, nil
}

// Reload reads the positions of the socket's four rings from shared memory again. After adopting a socket
// with [FromFD], call Reload once the other process has stopped using the socket.
func (s *Socket) Reload() {
	s.fill.reload()
	s.completion.reload()
	s.rx.reload()
	s.tx.reload()
	s.countOutstanding()
}

func (s *Socket) adopt() error {
	if err := s.mapRings(); err != nil {
		return fmt.Errorf("%w: %w", ErrNotSocket, err)
	}
	if err := s.readOptions(); err != nil {
		return err
	}
	if err := CheckDevice(s.options.IfIndex); err != nil {
		return err
	}
	s.negotiated.TXBudget = s.options.TXBudget
	if s.negotiated.TXBudget == 0 {
		s.negotiated.TXBudget = KernelTXBudget
	}
	return nil
}
