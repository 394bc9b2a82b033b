// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"

	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
)

// Punts returns the reader for one kind of frames that the workers pass to the agent. The workers have applied
// port security and a rate limit for each port. The reader may run on a goroutine of its own, and answer with
// [Engine.Reply].
func (e *Engine) Punts(kind walk.Punt) *outbox.Reader[walk.Punted] { return e.punts[kind] }

func newPuntReaders() (readers [walk.NumPunts]*outbox.Reader[walk.Punted]) {
	for kind := range readers {
		readers[kind] = outbox.NewReader[walk.Punted]()
	}
	return readers
}

// maxReplies is the maximum number of frames from Reply that may wait for one worker.
const maxReplies = 4096

// Reply is like [Engine.Send], but any goroutine may call it, and it does not wait for the worker. The frame is
// lost if the port cannot take it. The caller must not use frame afterwards.
func (e *Engine) Reply(port table.PortID, frame []byte) error {
	p := e.snapshot.Load().PortByID(port)
	if p == nil {
		return fmt.Errorf("port %d: %w", port.Index(), ErrUnknown)
	}
	w := e.workers[p.Worker]
	if !e.life.in(running) || w.replies.Load() >= maxReplies {
		return fmt.Errorf("port %d: %w", port.Index(), ErrNotSent)
	}
	w.replies.Add(1)
	w.post(func() {
		w.replies.Add(-1)
		// Meanwhile another port may have got the index, or a new process the sockets of a worker that stops.
		if k := w.byPort[port.Index()]; k != nil && !w.stop && e.snapshot.Load().PortByID(port) != nil {
			w.inject(k, frame)
		}
	})
	return nil
}

// sendCopies sends relayed frames to their further recipients (see [walk.Walk.NextCopy]), and returns how many it
// sent. Each copy counts as a frame that the original's port received. The worker sends at most one burst at a
// time, so that a router with many hosts does not delay other ports.
func (w *worker) sendCopies() (n int) {
	for ; n < burst; n++ {
		p, frame := w.walk.NextCopy(w.snap)
		if p == nil {
			break
		}
		if k := w.byPort[p.ID.Index()]; k != nil {
			w.setIngress(k.port)
			f, src := w.newFrame(k.shard, len(frame))
			copy(f.Bytes(), frame)
			w.process(k, w.collect(k, w.frames[:0], f, src))
			w.noteReceived(1)
			n += w.takeAddedFrames()
		}
	}
	return n
}
