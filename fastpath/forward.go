// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file takes each received frame through three stages, which follow from top to bottom.
//
//	process ─ decide ─ emit ─┬─ dropped, or passed to the agent ─ free the chunk
//	                         ├─ for a socket of another worker ── forward_handoff.go
//	                         └─ for a socket of this worker ───── queueOn ─ worker.stage (tx.go)
//
// A frame for a group first becomes one copy for each member (forward_multicast.go).

// process decides the verdicts of frames that socket k received, and sends or drops each frame. The caller
// must have put the frames' receive descriptors into w.sources.
func (w *worker) process(k *sock, frames []walk.Frame) {
	if len(frames) == 0 {
		return
	}
	w.ledger.Received(frames)
	w.decide(k, frames)
	for i := range frames {
		f := &frames[i]
		if i > 0 && k.is(anyUplink) {
			w.noteRemoteSender(i)
		}
		w.ledger.Decided(i, f)
		if f.Next == walk.Members {
			w.emitGroup(k, i, f)
		} else {
			w.emit(k, f, w.sources[i])
		}
		w.ledger.Done()
	}
}

// decide passes frames to package walk, which sets their verdicts. It tells the ledger the sender of the first one.
func (w *worker) decide(k *sock, frames []walk.Frame) {
	if k.is(anyUplink) {
		w.walk.FromUplink(w.snap, k.uplink, frames)
		w.noteRemoteSender(0)
	} else if p := w.portOf(k); p != nil {
		w.walk.FromPort(w.snap, p, frames)
		w.ledger.SetSender(ledger.PortSender(p.ID))
	} else {
		for i := range frames {
			frames[i].Drop(walk.ReasonNetwork)
		}
	}
	w.signalCongestion(k, frames)
}

// noteRemoteSender tells the ledger the sender of frame i of a batch from an uplink.
func (w *worker) noteRemoteSender(i int) {
	_, node, segment := w.walk.SenderOf(i)
	w.ledger.SetSender(ledger.RemoteSender(node, segment))
}

// emit queues a decided frame for its target, or frees its buffer. src is the descriptor with which the frame was
// received; if the frame is in w.linear instead, src.Options is linearSource.
func (w *worker) emit(k *sock, f *walk.Frame, src xsk.Desc) {
	var reason walk.DropReason
	switch {
	case f.Next == walk.Free:
		w.free(src)
	case k.shard.Spare() < 0:
		// A frame's buffer cannot be used for receiving until the kernel has sent the frame. So if too few free
		// buffers remain to refill the ports' fill rings, drop the frame, which frees its buffer at once.
		reason = walk.ReasonNoFreeFrame
	case f.MTU != 0:
		w.emitFragments(k, f, src)
	case f.Next == walk.Port:
		t, to := w.byPort[f.Port], &w.snap.Ports[f.Port]
		if to.Worker == w.id || w.sendsForAnyWorker(k, t, f.Bytes()) {
			reason = w.queueOn(t, k, f, src)
		} else {
			reason = w.emitHandoff(k, f, src, to.Worker, handoffDesc{to: to.ID})
		}
	case f.Next == walk.Back && k.uplink < 0:
		reason = w.queueOn(w.byPort[k.port], k, f, src)
	default: // the caller has already turned a frame for a group into copies
		uplink := egressUplink(k, f)
		if sender := w.eng.uplinkSender(uplink, w.id); sender == w.id {
			reason = w.queueOn(w.uplinkSock(uplink), k, f, src)
		} else {
			reason = w.emitHandoff(k, f, src, sender, handoffDesc{remote: true, uplink: uint8(uplink)})
		}
	}
	if reason != walk.ReasonNone {
		w.lose(f, reason)
		w.free(src)
	}
}

// queueOn queues a frame from socket k on t, which is a socket of this worker or nil. Otherwise it returns why it cannot,
// and leaves the buffer to the caller.
func (w *worker) queueOn(t, k *sock, f *walk.Frame, src xsk.Desc) walk.DropReason {
	switch {
	case t == nil || (t != k && t.state != SocketUp):
		return walk.ReasonNoSocket
	case t.is(anyXDPPort) && !w.admits(t):
		return walk.ReasonReceiverBacklog
	case t.backlog.Len() > 0 && w.signalQueue(t, f):
		return walk.ReasonQueueDelay
	case t.is(xdpUplink):
		return w.queueOnUplink(t, &t.senders[k.port], f, src)
	case src.Options == linearSource:
		return w.queueLinear(t, f)
	}
	// A workload port's AF_XDP socket can send only from its own shard of the frame memory, so a frame that is in
	// another shard must be copied.
	at := src.Addr.Chunk() + xsk.Addr(f.Off)
	if t.is(anyXDPPort) && !t.shard.Region.Contains(at) {
		if !w.hasSpare(t.shard, 1) {
			return walk.ReasonNoFreeFrame
		}
		at = w.copyTo(t.shard, at, f.Len)
		w.chunks.Free(src.Addr)
	}
	w.stage(t, at, uint32(f.Len), 0, w.ledger.Queued(f))
	return walk.ReasonNone
}

// queueOnUplink is queueOn for an uplink's AF_XDP socket, which gets a copy. It charges the chunks to the sender.
func (w *worker) queueOnUplink(t *sock, sender *pool.Account, f *walk.Frame, src xsk.Desc) walk.DropReason {
	n := (f.Len + xsk.MaxFrame - 1) / xsk.MaxFrame
	if !w.admitsToUplink(t, sender, n) && (!w.walk.Continues(f) || !t.hasRoomToComplete(sender, n)) {
		return walk.ReasonUplinkBacklog
	}
	entry := w.ledger.Queued(f)
	if src.Options != linearSource {
		at := w.copyTo(t.shard, src.Addr.Chunk()+xsk.Addr(f.Off), f.Len)
		w.chunks.Free(src.Addr)
		t.shard.Charge(sender, at)
		w.stage(t, at, uint32(f.Len), 0, entry)
		return walk.ReasonNone
	}
	for i, part := range w.scatter(t.shard, f) {
		t.shard.Charge(sender, part.addr)
		w.stage(t, part.addr, part.len, part.options, entry.Part(i))
	}
	return walk.ReasonNone
}

// queueLinear is queueOn for a frame in w.linear, which it copies into chunks.
func (w *worker) queueLinear(t *sock, f *walk.Frame) walk.DropReason {
	parts := w.scatter(t.shard, f)
	if parts == nil {
		return walk.ReasonNoFreeFrame
	}
	entry := w.ledger.Queued(f)
	for i := range parts {
		w.stage(t, parts[i].addr, parts[i].len, parts[i].options, entry.Part(i))
	}
	return walk.ReasonNone
}

// lose ends a frame that the worker cannot queue. If it is the first fragment of a datagram, the rest is dropped too.
func (w *worker) lose(f *walk.Frame, reason walk.DropReason) {
	w.ledger.Lost(f, reason)
	if f.Reason == walk.ReasonNone {
		f.Drop(reason)
		w.walk.DropRest(f)
	}
}

// free frees the buffer in which a frame was received.
func (w *worker) free(src xsk.Desc) {
	if src.Options != linearSource {
		w.chunks.Free(src.Addr)
	}
}

// egressUplink returns the uplink by which a frame leaves that socket k received.
func egressUplink(k *sock, f *walk.Frame) int {
	if f.Next == walk.Back {
		return k.uplink
	}
	return int(f.Uplink)
}

// uplinkSock returns the socket on which this worker sends to an uplink, or nil.
func (w *worker) uplinkSock(uplink int) *sock {
	if uplink >= len(w.uplinks) {
		return nil
	}
	return w.uplinks[uplink]
}

// emitFragments is worker.emit for a frame that the walk has marked to be fragmented. Each fragment counts as a frame
// that socket k received, both in the counters and in k's share of the worker.
func (w *worker) emitFragments(k *sock, f *walk.Frame, src xsk.Desc) {
	n := w.fragmenter.Begin(f)
	w.addFrames(n - 1)
	var fragment walk.Frame // inside the loop, it would be allocated
	var reason walk.DropReason
	for range n {
		fragment = w.fragmenter.Next()
		if reason != walk.ReasonNone {
			w.ledger.Lost(&fragment, reason) // the receiver could not use it
			continue
		}
		w.emit(k, &fragment, xsk.Desc{Options: linearSource}) // this copies the fragment
		reason = fragment.Reason
	}
	if reason != walk.ReasonNone {
		f.Drop(reason)
	}
	w.free(src)
}

// hasSpare reports whether the shard sh has n spare buffers. Before it gives up, it sends all queued frames, which
// frees the buffers of those for kernel sockets. Do not call it between the buffers of a multi-buffer frame.
func (w *worker) hasSpare(sh *pool.Shard, n int) bool {
	if sh.Spare() < n && len(w.touched) > 0 {
		w.flushAll()
	}
	return sh.Spare() >= n
}

// scatter copies a contiguous frame into free buffers of the memory shard sh, and returns their descriptors.
// It returns nil if sh has too few spare buffers.
func (w *worker) scatter(sh *pool.Shard, f *walk.Frame) []handoffDesc {
	b := f.Buf[f.Off : f.Off+f.Len]
	need := (len(b) + xsk.MaxFrame - 1) / xsk.MaxFrame
	if !w.hasSpare(sh, need) {
		return nil
	}
	w.scattered = w.scattered[:0]
	for len(b) > 0 {
		n := min(len(b), xsk.MaxFrame)
		chunk := sh.Alloc()
		at := chunk + headroom
		copy(w.mem.Frame(at, n), b)
		b = b[n:]
		options := uint32(0)
		if len(b) > 0 {
			options = xsk.OptionContinues
		}
		w.scattered = append(w.scattered, handoffDesc{addr: at, len: uint32(n), options: options})
	}
	return w.scattered
}

// copyTo copies the n bytes at address "from" into a new chunk of the shard sh, keeping their offset within the chunk,
// and returns their new address. The caller must have checked that sh has a spare chunk.
func (w *worker) copyTo(sh *pool.Shard, from xsk.Addr, n int) xsk.Addr {
	to := sh.Alloc() + from%xsk.ChunkSize
	copy(w.mem.Frame(to, n), w.mem.Frame(from, n))
	return to
}
