// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file has the kinds of sockets, and the steps by which a worker begins and ends serving one.

// A kind names the role of a sock, and never changes. Each kind is one bit, so that one test covers a set of them.
type kind uint16

const (
	xdpPort      kind = 1 << iota // a queue of an AF_XDP port that delivers single frames
	xdpGSOPort                    // an AF_XDP port that delivers whole packets, with its packet socket; the default for pods
	xdpUplink                     // a queue of a native uplink
	packetPort                    // the first socket of an af_packet port
	packetFanout                  // a further socket of an af_packet port; it only receives
	toXDPPort                     // sends on the packet socket of another worker's AF_XDP port
	toPacketPort                  // sends on the first socket of another worker's af_packet port
	udpUplink                     // sends on the UDP transport, and owns the frames of the worker's lanes
	udpLane                       // a lane of the UDP transport; it only receives

	anyXDPPort  = xdpPort | xdpGSOPort
	anyXDP      = anyXDPPort | xdpUplink // these have rings, so sock.xs is set
	anyUplink   = xdpUplink | udpUplink | udpLane
	anyPort     = ^anyUplink
	anyBorrower = packetFanout | toXDPPort | toPacketPort // these borrow chunks from the shard of their worker's udpUplink
)

// is reports whether k has one of the kinds.
func (k *sock) is(kinds kind) bool { return k.kind&kinds != 0 }

// sock is a socket of a port or uplink, with the state that its worker keeps for it.
type sock struct {
	kind kind
	xs   *xsk.Socket // set for the kinds anyXDP
	// packet is set for all ports, except that an xdpPort may get it later or never (tx_packet.go).
	packet *xsk.PacketSocket
	// sharesTCP is true if the other workers have a sock of the kind toXDPPort for this AF_XDP port. They send TCP on it,
	// and some other frames (sendsForAnyWorker).
	sharesTCP bool
	toGSOPort bool // true for the kind toXDPPort, if the port has the kind xdpGSOPort
	sockPackets

	slot      int // the socket's index in Engine.slots
	shard     *pool.Shard
	quota     pool.Quota
	sameShard []*sock // the sockets with a slot in the same shard, including this one; nil without a slot
	// port is the index at which a worker's array of counters holds the counters of the socket's
	// device. For a workload port, it is also the port's index in the forwarding tables.
	port int
	// uplink is the uplink's number, or -1 for a workload port.
	uplink int
	queue  int     // the number of the queue, or of the lane
	queues []*sock // the sockets of the same device at this worker, or its lanes, including this one

	row *ledger.Row

	watched       bool // true while the socket is in the worker's epoll set; an idle socket always is
	watchedFrames int  // the number of frames that the socket received or sent since it was added to epoll

	sockSchedule
	sockDelay
	sockBlocking
	sockOrder

	staged  []xsk.Desc     // the descriptors that are queued for sending, but are not in the tx ring yet
	entries []ledger.Entry // one for each queued descriptor
	granted int            // the socket may hold this many unsent frames; for more, the worker must call sock.grant
	touched bool           // true while the socket is in worker.touched, the list of sockets with frames to send
	sending bool           // true while the socket is in worker.sending, the list of sockets whose frames the kernel is still sending
	state   SocketState

	sendGSO func(*worker, *sock, [][]byte) unix.Errno // sends a packet of many segments; nil if the socket cannot
	// mergeAt is the monotonic time at which the worker resumes merging TCP segments for this socket, after
	// the kernel refused a merged packet.
	mergeAt    int64
	mergePause time.Duration

	senders  []pool.Account // for an uplink, the chunks that it is sending for each port, indexed like the counters
	txRing   int            // the number of entries in the tx ring
	stuckFor time.Duration  // how long an uplink has finished none of its waiting frames
	stalled  atomic.Bool    // true if stuckFor has reached StallAfter; any goroutine may read it

	received, sent uint64 // the numbers of packets that the socket has received, and of descriptors that it has sent

	parts []xsk.Desc // the buffers received so far of a multi-buffer frame that is still incomplete

	flows sockFlows

	sockQueue
}

// isShared reports whether all workers send on the packet socket of k.
func (k *sock) isShared() bool { return k.sharesTCP || k.is(packetPort|toXDPPort|toPacketPort) }

// fd returns the file descriptor on which k receives.
func (k *sock) fd() int {
	if !k.is(anyXDP) {
		return k.packet.FD()
	}
	return k.xs.FD()
}

// device returns the index of the device to which the AF_XDP socket of k is bound, or 0.
func (k *sock) device() int {
	if !k.is(anyXDP) {
		return 0
	}
	return k.xs.Requested().IfIndex
}

func (w *worker) portOf(k *sock) *table.Port {
	if k.port >= len(w.snap.Ports) {
		return nil
	}
	if p := &w.snap.Ports[k.port]; p.ID != 0 {
		return p
	}
	return nil
}

// countBogus counts n invalid descriptors from the kernel.
func (k *sock) countBogus(n int) {
	if n > 0 {
		k.row.Add(ledger.Bogus, uint64(n))
	}
}

// SocketState is a socket's ability to send, as its worker last found it.
type SocketState uint8

// Socket states. A socket recovers by itself only from SocketDown.
const (
	SocketUp       SocketState = iota
	SocketDown                 // the socket's device is down; the worker regularly tries to send again
	SocketGone                 // the device was deleted; the agent must remove the port
	SocketPoisoned             // the kernel can send no further frame of the tx ring; the agent must replace the socket
)

// String returns the state's name.
func (s SocketState) String() string {
	return [...]string{"up", "down", "gone", "poisoned"}[s&3]
}

// setState records a new state of socket k, and reports the change to the agent through Engine.Events.
func (w *worker) setState(k *sock, st SocketState) {
	if k.state == st {
		return
	}
	k.state = st
	w.socketEvents.Put(SocketEvent{Port: k.port, Uplink: k.uplink, Queue: k.queue, State: st})
}

// attach registers k with the worker and starts receiving on it. It must run on the worker's thread.
func (w *worker) attach(k *sock) error {
	if err := w.register(k); err != nil {
		return err
	}
	w.rebalance(k)
	k.quota.Refill()
	w.activate(k) // poll the new socket, because frames may have arrived before it was added to epoll
	return nil
}

// register adds k to the worker's sockets and to its epoll set, without touching k's rings.
func (w *worker) register(k *sock) error {
	if err := k.quota.Join(); err != nil {
		return err
	}
	events := uint32(unix.EPOLLIN | unix.EPOLLET)
	if !k.is(anyXDP) {
		// A read that ends early does not prove that a packet socket is empty, so its event is level-triggered.
		events = unix.EPOLLIN
	}
	if k.is(xdpGSOPort) {
		event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(k.slot), Pad: packetEvent}
		if err := unix.EpollCtl(w.epfd, unix.EPOLL_CTL_ADD, k.packet.FD(), &event); err != nil {
			k.quota.Leave()
			return fmt.Errorf("watch the packet socket of port %d: %w", k.port, err)
		}
	}
	if fd := k.fd(); fd >= 0 {
		err := unix.EpollCtl(w.epfd, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events, Fd: int32(k.slot)})
		if err != nil {
			if k.is(xdpGSOPort) { // no event may name a slot that has no socket
				_ = unix.EpollCtl(w.epfd, unix.EPOLL_CTL_DEL, k.packet.FD(), nil)
			}
			k.quota.Leave()
			return fmt.Errorf("watch the socket of port %d queue %d: %w", k.port, k.queue, err)
		}
		k.watched = true
		w.watching++
	}
	if k.is(xdpGSOPort) {
		w.watching++
	}
	for len(w.socks) <= k.slot {
		w.socks = append(w.socks, nil)
	}
	w.socks[k.slot] = k
	w.relink(k)
	if w.eng.isFirstQueue(k) {
		k.senders = make([]pool.Account, w.eng.numRows())
		w.uplinks[k.uplink] = k
	} else if k.queue == 0 {
		w.byPort[k.port] = k
	}
	return nil
}

// adoptSocket starts serving a socket whose rings this worker took over from another process.
func (w *worker) adoptSocket(k *sock) {
	if k.is(anyXDP) {
		k.xs.Reload()
	}
	if k.outstanding() > 0 {
		k.sending = true
		w.sending = append(w.sending, k)
	}
	w.activate(k) // start polling the socket taken over from the old agent; polling also refills its fill ring
}

// unregister flushes k and removes it from the worker's lists and epoll set.
func (w *worker) unregister(k *sock) {
	w.flushAll()
	w.discardQueue(k, walk.ReasonNoSocket)
	w.reap(k)
	w.socks[k.slot] = nil
	w.relink(k) // another goroutine will close k, so sock.grant must no longer read it
	if k.is(anyUplink) {
		if w.uplinks[k.uplink] == k {
			w.uplinks[k.uplink] = nil
		}
	} else if w.byPort[k.port] == k {
		w.stopSending(k.port)
	}
	w.active = slices.DeleteFunc(w.active, func(s *sock) bool { return s == k })
	w.sending = slices.DeleteFunc(w.sending, func(s *sock) bool { return s == k })
	if fd := k.fd(); fd >= 0 {
		// Ignore errors, because closing the socket removes it from the epoll set anyway.
		_ = unix.EpollCtl(w.epfd, unix.EPOLL_CTL_DEL, fd, nil)
	}
	if k.watched {
		k.watched = false
		w.watching--
	}
	if k.is(xdpGSOPort) {
		_ = unix.EpollCtl(w.epfd, unix.EPOLL_CTL_DEL, k.packet.FD(), nil)
		w.watching--
	}
	w.freeParts(k)
}

// stopSending makes the worker drop the frames for a port.
func (w *worker) stopSending(port int) {
	if k := w.byPort[port]; k != nil {
		w.discardQueue(k, walk.ReasonNoSocket)
	}
	w.byPort[port] = nil
}

// reclaim frees the chunks that were in the fill ring and tx ring of a closed socket.
func (w *worker) reclaim(k *sock) {
	k.quota.Leave()
	w.rebalance(k)
}

// relink updates sock.queues and sock.sameShard of the worker's sockets, after one was added or removed.
func (w *worker) relink(changed *sock) {
	var queues, sameShard []*sock
	for _, k := range w.socks {
		if k != nil && k.port == changed.port {
			queues = append(queues, k)
		}
		if k != nil && k.shard == changed.shard {
			sameShard = append(sameShard, k)
		}
	}
	for _, k := range queues {
		k.queues = queues
	}
	for _, k := range sameShard {
		k.sameShard = sameShard
	}
}

// rebalance divides the buffers of a memory shard among its sockets again, after socket k joined or left that
// shard.
func (w *worker) rebalance(k *sock) {
	if k.is(anyBorrower) {
		return
	}
	seats := w.eng.config.PortsPerShard
	if k.is(anyUplink) {
		seats = w.eng.uplinkSeats(k)
	}
	k.shard.Rebalance(seats)
}
