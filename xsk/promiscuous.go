// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"errors"
	"fmt"
	"math"
	"math/bits"

	"golang.org/x/sys/unix"
)

// These offsets make a socket filter load the frame's VLAN tag (SKF_AD_OFF in linux/filter.h). The kernel has
// always moved the outer tag out of the frame before a packet socket sees it.
const (
	filterVLANTag        = 1<<32 - 0x1000 + 44
	filterVLANTagPresent = 1<<32 - 0x1000 + 48
)

// OpenPromiscuous is [OpenPacket] for a device that leads to a switch. The device accepts frames for all MAC
// addresses for as long as the socket is open in any process, and no setting of the device changes. The socket
// gets no frames with a VLAN ID, because they belong to other networks.
func OpenPromiscuous(ifindex int) (*PacketSocket, error) {
	// The socket receives nothing until it has its filter.
	s, err := openPacket(ifindex, 0, unix.PACKET_AUXDATA, unix.PACKET_IGNORE_OUTGOING)
	if err != nil {
		return nil, err
	}
	SetBuffer(s.fd, unix.SO_RCVBUFFORCE, unix.SO_RCVBUF, packetReceiveBuffer)
	untagged := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: filterVLANTagPresent},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 0, Jt: 2},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: filterVLANTag},
		{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: 0xfff, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: math.MaxInt32}, // accept the whole frame
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	err = errors.Join(
		unix.SetsockoptSockFprog(s.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(untagged)), Filter: &untagged[0]}),
		unix.SetsockoptPacketMreq(s.fd, unix.SOL_PACKET, unix.PACKET_ADD_MEMBERSHIP, &unix.PacketMreq{Ifindex: int32(ifindex), Type: unix.PACKET_MR_PROMISC}),
		unix.Bind(s.fd, &unix.SockaddrLinklayer{Ifindex: ifindex, Protocol: bits.ReverseBytes16(unix.ETH_P_ALL)}))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up a promiscuous packet socket on interface index %d: %w", ifindex, err), s.Close())
	}
	return s, nil
}
