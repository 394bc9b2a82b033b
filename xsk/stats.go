// SPDX-License-Identifier: Apache-2.0

package xsk

import "fmt"

// Stats holds the kernel's counters of a socket (XDP_STATISTICS), since it was created.
type Stats struct {
	RXDropped uint64 // the number of frames dropped because they were too long or no buffer was free
	RXInvalid uint64 // the number of invalid entries that the kernel found in the fill ring
	// TXInvalid counts the invalid descriptors that the kernel found in the TX ring. The kernel returns their
	// chunks on the completion ring only if the fault was a frame with too many fragments.
	TXInvalid   uint64
	RXRingFull  uint64 // the number of frames dropped because the RX ring was full
	RXFillEmpty uint64 // the number of frames dropped because the fill ring was empty
}

// Stats reads the socket's counters from the kernel. Any goroutine may call it until Close.
func (s *Socket) Stats() (Stats, error) {
	st, err := s.kernel.stats()
	if err != nil {
		return st, fmt.Errorf("read AF_XDP statistics of ifindex %d queue %d: %w", s.options.IfIndex, s.options.Queue, err)
	}
	return st, nil
}

func (s *Socket) readOptions() error {
	zc, err := zeroCopyMode(s.fd)
	if err != nil {
		return fmt.Errorf("read AF_XDP options: %w", err)
	}
	s.negotiated.ZeroCopy = zc
	return nil
}
