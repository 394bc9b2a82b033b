// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"picot.dev/picot/fastpath/walk"
)

// This file has the engine's part of the queues of slow ports (tx_queue.go).
//
// A takeover does not pass the queues on, because copying them would lengthen its pause. The old process delivers them.

const (
	// queuesTimeout is how long a takeover waits for empty queues. It is half of the time for which the new process waits.
	queuesTimeout = time.Second
	// finalDelivery is how long the queues may lengthen the pause of a takeover.
	finalDelivery = 20 * time.Millisecond
)

// LostToSlowness returns the number of frames that a port has lost because it receives too slowly. Counters has the
// same frames, at the devices that they came from.
func (e *Engine) LostToSlowness(port int) uint64 { return e.queues.rows[port].lost.Load() }

// AwaitQueues waits until the workers have delivered all queued frames, for at most a second. Call it before
// [Engine.Freeze].
func (e *Engine) AwaitQueues() {
	for end := time.Now().Add(queuesTimeout); !e.queues.pool.Empty() && time.Now().Before(end); {
		time.Sleep(pauseFor)
	}
}

// emptyQueues delivers queued frames for at most finalDelivery, and drops the rest. All workers must be paused.
func (e *Engine) emptyQueues() {
	end := e.clock() + int64(finalDelivery)
	for moved := true; moved; {
		moved = false
		for _, w := range e.workers {
			w.queues.EndRound(0, true)
			moved = (e.clock() < end && w.serveNextQueue()) || moved
		}
	}
	for _, w := range e.workers {
		for len(w.queues.socks) > 0 {
			w.discardQueue(w.queues.socks[0], walk.ReasonReceiverCost)
		}
	}
}
