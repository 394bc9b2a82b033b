// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"slices"
	"time"

	"picot.dev/picot/fastpath/fifo"
)

// This file has the engine's part of the queues of slow ports (tx_queue.go).
//
// A takeover does not pass the queues on, because copying them would lengthen its pause. The old process delivers them.

const (
	// queuesTimeout is how long a takeover waits for the queues. It is half of the time for which the new process waits.
	queuesTimeout = time.Second
	// finalDelivery is the CPU time by which the queues may lengthen the pause of a takeover.
	finalDelivery = 20 * time.Millisecond
)

// LostToSlowness returns the number of frames that a port has lost because it receives too slowly. Counters has the
// same frames, at the devices that they came from.
func (e *Engine) LostToSlowness(port int) uint64 { return e.queues.rows[port].lost.Load() }

// pauseWithoutQueues is pauseThen for a takeover. It first waits until no burst is in a queue, for at most queuesTimeout.
// When it calls f, no frame is between the workers or in a queue.
func (e *Engine) pauseWithoutQueues(f func(since int64)) (resume func()) {
	end := time.Now().Add(queuesTimeout)
	mayWait := func() bool { return e.life.in(running) && time.Now().Before(end) }
	for {
		for mayWait() && e.hasBursts() {
			time.Sleep(pauseFor)
		}
		since, again := monotonic(), false
		resume = e.pauseThen(func() {
			e.drainRings()
			again = mayWait() && slices.ContainsFunc(e.workers, (*worker).hasBursts)
			if !again {
				e.emptyQueues()
				f(since)
			}
		})
		if !again {
			return resume
		}
		resume()
	}
}

// hasBursts asks the running workers whether a queue has frames of a sender that does not overload it.
func (e *Engine) hasBursts() bool {
	return !e.queues.pool.Empty() && slices.ContainsFunc(e.workers, func(w *worker) (found bool) {
		e.runOn(w, func() { found = w.hasBursts() })
		return found
	})
}

// emptyQueues delivers queued frames for at most finalDelivery, and drops the rest. Senders that overload a port get
// none of that time, because they lose frames anyway. All workers must be paused.
func (e *Engine) emptyQueues() {
	var busy []*worker
	for _, w := range e.workers {
		w.discardSenders(w.isOverloaded)
		if len(w.queues.socks) > 0 {
			busy = append(busy, w)
		}
	}
	for _, w := range busy {
		w.queues.Grant(finalDelivery / time.Duration(len(busy)))
	}
	// One worker's frames may have to follow another's.
	for slices.ContainsFunc(busy, (*worker).serveNextQueue) {
	}
	for _, w := range busy {
		w.discardSenders(func(fifo.Cursor) bool { return true })
	}
}
