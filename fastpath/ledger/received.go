// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
)

// This file has the calls for a batch of frames from the current ingress device:
//
//	Received ─ the walk ─ for each frame: Decided ─ Queued or Lost ─ Done

// Received records a batch of frames before the walk has changed them.
func (l *Ledger) Received(frames []walk.Frame) {
	bytes := 0
	for i := range frames {
		bytes += frames[i].Len
	}
	l.beginBatch(len(frames), bytes)
	if c := l.capture; c != nil {
		c.try(func() { c.copyBatch(l, frames) })
	}
}

// ReceivedWhole is Received for a packet whose segments all get the verdict of the first one, which is the only frame of
// the batch. The packet must stay valid until Done.
func (l *Ledger) ReceivedWhole(p *offload.Packet, first *walk.Frame) {
	outer := first.Len - p.Len(0)
	l.beginBatch(p.Count(), p.Bytes()+p.Count()*outer)
	if c := l.capture; c != nil {
		l.whole = p
		c.try(func() { c.copyHeaders(l, p, first.Bytes()) })
	}
}

func (l *Ledger) beginBatch(frames, bytes int) {
	l.tally.add(RX, frames)
	l.tally.bytes += uint64(bytes)
	l.watched = l.options.Watchers.Load() != 0
	l.attentive = l.watched || l.capture != nil
}

// ExpectCopy announces that the next batch is a further copy of a frame that the device has delivered only once.
func (l *Ledger) ExpectCopy() {
	if l.capture != nil {
		l.capture.repeats = true
	}
}

// Added counts further frames into which the worker has turned the current one, such as fragments, as received.
func (l *Ledger) Added(frames int) { l.tally.add(RX, frames) }

// Marked counts received frames that have got an ECN congestion mark.
func (l *Ledger) Marked(frames int) { l.tally.add(Marked, frames) }

// Decided makes frame i of the batch the current frame, and records its verdict. If the walk has dropped or consumed the
// frame, or has passed it to the agent, that is its end.
func (l *Ledger) Decided(i int, f *walk.Frame) {
	l.index = i
	if l.attentive || f.Verdict-walk.Local > walk.Remote-walk.Local { // unlike with Forwards, the compiler inlines this method
		l.decided(f)
	}
}

func (l *Ledger) decided(f *walk.Frame) {
	if f.Next == walk.Members {
		return // each copy has its own verdict
	}
	if c := l.capture; c != nil {
		c.try(func() {
			if l.whole != nil {
				l.recording = c.beginWhole(l, l.whole, f)
			} else {
				l.recording = c.begin(l, f, false)
			}
		})
	}
	l.recordVerdict(f)
}

// Copied is like Decided, for each copy of a current frame that is for a group. It reports whether the copy needs an Entry
// of its own. The other copies may share one.
func (l *Ledger) Copied(f *walk.Frame) (alone bool) {
	if c := l.capture; c != nil {
		c.try(func() { l.recording = c.begin(l, f, true) })
		c.repeats = c.repeats || f.Verdict.Forwards()
	}
	l.recordVerdict(f)
	return l.recording != 0
}

// CopyDone is like Done, for a copy.
func (l *Ledger) CopyDone() {
	if l.recording != 0 {
		l.endRecording()
	}
}

func (l *Ledger) recordVerdict(f *walk.Frame) {
	if l.watched {
		l.logPassed(f)
	}
	switch {
	case f.Reason != walk.ReasonNone:
		l.lostInWalk(f)
	case f.ToAgent():
		l.tally.add(verdictCell(walk.Answered), 1)
	}
}

// Done must follow Decided, once the worker has queued or lost all that has become of the current frame.
func (l *Ledger) Done() {
	if l.capture != nil {
		l.done()
	}
}

func (l *Ledger) done() {
	c := l.capture
	c.repeats = false
	c.try(func() {
		if l.whole != nil {
			c.fillWhole(l.recording, l.whole)
		} else {
			c.discardUnused(l.index)
		}
	})
	l.whole = nil
	l.CopyDone()
}

// endRecording gives up the hold that the current frame has on its record.
func (l *Ledger) endRecording() {
	l.Settle(Entry{Record: l.recording})
	l.recording = 0
}
