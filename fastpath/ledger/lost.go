// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/walk"
)

// This file has the calls for frames that end with a reason. They differ only in what is known about the frame at that
// point, and all end in Ledger.lose.

// loss describes frames that have ended together for one reason.
type loss struct {
	Entry
	Packet
	reason walk.DropReason
	to     Device
	// frame is the current frame, or a part of it. It is nil outside of a batch.
	frame *walk.Frame
	// unread is true if the walk has not seen the frames, and described is true if their record, if they need one, has
	// the reason already.
	unread, described bool
}

// lose writes a loss to the counters, the flow log and the capture.
func (l *Ledger) lose(x *loss) {
	if x.awaitsEnd() {
		l.count(x.Ingress, FirstDrop+int(x.reason), x.Frames())
		if x.reason.Verdict() == walk.Dropped {
			k := flowlog.Key{Reason: x.reason}
			l.readFlow(&k, x)
			l.dropped.Add(&k, x.Frames(), l.options.Walk.Now)
		}
	}
	if c := l.capture; c != nil && !x.described {
		c.try(func() { c.lost(l, x) })
	}
}

// lostInWalk records the current frame, which the walk has dropped or consumed, with all its segments.
func (l *Ledger) lostInWalk(f *walk.Frame) {
	l.pieces = append(l.pieces[:0], f.Bytes())
	l.lose(&loss{
		Entry: Entry{Ingress: l.ingress, Verdict: walk.Local}, Packet: Packet{Pieces: l.pieces, Segments: f.Segments()},
		reason: f.Reason, to: l.targetOf(f), frame: f,
		// A capture of the receiver has not seen the frame that its policies deny.
		described: l.recording != 0 || f.Reason != walk.ReasonPolicyIngress,
	})
}

// Lost records that the worker cannot queue f, which is the current frame or one of its copies, fragments or segments. If
// f has become an ICMP error, the reason of the walk stays and nothing is counted again.
func (l *Ledger) Lost(f *walk.Frame, reason walk.DropReason) {
	l.pieces = append(l.pieces[:0], f.Bytes())
	l.lose(&loss{
		Entry: Entry{l.sender, l.recording, l.ingress, f.Verdict}.Segment(), Packet: Packet{Pieces: l.pieces},
		reason: reason, to: l.targetOf(f), frame: f,
	})
}

// LostQueued records that the packet of an Entry has not reached its device.
func (l *Ledger) LostQueued(e Entry, to Device, p Packet, reason walk.DropReason) {
	l.lose(&loss{Entry: e, Packet: p, reason: reason, to: to})
}

// Refused records a packet of the given length that the current ingress device has received, and that is lost before the
// walk. The pieces hold its frame. There are none if the worker has no frame, as for a datagram that it cannot decrypt.
func (l *Ledger) Refused(reason walk.DropReason, length int, pieces ...[]byte) {
	l.tally.add(RX, 1)
	l.tally.bytes += uint64(length)
	l.pieces = append(l.pieces[:0], pieces...)
	l.lose(&loss{Entry: Entry{Ingress: l.ingress, Verdict: walk.Local}, Packet: Packet{Pieces: l.pieces}, reason: reason, unread: true})
}
