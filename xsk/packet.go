// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"errors"
	"fmt"
	"math/bits"

	"golang.org/x/sys/unix"
)

// VirtioHeaderLen is the length of the struct virtio_net_hdr that precedes every packet on a [PacketSocket].
const VirtioHeaderLen = 10

// These are the sizes of a PacketSocket's buffers in bytes. The kernel doubles them, and uses the memory only
// while packets wait.
const (
	// The receive buffer holds the TCP windows of several streams, so that they lose nothing while the worker
	// waits for a CPU.
	packetReceiveBuffer = 8 << 20
	// A sent packet occupies the send buffer until the workload's network stack or tap has accepted it.
	packetSendBuffer = 2 << 20
)

// PacketSocket is an AF_PACKET socket on one device (packet(7)). Unlike AF_XDP it carries the kernel's offload
// state, so it can receive and send a TCP or UDP packet of 64 KiB that stands for many frames. Read it with a
// [PacketReader], and write it with a [PacketWriter]. Any number of goroutines may do so at once.
type PacketSocket struct {
	fd       int
	untagged bool // true if the socket gets no frames with a VLAN ID
	// relay names the device on which a socket from OpenShared sends. Its Ifindex is 0 for other sockets.
	relay unix.RawSockaddrLinklayer
}

// OpenPacket opens a socket that receives from all queues of a device, and sends through the device's queueing
// discipline. The device must be in the network namespace of the calling thread. The socket gets a copy of
// each frame, so something else must keep the frame from the node's network stack.
func OpenPacket(ifindex int) (*PacketSocket, error) { return openReceiving(ifindex) }

// OpenPacketDirect is like [OpenPacket], but sends past the queueing discipline, as AF_XDP does. The kernel refuses a
// packet of many segments on it if the device has no segmentation offload.
func OpenPacketDirect(ifindex int) (*PacketSocket, error) {
	return openReceiving(ifindex, unix.PACKET_QDISC_BYPASS)
}

func openReceiving(ifindex int, options ...int) (*PacketSocket, error) {
	s, err := openPacket(ifindex, unix.ETH_P_ALL, append(options, unix.PACKET_AUXDATA, unix.PACKET_IGNORE_OUTGOING)...)
	if err == nil {
		SetBuffer(s.fd, unix.SO_RCVBUFFORCE, unix.SO_RCVBUF, packetReceiveBuffer)
	}
	return s, err
}

// PacketFromFD takes ownership of a descriptor that [OpenPacket] opened in another process. The socket keeps its
// filter and its fanout group, so do not call [PacketSocket.Fanout] if it came from [OpenPromiscuous].
func PacketFromFD(fd int) *PacketSocket { return &PacketSocket{fd: fd} }

// ErrNoGSO reports that a packet socket cannot send through the device of an AF_XDP socket.
var ErrNoGSO = errors.New("the device of the AF_XDP socket is gone, or in another network namespace")

// OpenGSO opens a socket that only sends, through the device of s. Like AF_XDP it bypasses the queueing
// discipline, but the kernel does not keep the order between the two sockets. The kernel refuses a packet of
// many segments on it if the device has no segmentation offload.
func (s *Socket) OpenGSO() (*PacketSocket, error) {
	p, err := openPacket(s.options.IfIndex, 0, unix.PACKET_QDISC_BYPASS)
	if err != nil {
		return nil, err
	}
	ours, err := unix.GetsockoptUint64(p.fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	theirs, _ := unix.GetsockoptUint64(s.fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	// Kick fails if the device of s is gone, in which case the index may belong to another device by now.
	if err != nil || ours != theirs || s.Kick() == KickGone {
		return nil, errors.Join(ErrNoGSO, p.Close())
	}
	return p, nil
}

// SendByFlow makes a socket from OpenGSO send through the queueing discipline, where a packet's flow chooses the transmit
// queue. Past it the sender's CPU does (packet_pick_tx_queue in net/packet/af_packet.c), which can reorder a flow. With
// XPS the CPU chooses the queue in both cases.
func (s *PacketSocket) SendByFlow() error {
	return setInt(s.fd, unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, 0)
}

// openPacket opens a socket with the virtio header and the given options. It receives frames of the given
// EtherType, or none if that is 0.
func openPacket(ifindex int, etherType uint16, options ...int) (*PacketSocket, error) {
	// Name the EtherType only when binding. Otherwise the socket would receive from all devices until then.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open a packet socket: %w", err)
	}
	err = setInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1)
	for _, o := range options {
		err = errors.Join(err, setInt(fd, unix.SOL_PACKET, o, 1))
	}
	SetBuffer(fd, unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, packetSendBuffer)
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: ifindex, Protocol: bits.ReverseBytes16(etherType)})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up a packet socket on interface index %d: %w", ifindex, err), unix.Close(fd))
	}
	return &PacketSocket{fd: fd}, nil
}

// SetBuffer sets the size of a socket's buffer with the option "force", such as SO_RCVBUFFORCE. In a user namespace
// that is not permitted, so it then uses the option "limited", for which the node's sysctl limits the size.
func SetBuffer(fd, force, limited, size int) {
	if setInt(fd, unix.SOL_SOCKET, force, size) != nil {
		_ = setInt(fd, unix.SOL_SOCKET, limited, size)
	}
}

// FD returns the socket's file descriptor, which the socket still owns.
func (s *PacketSocket) FD() int { return s.fd }

// Stats returns in RXRingFull the number of packets that the kernel dropped because the receive buffer was
// full. A packet of many segments counts once.
func (s *PacketSocket) Stats() (Stats, error) {
	drops, err := SocketDrops(s.fd)
	if err != nil {
		return Stats{}, fmt.Errorf("read the statistics of a packet socket: %w", err)
	}
	return Stats{RXRingFull: drops}, nil
}

// Close closes the socket. That takes some milliseconds, unless another process has it too.
func (s *PacketSocket) Close() error { return unix.Close(s.fd) }
