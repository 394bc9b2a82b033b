// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"picot.dev/picot/fastpath/pool"
)

// The scheduler decides which socket a worker reads next. Like fq_codel (RFC 8290) it serves light traffic first,
// and shares the rest of its time equally.
//
// In a turn, the worker reads one batch from a socket. The socket is busy if the turn left frames behind, and quiet
// otherwise. The busy sockets are served one after the other, and after each of their turns the worker serves the
// quiet ones, beginning with those that were idle. So a frame of an idle socket waits for one turn, however many sockets
// have traffic. A round ends when every busy socket has had one burst of frames. A quiet socket gets no more than that
// either.
//
// Within a socket, rx_delay.go lets light flows pass heavy ones, and bounds the wait of the rest.

const (
	// burst is the number of frames that a port may send in one round.
	burst = maxStaged
	// batch is the number of frames in a full turn. Only the rest of a whole packet may exceed it.
	batch = pool.Batch
	// turnTime is about how long a turn of bulk traffic takes. It includes sending, during which the kernel runs the
	// receiver's network stack.
	turnTime = 250 * time.Microsecond
	// burstTime is how long the worker stays with one busy socket before it serves the other busy ones.
	burstTime = burst / batch * turnTime
	// Turns with fewer than minBatch frames are not timed, and share the system calls that send.
	minBatch = 8
	// lookEvery is how often a worker with frames asks epoll about its idle sockets. Asking after every turn would
	// cost too many system calls.
	lookEvery = 50 * time.Microsecond
	// idleAfter is how long a worker keeps polling a socket that receives nothing. After that, only epoll
	// watches the socket.
	idleAfter = 100 * time.Microsecond
)

// sockSchedule is the scheduler's state for one socket.
type sockSchedule struct {
	active   bool  // true while the socket is in worker.active; otherwise only epoll watches it
	readable bool  // true if epoll has reported frames, or the last turn left some behind
	busy     bool  // true if the last turn left frames behind
	last     int64 // the monotonic time of the socket's last frame
	used     int   // the frames of this round, and those by which the socket exceeded its share of earlier rounds
	// cost is the worker's time for one frame, in the last turn that was timed.
	cost time.Duration
	// fedUntil is the monotonic time until which the port counts as the receiver of bulk traffic.
	fedUntil int64
}

// activate makes the worker read the socket k, which may be nil, in its next turn.
func (w *worker) activate(k *sock) {
	if k == nil {
		return
	}
	k.readable = true
	if k.active {
		return
	}
	k.active = true
	k.last = w.walk.Now
	w.active = append(w.active, k)
}

// tick reads the clock, and adds the time that has passed to w.worked. Of a longer time it adds only one turn, because
// the worker has then slept or waited for a CPU.
//
// The thread's CPU clock would be exact. But reading it makes the kernel check the thread's time slice
// (task_sched_runtime in kernel/sched/core.c), and the added preemptions cost TCP up to a fifth of its rate.
func (w *worker) tick() {
	now := w.eng.clock()
	w.worked += min(time.Duration(now-w.walk.Now), turnTime)
	w.walk.Now = now
}

// serve gives the active sockets their turns of one round. It returns 0 only if none of them has frames.
func (w *worker) serve() (did int) {
	did = w.beginRound() + w.serveQuiet(true)
	for again := true; again; {
		again = false
		for i := 0; i < len(w.active); i++ { // the list can grow meanwhile
			k := w.active[i]
			for end := w.walk.Now + int64(burstTime); k.hasTurn() && w.walk.Now < end; again = true {
				did += w.turn(k)
				if w.walk.Now-w.looked >= int64(lookEvery) {
					did += w.interrupt()
				}
			}
		}
	}
	return did
}

// hasTurn reports whether k is busy, and may be read again in this round.
func (k *sock) hasTurn() bool { return k.busy && !k.blocked && k.used < k.share() }

// beginRound gives each active socket a new share, and leaves the idle ones to epoll. It returns the number of
// sockets that must sit out this round.
func (w *worker) beginRound() (waiting int) {
	idleSince := w.roundBegan - int64(idleAfter) // a long round makes no socket idle that had frames in it
	w.roundBegan = w.walk.Now
	for i := 0; i < len(w.active); {
		k := w.active[i]
		if k.used > 0 {
			share := k.share()
			k.used = max(0, k.used-share)
			if k.used >= share {
				waiting++
			}
		} else if k.isIdle(idleSince) && w.watch(k) {
			k.active = false
			w.active[i] = w.active[len(w.active)-1]
			w.active = w.active[:len(w.active)-1]
			continue
		}
		if !w.checkBlocked(k) {
			w.checkDelay(k)
		}
		i++
	}
	return waiting
}

// isIdle reports whether k has had no frame since the given time. A socket whose chunks are at another worker is not
// idle, because its next turn must put them into the fill ring when they return.
func (k *sock) isIdle(since int64) bool {
	return !k.readable && k.last < since && !k.quota.AwaitsReturns()
}

// share returns how many frames the worker may read from socket k in one round. The active queues of a port share
// one burst, so that more queues do not give a port more of the worker's time.
func (k *sock) share() int {
	queues := 1
	for _, m := range k.neighbours() {
		if m != k && m.port == k.port && m.active {
			queues++
		}
	}
	return max(1, burst/queues)
}

// neighbours returns the sockets of this worker that share a burst with k.
func (k *sock) neighbours() []*sock {
	if k.is(xdpUplink) {
		return k.sameShard
	}
	return k.queues
}

// interrupt serves the quiet sockets between two turns of busy ones. A workload's kernel often answers while the
// worker sends to it, so interrupt continues until no frame comes, but for at most turnTime.
func (w *worker) interrupt() (did int) {
	for end := w.walk.Now + int64(turnTime); w.walk.Now < end; w.tick() {
		n := w.serveNew() + w.serveQuiet(false)
		if n == 0 {
			break
		}
		did += n
		w.flushAll()
	}
	return did
}

// serveNew asks epoll for sockets that were idle and now have frames, and serves them before all others (RFC 8290
// section 4.2). It asks again after sending their frames, because an answer often comes at once.
func (w *worker) serveNew() (did int) {
	for {
		known := len(w.active)
		w.pollIdle()
		if len(w.active) == known {
			return did
		}
		for _, k := range w.active[known:] {
			did += w.turn(k)
		}
		w.flushAll()
	}
}

// serveQuiet gives each quiet socket one turn, and sends the frames from other workers unless those are many. The
// receiver of bulk traffic has a turn only at the start of a round, because it always has acknowledgements, and those
// cost less in batches.
func (w *worker) serveQuiet(roundStart bool) (did int) {
	for i := 0; i < len(w.active); i++ {
		if k := w.active[i]; !k.busy && (roundStart || k.fedUntil < w.walk.Now) {
			n := w.turn(k)
			did += n
			if n >= minBatch && w.walk.Now-w.looked >= int64(lookEvery) {
				did += w.serveNew()
			}
		}
	}
	if len(w.in) > 1 && w.handedIn < burst {
		did += w.receiveHandoffs()
	}
	return did
}

// turn reads one batch from socket k, unless k has used its share or is blocked. It returns the number of frames.
func (w *worker) turn(k *sock) int {
	if w.checkBlocked(k) || (!k.is(anyXDP) && !k.readable) {
		return 0
	}
	limit := min(w.turnLimit(k), k.share()-k.used)
	if limit <= 0 {
		return 0
	}
	began := w.walk.Now
	n := w.receive(k, limit)
	k.busy = k.readable
	if n == 0 {
		return 0
	}
	if w.walk.HasCopies() {
		w.sendCopies()
	}
	k.used += n + w.takeAddedFrames()
	if n >= minBatch || k.busy {
		w.flushAll()
		w.tick()
		k.cost = time.Duration(w.walk.Now-began) / time.Duration(n)
	}
	w.noteTraffic(k, n)
	w.moderator.noteTurn(n, w.mayAnswer(k.port), k.busy)
	return n
}

// noteSent records that the worker sends n frames to the socket k at once. Half a batch feeds a receiver of bulk traffic.
func (w *worker) noteSent(k *sock, n int) {
	if n > 0 {
		w.sentToPort = k.is(anyPort)
		w.expectAnswers(k.port)
	}
	if n >= minBatch {
		w.bulkUntil = w.walk.Now + int64(burstTime)
	}
	if n >= batch/2 && k.is(anyPort) {
		k.fedUntil = w.walk.Now + int64(burstTime)
	}
}
