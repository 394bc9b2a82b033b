// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"slices"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file captures frames as a device gets them: after they were decapsulated, routed, fragmented or merged, and
// with the frames that picot generates. Their verdict is final by then, so their records are complete at once. It also
// releases the records of worker_capture.go when their frames leave.
//
// A frame from the captured device that has no such record is a further copy of a frame, as for a group. This file
// captures the copy if it is dropped.

// wantsSent reports whether a frame without a record matches the capture, apart from the filters by verdict. Only the
// headers in b need to be valid.
func (c *workerCapture) wantsSent(frame *Captured, b []byte) bool {
	lostCopy := frame.Verdict == walk.Dropped && frame.From == c.capture.options.Device
	seen := lostCopy || c.capture.seesSent(frame.From, frame.To)
	if !seen || !c.capture.wantsNetwork(frame.Network) {
		return false
	}
	if _, toUplink := frame.To.Uplink(); toUplink {
		if inner := flowlog.Inner(b); inner != nil {
			b = inner
		}
	}
	return c.capture.headers.MatchesFrame(b)
}

// recordSent captures a frame with a final verdict, if it matches. The frame is the concatenation of the pieces, and the
// first one must hold its headers. A miss is counted for the device with this row.
func (c *workerCapture) recordSent(row int, frame *Captured, pieces [][]byte) {
	if !c.capture.wantsVerdict(frame) {
		return
	}
	frame.Len = 0
	for _, piece := range pieces {
		frame.Len += len(piece)
	}
	b := pieces[0]
	if len(pieces) > 1 {
		// The parser compares the lengths in the headers with the length of its input.
		b = c.scratch[:frame.Len]
		copy(b, pieces[0])
	}
	if !c.wantsSent(frame, b) {
		return
	}
	if _, toUplink := frame.To.Uplink(); toUplink && frame.To != c.capture.options.Device {
		if inner := flowlog.Inner(b); inner != nil {
			pieces[0] = pieces[0][len(b)-len(inner):]
			frame.Len = len(inner)
		}
	}
	slot := c.open()
	if slot != 0 {
		c.fill(slot, c.capture.options.Snaplen, frame.Len, pieces...)
	}
	c.release(c.describe(slot, row, frame), walk.ReasonNone)
}

// recordQueued is recordSent for a frame that has left a queue. "from" and "to" are the rows of its devices, and "cell"
// is its counter. The reason is set if the frame was dropped. "frame" may describe its segments.
func (c *workerCapture) recordQueued(w *worker, frame Captured, from, to int, cell uint16, reason walk.DropReason, pieces [][]byte) {
	frame.To, frame.Network = w.deviceAt(to)
	switch {
	case !isGenerated(cell):
		source, network := w.deviceAt(from)
		frame.From = source
		frame.Verdict = walk.Local
		if _, toUplink := frame.To.Uplink(); toUplink {
			frame.Verdict = walk.Remote
			frame.Network = network
			frame.SID = finalSID(pieces[0])
		}
	case reason != walk.ReasonNone:
		return // the device never got the frame, and the record of its cause has the drop
	default:
		frame.Verdict = walk.Answered
		from = to
	}
	if reason != walk.ReasonNone {
		frame.Verdict = walk.Dropped
		frame.Reason = reason
	}
	c.now = max(c.now, w.walk.Now)
	c.recordSent(from, &frame, pieces)
}

// isGenerated reports whether a queued frame with this counter is picot's own: an answer, an ICMP error or a frame of the
// agent.
func isGenerated(cell uint16) bool {
	return cell != cellVerdict+uint16(walk.Local) && cell != cellVerdict+uint16(walk.Remote)
}

// flushed captures the frames in k.staged[from:to], or releases their records. Only those before the index "sent" were
// sent. The others were dropped for the given reason.
func (c *workerCapture) flushed(w *worker, k *sock, from, sent, to int, reason walk.DropReason) {
	target, _ := w.deviceAt(k.port)
	watched := c.capture.ofAllDevices() || c.capture.options.Device == target
	for at := from; at < to; at++ {
		queued := &k.cells[at]
		lost := walk.ReasonNone
		if at >= sent {
			lost = reason
		}
		if queued.record != 0 && queued.cell != noCell {
			c.release(queued.record, lost)
		}
		begins := at == 0 || k.staged[at-1].Options&xsk.OptionContinues == 0
		// An answer has the token of its request, and needs a record of its own.
		recorded := queued.record != 0 && !isGenerated(queued.cell)
		if recorded || !begins || (!watched && lost == walk.ReasonNone) {
			continue
		}
		c.pieces = c.pieces[:0]
		for _, d := range k.staged[at:k.skipFrames(at, 1)] {
			c.pieces = append(c.pieces, w.mem.Frame(d.Addr, int(d.Len)))
		}
		c.recordQueued(w, Captured{}, int(queued.row), k.port, queued.cell, lost, c.pieces)
	}
}

// flushedMerged captures the frames in k.staged[from:to] as the one packet into which the worker has merged them. That
// packet is in pieces, behind its virtio header. Call it before flushed.
//
// It leaves the datagrams of a tunnel to flushed. In one record, a reader would find only the first TCP segment.
func (c *workerCapture) flushedMerged(w *worker, k *sock, from, to int, pieces [][]byte, reason walk.DropReason) {
	if !w.merged.IsTCP() {
		return
	}
	cells := k.cells[from:to]
	source, _ := w.deviceAt(int(cells[0].row))
	target, _ := w.deviceAt(k.port)
	if !c.capture.seesSent(source, target) || slices.ContainsFunc(cells, func(q rowCell) bool { return q.record != 0 }) {
		return
	}
	frame := Captured{Segments: w.merged.Segments()}
	for _, d := range k.staged[from:k.skipFrames(from, 1)] {
		frame.SegmentLen += int(d.Len)
	}
	c.pieces = append(c.pieces[:0], pieces...)
	c.pieces[0] = pieces[0][xsk.VirtioHeaderLen:]
	c.recordQueued(w, frame, int(cells[0].row), k.port, cells[0].cell, reason, c.pieces)
	for i := range cells {
		cells[i].record = c.capture.token
	}
}

// captureDrop captures a frame that is dropped on its way to a device, before it is queued. f must still name that
// device.
func (w *worker) captureDrop(f *walk.Frame, reason walk.DropReason) {
	c := w.capture
	c.try(func() {
		frame := w.describe(f)
		frame.Verdict = walk.Dropped
		frame.Reason = reason
		c.pieces = append(c.pieces[:0], f.Bytes())
		c.recordSent(w.cur, &frame, c.pieces)
	})
}

// captureListDrop captures the copies of f that were dropped on their way to the listed ports of another worker.
func (w *worker) captureListDrop(f *walk.Frame, list *portList, reason walk.DropReason) {
	c := w.capture
	c.try(func() {
		for i := range int(list.n) {
			to := table.PortID(binary.NativeEndian.Uint32(list.ids[i*portIDLen:]))
			c.pieces = append(c.pieces[:0], f.Bytes())
			c.recordQueued(w, Captured{}, w.cur, to.Index(), cellVerdict+uint16(walk.Local), reason, c.pieces)
		}
	})
}

// acceptCaptured queues the frames that another worker passed to this one while a capture is running.
func (w *worker) acceptCaptured(descs []handoffDesc) {
	c := w.capture
	c.tick(w)
	for i := 0; i < len(descs); {
		j := frameEnd(descs, i)
		parts := descs[i:j]
		w.lastDrop = walk.ReasonNone
		w.recording = parts[0].record
		w.acceptHandoff(parts)
		w.recording = 0
		if w.lastDrop != walk.ReasonNone {
			c.try(func() { c.droppedHandoff(w, parts, parts[0].to, w.lastDrop) })
		}
		w.noteReceived(j - i)
		i = j
	}
}

// droppedHandoff captures a frame from another worker that this one could not queue, or releases its record. The frame's
// chunks are free, but keep their bytes until the worker's next flush. port is ignored if the frame is for an uplink.
func (c *workerCapture) droppedHandoff(w *worker, parts []handoffDesc, port table.PortID, reason walk.DropReason) {
	p := &parts[0]
	if p.record != 0 {
		c.release(p.record, reason)
		return
	}
	to := port.Index()
	if p.remote {
		to = w.eng.firstUplinkRow() + int(p.uplink)
	} else if w.snap.PortByID(port) == nil {
		return // another port may have its index by now
	}
	c.pieces = c.pieces[:0]
	for i := range parts {
		c.pieces = append(c.pieces, w.mem.Frame(parts[i].addr, int(parts[i].len)))
	}
	c.recordQueued(w, Captured{}, int(p.ingress), to, p.cell, reason, c.pieces)
}
