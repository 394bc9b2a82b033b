// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"slices"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file adds and removes the sockets of workload ports.
//
// A port's sockets are spread over the workers. Only the first socket sends. Its worker is the
// one that table.Port names, and the others share its packet socket (Engine.share).
//
//	a further queue of an AF_XDP port      takes a seat in a shard, as a port does
//	a further socket of an af_packet port  has no fill ring, so it borrows chunks from its worker's shard for UDP
//
// picot has no balancer. A socket stays with its worker, because it is bound to its shard's memory, and a move would
// reorder its flows. So two busy sockets may share a worker while another one is idle.
//
// Only the node's end of a device decides the number of queues, so a tenant cannot raise it. An af_packet port has four
// sockets in a fanout group, or one for each worker if those are fewer. The device's queues do not matter. The further
// sockets do not count as ports, and borrow up to half of their worker's shard for UDP. Each socket can hold 8 MiB in
// the kernel.
//
// Tests: TestWorkersShareTheFlowsOfOnePort, TestEightWorkersAndFortyPorts.

// AddWholePort is like AddPort, for a port with one queue that delivers whole packets. The Engine then owns both
// sockets. s must come from [xsk.OpenPacketDirect].
func (e *Engine) AddWholePort(port int, at Place, xs *xsk.Socket, s *xsk.PacketSocket) error {
	return e.addPort(port, at, &sock{kind: xdpGSOPort, xs: xs, packet: s, sharesTCP: true})
}

// AddPort passes the socket for one queue of a workload port to its worker. The Engine then owns the socket.
// It drops the port's frames until a published snapshot contains the port.
//
// Call AddPort before inserting the socket into the XSKMAP, because the socket has no receive buffers until
// then. Add a port's queues in ascending order.
func (e *Engine) AddPort(port, queue int, at Place, xs *xsk.Socket) error {
	k := &sock{kind: xdpPort, xs: xs, queue: queue}
	var err error
	switch {
	case queue == 0 && len(e.workers) > 1 && xs.Requested().IfIndex != 0:
		k.sharesTCP = true
		k.packet, err = xs.OpenGSO()
	case queue == 1:
		err = e.sendByFlow(port)
	}
	if err == nil {
		err = e.addPort(port, at, k)
	}
	if err != nil && k.packet != nil {
		return errors.Join(err, k.packet.Close())
	}
	return err
}

// sendByFlow makes the packet socket of an AF_XDP port fit for a device with several queues. With one worker the port
// may have none yet, and worker.openPacket does this.
func (e *Engine) sendByFlow(port int) (err error) {
	for _, s := range e.portSlots(port) {
		e.runOn(s.worker, func() {
			if s.sock.packet != nil {
				err = s.sock.packet.SendByFlow()
			}
		})
	}
	return err
}

// AddPacketPort passes the first socket of an af_packet port to the workers. The Engine then owns the socket. It
// drops the port's frames until a published snapshot contains the port.
func (e *Engine) AddPacketPort(port int, at Place, s *xsk.PacketSocket) error {
	return e.addPort(port, at, &sock{kind: packetPort, packet: s})
}

// maxFanout is the largest number of sockets of an af_packet port. Each has a receive buffer in the kernel.
const maxFanout = 4

// AddFanout gives an af_packet port its further sockets, each on another worker, unless it has them already. The function
// "open" must return n sockets from [xsk.PacketSocket.Fanout]. After an error the port works with fewer sockets.
func (e *Engine) AddFanout(port int, open func(first *xsk.PacketSocket, n int) ([]*xsk.PacketSocket, error)) error {
	own := e.portSlots(port)
	total := min(maxFanout, len(e.workers))
	if len(own) != 1 || total == 1 {
		return nil
	}
	others, err := open(own[0].sock.packet, total-1)
	for i, s := range others {
		queue := i + 1
		w := e.workers[(own[0].worker.id+queue*len(e.workers)/total)%len(e.workers)]
		at := Place{Worker: w.id, Shard: w.udp.shard.Index}
		if failed := e.addPort(port, at, &sock{kind: packetFanout, packet: s, queue: queue}); failed != nil {
			err = errors.Join(err, failed, s.Close())
		}
	}
	return err
}

func (e *Engine) addPort(port int, at Place, k *sock) error {
	if port < 1 || port > e.config.MaxPorts {
		return fmt.Errorf("port index %d is not in 1..%d: %w", port, e.config.MaxPorts, ErrFull)
	}
	k.port = port
	k.uplink = -1
	k.shard = e.pool.Shards[at.Shard]
	w := e.workers[at.Worker]
	if err := e.add(k, w); err != nil {
		return err
	}
	if k.isShared() {
		e.share(k, w)
	}
	return nil
}

// share lets all workers other than its owner send on the packet socket of k.
func (e *Engine) share(k *sock, owner *worker) {
	senderKind := toPacketPort
	if k.is(anyXDPPort) {
		senderKind = toXDPPort
	}
	for _, w := range e.workers {
		if w != owner {
			// A frame that exceeds one chunk needs some of the sending worker's own, such as those for UDP.
			sender := &sock{kind: senderKind, packet: k.packet, port: k.port, uplink: -1, shard: w.udp.shard}
			sender.toGSOPort = k.is(xdpGSOPort)
			sender.atOwner = k.atOwner
			sender.prepare(w)
			e.runOn(w, func() { w.byPort[k.port] = sender })
		}
	}
}

// unshare undoes share.
func (e *Engine) unshare(k *sock, owner *worker) {
	for _, w := range e.workers {
		if w != owner {
			e.runOn(w, func() {
				w.flushAll()
				w.stopSending(k.port)
			})
		}
	}
}

func (e *Engine) add(k *sock, w *worker) error {
	k.slot = -1
	for i, s := range e.slots {
		if s == nil {
			k.slot = i
		}
	}
	if k.slot < 0 {
		k.slot = len(e.slots)
		e.slots = append(e.slots, nil)
	}
	k.prepare(w)
	e.resetRows(k)
	e.snoopOn(w, k.port)
	if !k.is(anyBorrower) {
		e.mem.Touch(k.shard.Region)
	}
	var err error
	fds := k.descriptors() // before the worker owns k, because it may open a packet socket
	e.runOn(w, func() { err = w.attach(k) })
	if err != nil {
		return err
	}
	e.holdCopies(fds...)
	e.slots[k.slot] = &slot{sock: k, worker: w}
	return nil
}

// prepare makes the socket k ready for use by worker w.
func (k *sock) prepare(w *worker) {
	k.allocate(w)
	holder := pool.Socket{ID: k.slot, XDP: k.xs, Borrows: k.is(anyBorrower)}
	if k.is(xdpGSOPort) {
		holder.PacketChunks = maxParts
	}
	k.quota = k.shard.NewQuota(holder)
	if k.is(anyXDP) {
		k.txRing = k.xs.Requested().TX
		k.parts = make([]xsk.Desc, 0, maxParts)
		k.flows.classes = make([]uint8, 0, k.xs.Requested().Fill)
	}
	if k.sharesTCP {
		k.atOwner = make([]ownerCount, w.eng.numRows())
	}
	if k.isShared() || (k.is(anyXDPPort) && k.xs.Requested().IfIndex != 0 && !k.xs.Options().ZeroCopy) {
		k.sendGSO = (*worker).sendGSO
	}
}

// allocate allocates k's buffers and connects k to the counters of worker w.
func (k *sock) allocate(w *worker) {
	k.row = w.ledger.Row(k.port)
	k.staged = make([]xsk.Desc, 0, maxStaged+walk.MaxLen/xsk.MaxFrame+1)
	k.entries = make([]ledger.Entry, 0, cap(k.staged))
}

// resetRows resets a port's counters when its first socket is added, because the port's index may have
// belonged to another device before. Each worker resets its own counters on its own thread.
func (e *Engine) resetRows(k *sock) {
	for _, s := range e.slots {
		if s != nil && s.sock.port == k.port {
			return
		}
	}
	e.queues.rows[k.port].lost.Store(0)
	for _, w := range e.workers {
		e.runOn(w, func() {
			w.disownQueued(k.port)
			w.ledger.Row(k.port).Reset()
		})
	}
}

// RemovePort detaches a workload port's sockets from their workers and closes them, and frees their chunks.
//
// Remove AF_XDP sockets from the XSKMAP first. Another agent may have them open since a takeover, and the kernel would
// then write the workload's frames into chunks that other ports use.
func (e *Engine) RemovePort(port int) error { return e.removeAll(port, -1) }

func (e *Engine) removeAll(port, uplink int) error {
	n, err := e.remove(func(k *sock) bool { return k.port == port && k.uplink == uplink })
	if n == 0 {
		return fmt.Errorf("port %d: %w", port, ErrUnknown)
	}
	return err
}

// remove closes the sockets for which the function chosen returns true, and returns their number. Closing a
// socket takes milliseconds, so remove closes several in parallel, and not on the workers' threads.
// It then frees the chunks that were in their rings.
func (e *Engine) remove(chosen func(*sock) bool) (int, error) {
	var removed []*slot
	for i, s := range e.slots {
		if s == nil || !chosen(s.sock) {
			continue
		}
		removed = append(removed, s)
		e.slots[i] = nil
		if s.sock.is(anyPort) {
			e.stopSnooping(s.sock.port)
		}
		if s.sock.isShared() {
			e.unshare(s.sock, s.worker)
		}
		e.runOn(s.worker, func() { s.worker.unregister(s.sock) })
	}
	// Closing a socket waits for the frames that are on their way into it, but only in the last process that has it open.
	delivered := make(chan error, 1)
	if slices.ContainsFunc(removed, func(s *slot) bool { return s.sock.device() != 0 }) {
		go func() { delivered <- xsk.AwaitDelivery() }()
	} else {
		delivered <- nil
	}
	err := e.closeSlots(removed)
	err = errors.Join(err, <-delivered)
	for _, s := range removed {
		e.runOn(s.worker, func() { s.worker.reclaim(s.sock) })
	}
	e.neededMemory = 0
	return len(removed), err
}

// portSlots returns the sockets of a workload port, in the order of their queues.
func (e *Engine) portSlots(port int) (slots []*slot) {
	for _, s := range e.slots {
		if s != nil && s.sock.port == port {
			slots = append(slots, s)
		}
	}
	slices.SortFunc(slots, func(a, b *slot) int { return a.sock.queue - b.sock.queue })
	return slots
}

// PortSockets returns the file descriptors of a port's sockets, by queue. The Engine still owns them.
func (e *Engine) PortSockets(port int) map[int]int { return e.descriptors(port, -1) }

func (e *Engine) descriptors(port, uplink int) map[int]int {
	fds := map[int]int{}
	for _, s := range e.slots {
		if s != nil && s.sock.port == port && s.sock.uplink == uplink {
			fds[s.sock.queue] = s.sock.fd()
		}
	}
	return fds
}

// Binding describes the device to which the AF_XDP sockets of a port or uplink are bound.
type Binding struct {
	IfIndex  int // 0 if there is no such socket
	Queues   []int
	ZeroCopy bool // true if any of the sockets is in zero-copy mode
}

// PortBinding returns the Binding of a workload port.
func (e *Engine) PortBinding(port int) Binding { return e.binding(port, -1) }

func (e *Engine) binding(port, uplink int) (b Binding) {
	for _, s := range e.slots {
		if s == nil || s.sock.port != port || s.sock.uplink != uplink || !s.sock.is(anyXDP) {
			continue
		}
		b.IfIndex = s.sock.device()
		b.Queues = append(b.Queues, s.sock.queue)
		b.ZeroCopy = b.ZeroCopy || s.sock.xs.Options().ZeroCopy
	}
	return b
}
