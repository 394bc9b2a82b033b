// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"cmp"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// This file captures frames as a device delivered them, and whole packets. capture_sent.go captures frames as a
// device gets them. A capture never changes the path of a frame, or when it is sent.
//
//	filters ─ copy ─ walk ─ describe ─ each queued frame holds the record ─ sent or dropped ─ release
//
// A worker overwrites a frame while it processes it, and can still drop it when sending. So it copies the frame first
// and adds the verdict last, which makes captures agree with the counters. It applies the filters before it copies
// anything; only a filter by verdict needs the copy first. A whole packet stays whole, and is one record. If it is cut,
// its queued segments refer to that record, and the last one to leave completes it. A capture of all devices records
// each frame at a workload's port.
//
// Tests in other packages: TestPcapOfAPodEqualsTcpdumpInThePod, TestCaptureLeavesPacketsWhole, TestCaptureCountsAsTheCountersDo.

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

// tick reads the clock for the following records. That must happen after the worker has read frames, and before it sends
// them. So a reply is never older than its request, even if another worker reads it.
func (c *workerCapture) tick(l *Ledger) { c.now = max(c.now, l.options.Clock()) }

// seesIngress reports whether the capture can show frames as the current ingress device has delivered them.
func (c *workerCapture) seesIngress(l *Ledger) bool {
	from := l.DeviceAt(l.ingressRow())
	return c.capture.seesReceived(from, l.networkOf(from))
}

// copyBatch copies the matching frames of a batch, before the walk modifies them.
func (c *workerCapture) copyBatch(l *Ledger, frames []walk.Frame) {
	c.tick(l)
	clear(c.received[:len(frames)])
	if !c.seesIngress(l) {
		return
	}
	fromUplink := l.DeviceAt(l.ingressRow()).isUplink()
	for i := range frames {
		b := frames[i].Bytes()
		in := &c.received[i]
		in.len = len(b)
		in.matches = c.capture.headers.MatchesFrame(b)
		limit := c.capture.options.Snaplen
		if fromUplink {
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
}

// discardUnused frees the copy of frame i of the batch, unless it has become a record.
func (c *workerCapture) discardUnused(i int) { c.discard(c.received[i].slot) }

// begin adds the verdict of the current frame f to its copy, and returns its token. It returns 0 if the capture does not
// show the frame as it was received. If f is one of the copies for a group, it gets a record of its own.
func (c *workerCapture) begin(l *Ledger, f *walk.Frame, ofGroup bool) token {
	in := &c.received[l.index]
	if !in.matches && !in.innerMatches {
		return 0
	}
	frame := l.describe(f)
	frame.Len = in.len
	matches, outer := in.matches, 0
	if frame.From.isUplink() {
		outer, frame.Network = l.options.Walk.Decapsulated(l.index)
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
		slot = c.clone(slot, l.scratch)
	} else {
		in.slot = 0
	}
	if slot != 0 && c.capture.ofAllDevices() {
		c.capture.record(slot).outer = int32(outer)
		frame.Len -= outer
	}
	return c.describe(slot, l.ingressRow(), &frame)
}

// clone returns an open record with the bytes of another, or 0 if there is no room.
func (c *workerCapture) clone(of capSlot, scratch []byte) capSlot {
	if of == 0 || c.capture.record(of).missed {
		return 0
	}
	slot := c.open()
	if slot != 0 {
		b := c.capture.bytesOf(of, scratch)
		c.fill(slot, len(b), len(b), b)
	}
	return slot
}

// describe returns the source, target and verdict of the current frame.
func (l *Ledger) describe(f *walk.Frame) Captured {
	frame := Captured{
		From: l.DeviceAt(l.ingressRow()), To: l.targetOf(f), Verdict: f.Verdict, Reason: f.Reason, Reply: f.SendsError(), Len: f.Len,
	}
	frame.Network = cmp.Or(l.networkOf(frame.To), l.networkOf(frame.From))
	if f.Verdict == walk.Remote {
		frame.SID = finalSID(f.Bytes())
	}
	return frame
}

// refused captures a packet that is lost before the walk. If the worker has no frame, the capture has missed it.
func (c *workerCapture) refused(l *Ledger, x *loss) {
	from := l.DeviceAt(l.ingressRow())
	frame := Captured{From: from, Network: l.networkOf(from), Verdict: x.reason.Verdict(), Reason: x.reason, Len: x.length()}
	if frame.Len == 0 {
		c.capture.Unseen(from, frame.Network, x.reason, 1)
		return
	}
	if c.capture.wantsUnread(&frame) && c.capture.headers.MatchesFrame(l.headersOf(&x.Packet)) {
		c.tick(l)
		c.recordFinal(l.ingressRow(), &frame, x.Pieces)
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

// copyHeaders keeps the headers of a packet, if it matches. "first" is its first segment before the walk.
func (c *workerCapture) copyHeaders(l *Ledger, p *offload.Packet, first []byte) {
	c.tick(l)
	c.whole.head = c.whole.head[:0]
	outer := len(first) - p.Len(0)
	c.whole.asReceived = c.seesIngress(l) && c.capture.headers.MatchesFrame(first[outer:])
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
// a port, or will be fragmented, gets a record here only as it was received.
func (c *workerCapture) beginWhole(l *Ledger, p *offload.Packet, first *walk.Frame) token {
	frame := l.describe(first)
	if frame.From.isUplink() {
		_, frame.Network = l.options.Walk.Decapsulated(0)
		asSent := first.Verdict.Forwards() && c.capture.seesSent(frame.From, frame.To)
		if c.whole.asReceived && (asSent || !c.capture.wantsNetwork(frame.Network)) {
			c.whole.asReceived = false
			c.whole.head = c.whole.head[:0]
		}
	}
	mayBeCut := first.Verdict == walk.Local || first.MTU != 0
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
		srv6.SetPayloadLength(c.whole.head, length)
	}
	slot := c.open()
	if slot != 0 && frame.From.isUplink() && (c.whole.asReceived || !first.Verdict.Forwards()) {
		c.capture.record(slot).run = true
		c.capture.record(slot).runOuter = uint8(outer)
	}
	return c.describe(slot, l.ingressRow(), &frame)
}

// fillWhole copies a packet into its record, after the worker has sent, queued or dropped it. So a packet whose verdict
// does not match is not copied, unless its segments still wait.
func (c *workerCapture) fillWhole(t token, p *offload.Packet) {
	r := c.recordOf(t)
	if r == nil || (r.holds.Load() == 1 && r.lost.Load() == 0 && !c.capture.wantsVerdict(&r.Captured)) {
		return
	}
	c.pieces = append(c.pieces[:0], c.whole.head)
	if !c.whole.asReceived {
		c.pieces = append(c.pieces, p.Headers())
	}
	c.pieces = append(c.pieces, p.Payload()...)
	c.fill(t&tokenSlot, r.limit(c.capture.options.Snaplen), r.Len, c.pieces...)
}
