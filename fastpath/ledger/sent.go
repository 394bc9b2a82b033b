// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file has the calls for frames on their way to a device.

// An Entry travels with a frame through the queues, also to another worker. It must end with one call of Sent, SentWhole,
// LostQueued or Settle, on the Ledger of any worker. Only copies for which Copied has returned false may share one.
// Its fields are exported so that a queue can store them.
type Entry struct {
	Sender  Sender
	Record  uint32
	Ingress uint16 // the row of the device that has received the frame
	Verdict walk.Verdict
}

// notReceived is the verdict in the Entry of a buffer that stands for no received frame.
const notReceived = walk.NumVerdicts

// Queued returns the Entry for the current frame f, or for one of its copies, fragments or segments.
func (l *Ledger) Queued(f *walk.Frame) Entry {
	if l.recording != 0 {
		l.hold()
	}
	return Entry{l.sender, l.recording, l.ingress, f.Verdict}
}

// hold keeps the record of the current frame incomplete until one more Entry has ended.
func (l *Ledger) hold() {
	c := l.capture
	c.try(func() {
		if r := c.recordOf(l.recording); r != nil {
			r.holds.Add(1)
		}
	})
}

// Injected returns the Entry for a frame that the agent has built. Only its target counts such a frame, so it has the
// row 0, which no device has.
func Injected() Entry { return Entry{Sender: Agent, Verdict: notReceived} }

// Part returns the Entry for buffer i of a frame. Only the first buffer counts.
func (e Entry) Part(i int) Entry {
	if i > 0 {
		return Entry{Ingress: e.Ingress, Verdict: notReceived}
	}
	return e
}

// Segment returns an Entry for a segment of the whole packet of e. It need not end, but is valid only until e does.
func (e Entry) Segment() Entry {
	if e.Record != 0 {
		e.Record |= tokenShared
	}
	return e
}

// IsReceived reports whether e belongs to the first buffer of a frame that has come through the walk.
func (e Entry) IsReceived() bool { return e.Verdict != notReceived }

// awaitsEnd reports whether the received frame has no end yet. That of an ICMP error was the drop that caused it.
func (e Entry) awaitsEnd() bool { return e.Verdict.Forwards() || e.Verdict == walk.Answered }

// HandedIn must be called before the worker sends frames that another worker has passed to it.
func (l *Ledger) HandedIn() {
	if l.capture != nil {
		l.capture.tick(l)
	}
}

// Sent records frames that the device with the row "to" has taken. Each descriptor has an Entry.
func (l *Ledger) Sent(to int, descs []xsk.Desc, entries []Entry) {
	current := l.ingressRow()
	bytes, frames := uint64(0), uint64(0)
	for i, e := range entries {
		bytes += uint64(descs[i].Len)
		if descs[i].Options&xsk.OptionContinues == 0 {
			frames++
		}
		if e.IsReceived() {
			l.SetIngress(int(e.Ingress))
			l.tally.add(verdictCell(e.Verdict), 1)
		}
	}
	l.SetIngress(current)
	l.rows[to].Add(TX, frames)
	l.rows[to].Add(TXBytes, bytes)
	if c := l.capture; c != nil {
		c.try(func() { c.sent(l, l.DeviceAt(to), descs, entries) })
	}
}

// SentWhole is Sent for a packet that a port has taken uncut.
func (l *Ledger) SentWhole(e Entry, to int, p *offload.Packet) {
	n := uint64(p.Count())
	l.count(e.Ingress, verdictCell(walk.Local), p.Count())
	l.rows[to].Add(TX, n)
	l.rows[to].Add(TXMerged, n-1)
	l.rows[to].Add(TXBytes, uint64(p.Bytes()))
	if c := l.capture; c != nil {
		c.try(func() { c.left(l, e, l.DeviceAt(to), walk.ReasonNone, new(l.Whole(p))) })
	}
}

// SentSegments is Sent for segments of the current packet, which the uplink with the row "to" has taken at once.
func (l *Ledger) SentSegments(to, segments, bytes int) {
	l.tally.add(verdictCell(walk.Remote), segments)
	l.rows[to].Add(TX, uint64(segments))
	l.rows[to].Add(TXBytes, uint64(bytes))
}

// Merged must precede Sent or LostQueued for frames that the worker has passed to a port as the one packet p. The reason
// is set if that was lost. It may change the entries.
func (l *Ledger) Merged(to int, entries []Entry, p Packet, tcp bool, reason walk.DropReason) {
	if reason == walk.ReasonNone {
		l.rows[to].Add(TXMerged, uint64(p.Segments-1))
	}
	// The datagrams of a tunnel get a record each. In one record, a reader would find only the first TCP segment.
	if c := l.capture; c != nil && tcp {
		c.try(func() { c.merged(l, l.DeviceAt(to), entries, &p, reason) })
	}
}

// Settle ends the Entry of a whole packet whose segments have all been sent or lost singly.
func (l *Ledger) Settle(e Entry) {
	if c := l.capture; c != nil {
		c.try(func() { c.release(e.Record) })
	}
}
