// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/xsk"
)

// During a takeover the old process passes its sockets and their frames to the new process. The slow steps
// happen while the old process still forwards:
//
//	old                        new
//	Offer ── sockets ────────► Prepare maps the rings and starts the worker threads
//	                           Adopt waits for the state on the first worker's thread
//	Freeze stops the workers
//	      ── state ──────────► Adopt restores the state and releases the workers
//
// While neither process forwards, the kernel keeps receiving until the fill rings are empty. The last old
// worker to stop writes the state, and the first new worker reads it. If both are pinned to the same CPU, the
// takeover waits for no other thread to be scheduled.

// ErrTakeover means that this process cannot take over the engine that an Offer describes.
var ErrTakeover = errors.New("takeover refused")

// Offer describes the engine for a new process and returns the sockets' file descriptors, which the Engine
// still owns. The result is valid until a socket is added or removed, or SetKeys is called.
func (e *Engine) Offer() (offer *Offer, fds []int) {
	offer = &Offer{Config: e.config, Cells: ledger.RowLen, Counted: counterNames(), SessionsLen: e.keys.Load().StateLen()}
	offer.MaxQueues = slices.Clone(e.maxQueues)
	for i := range e.inUse {
		offer.InUse = append(offer.InUse, e.inUse[i].Load())
	}
	for i, s := range e.slots {
		if s == nil {
			continue
		}
		k := s.sock
		described := OfferedSocket{
			Slot: i, Port: k.port, Uplink: k.uplink, Queue: k.queue, Worker: s.worker.id, Shard: k.shard.Index,
			Packet: !k.is(anyXDP), Whole: k.is(xdpGSOPort), SharesTCP: k.sharesTCP,
		}
		if k.is(anyXDP) {
			described.Options = k.xs.Requested()
		} else {
			described.Relay = k.packet.Relay()
		}
		offer.Sockets, fds = append(offer.Sockets, described), append(fds, k.fd())
		if k.sharesTCP {
			fds = append(fds, k.packet.FD())
		}
	}
	for _, s := range e.udp {
		offer.UDP = append(offer.UDP, OfferedUDP{Port: s.Port, IPv6: s.IPv6})
		fds = append(fds, s.FDs()...)
	}
	return offer, fds
}

// Freeze stops all workers so that a new process can take over, and sends the frames that are still in
// transit between workers or in the ports' queues. The last worker to stop serialises the engine's state into the given
// buffer, which must have StateLen bytes. It then calls the callback "written". Forwarding may go on for a
// second before that, until the queues are empty.
//
// Afterwards the caller must call either [Engine.Leave], or the returned function to resume forwarding. No
// socket may be added or removed between [Engine.Offer] and Freeze.
func (e *Engine) Freeze(state []byte, written func()) (resume func()) {
	e.stopHandshakes()
	e.widenLanes()
	e.life.thaw = e.pauseWithoutQueues(func(since int64) {
		e.writeState(state, since)
		written()
	})
	return func() {
		e.life.thaw()
		e.startHandshakes()
	}
}

// Leave shuts down an engine after Freeze, once a new process has taken over its sockets and frames. It does
// not touch those frames. It ends the worker threads first and then unmaps the memory explicitly. Otherwise
// the kernel would do the unmapping when the last thread exits, possibly on the CPU where the new process is
// forwarding.
func (e *Engine) Leave() error {
	e.stopFrozen()
	return e.closeShared()
}

// stopFrozen ends the worker threads that Freeze has paused.
func (e *Engine) stopFrozen() {
	for _, w := range e.workers {
		// Setting a worker's stop flag from this goroutine is not a data race: the worker is paused, and
		// reads the flag only after it resumes.
		w.stop = true
	}
	e.life.thaw()
	e.life.awaitEnd()
}

// closeShared closes this process's references to the sockets and the memory, without affecting the other
// process that uses them.
func (e *Engine) closeShared() error {
	// Closing a socket only unmaps its rings and closes this process's file descriptor, so the other process can
	// keep using the socket.
	open := slices.DeleteFunc(slices.Clone(e.slots), func(s *slot) bool { return s == nil })
	return errors.Join(e.closeSlots(open), e.close())
}

// drainRings empties the rings through which the workers pass frames and used buffers to each other. It sends
// the frames and frees the buffers. It does the workers' work on the calling thread, so all workers must be
// paused.
func (e *Engine) drainRings() {
	for moved := true; moved; {
		moved = false
		for _, w := range e.workers {
			w.flushAll()
			w.chunks.CollectReturns()
			if w.receiveHandoffs() > 0 {
				moved = true
			}
		}
	}
	for _, w := range e.workers {
		w.chunks.CollectReturns()
	}
}

// Prepare creates an engine that can take over another process's sockets and frames. The other process keeps
// forwarding meanwhile. c and offer.Config must have the same [Config.Geometry].
//
// mem is the other process's frame memory. Call its TouchAllocated first, or page faults will delay
// frames later. Prepare takes ownership of mem and fds even if it fails. After it succeeds, call Adopt or
// Abandon.
func Prepare(c Config, offer *Offer, mem *xsk.Memory, fds []int) (e *Engine, err error) {
	err = c.validate()
	switch {
	case err != nil:
	case c.Geometry() != offer.Config.Geometry():
		err = fmt.Errorf("%w: the old process has %s, but this process has %s", ErrTakeover, offer.Config.Geometry(), c.Geometry())
	case len(fds) != offer.Descriptors():
		err = fmt.Errorf("%w: the old process described %d sockets, but sent %d file descriptors", ErrTakeover, offer.Descriptors(), len(fds))
	case len(offer.InUse) != c.Uplinks:
		err = fmt.Errorf("%w: %d uplinks in use, %d here", ErrTakeover, len(offer.InUse), c.Uplinks)
	}
	if err != nil {
		return nil, errors.Join(err, closeAll(fds), mem.Close())
	}
	e, err = build(c, mem)
	if err != nil {
		return nil, errors.Join(err, closeAll(fds))
	}
	copy(e.maxQueues, offer.MaxQueues)
	for i, n := range offer.InUse {
		e.UseQueues(i, int(n))
	}
	for i := range offer.Sockets {
		n := offer.Sockets[i].descriptors()
		if err := e.prepareSocket(&offer.Sockets[i], fds[:n]); err != nil {
			return nil, errors.Join(err, closeAll(fds[n:]), e.Abandon())
		}
		fds = fds[n:]
	}
	if err := e.prepareUDP(offer.UDP, fds); err != nil {
		return nil, errors.Join(err, e.Abandon())
	}
	e.pool.Prefault()
	e.hold()
	if err := e.launch(); err != nil {
		return nil, errors.Join(err, e.Abandon())
	}
	return e, nil
}

func closeAll(fds []int) error {
	var err error
	for _, fd := range fds {
		err = errors.Join(err, unix.Close(fd))
	}
	return err
}

// prepareSocket maps a socket's rings and adds the socket to its worker's epoll set. It does not read the
// rings, which the other process still uses. It closes fds if it fails.
func (e *Engine) prepareSocket(s *OfferedSocket, fds []int) error {
	if !e.validSocket(s) {
		return errors.Join(fmt.Errorf("%w: invalid socket: %+v", ErrTakeover, *s), closeAll(fds))
	}
	if s.Packet {
		socket := xsk.PacketFromFD(fds[0])
		socket.SetRelay(s.Relay)
		if err := e.reserve(s, &sock{packet: socket}); err != nil {
			return errors.Join(err, closeAll(fds))
		}
		return nil
	}
	xs, err := xsk.FromFD(fds[0], e.mem, e.mem.Shard(s.Shard), s.Options)
	if err != nil {
		return errors.Join(fmt.Errorf("%w: socket of port %d queue %d: %w", ErrTakeover, s.Port, s.Queue, err), closeAll(fds))
	}
	k := &sock{xs: xs}
	if s.SharesTCP {
		k.packet = xsk.PacketFromFD(fds[1])
	}
	if err := e.reserve(s, k); err != nil {
		return errors.Join(err, xs.Close(), closeAll(fds[1:]))
	}
	return nil
}

// reserve adds a socket from the old process to the engine and to the socket's worker. It does not read the
// socket's rings, because the old process still uses them.
func (e *Engine) reserve(s *OfferedSocket, k *sock) error {
	k.slot = s.Slot
	k.shard = e.pool.Shards[s.Shard]
	k.port = s.Port
	k.uplink = s.Uplink
	k.queue = s.Queue
	k.kind = s.kind()
	k.sharesTCP = s.SharesTCP
	w := e.workers[s.Worker]
	k.prepare(w)
	if err := w.register(k); err != nil {
		return err
	}
	e.holdCopies(k.descriptors()...)
	e.slots[k.slot] = &slot{sock: k, worker: w}
	if k.isShared() {
		e.share(k, w)
	}
	return nil
}

// validSocket checks the description of a socket that the old agent offers. It reports whether all
// indexes in s are in range, and whether the socket's place in Engine.slots is still free.
func (e *Engine) validSocket(s *OfferedSocket) bool {
	const maxSlot = 1 << 20
	if s.Slot < 0 || s.Slot > maxSlot {
		return false
	}
	if s.Shard < 0 || s.Shard >= len(e.pool.Shards) || s.Worker < 0 || s.Worker >= len(e.workers) {
		return false
	}
	for len(e.slots) <= s.Slot {
		e.slots = append(e.slots, nil)
	}
	if e.slots[s.Slot] != nil || s.Queue < 0 {
		return false
	}
	if s.Whole && !s.SharesTCP {
		return false
	}
	if s.SharesTCP && (s.Packet || s.Uplink >= 0) {
		return false
	}
	if s.Uplink < 0 {
		return s.Port >= 1 && s.Port <= e.config.MaxPorts
	}
	return !s.Packet && s.Uplink < e.config.Uplinks && e.config.ShardsPerUplink > 0 && s.Port == e.firstUplinkRow()+s.Uplink
}

// Adopt takes over from the old process and starts forwarding. The caller must have published a snapshot, and set
// the keyring with the inherited sessions.
//
// Adopt calls two callbacks on the first worker's thread. The callback "wait" must block until the old
// process, in Freeze, has filled the shared buffer "state". The callback "take" must block until this process
// owns the sockets and frames.
//
// Adopt returns the length of the pause in forwarding. If it fails, it has changed nothing that the processes
// share, and the caller must call Abandon.
func (e *Engine) Adopt(offer *Offer, state []byte, wait, take func() error) (time.Duration, error) {
	var since int64
	var err error
	e.workers[0].do(func() {
		err = wait()
		if err != nil {
			return
		}
		since, err = e.readState(offer, state)
		if err != nil {
			return
		}
		err = take()
		if err != nil {
			return
		}
		e.release()
	})
	if err != nil {
		return 0, err
	}
	e.updateFilters()
	e.startHandshakes()
	last := since
	for range e.workers {
		last = max(last, <-e.life.began)
	}
	return time.Duration(last - since), nil
}

// Abandon shuts down a prepared engine that will not take over after all. The other process is not affected.
func (e *Engine) Abandon() error {
	if e.life.in(held) {
		for _, w := range e.workers {
			// Setting a worker's stop flag from this goroutine is not a data race: the worker reads the flag
			// only after Engine.release has let it start.
			w.stop = true
		}
		e.release()
		e.life.awaitEnd()
	}
	return e.closeShared()
}

// prepareUDP adds the old process's UDP sockets to the engine, and takes ownership of fds even if it fails.
// Both processes then have the same sockets, so packets wait there while neither forwards.
func (e *Engine) prepareUDP(list []OfferedUDP, fds []int) error {
	for _, offered := range list {
		s, err := udp.FromFDs(offered.Port, offered.IPv6, [udp.Descriptors]int(fds))
		fds = fds[udp.Descriptors:]
		if err == nil {
			err = e.addUDP(s)
		}
		if err != nil {
			return errors.Join(err, closeAll(fds))
		}
	}
	return nil
}

// widenLanes makes room in all receive buffers for a flow that begins during the pause of a takeover, unless the memory
// limit is near.
func (e *Engine) widenLanes() {
	if len(e.udp) == 0 || e.CheckRoom(udp.PauseMemory) != nil {
		return
	}
	for _, w := range e.workers {
		w.post(func() {
			for _, l := range w.udp.lenders {
				l.Widen()
			}
		})
	}
}
