// SPDX-License-Identifier: Apache-2.0

package cost

import "time"

// A pod that stays within its allowance can still take all of a worker's time. The frames of a workload's own port then
// only wait behind that workload's others. But an uplink or an external port has the frames of all tenants in one queue,
// and a kernel socket cannot be read out of order. The worker can shorten that queue only by dropping the slow pod's frames.
//
// A queue for each pod would need memory and a place in an upgrade, whereas dropping is cheap.
//
// The worker adds up the time of the slow deliveries from its shared queues since it last emptied those, and subtracts
// all other time. It does not go by the length of a queue, because 16 lanes with one batch each already hold 77 ms of
// frames that take 75 µs each. Once the sum exceeds maxHold, slow deliveries get no allowance, and no debt is repaid,
// in these cases:
//
//   - Another port has got frames from a shared queue.
//   - A shared queue is nearly full: half of a ring, or three quarters of a socket's buffer.
//   - The sum exceeds maxLoneHold.
//   - The port is already costly.
//
// The slow port then becomes costly, and loses its frames while the worker catches up. Only CPU time counts as debt, so
// an ordinary pod loses nothing when the worker waits for a CPU. Nor does a slow pod with which the worker keeps up, or
// the only receiver of a burst.
//
// Tests: TestSlowReceiverDelaysNoOtherPort, TestReceiverThatHarmsNoOtherLosesNothing.

const (
	// A delivery is slow if it takes more than 1/slowPart of its allowance.
	slowPart = 16
	// maxHold is how long slow deliveries may hold up a shared queue in which other ports have frames.
	maxHold = 5 * time.Millisecond
	// maxLoneHold replaces maxHold while the worker has seen frames for only one port. It lets a burst pass, and bounds
	// the wait of a frame that the worker has not seen yet.
	maxLoneHold = time.Second
)

// Queues is the state of a worker's shared queues, which are those with the frames of many workloads.
type Queues uint8

// The states of shared queues, from empty to full.
const (
	Idle       Queues = iota // none has had frames in the last round
	Emptied                  // the last round has emptied them
	Backlogged               // the last round has left frames behind
)

// A backlog sums up the deliveries since the worker last emptied its shared queues.
type backlog struct {
	queues Queues
	// heldUntil is ahead of the monotonic clock by the time of the slow deliveries, less all other time. So it only
	// gains while those take most of the worker's time.
	heldUntil int64
	receivers int // the number of ports that got frames from a shared queue, up to 2
	receiver  int // the first of those ports
	// harmful is true once a queue has been nearly full, or a port has become costly. No excess is tolerated then.
	harmful bool
}

// BeginRound tells the Meter the state of the shared queues. Call it before each round of the worker.
func (m *Meter) BeginRound(queues Queues) {
	if queues != Backlogged {
		m.backlog = backlog{}
	}
	m.backlog.queues = queues
}

// noteReceiver records that the port gets frames from a shared queue.
func (b *backlog) noteReceiver(port int) {
	if b.receivers == 0 {
		b.receivers = 1
		b.receiver = port
	} else if port != b.receiver {
		b.receivers = 2
	}
}

// NoteCrowded records that a shared queue is nearly full. That matters only while Held is true.
func (m *Meter) NoteCrowded() { m.backlog.harmful = true }

// Held reports whether slow deliveries have held up a shared queue for longer than other ports should wait.
func (m *Meter) Held(now int64) bool {
	return m.backlog.queues != Idle && m.backlog.heldUntil-now > int64(maxHold)
}

// noteSlow records a slow delivery. Its time counts twice, because the clock has advanced by as much.
func (b *backlog) noteSlow(began, ended int64) {
	b.heldUntil = max(b.heldUntil, began) + 2*(ended-began)
}

// mayHarmOthers reports whether a further slow delivery to the port may delay the frames of another, or leave them no room.
func (b *backlog) mayHarmOthers(port int, now int64) bool {
	othersWait := b.receivers > 1 || (b.receivers == 1 && b.receiver != port)
	return othersWait || b.harmful || b.heldUntil-now > int64(maxLoneHold)
}
