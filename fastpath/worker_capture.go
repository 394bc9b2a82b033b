// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// This file captures frames as a device delivered them, and whole packets. worker_capture_sent.go captures frames as a
// device gets them. A capture never changes the path of a frame, or when it is sent.
//
//	filters ─ copy ─ walk ─ describe ─ emit ─ each queued frame holds the record ─ sent or dropped ─ release
//
// A worker overwrites a frame while it processes it, and can still drop it when sending. So it copies the frame first
// and adds the verdict last, which makes captures agree with the counters. It applies the filters before it copies
// anything; only a filter by verdict needs the copy first. A whole packet stays whole, and is one record. If it is cut,
// its queued segments refer to that record, and the last one to leave completes it. A capture of all devices records
// each frame at a workload's port.
//
// Tests: TestPcapOfAPodEqualsTcpdumpInThePod, TestCaptureLeavesPacketsWhole, TestCaptureCountsAsTheCountersDo.

// receivedFrame is the capture's state for one frame of the current batch.
type receivedFrame struct {
	slot capSlot // the copy of the frame; 0 if it does not match, or no record was free
	len  int
	// Only the walk can tell whether the filters apply to the frame or to its inner frame, so both results are kept.
	matches, innerMatches bool
}

// receivedPacket is the capture's state for the whole packet that the worker is forwarding.
type receivedPacket struct {
	// head holds the bytes before the packet's payload. If asReceived is false, it holds only the outer headers.
	head       []byte
	asReceived bool
	outer      int // the length of the outer headers with which the packet came from an uplink
}

// tick reads the clock for the following records. The worker calls it after it has read frames, and before it sends
// them. So a reply is never older than its request, even if another worker reads it.
func (c *workerCapture) tick(w *worker) { c.now = max(c.now, w.eng.clock()) }

// deviceAt returns the device with this index in the arrays of counters, and the network of a port.
func (w *worker) deviceAt(row int) (Device, table.NetworkID) {
	if uplink := row - w.eng.firstUplinkRow(); uplink >= 0 {
		return UplinkDevice(uplink), 0
	}
	if row < len(w.snap.Ports) && w.snap.Ports[row].ID != 0 {
		return PortDevice(w.snap.Ports[row].ID), w.snap.Ports[row].Network
	}
	// The port is not in the snapshot, so its full ID is unknown. No real port has the generation 0.
	return PortDevice(table.NewPortID(row, 0)), 0
}

// copyBatch copies the matching frames that socket k received, before the walk modifies them. It reports whether it has
// examined them, in which case the worker must pass them to processCaptured.
func (c *workerCapture) copyBatch(w *worker, k *sock, frames []walk.Frame) bool {
	c.tick(w)
	if !c.capture.seesReceived(w.deviceAt(k.port)) {
		return false
	}
	for i := range frames {
		b := frames[i].Bytes()
		in := &c.received[i]
		*in = receivedFrame{len: len(b), matches: c.capture.headers.MatchesFrame(b)}
		limit := c.capture.options.Snaplen
		if k.is(anyUplink) {
			inner := flowlog.Inner(b)
			in.innerMatches = c.capture.headers.MatchesFrame(inner)
			if inner != nil && c.capture.ofAllDevices() {
				limit += len(b) - len(inner) // Drain will leave out the outer headers
			}
		}
		if in.matches || in.innerMatches {
			in.slot = c.open()
		}
		if in.slot != 0 {
			c.fill(in.slot, limit, len(b), b)
		}
	}
	return true
}

// processCaptured is worker.process for a batch that copyBatch has examined.
func (w *worker) processCaptured(k *sock, frames []walk.Frame) {
	c := w.capture
	w.decide(k, frames)
	for i := range frames {
		f, in := &frames[i], &c.received[i]
		switch {
		case f.Next == walk.Members:
			w.emitGroup(k, i, f, in)
		case in.matches || in.innerMatches:
			c.try(func() { w.recording = c.begin(w, k, i, f, false) })
			w.emit(k, f, w.sources[i])
			w.endRecording()
		default:
			w.emit(k, f, w.sources[i])
		}
		if in.slot != 0 {
			c.try(func() { c.discard(in.slot) })
		}
	}
}

// begin adds the verdict of f to the copy of frame i of the batch, and returns its token. It returns 0 if the capture
// does not show the frame as it was received. If f is one of the copies for a group, it gets a record of its own.
func (c *workerCapture) begin(w *worker, k *sock, i int, f *walk.Frame, ofGroup bool) token {
	in, frame := &c.received[i], w.describe(f)
	frame.Len = in.len
	matches, outer := in.matches, 0
	if k.is(anyUplink) {
		outer, frame.Network = w.walk.Decapsulated(i)
	}
	if outer != 0 {
		matches = in.innerMatches
	}
	switch {
	case !matches || !c.capture.wantsNetwork(frame.Network):
		return 0
	case f.Verdict.Forwards() && c.capture.seesSent(frame.From, frame.To):
		return 0 // the frame is captured when its port gets it
	case f.Verdict.Forwards() && c.repeats && !c.capture.ofAllDevices():
		return 0 // the device has delivered this frame only once, so the copy is captured only if it is dropped
	}
	slot := in.slot
	if ofGroup {
		slot = c.clone(slot)
	} else {
		in.slot = 0
	}
	if slot != 0 && c.capture.ofAllDevices() {
		c.capture.record(slot).outer = int32(outer)
		frame.Len -= outer
	}
	return c.describe(slot, k.port, &frame)
}

// clone returns an open record with the bytes of another, or 0 if there is no room.
func (c *workerCapture) clone(of capSlot) capSlot {
	if of == 0 || c.capture.record(of).missed {
		return 0
	}
	slot := c.open()
	if slot != 0 {
		b := c.capture.bytesOf(of, c.scratch)
		c.fill(slot, len(b), len(b), b)
	}
	return slot
}

// describe returns the source, target and verdict of f, which the current ingress device has received.
func (w *worker) describe(f *walk.Frame) Captured {
	frame := Captured{Verdict: f.Verdict, Reason: f.Reason, Reply: f.SendsError(), Len: f.Len}
	frame.From, frame.Network = w.deviceAt(w.cur)
	switch {
	case f.Verdict == walk.Local, f.Reason == walk.ReasonPolicyIngress:
		frame.To, frame.Network = w.deviceAt(int(f.Port))
	case f.Verdict == walk.Remote:
		frame.To, frame.SID = UplinkDevice(int(f.Uplink)), finalSID(f.Bytes())
	case f.Verdict == walk.Answered:
		frame.To = frame.From
	}
	return frame
}

// finalSID returns the last SID on the path of a frame that srv6.Encap encapsulated.
func finalSID(b []byte) packet.IP {
	ip := packet.IPv6(b[packet.EthernetLen:])
	if ip.NextHeader() == packet.ProtoRouting {
		return packet.SRH(ip[packet.IPv6Len:]).Segment(0) // an SRH lists the last SID of the path first (RFC 8754 section 2)
	}
	return ip.Destination()
}

// holdRecording keeps the record of the frame being sent incomplete until one more release.
func (w *worker) holdRecording() {
	c := w.capture
	c.try(func() {
		if r := c.recordOf(w.recording); r != nil {
			r.holds.Add(1)
		}
	})
}

// releaseRecording gives up one hold of the record of the frame being sent.
func (w *worker) releaseRecording(reason walk.DropReason) {
	w.capture.try(func() { w.capture.release(w.recording, reason) })
}

// loseRecording notes that the given number of segments of the packet being sent were dropped.
func (w *worker) loseRecording(reason walk.DropReason, segments int) {
	w.capture.try(func() { w.capture.lose(w.recording, reason, segments) })
}

// endRecording releases the worker's own hold, after it has queued or dropped the frame.
func (w *worker) endRecording() {
	if w.recording != 0 {
		w.releaseRecording(walk.ReasonNone)
		w.recording = 0
	}
}

// noteRepeats tells a running capture whether the following frames are further copies of a frame that it has seen.
func (w *worker) noteRepeats(repeats bool) {
	if w.capture != nil {
		w.capture.repeats = repeats
	}
}

// emitCapturedCopy sends the copy f of frame i of the batch and returns true, if the capture shows it as it was received.
func (w *worker) emitCapturedCopy(k *sock, i int, f *walk.Frame, in *receivedFrame) (captured bool) {
	c := w.capture
	c.try(func() { w.recording = c.begin(w, k, i, f, true) })
	captured = w.recording != 0
	c.repeats = c.repeats || f.Verdict.Forwards()
	if captured {
		w.emit(k, f, xsk.Desc{Options: linearSource})
		w.endRecording()
	}
	return captured
}

// copyHeaders keeps the headers of a packet from the socket k, if it matches. "first" is its first segment before the walk.
func (c *workerCapture) copyHeaders(w *worker, k *sock, p *offload.Packet, first []byte) {
	c.tick(w)
	c.whole.head = c.whole.head[:0]
	outer := len(first) - p.Len(0)
	c.whole.asReceived = c.capture.seesReceived(w.deviceAt(k.port)) && c.capture.headers.MatchesFrame(first[outer:])
	if c.capture.ofAllDevices() {
		outer = 0
	}
	c.whole.outer = outer
	if c.whole.asReceived {
		c.whole.head = append(append(c.whole.head, first[:outer]...), p.Headers()...)
	}
}

// beginWhole opens the record of a packet, given its decided first segment. It returns 0 if the packet does not match.
//
// The target may get segments or fragments instead, which its capture must show. So a packet that may still be cut for
// a port, or will be fragmented, gets a record only as it was received. sentWhole is true once a port has got it whole.
func (c *workerCapture) beginWhole(w *worker, p *offload.Packet, first *walk.Frame, sentWhole bool) token {
	frame := w.describe(first)
	if _, fromUplink := frame.From.Uplink(); fromUplink {
		_, frame.Network = w.walk.Decapsulated(0)
		asSent := first.Verdict.Forwards() && c.capture.seesSent(frame.From, frame.To)
		if c.whole.asReceived && (asSent || !c.capture.wantsNetwork(frame.Network)) {
			c.whole.asReceived = false
			c.whole.head = c.whole.head[:0]
		}
	}
	mayBeCut := !sentWhole && (first.Verdict == walk.Local || first.MTU != 0)
	if !c.whole.asReceived && (mayBeCut || !c.wantsSent(&frame, first.Bytes())) {
		return 0
	}
	outer := 0
	if c.whole.asReceived {
		outer = c.whole.outer
	} else if first.Verdict == walk.Remote {
		outer = first.Len - p.Len(0)
		c.whole.head = append(c.whole.head, first.Bytes()[:outer]...)
	}
	frame.Len = outer + p.Bytes() - (p.Count()-1)*len(p.Headers())
	if p.Count() > 1 {
		frame.Segments = p.Count()
		frame.SegmentLen = outer + p.Len(0)
	}
	if outer != 0 {
		length := frame.Len - packet.EthernetLen - packet.IPv6Len
		if length > 0xffff {
			length = 0 // as in the long packets of Linux (BIG TCP)
		}
		setPayloadLength(c.whole.head, length)
	}
	slot := c.open()
	if _, fromUplink := frame.From.Uplink(); slot != 0 && fromUplink && (c.whole.asReceived || !first.Verdict.Forwards()) {
		c.capture.record(slot).run = true
		c.capture.record(slot).runOuter = uint8(outer)
	}
	return c.describe(slot, w.cur, &frame)
}

// endWhole copies a packet into its record, after the worker has sent, queued or dropped it. So a packet whose verdict
// does not match is not copied, unless its segments still wait.
func (w *worker) endWhole(p *offload.Packet) {
	c := w.capture
	c.try(func() {
		r := c.recordOf(w.recording)
		if r == nil {
			return
		}
		if r.holds.Load() == 1 && r.lost.Load() == 0 && !c.capture.wantsVerdict(&r.Captured) {
			return
		}
		c.pieces = append(c.pieces[:0], c.whole.head)
		if !c.whole.asReceived {
			c.pieces = append(c.pieces, p.Headers())
		}
		c.pieces = append(c.pieces, p.Payload()...)
		c.fill(w.recording&tokenSlot, r.limit(c.capture.options.Snaplen), r.Len, c.pieces...)
	})
	w.endRecording()
}
