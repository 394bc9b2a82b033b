// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// GSO sends what AF_XDP cannot: a TCP packet that stands for many segments. It is an AF_PACKET socket
// that receives nothing and, like AF_XDP, bypasses the qdisc. One goroutine calls Send.
type GSO struct {
	fd      int
	to      unix.RawSockaddrLinklayer
	vectors []unix.Iovec
}

// OpenGSO opens one for the devices in the network namespace of the calling thread.
func OpenGSO() (*GSO, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a packet socket: %w", err)
	}
	if err := errors.Join(setInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1), setInt(fd, unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, 1)); err != nil {
		return nil, errors.Join(fmt.Errorf("set up a packet socket: %w", err), unix.Close(fd))
	}
	// Packets in a pod's own queues count, so the default would let one slow pod stop this for all.
	_ = setInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 32<<20)
	const most = 1024 // UIO_MAXIOV
	return &GSO{fd: fd, vectors: make([]unix.Iovec, 0, most)}, nil
}

// Reaches reports whether Send can keep the order of s's frames, on a device with one queue: s is in
// copy mode, and of the same network namespace. Any goroutine.
func (g *GSO) Reaches(s *Socket) bool {
	ours, err := unix.GetsockoptUint64(g.fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	theirs, _ := unix.GetsockoptUint64(s.fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	return err == nil && ours == theirs && !s.negotiated.ZeroCopy
}

// Send copies a packet to the device of s without blocking, after the frames in s's TX ring. No piece is
// empty, and the first has a virtio_net_hdr and the Ethernet header.
//
// It returns false if the packet was not sent: a queue is full, or the device is gone or has no TSO.
func (g *GSO) Send(s *Socket, pieces [][]byte) bool {
	// The kick shows that s's device still exists: another one may have got its index.
	if s.TXQueued() > 0 || s.Kick() != KickOK {
		return false
	}
	g.vectors = g.vectors[:0]
	for _, p := range pieces {
		v := unix.Iovec{Base: &p[0]}
		v.SetLen(len(p))
		g.vectors = append(g.vectors, v)
	}
	const etherType = 10 + 12
	g.to = unix.RawSockaddrLinklayer{Family: unix.AF_PACKET, Ifindex: int32(s.options.IfIndex), Protocol: binary.NativeEndian.Uint16(pieces[0][etherType:])}
	m := unix.Msghdr{Name: (*byte)(unsafe.Pointer(&g.to)), Namelen: unix.SizeofSockaddrLinklayer, Iov: &g.vectors[0]}
	m.SetIovlen(len(pieces))
	_, _, errno := unix.RawSyscall(unix.SYS_SENDMSG, uintptr(g.fd), uintptr(unsafe.Pointer(&m)), unix.MSG_DONTWAIT)
	return errno == 0
}

// Close closes the socket.
func (g *GSO) Close() error { return unix.Close(g.fd) }
