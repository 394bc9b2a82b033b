// SPDX-License-Identifier: Apache-2.0

package device

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/podveth"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// This file finds out whether a port can deliver whole packets over AF_XDP (xdp.Generic).

// WholeSupport describes whether a device can deliver whole packets over AF_XDP.
type WholeSupport struct {
	// Obstacle is the reason why it cannot, or empty.
	Obstacle string
	// Running is true if the device has generic XDP already, so that an earlier agent has tried the kernel.
	Running bool
}

// WholeSupport implements Kernel.
func (Netlink) WholeSupport(ifindex int) (WholeSupport, error) {
	l, err := find(ifindex)
	if err != nil {
		return WholeSupport{}, err
	}
	a := l.Attrs()
	switch {
	case l.Type() != "veth":
		return WholeSupport{Obstacle: "the device is not a veth"}, nil
	case a.NumRxQueues > 1:
		return WholeSupport{Obstacle: "the veth was created with several queues, and generic XDP would use only one: see docs/guides/operations.md#devices"}, nil
	}
	prepared, err := podveth.IsPrepared(a.Name)
	if !prepared {
		return WholeSupport{Obstacle: "the veth lacks the offload settings of picot's CNI plugin, which docs/guides/operations.md#devices lists"}, err
	}
	return WholeSupport{Running: a.Xdp != nil && a.Xdp.AttachMode == nl.XDP_ATTACHED_SKB}, nil
}

// KernelObstacle returns the reason why no device can deliver whole packets, given the result of [Kernel.TryWhole].
func KernelObstacle(trial error) string {
	if trial == nil {
		return ""
	}
	return "the test of this kernel failed: " + trial.Error()
}

// TryWhole implements Kernel. The XDP program reads a struct whose place the kernel does not promise, so only real
// packets can show that it works.
func (Netlink) TryWhole(programs *xdp.Cache) error {
	if !xsk.HasMultiBuffer() {
		return errors.New("its AF_XDP has no packets of several buffers: use Linux 6.9 or later")
	}
	ns, err := netns.New()
	if err != nil {
		return err
	}
	defer ns.Close()
	// IPv6 does not run below an MTU of 1280, so the pair sends no frames of its own.
	const mtu = 1200
	if err := netns.Veth(netns.End{In: ns, Name: "node", MTU: mtu}, netns.End{In: ns, Name: "pod", MTU: mtu}); err != nil {
		return err
	}
	node, nodeErr := ns.Index("node")
	pod, podErr := ns.Index("pod")
	if err := errors.Join(nodeErr, podErr); err != nil {
		return err
	}
	return ns.Do(func() error { return tryVeth(programs, node, pod) })
}

// trialChunks is enough for all packets of a trial.
const trialChunks = 64

// trial holds the sockets at the two ends of a private veth pair.
type trial struct {
	mem      *xsk.Memory
	sender   *xsk.PacketSocket
	receiver *xsk.Socket
}

func tryVeth(programs *xdp.Cache, node, pod int) (err error) {
	var t trial
	t.mem, err = xsk.NewMemory(xsk.MemoryOptions{ChunksPerShard: trialChunks})
	if err != nil {
		return err
	}
	defer t.mem.Close()
	t.receiver, err = xsk.Open(t.mem, t.mem.Whole(), xsk.Options{
		IfIndex: node, Fill: trialChunks, RX: trialChunks, TX: trialChunks, Completion: trialChunks, MultiBuffer: true,
	})
	if err != nil {
		return err
	}
	defer t.receiver.Close()
	for i := range trialChunks {
		t.receiver.Fill([]xsk.Addr{xsk.Addr(i * xsk.ChunkSize)})
	}
	t.sender, err = xsk.OpenPacketDirect(pod)
	if err != nil {
		return err
	}
	defer t.sender.Close()
	return programs.TryGeneric(node, t.receiver.FD(), func() error {
		if err := t.send(packet.ProtoTCP, 60000, 1111); err != nil {
			return err
		}
		return t.send(packet.ProtoUDP, 900, 333)
	})
}

// send sends one packet, and checks that it arrives unchanged and with its segment size.
func (t *trial) send(protocol byte, length, segmentSize int) error {
	header, frame := trialPacket(protocol, length, segmentSize)
	if _, err := unix.Writev(t.sender.FD(), [][]byte{header[:], frame}); err != nil {
		return fmt.Errorf("send a test packet: %w", err)
	}
	got, ok := bytes.CutSuffix(t.receive(), frame)
	if !ok || len(got) != offload.PrefixLen {
		return errors.New("a test packet did not arrive whole")
	}
	prefix := offload.Prefix(got)
	described := prefix.Header()
	if prefix.SegmentSize() != segmentSize || new(offload.Packet).Accept(&described, frame) != offload.Segments {
		return errors.New("the XDP program misread the segments of a test packet")
	}
	return nil
}

// receive returns the bytes of the next packet, or none after five seconds.
func (t *trial) receive() (b []byte) {
	for range 50 {
		// Ignore an error, because a signal only shortens one wait.
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(t.receiver.FD()), Events: unix.POLLIN}}, 100); n > 0 {
			break
		}
	}
	descs := make([]xsk.Desc, trialChunks)
	for _, d := range descs[:t.receiver.Receive(descs)] {
		b = append(b, t.mem.Frame(d.Addr, int(d.Len))...)
	}
	return b
}

// trialPacket returns a TCP or UDP packet over IPv4 with its virtio header. Its addresses and ports are 0.
func trialPacket(protocol byte, length, segmentSize int) (h offload.Header, frame []byte) {
	const l3, l4 = packet.EthernetLen, packet.EthernetLen + packet.IPv4MinLen
	frame = make([]byte, length)
	binary.BigEndian.PutUint16(frame[l3-2:], packet.EtherTypeIPv4)
	frame[l3] = 0x45 // the version and the header's length
	binary.BigEndian.PutUint16(frame[l3+2:], uint16(length-l3))
	frame[l3+9] = protocol
	if protocol == packet.ProtoUDP {
		binary.BigEndian.PutUint16(frame[l4+4:], uint16(length-l4))
		h.SetUDP(l4, segmentSize)
	} else {
		frame[l4+12] = 0x50 // the header's length
		h.SetTCP(true, l4, l4+20, segmentSize)
	}
	return h, frame
}
