// SPDX-License-Identifier: Apache-2.0

package device

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// ErrNoQueue reports that a device does not use the requested receive queue.
var ErrNoQueue = errors.New("the device does not use this queue")

// FixedKernel is the remedy for [xsk.ErrKernelBug].
const FixedKernel = "update the kernel to one with the fix, such as Linux 6.17.11 or 6.18"

// KernelWithXDP is the remedy for [xdp.ErrUnsupported].
const KernelWithXDP = "boot Linux 6.9 or later, with CONFIG_XDP_SOCKETS=y"

// CheckXDP implements Kernel.
func (Netlink) CheckXDP() error { return cmp.Or(xdp.CheckKernel(), xsk.CheckKernel()) }

// CanHandOver implements Kernel.
func (Netlink) CanHandOver() bool { return xsk.CanHandOver() }

// EngineSockets implements Sockets on the real data path.
type EngineSockets struct{ *fastpath.Engine }

// OpenPort implements Sockets.
func (s EngineSockets) OpenPort(port, queue, ifindex int, at fastpath.Place) (int, error) {
	xs, err := s.openQueue(queue, ifindex, at)
	if err != nil {
		return -1, err
	}
	fd := xs.FD()
	if err := s.AddPort(port, queue, at, xs); err != nil {
		return -1, errors.Join(err, xs.Close())
	}
	return fd, nil
}

func (s EngineSockets) openQueue(queue, ifindex int, at fastpath.Place) (*xsk.Socket, error) {
	mem := s.Memory()
	return open(mem, mem.Shard(at.Shard), xsk.Options{
		IfIndex: ifindex, Queue: queue, Fill: 2048, RX: 2048, TX: 512, Completion: 512,
	})
}

// OpenWholePort implements Sockets.
func (s EngineSockets) OpenWholePort(port, ifindex int, at fastpath.Place) (int, error) {
	xs, err := s.openQueue(0, ifindex, at)
	if err != nil {
		return -1, err
	}
	fd := xs.FD()
	socket, err := xsk.OpenPacketDirect(ifindex)
	if err != nil {
		return -1, errors.Join(err, xs.Close())
	}
	if err := s.AddWholePort(port, at, xs, socket); err != nil {
		return -1, errors.Join(err, xs.Close(), socket.Close())
	}
	return fd, nil
}

// OpenPacketPort implements Sockets.
func (s EngineSockets) OpenPacketPort(port, ifindex int, at fastpath.Place) error {
	return s.addPacketPort(xsk.OpenPacket, port, ifindex, at)
}

// OpenExternalPort implements Sockets.
func (s EngineSockets) OpenExternalPort(port, ifindex, relay int, at fastpath.Place) error {
	open := xsk.OpenPromiscuous
	if relay != 0 {
		open = func(ifindex int) (*xsk.PacketSocket, error) { return xsk.OpenShared(ifindex, relay) }
	}
	return s.addPacketPort(open, port, ifindex, at)
}

// OpenFanout implements Sockets.
func (s EngineSockets) OpenFanout(port, ifindex int, fanout *xdp.Fanout) error {
	return s.AddFanout(port, func(first *xsk.PacketSocket, n int) ([]*xsk.PacketSocket, error) {
		program, err := fanout.ProgramFor(port, ifindex)
		if err != nil {
			return nil, err
		}
		return first.Fanout(ifindex, n, program)
	})
}

func (s EngineSockets) addPacketPort(open func(ifindex int) (*xsk.PacketSocket, error), port, ifindex int, at fastpath.Place) error {
	socket, err := open(ifindex)
	if err != nil {
		return err
	}
	if err := s.AddPacketPort(port, at, socket); err != nil {
		return errors.Join(err, socket.Close())
	}
	return nil
}

// OpenUplink implements Sockets.
func (s EngineSockets) OpenUplink(uplink, queue, ifindex int, zeroCopy bool) (int, error) {
	l, err := find(ifindex)
	if err != nil {
		return -1, err
	}
	s.ExpectQueues(uplink, l.Attrs().NumRxQueues)
	xs, err := openUplink(s.Memory(), s.UplinkRegion(uplink, queue), zeroCopy, xsk.Options{
		IfIndex: ifindex, Queue: queue, Fill: 2048, RX: 2048, TX: 1024, Completion: 2048,
	})
	if err != nil {
		return -1, err
	}
	fd := xs.FD()
	if err := s.AddUplink(uplink, queue, xs); err != nil {
		return -1, errors.Join(err, xs.Close())
	}
	return fd, nil
}

// UplinkZeroCopy implements Sockets.
func (s EngineSockets) UplinkZeroCopy(uplink int) bool { return s.UplinkBinding(uplink).ZeroCopy }

// openUplink opens an AF_XDP socket on an uplink. In zero-copy mode the node's own packets also arrive in picot's chunks,
// so the node would lose its network whenever the agent supplies no chunks.
func openUplink(mem *xsk.Memory, region xsk.Region, zeroCopy bool, o xsk.Options) (*xsk.Socket, error) {
	if !zeroCopy {
		o.MultiBuffer = xsk.HasMultiBuffer()
		return bind(mem, region, o)
	}
	if fitsSingleChunks(o.IfIndex) {
		single := o
		single.ZeroCopy = xsk.ZeroCopyRequire
		if xs, err := bind(mem, region, single); err == nil {
			return xs, nil
		}
	}
	return open(mem, region, o)
}

// fitsSingleChunks reports whether a device's driver has no zero-copy mode for frames of several chunks, and its MTU is so
// small that it needs none.
func fitsSingleChunks(ifindex int) bool {
	l, err := find(ifindex)
	if err != nil || l.Attrs().MTU > fastpath.ChunkMTU {
		return false
	}
	x, _ := netdev.ReadXDP(ifindex) // a kernel that reports nothing has no frames of several chunks
	return x.ZeroCopyChunks <= 1
}

// open opens an AF_XDP socket. If the kernel supports multi-buffer frames, open enables them, and also uses
// zero-copy if the driver supports it.
func open(mem *xsk.Memory, region xsk.Region, o xsk.Options) (*xsk.Socket, error) {
	if xsk.HasMultiBuffer() {
		o.MultiBuffer = true
		o.ZeroCopy = xsk.ZeroCopyPrefer
	}
	return bind(mem, region, o)
}

// bind opens an AF_XDP socket, after adding the options that all of picot's sockets share.
func bind(mem *xsk.Memory, region xsk.Region, o xsk.Options) (*xsk.Socket, error) {
	o.TXBudget = 256
	o.NeedWakeup = true
	xs, err := xsk.Open(mem, region, o)
	if o.Queue > 0 && errors.Is(err, unix.EINVAL) {
		return nil, fmt.Errorf("%w: %w", ErrNoQueue, err)
	}
	return xs, err
}

// ClosePort implements Sockets.
func (s EngineSockets) ClosePort(port int) error {
	err := stopPort(s.PortBinding(port))
	return errors.Join(err, ignoreUnknown(s.RemovePort(port)))
}

// CloseUplink implements Sockets.
//
// An uplink stays up, even in zero-copy mode. If an upgrade gives it up, the new agent frees the pages of its shards,
// and the card keeps only the former pages. Huge pages are never freed, which leaves a limit
// (docs/reference/requirements.md#zero-copy).
func (s EngineSockets) CloseUplink(uplink int) error {
	err := stopRedirecting(s.UplinkBinding(uplink))
	return errors.Join(err, ignoreUnknown(s.RemoveUplink(uplink)))
}

// stopRedirecting keeps the kernel from copying frames into the chunks of sockets, even if another process has them open.
//
// A socket receives until the last process has closed it. In an upgrade the old agent may be slow to exit, and a new
// one may hang after it got the sockets. The kernel would then write one tenant's frames over those of another, once
// the chunks are reused. No device goes down for this. Tests: TestPortThatIsNotInheritedFillsNoChunk,
// TestClosedSocketFillsNoChunkWhileAnotherProcessHasItOpen.
func stopRedirecting(b fastpath.Binding) error {
	if b.IfIndex == 0 {
		return nil
	}
	return xdp.RemoveSockets(b.IfIndex, b.Queues)
}

// stopPort is stopRedirecting for a workload port. A card in zero-copy mode fills chunks before the XDP program runs, so
// stopPort also sets such a card down, unless the node uses it.
func stopPort(b fastpath.Binding) error {
	err := stopRedirecting(b)
	if !b.ZeroCopy {
		return err
	}
	return errors.Join(err, stopZeroCopy(b.IfIndex))
}

func stopZeroCopy(ifindex int) error {
	l, err := find(ifindex)
	if errors.Is(err, xdp.ErrNoDevice) {
		return nil
	}
	if err != nil {
		return err
	}
	all, err := Links()
	if err != nil {
		return err
	}
	if used := CheckStack(linkmon.FromNetlink(l), slices.Values(all)) != nil; used {
		return nil
	}
	return Netlink{}.setDownUnlessUsed(l)
}

func ignoreUnknown(err error) error {
	if errors.Is(err, fastpath.ErrUnknown) {
		return nil
	}
	return err
}
