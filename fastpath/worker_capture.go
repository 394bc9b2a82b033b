// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"runtime/debug"
	"sync/atomic"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/spsc"
	"picot.dev/picot/xsk"
)

// workerCapture is one worker's state for a capture. Only that worker's thread writes to it.
type workerCapture struct {
	capture *Capture
	id      int

	free []capSlot // the indexes of this worker's unused capture records; a record holds one captured frame
	// returned is the ring through which Capture.Drain gives capture records back to this worker after
	// reading them.
	returned *spsc.Ring[capSlot]
	// finished is the ring through which this worker passes completed capture records to
	// Capture.Drain. If one worker receives a frame and another sends it, the record goes through the sending
	// worker's ring.
	finished *spsc.Ring[capSlot]
	// missed counts, for each ingress device, the frames that could not be captured because the capture's
	// buffers were full. Any goroutine may read the counts.
	missed []atomic.Uint64
	// slots holds the number of the capture record for each frame of the current batch, or 0 if no record was
	// free.
	slots [batch]capSlot
	// The array "spill" temporarily describes the frames that could not be captured because no record was
	// free. Such a frame counts as missed only if its description matches the capture's filters.
	spill   [batch]Captured
	pending []pendingRecord // the captured frames that the worker has not yet passed to Capture.Drain
}

// pendingRecord is a captured frame that the worker has dropped or queued for sending, but has not yet passed
// to Capture.Drain. Its verdict can still change if sending fails.
type pendingRecord struct {
	slot   capSlot
	record *Captured
	// at is the address of the captured frame's last AF_XDP buffer. It is set only while the
	// frame is queued for sending, and is notStaged otherwise.
	at xsk.Addr
}

const notStaged = ^xsk.Addr(0)

// try runs f, which must change nothing but the capture. A panic in f ends the recording, and not the worker.
func (c *workerCapture) try(f func()) {
	if c.capture.Panic() != nil {
		return
	}
	defer func() {
		if value := recover(); value != nil {
			c.capture.failed.Store(&CapturePanic{value, debug.Stack()})
		}
	}()
	f()
}

// processCaptured does the work of worker.process while a packet capture is running, and also records the
// frames. It sends the frames at the end of every batch, because a frame's verdict is final only once sending
// has succeeded or failed.
func (w *worker) processCaptured(k *sock, frames []walk.Frame) {
	c := w.capture
	c.try(func() {
		for i := range frames {
			c.copyIn(w, k, i, &frames[i])
		}
	})
	w.decide(k, frames)
	for i := range frames {
		if f := &frames[i]; f.Next != walk.Members {
			w.emitCaptured(k, i, f, w.sources[i])
		} else {
			w.emitGroup(k, i, f)
		}
	}
	w.flushAll()
	c.try(c.publish)
}

// emitCaptured is worker.emit for frame i of a captured batch, or for a copy of it.
func (w *worker) emitCaptured(k *sock, i int, f *walk.Frame, src xsk.Desc) {
	c := w.capture
	c.try(func() { c.record(i).describe(w, k, i, f) })
	slot, handed := c.slots[i], w.handoffCount
	if slot != 0 {
		w.recording = c.capture.token | slot
	}
	w.emit(k, f, src)
	w.recording = 0
	if slot != 0 && w.handoffCount != handed {
		return // the frame was passed to another worker, which will complete its capture record
	}
	c.try(func() {
		r := c.record(i)
		r.Verdict = f.Verdict
		r.Reason = f.Reason
		r.Reply = f.SendsError()
		c.pending = append(c.pending, pendingRecord{slot, r, lastStaged(w.egressSocket(k, f))})
	})
}

// captureAgain completes all pending records, and gives f, frame i of the batch, a new one for its next copy.
func (w *worker) captureAgain(k *sock, i int, f *walk.Frame) {
	c, received := w.capture, *f
	if k.is(anyUplink) {
		inner, _ := w.walk.Decapsulated(i)
		received.Off = f.Off - inner
		received.Len = f.Len + inner
	}
	w.flushAll()
	c.try(func() {
		c.publish()
		c.copyIn(w, k, i, &received)
	})
}

// record returns the capture record for frame i of the batch.
func (c *workerCapture) record(i int) *Captured {
	if slot := c.slots[i]; slot != 0 {
		return &c.capture.records[slot-1]
	}
	return &c.spill[i]
}

// copyIn copies frame i of the batch into a free record before the walk modifies the frame.
func (c *workerCapture) copyIn(w *worker, k *sock, i int, f *walk.Frame) {
	if len(c.free) == 0 {
		c.free = c.free[:c.returned.PopBatch(c.free[:cap(c.free)])]
	}
	c.slots[i] = 0
	if n := len(c.free); n > 0 {
		c.slots[i] = c.free[n-1]
		c.free = c.free[:n-1]
	}
	r := c.record(i)
	r.Data = r.Data[:cap(r.Data)]
	r.Data = r.Data[:copy(r.Data, f.Bytes())]
	r.Time = c.capture.began + w.walk.Now
	r.Len = f.Len
	r.row = k.port
	r.skip = false
}

// describe fills the capture record r with the source, target and verdict of f, which is frame i of the
// batch. Call it before worker.emit, which may pass the frame to another worker.
func (r *Captured) describe(w *worker, k *sock, i int, f *walk.Frame) {
	r.Network = 0
	r.SID = packet.IP{}
	r.Inner = 0
	r.To = Device{}
	if k.is(anyUplink) {
		r.From = UplinkDevice(k.uplink)
		r.Inner, r.Network = w.walk.Decapsulated(i)
	} else if p := w.portOf(k); p != nil {
		r.From = PortDevice(p.ID)
		r.Network = p.Network
	} else {
		// The receiving port is not in the snapshot, so its full ID is unknown. Record the port's index with
		// generation 0, which no real port ID has.
		r.From = PortDevice(table.NewPortID(k.port, 0))
	}
	r.Verdict = f.Verdict
	r.Reason = f.Reason
	r.Reply = f.SendsError()
	switch {
	case f.Verdict == walk.Local, f.Reason == walk.ReasonPolicyIngress:
		r.To = PortDevice(w.snap.Ports[f.Port].ID)
	case f.Verdict == walk.Remote:
		r.To, r.SID = UplinkDevice(int(f.Uplink)), finalSID(f.Bytes())
	case f.Verdict == walk.Answered:
		r.To = r.From
	}
}

// finalSID returns the last SID on the path of a frame that srv6.Encap encapsulated.
func finalSID(b []byte) packet.IP {
	ip := packet.IPv6(b[packet.EthernetLen:])
	if ip.NextHeader() == packet.ProtoRouting {
		return packet.SRH(ip[packet.IPv6Len:]).Segment(0) // an SRH lists the last SID of the path first (RFC 8754 section 2)
	}
	return ip.Destination()
}

// egressSocket returns the socket of this worker that sends f, or nil if there is none.
func (w *worker) egressSocket(k *sock, f *walk.Frame) *sock {
	switch f.Next {
	case walk.Port:
		return w.byPort[f.Port]
	case walk.Uplink, walk.Back:
		if uplink := egressUplink(k, f); uplink >= 0 {
			return w.uplinkSock(uplink)
		}
		return w.byPort[k.port]
	}
	return nil
}

func lastStaged(t *sock) xsk.Addr {
	if t == nil || len(t.staged) == 0 {
		return notStaged
	}
	return t.staged[len(t.staged)-1].Addr
}

// flushed updates the capture's records after the worker has tried to send descs. Only
// descs[:sent] were sent, so the frames of the other descriptors are marked as dropped for the given reason.
// It also clears the buffer address that is stored for each frame, because a later frame of the same batch may
// reuse the buffer.
func (c *workerCapture) flushed(descs []xsk.Desc, sent int, reason walk.DropReason) {
	// The descriptors and the captured frames in c.pending are in the same order, so the search for each
	// descriptor's frame starts after the previous match.
	next := 0
	for n := range descs {
		for i := next; i < len(c.pending); i++ {
			if p := &c.pending[i]; p.at == descs[n].Addr {
				p.at = notStaged
				if n >= sent {
					p.record.markDropped(reason)
				}
				next = i + 1
				break
			}
		}
	}
}

// markDropped records that the worker could not send the captured frame.
func (r *Captured) markDropped(reason walk.DropReason) {
	r.Reply = false
	if r.Reason == walk.ReasonNone {
		r.Verdict = walk.Dropped
		r.Reason = reason
	}
}

// publish passes the captured frames whose verdicts are now final to Capture.Drain.
func (c *workerCapture) publish() {
	for i := range c.pending {
		c.report(c.pending[i].slot, c.pending[i].record)
	}
	c.pending = c.pending[:0]
}

func (c *workerCapture) report(slot capSlot, r *Captured) {
	wanted := c.capture.matches(r)
	switch {
	case slot == 0:
		if wanted {
			c.missed[r.row].Store(c.missed[r.row].Load() + 1)
		}
	case wanted:
		c.finished.Push(slot)
	case r.owner == c.id:
		c.free = append(c.free, slot)
	default:
		// The frame is not to be captured, so its record must return to the worker that owns it. Only
		// Capture.Drain can return a record to another worker. Mark the record so that Drain does not output
		// it.
		r.skip = true
		c.finished.Push(slot)
	}
}

// acceptCaptured sends the frames that another worker passed to this one while a packet capture is running,
// and completes their capture records.
func (w *worker) acceptCaptured(descs []handoffDesc) {
	c := w.capture
	for i := 0; i < len(descs); {
		j := frameEnd(descs, i)
		p := descs[i]
		w.lastDrop = walk.ReasonNone
		w.acceptHandoff(descs[i:j])
		// Update the frame's capture record only if the frame has one, and the record belongs to the running
		// capture rather than an earlier one.
		if p.record&^tokenSlot == c.capture.token && p.record != 0 {
			c.try(func() {
				slot := p.record & tokenSlot
				r := &c.capture.records[slot-1]
				at := notStaged
				if w.lastDrop != walk.ReasonNone {
					r.markDropped(w.lastDrop)
				} else {
					at = lastStaged(w.handoffSocket(&p))
				}
				c.pending = append(c.pending, pendingRecord{slot, r, at})
			})
		}
		if len(c.pending) == batch {
			w.flushAll()
			c.try(c.publish)
		}
		i = j
	}
	w.flushAll()
	c.try(c.publish)
}

// handoffSocket returns the socket on which this worker must send the frame p, which it received from another
// worker.
func (w *worker) handoffSocket(p *handoffDesc) *sock {
	if p.remote {
		return w.uplinkSock(int(p.uplink))
	}
	return w.byPort[p.to.Index()]
}
