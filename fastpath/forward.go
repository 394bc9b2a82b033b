// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file gets the verdict of each received frame, and acts on it.
//
//	process ─ decide (package walk) ─ emit ─┬─ dropped, or passed to the agent ─ free the chunk
//	                                        ├─ for a socket of this worker ───── worker.stage (tx.go)
//	                                        └─ for a socket of another worker ── forward_handoff.go

// process decides the verdicts of frames that socket k received, and sends or drops each frame. The caller
// must have put the frames' receive descriptors into w.sources.
func (w *worker) process(k *sock, frames []walk.Frame) {
	if len(frames) == 0 {
		return
	}
	if c := w.capture; c != nil {
		copied := false
		c.try(func() { copied = c.copyBatch(w, k, frames) })
		if copied {
			w.processCaptured(k, frames)
			return
		}
	}
	w.decide(k, frames)
	for i := range frames {
		if f := &frames[i]; f.Next != walk.Members {
			w.emit(k, f, w.sources[i])
		} else {
			w.emitGroup(k, i, f, nil)
		}
	}
}

// decide counts frames as received, and passes them to package walk, which sets their verdicts.
func (w *worker) decide(k *sock, frames []walk.Frame) {
	w.tally.add(cellRX, int32(len(frames)))
	if k.is(anyUplink) {
		w.walk.FromUplink(w.snap, k.uplink, frames)
	} else if p := w.portOf(k); p != nil {
		w.walk.FromPort(w.snap, p, frames)
	} else {
		for i := range frames {
			frames[i].Drop(walk.ReasonNetwork)
		}
	}
	w.signalCongestion(k, frames)
	if w.eng.watchers.Load() != 0 {
		w.logBatch(frames)
	}
}

// emit counts one frame, and sends or frees its buffer. src is the descriptor with which the frame was
// received; if the frame is in w.linear instead, src.Options is linearSource.
func (w *worker) emit(k *sock, f *walk.Frame, src xsk.Desc) {
	cell := cellVerdict + uint16(f.Verdict)
	if f.Reason != walk.ReasonNone {
		w.tally.drop(f.Reason)
		w.logDrop(f, f.Reason)
		if w.capture != nil && w.recording == 0 && f.Reason == walk.ReasonPolicyIngress {
			w.captureDrop(f, f.Reason)
		}
		cell = cellErrors // the buffer may now hold an ICMP error or a request
	}
	if f.Next == walk.Free {
		if f.ToAgent() {
			w.tally.add(int(cell), 1)
		}
		if src.Options != linearSource {
			w.chunks.Free(src.Addr)
		}
		return
	}
	if w.recording != 0 {
		w.holdRecording() // until the frame is sent or dropped
	}
	// A frame's buffer cannot be used for receiving until the kernel has sent the frame. So if too few free
	// buffers remain to refill the ports' fill rings, drop the frame, which frees its buffer at once.
	if k.shard.Spare() < 0 {
		w.dropUnsent(f, src, walk.ReasonNoFreeFrame)
		return
	}
	if f.MTU != 0 {
		w.emitFragments(k, f, src)
		return
	}
	var t *sock
	switch f.Next {
	case walk.Port:
		t = w.byPort[f.Port]
		if to := &w.snap.Ports[f.Port]; to.Worker != w.id && !w.sendsForAnyWorker(k, t, f.Bytes()) {
			w.emitHandoff(k, f, src, to.Worker, handoffDesc{to: to.ID, cell: cell})
			return
		}
	case walk.Uplink, walk.Back:
		uplink := egressUplink(k, f)
		if uplink < 0 {
			t = w.byPort[k.port]
			break
		}
		if sender := w.eng.uplinkSender(uplink, w.id); sender != w.id {
			w.emitHandoff(k, f, src, sender, handoffDesc{remote: true, uplink: uint8(uplink), cell: cell})
			return
		}
		t = w.uplinkSock(uplink)
	}
	if t == nil || (t != k && t.state != SocketUp) {
		w.dropUnsent(f, src, walk.ReasonNoSocket)
		return
	}
	if t.is(anyXDPPort) && !w.admits(t) {
		w.dropUnsent(f, src, walk.ReasonReceiverBacklog)
		return
	}
	if t.backlog.Len() > 0 && w.signalQueue(t, f) {
		w.dropUnsent(f, src, walk.ReasonQueueDelay)
		return
	}
	if t.is(xdpUplink) {
		w.emitUplink(t, f, src, cell)
		return
	}
	if src.Options == linearSource {
		w.emitLinear(t, f, src, cell)
		return
	}
	// A workload port's AF_XDP socket can send only from its own shard of the frame memory, so a frame that is in
	// another shard must be copied.
	at := src.Addr.Chunk() + xsk.Addr(f.Off)
	if t.is(anyXDPPort) && !t.shard.Region.Contains(at) {
		if !w.hasSpare(t.shard, 1) {
			w.dropUnsent(f, src, walk.ReasonNoFreeFrame)
			return
		}
		at = w.copyTo(t.shard, at, f.Len)
		w.chunks.Free(src.Addr)
	}
	w.stage(t, at, uint32(f.Len), 0, cell)
}

// egressUplink returns the uplink by which a frame leaves that socket k received, or -1 if the frame is for a port.
func egressUplink(k *sock, f *walk.Frame) int {
	switch f.Next {
	case walk.Uplink:
		return int(f.Uplink)
	case walk.Back:
		return k.uplink
	}
	return -1
}

// uplinkSock returns the socket on which this worker sends to an uplink, or nil.
func (w *worker) uplinkSock(uplink int) *sock {
	if uplink >= len(w.uplinks) {
		return nil
	}
	return w.uplinks[uplink]
}

// dropUnsent drops a frame that the worker cannot send, and frees its buffer. If the frame is an ICMP error
// about a frame that was already dropped, the original drop reason stays and nothing is counted again.
func (w *worker) dropUnsent(f *walk.Frame, src xsk.Desc, r walk.DropReason) {
	if w.recording != 0 {
		w.releaseRecording(r)
	} else if w.capture != nil && f.Verdict.Forwards() && f.Next != walk.Members {
		w.captureDrop(f, r)
	}
	if f.Reason == walk.ReasonNone {
		w.tally.drop(r)
		w.logDrop(f, r)
		f.Drop(r)
		w.walk.DropRest(f)
	}
	f.Next = walk.Free
	if src.Options != linearSource {
		w.chunks.Free(src.Addr)
	}
}

// emitLinear sends a long frame, which the worker has assembled in its contiguous buffer w.linear. It copies
// the frame into AF_XDP buffers and queues them on socket t. The socket must belong to this worker.
func (w *worker) emitLinear(t *sock, f *walk.Frame, src xsk.Desc, cell uint16) {
	parts := w.scatter(t.shard, f)
	if parts == nil {
		w.dropUnsent(f, src, walk.ReasonNoFreeFrame)
		return
	}
	for i := range parts {
		w.stage(t, parts[i].addr, parts[i].len, parts[i].options, partCell(cell, i))
	}
}

// emitUplink queues a copy of a frame on t, an uplink's AF_XDP socket of this worker.
func (w *worker) emitUplink(t *sock, f *walk.Frame, src xsk.Desc, cell uint16) {
	sender := &t.senders[w.cur]
	n := (f.Len + xsk.MaxFrame - 1) / xsk.MaxFrame
	if !w.admitsToUplink(t, sender, n) && (!w.walk.Continues(f) || !t.hasRoomToComplete(sender, n)) {
		w.dropUnsent(f, src, walk.ReasonUplinkBacklog)
		return
	}
	if src.Options != linearSource {
		at := w.copyTo(t.shard, src.Addr.Chunk()+xsk.Addr(f.Off), f.Len)
		w.chunks.Free(src.Addr)
		t.shard.Charge(sender, at)
		w.stage(t, at, uint32(f.Len), 0, cell)
		return
	}
	for i, part := range w.scatter(t.shard, f) {
		t.shard.Charge(sender, part.addr)
		w.stage(t, part.addr, part.len, part.options, partCell(cell, i))
	}
}

// emitFragments is worker.emit for a frame that the walk has marked to be fragmented. Each fragment counts as a frame
// that socket k received, both in the counters and in k's share of the worker.
func (w *worker) emitFragments(k *sock, f *walk.Frame, src xsk.Desc) {
	n := w.fragmenter.Begin(f)
	w.tally.add(cellRX, int32(n-1))
	w.addedFrames += n - 1
	w.unflushed += n - 1
	var fragment walk.Frame // inside the loop, it would be allocated
	for ; n > 0; n-- {
		fragment = w.fragmenter.Next()
		w.emit(k, &fragment, xsk.Desc{Options: linearSource}) // this copies the fragment
		if fragment.Verdict == walk.Dropped {
			// The receiver could not use the remaining fragments.
			w.tally.dropMany(fragment.Reason, n-1)
			f.Drop(fragment.Reason)
			break
		}
	}
	if w.recording != 0 {
		w.releaseRecording(walk.ReasonNone) // each fragment has its own hold
	}
	if src.Options != linearSource {
		w.chunks.Free(src.Addr)
	}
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
