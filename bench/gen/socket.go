// SPDX-License-Identifier: Apache-2.0

package gen

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/packet"
)

// Socket is a frame source that uses an AF_PACKET socket, with one system call per frame.
type Socket struct {
	fd int
	writer
}

// writer produces successive frames from the template in user space, in the same way as gen_source in
// bpf/gen.c.
type writer struct {
	options  Options
	frame    []byte
	replaced uint64
	flow     uint32
	sequence uint64
}

func newWriter(o Options) writer {
	w := writer{options: o, frame: append([]byte{}, o.Frame...)}
	w.replaced = w.replacedSum()
	return w
}

var _ Source = (*Socket)(nil)

// NewSocket creates a Socket that sends through the device with the given index. The device's peer need not
// receive in NAPI. NewSocket ignores Options.Batch.
func NewSocket(ifindex int, o Options) (*Socket, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	// An AF_PACKET socket with protocol 0 can send frames, but receives none.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("make a packet socket: %w", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: ifindex}); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("bind a packet socket to interface index %d: %w", ifindex, err)
	}
	return &Socket{fd: fd, writer: newWriter(o)}, nil
}

// Run implements [Source].
func (s *Socket) Run(ctx context.Context, l Load) (Result, error) {
	return pace(ctx, l, 256, func(n int) (int, error) {
		for i := range n {
			s.next()
			err := unix.Send(s.fd, s.frame, 0)
			if errors.Is(err, unix.ENOBUFS) { // ENOBUFS means that the device dropped the frame, which still counts as sent.
				err = nil
			}
			if err != nil {
				return i, fmt.Errorf("send: %w", err)
			}
		}
		return n, nil
	})
}

// next updates the fields and the stamp in s.frame for the next frame.
func (s *writer) next() {
	for _, f := range s.options.Fields {
		binary.BigEndian.PutUint16(s.frame[f.Offset:], f.Base+uint16(s.flow))
	}
	if at := s.options.Stamp; at != 0 {
		stamp := s.frame[at : at+StampLen]
		binary.BigEndian.PutUint16(stamp, stampMagic)
		binary.BigEndian.PutUint16(stamp[2:], 0)
		binary.BigEndian.PutUint32(stamp[4:], s.flow)
		binary.BigEndian.PutUint64(stamp[8:], s.sequence)
		balance := packet.Fold(packet.Add(s.replaced, uint64(^packet.Fold(s.replacedSum()))))
		binary.BigEndian.PutUint16(stamp[2:], balance)
	}
	s.flow++
	if s.flow >= uint32(s.options.Flows) {
		s.flow = 0
		s.sequence++
	}
}

// replacedSum sums the 16-bit words of the current frame that will be overwritten for the next frame. It
// includes only words that the packet's checksum covers.
func (s *writer) replacedSum() (sum uint64) {
	if at := s.options.Stamp; at != 0 {
		sum = packet.Sum(s.frame[at : at+StampLen])
	}
	for _, f := range s.options.Fields {
		if f.Summed {
			sum = packet.Add(sum, uint64(binary.BigEndian.Uint16(s.frame[f.Offset:])))
		}
	}
	return sum
}

// Close closes the socket.
func (s *Socket) Close() error { return unix.Close(s.fd) }
