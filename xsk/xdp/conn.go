// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/xsk"
)

const (
	// receiveChunks is the number of chunks of each queue's shard that receive. The rest of the first shard sends.
	receiveChunks = 2048
	// frameChunks is the maximum number of chunks of one frame (MAX_SKB_FRAGS + 1, see net/xdp/xsk.c).
	frameChunks = 18
	// frameOverhead is the length of the Ethernet header with two VLAN tags, which the MTU does not include.
	frameOverhead = packet.EthernetLen + 2*4
	// bindTimeout is long enough for a busy kernel to free the queues of a process that has just ended.
	bindTimeout = 5 * time.Second
)

// Conn receives and sends the Ethernet frames of one network device. It has an AF_XDP socket in copy mode for
// each receive queue, and handles one frame per call. For batches, zero-copy or a thread for each queue, use
// [Attach] and [xsk.Socket] instead.
//
// One goroutine at a time may call Receive. Any goroutine may call the other methods, also during a Receive.
type Conn struct {
	name string
	mtu  int
	veth bool
	// ready is an epoll instance that is readable if a socket has frames. Go's network poller waits for it.
	ready    *os.File
	readyRaw syscall.RawConn
	// sending holds a value during a Send. The kick of a second one could take the result of the first one's frame.
	sending chan struct{}

	mu      sync.Mutex // guards all fields below
	closed  bool
	program *Program
	memory  *xsk.Memory
	sockets []*xsk.Socket // one for each receive queue; the first also sends

	frame        []byte // the frame that Receive has returned last
	nextQueue    int
	nextCheck    time.Time
	droppedEarly uint64 // the frames that the program dropped before Open had opened all sockets

	free []xsk.Addr // the chunks that Send may use
}

// Open takes over the network device with the given name, such as a veth or a NIC. It requires root, and a driver
// that supports native XDP. [Conn.Receive] then gets every frame that the device receives, and the kernel's
// network stack gets none. So do not open the device that you are logged in through.
//
// Open attaches an XDP program, but pins nothing and needs no bpffs. The kernel removes the program when the Conn is
// closed or the process ends, even by SIGKILL. Open changes no setting of the device. A NIC therefore still filters
// by destination MAC unless you make it promiscuous. Before Linux 6.8, and with some drivers, frames lose their VLAN
// tag unless you turn VLAN offload off (see [Program.ReadsTags]).
//
// Errors wrap [ErrNoDevice], [os.ErrPermission], [ErrNotNative], [ErrUnsupported], an error of [xsk.Open], or an errno.
// If the device already has an XDP program, Open leaves it alone and returns an [ErrForeignProgram].
func Open(name string) (*Conn, error) {
	c := &Conn{name: name, sending: make(chan struct{}, 1)}
	err := c.open()
	if err == nil {
		return c, nil
	}
	if errors.Is(err, os.ErrPermission) {
		// The original text blames the limit on locked memory, or without CAP_PERFMON the XDP program.
		err = fmt.Errorf("%w: run the program as root, or in a privileged container", unix.EPERM)
	}
	return nil, errors.Join(fmt.Errorf("open device %q: %w", name, err), c.Close())
}

func (c *Conn) open() error {
	found, err := netdev.LinkByName(c.name)
	// The kernel answers ERANGE or EINVAL if no device can have the name.
	if errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ERANGE) || errors.Is(err, unix.EINVAL) {
		return fmt.Errorf(`%w: use a name that "ip link" lists`, ErrNoDevice)
	}
	if err != nil {
		return err
	}
	attrs := found.Attrs()
	c.name = attrs.Name
	c.mtu = attrs.MTU
	c.veth = found.Type() == "veth"
	if attrs.Flags&net.FlagUp == 0 {
		return c.downError()
	}
	if err := errors.Join(CheckKernel(), xsk.CheckDevice(attrs.Index)); err != nil {
		return err
	}
	c.program, err = attachUnpinned(attrs.Index, attrs.NumRxQueues)
	if err != nil {
		return err
	}
	// Some drivers, such as virtio_net, enable more queues for an XDP program. So the sockets come second.
	if err := c.openSockets(attrs.Index); err != nil {
		return err
	}
	if err := c.watchSockets(); err != nil {
		return err
	}
	// After this wait the program has counted every frame that arrived before the last socket.
	if err := xsk.AwaitDelivery(); err != nil {
		return err
	}
	counters, err := c.program.Counters()
	c.droppedEarly = counters.DroppedEmpty
	return err
}

func (c *Conn) downError() error {
	return fmt.Errorf("%w: run ip link set dev %s up", unix.ENETDOWN, usertext.Shell(c.name))
}

// attachUnpinned attaches the workload program to a device. Only the descriptors of the result keep it attached.
func attachUnpinned(ifindex, queues int) (*Program, error) {
	dev, err := queryDevice(ifindex)
	if err != nil {
		return nil, err
	}
	if len(dev.programs) > 0 {
		return nil, occupiedError(dev)
	}
	o := &AttachOptions{IfIndex: ifindex, Queues: queues, Name: dev.name}
	objs, l, err := attachLink(o, dev)
	if err == nil {
		return newProgram(o, "", objs, l, false), nil
	}
	err = explainAttach(o, dev, err)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP):
		return nil, fmt.Errorf("%w: use a veth, or a NIC whose driver supports XDP at this MTU", err)
	case errors.Is(err, ErrNotNative):
		return nil, fmt.Errorf("%w: %s", err, NativeRemedy(dev.name))
	}
	return nil, err
}

// openSockets opens a socket for each receive queue, and makes the program redirect to it.
func (c *Conn) openSockets(ifindex int) error {
	o := xsk.Options{
		IfIndex: ifindex, MultiBuffer: xsk.HasMultiBuffer(), BindTimeout: bindTimeout,
		// The kernel publishes a frame before it frees that frame's entry in the fill ring, so this ring needs spare entries.
		RX: receiveChunks, Fill: 2 * receiveChunks,
	}
	maxMTU := xsk.MaxFrame - frameOverhead
	if o.MultiBuffer {
		maxMTU = frameChunks*xsk.MaxFrame - frameOverhead
	}
	if c.mtu > maxMTU {
		return fmt.Errorf("MTU %d is too large for AF_XDP on this kernel: run ip link set dev %s mtu %d", c.mtu, usertext.Shell(c.name), maxMTU)
	}
	queues, _, err := netdev.Queues(c.name)
	if err != nil {
		return err
	}
	c.memory, err = xsk.NewMemory(xsk.MemoryOptions{Shards: queues})
	if err != nil {
		return err
	}
	for queue := range queues {
		o.Queue = queue
		shard := c.memory.Shard(queue)
		socket, err := xsk.Open(c.memory, shard, o)
		if err != nil {
			return err
		}
		c.sockets = append(c.sockets, socket)
		socket.Fill(chunksOf(shard)[:receiveChunks])
		if err := c.program.SetSocket(queue, socket.FD()); err != nil {
			return err
		}
	}
	c.free = chunksOf(c.memory.Shard(0))[receiveChunks:]
	return nil
}

func chunksOf(r xsk.Region) []xsk.Addr {
	chunks := make([]xsk.Addr, r.Chunks())
	for i := range chunks {
		chunks[i] = r.Base() + xsk.Addr(i*xsk.ChunkSize)
	}
	return chunks
}

// watchSockets creates c.ready.
func (c *Conn) watchSockets() error {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return fmt.Errorf("create an epoll instance: %w", err)
	}
	// Go's network poller accepts only a non-blocking descriptor.
	err = unix.SetNonblock(fd, true)
	c.ready = os.NewFile(uintptr(fd), "epoll")
	for _, socket := range c.sockets {
		err = errors.Join(err, unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, socket.FD(), &unix.EpollEvent{Events: unix.EPOLLIN}))
	}
	// Setting a deadline fails if the poller has not accepted it.
	if err := errors.Join(err, c.ready.SetReadDeadline(time.Time{})); err != nil {
		return fmt.Errorf("watch the sockets with epoll: %w", err)
	}
	c.readyRaw, err = c.ready.SyscallConn()
	return err
}

// Dropped returns the number of frames that have arrived since Open, but that Receive will never return. The usual
// cause is a caller that is too slow: at most 2,048 frames can wait in each queue, and fewer if they are jumbo frames.
func (c *Conn) Dropped() (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, fmt.Errorf("count the drops of %s: %w", c.name, os.ErrClosed)
	}
	counters, err := c.program.Counters()
	if err != nil {
		return 0, err
	}
	dropped := counters.Errors + counters.DroppedEmpty - c.droppedEarly
	for _, socket := range c.sockets {
		stats, err := socket.Stats()
		if err != nil {
			return 0, err
		}
		// In copy mode RXDropped includes RXFillEmpty.
		dropped += stats.RXDropped + stats.RXRingFull
	}
	return dropped, nil
}

// Close removes the XDP program, so that the kernel's network stack gets the device's frames again. Calls that are
// waiting, and all later ones, return an [os.ErrClosed].
func (c *Conn) Close() error {
	err := c.release()
	if c.ready != nil && !errors.Is(err, os.ErrClosed) {
		// This waits until Receive has stopped waiting, for which Receive may need the lock.
		err = errors.Join(err, c.ready.Close())
	}
	if err != nil {
		return fmt.Errorf("close device %s: %w", c.name, err)
	}
	return nil
}

// release closes the program, the sockets and the memory, as far as they are open.
func (c *Conn) release() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return os.ErrClosed
	}
	c.closed = true
	if c.program != nil {
		err = errors.Join(detach(c.program.link), c.program.Close())
	}
	for _, socket := range c.sockets {
		err = errors.Join(err, socket.Close())
	}
	if c.memory != nil {
		err = errors.Join(err, c.memory.Close())
	}
	return err
}
