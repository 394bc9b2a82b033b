// SPDX-License-Identifier: Apache-2.0

// Package codel bounds the time that frames wait in a receive queue. It follows CoDel (RFC 8289): a queue may
// be long for a while, but if its frames are late for a whole Interval, the queue signals congestion to the
// senders, at first rarely and then more often. The caller gives each signal by marking or dropping a frame.
//
// It differs from the RFC in four ways:
//
//   - Frames need no timestamps. The controller notes when it saw the last frame of the queue, and takes the
//     next sample once that frame has been read.
//   - The clock runs only while the thread that reads the queue runs. So frames do not age while that thread
//     waits for a CPU or is stopped, for which the senders are not to blame.
//   - The time between two signals halves with each signal. The RFC's square root needs seconds to control a
//     sender of 200,000 frames per second that ignores the signals.
//   - The last MinQueue frames are never late, where the RFC spares one frame.
//
// A Controller must be used by only one goroutine. Its methods do not allocate.
package codel

import "time"

const (
	// Target is the usual time that a frame may wait before it is late. The RFC's 5 ms suit paths across the
	// Internet; a round trip in a cluster takes much less.
	Target = time.Millisecond
	// Interval is how long frames must be late before the first signal (RFC 8289 section 4.2). It is long
	// enough for the reader to empty a full ring while traffic continues.
	Interval = 50 * time.Millisecond
	// MinQueue is the number of frames that may always wait. It protects a port with little traffic whose
	// reader is busy with other ports, and lets a busy port's frames be read in full batches.
	MinQueue = 256
	// maxSignals limits the signals to a third of a full read. Dropping a frame takes the reader's time, so the
	// rest of a heavier overload is left to the full queue, which refuses frames at no cost.
	maxSignals = MinQueue / 3
	// caughtUp is the length at which a queue no longer stands. With steady traffic, it may never be empty.
	caughtUp = MinQueue / 4
	// minGap is the shortest time between two signals, which is less than any frame takes.
	minGap = Interval >> 20
)

// Controller is the state of one queue. The zero value is the state of an empty queue.
type Controller struct {
	sampling bool          // true if the next two fields describe a sampled frame
	ahead    int           // the number of unread frames up to and including the sampled frame
	sampled  time.Duration // the time at which the sampled frame was the last in the queue
	gap      time.Duration // the time between two signals; 0 if the queue has not been long since it was empty
	next     time.Duration // the time of the next signal; 0 while the frames are in time
	standing bool          // true from a signal until the reader has caught up
}

// Signals returns how many of the next frames must be marked or dropped. Call it before reading from the
// queue, with the number of frames that wait there, the time after which a frame is late, and the reader's clock.
func (c *Controller) Signals(waiting int, target, now time.Duration) (n int) {
	if waiting == 0 {
		*c = Controller{}
	}
	if waiting <= caughtUp {
		c.standing = false
	}
	if waiting <= MinQueue {
		c.sampling, c.ahead = false, 0
		c.relax()
		return 0
	}
	if c.gap == 0 {
		c.gap = Interval
	}
	switch {
	case c.sampling && now-c.sampled > target:
		if c.next == 0 {
			c.next = now + c.gap
		}
	case c.ahead <= 0:
		c.relax()
	}
	if c.ahead <= 0 {
		c.sampling = true
		c.ahead = waiting
		c.sampled = now
	}
	for limit := min(waiting-MinQueue, maxSignals); n < limit && c.next != 0 && c.next <= now; n++ {
		c.gap = max(c.gap/2, minGap)
		c.next += c.gap
		c.standing = true
	}
	return n
}

// Standing reports whether frames have been late for a whole Interval, and the reader has not caught up since. A
// backlog that the reader works off sooner does not count.
func (c *Controller) Standing() bool { return c.standing }

// relax cancels the next signal and makes later ones rarer, because a frame was read in time.
func (c *Controller) relax() {
	c.gap = min(2*c.gap, Interval)
	c.next = 0
}

// Read records that the caller has taken n frames from the queue.
func (c *Controller) Read(n int) { c.ahead -= n }
