// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"slices"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file captures frames as a device gets them: after they were decapsulated, routed, fragmented or merged, and
// with the frames that picot generates. Their verdict is final by then, so their records are complete at once. It also
// completes the records of capture_received.go when their frames leave.
//
// A frame from the captured device that has no such record is a further copy of a frame, as for a group. This file
// captures the copy if it is dropped.

// sent is left for each frame in descs.
func (c *workerCapture) sent(l *Ledger, to Device, descs []xsk.Desc, entries []Entry) {
	watched := c.capture.ofAllDevices() || c.capture.options.Device == to
	for i, e := range entries {
		switch {
		case i > 0 && descs[i-1].Options&xsk.OptionContinues != 0:
		case watched && (e.Record == 0 || !e.Verdict.Forwards()):
			c.left(l, e, to, walk.ReasonNone, new(l.Frame(descs[i:])))
		default:
			c.release(e.Record)
		}
	}
}

// merged captures frames as the one packet p into which the worker has merged them, unless one has a record already.
func (c *workerCapture) merged(l *Ledger, to Device, entries []Entry, p *Packet, reason walk.DropReason) {
	first := entries[0]
	// A sender may forge the addresses of another one, and frames of both may then have been merged.
	apart := func(e Entry) bool { return e.Record != 0 || e.Ingress != first.Ingress }
	if !c.capture.seesSent(l.DeviceAt(int(first.Ingress)), to) || slices.ContainsFunc(entries, apart) {
		return
	}
	c.left(l, first, to, reason, p)
	for i := range entries {
		entries[i].Record = c.capture.token
	}
}

func (c *workerCapture) lost(l *Ledger, x *loss) {
	if x.unread {
		c.refused(l, x)
	} else {
		c.left(l, x.Entry, x.to, x.reason, &x.Packet)
	}
}

// left captures a packet that has reached the device "to", or completes its record. The reason is set if it was lost instead.
func (c *workerCapture) left(l *Ledger, e Entry, to Device, reason walk.DropReason, p *Packet) {
	if e.Record != 0 {
		c.lose(e.Record, reason, p.Frames())
		c.release(e.Record)
	}
	frame := Captured{To: to, Network: l.networkOf(to), Verdict: walk.Answered}
	row := int(e.Ingress)
	switch {
	case e.Verdict.Forwards() && e.Record == 0:
		frame.From = l.DeviceAt(row)
		frame.Verdict = e.Verdict
		if to.isUplink() {
			frame.Network = l.networkOf(frame.From)
			frame.SID = finalSID(p.Pieces[0])
		}
	case e.Verdict.Forwards() || reason != walk.ReasonNone:
		return // the record has the frame, or the device never got an answer, whose request has the drop
	default:
		// An answer has the token of its request, and needs a record of its own.
		row = to.row(c.capture.uplinks)
	}
	if reason != walk.ReasonNone {
		frame.Verdict = walk.Dropped
		frame.Reason = reason
		frame.Delivered = p.Gone
	}
	if p.Segments > 1 {
		frame.Segments = p.Segments
		frame.SegmentLen = p.SegmentLen
	}
	c.now = max(c.now, l.options.Walk.Now)
	c.recordSent(l, row, &frame, p)
}

// wantsSent reports whether a frame without a record matches the capture, apart from the filters by verdict. Only the
// headers in b need to be valid.
func (c *workerCapture) wantsSent(frame *Captured, b []byte) bool {
	lostCopy := frame.Verdict == walk.Dropped && frame.From == c.capture.options.Device
	seen := lostCopy || c.capture.seesSent(frame.From, frame.To)
	if !seen || !c.capture.wantsNetwork(frame.Network) {
		return false
	}
	if frame.To.isUplink() {
		if inner := flowlog.Inner(b); inner != nil {
			b = inner
		}
	}
	return c.capture.headers.MatchesFrame(b)
}

// recordSent captures a frame with a final verdict, if it matches. A miss is counted for the device with this row.
func (c *workerCapture) recordSent(l *Ledger, row int, frame *Captured, p *Packet) {
	if !c.capture.wantsVerdict(frame) {
		return
	}
	b := l.headersOf(p)
	if !c.wantsSent(frame, b) {
		return
	}
	frame.Len = p.length()
	c.pieces = append(c.pieces[:0], p.Pieces...)
	if frame.To.isUplink() && frame.To != c.capture.options.Device {
		if inner := flowlog.Inner(b); inner != nil {
			c.pieces[0] = c.pieces[0][len(b)-len(inner):]
			frame.Len = len(inner)
		}
	}
	c.recordFinal(row, frame, c.pieces)
}

// recordFinal captures a frame that matches, and whose verdict is final.
func (c *workerCapture) recordFinal(row int, frame *Captured, pieces [][]byte) {
	slot := c.open()
	if slot != 0 {
		c.fill(slot, min(c.capture.options.Snaplen, maxCaptured), frame.Len, pieces...)
	}
	c.release(c.describe(slot, row, frame))
}
