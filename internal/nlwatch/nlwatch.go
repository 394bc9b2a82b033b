// SPDX-License-Identifier: Apache-2.0

// Package nlwatch tells the owner of some state in the kernel when to compare that state again. It reads
// netlink notifications without parsing them, so those about the state of other programs cost little.
//
// Only one goroutine may use a [Socket].
package nlwatch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

// NewPace returns the limit for the checks that notifications cause. It keeps picot and a program that undoes
// each repair from keeping each other busy.
func NewPace() *rate.Limiter { return rate.NewLimiter(rate.Every(500*time.Millisecond), 20) }

// Socket is a subscription to notifications. The caller must call Run or Signal, which close it.
type Socket struct{ file *os.File }

// Subscribe joins multicast groups from 1 to 32 of a netlink protocol, in the calling thread's network namespace.
func Subscribe(protocol int, groups ...int) (*Socket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket: %w", err)
	}
	address := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
	for _, g := range groups {
		address.Groups |= 1 << (g - 1)
	}
	if err := unix.Bind(fd, address); err != nil {
		return nil, errors.Join(fmt.Errorf("subscribe to netlink notifications: %w", err), unix.Close(fd))
	}
	return &Socket{os.NewFile(uintptr(fd), "netlink")}, nil
}

// Run calls handle for each datagram, which is valid only during that call. It passes nil if the kernel has
// dropped notifications. Run returns nil when ctx ends, and an error if the socket fails.
func (s *Socket) Run(ctx context.Context, handle func(datagram []byte)) error {
	defer s.file.Close()
	stop := context.AfterFunc(ctx, func() { _ = s.file.Close() }) // interrupts Read
	defer stop()
	buffer := make([]byte, 8192) // the kernel merges notifications up to this size (NLMSG_GOODSIZE)
	raw, err := s.file.SyscallConn()
	if err != nil {
		return fmt.Errorf("read netlink notifications: %w", err)
	}
	var n int
	var failed error
	read := func(fd uintptr) bool {
		n, failed = unix.Read(int(fd), buffer)
		return !errors.Is(failed, unix.EAGAIN)
	}
	// After an overflow the kernel drops all notifications until the socket is empty. So the loss is reported
	// only then; an earlier check could miss a change.
	for {
		switch err := raw.Read(read); {
		case ctx.Err() != nil:
			return nil
		case err == nil && errors.Is(failed, unix.ENOBUFS):
			for failed = nil; failed == nil && err == nil; {
				err = raw.Control(func(fd uintptr) { read(fd) })
			}
			handle(nil)
		case err != nil || failed != nil:
			return fmt.Errorf("read netlink notifications: %w", errors.Join(err, failed))
		default:
			handle(buffer[:n])
		}
	}
}

// Signal is like Run, but sends on changed: at the start, after a loss, and after datagrams for which concerns
// returns true. It sends at the pace of [NewPace], and merges the signals that must wait.
func (s *Socket) Signal(ctx context.Context, concerns func(datagram []byte) bool, changed chan<- struct{}) error {
	ctx, cancel := context.WithCancel(ctx)
	pending, ended := make(chan struct{}, 1), make(chan error, 1)
	pending <- struct{}{}
	go func() {
		defer cancel()
		ended <- s.Run(ctx, func(datagram []byte) {
			if len(pending) == 0 && (datagram == nil || concerns(datagram)) {
				pending <- struct{}{}
			}
		})
	}()
	for pace := NewPace(); pace.Wait(ctx) == nil; {
		select {
		case <-pending:
			select {
			case changed <- struct{}{}:
			case <-ctx.Done():
			}
		case <-ctx.Done():
		}
	}
	return <-ended
}
