// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"slices"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/fair"
	"picot.dev/picot/fastpath/fifo"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// This file puts frames into the queue of a port that must not get them at once. Package fair decides that, and
// tx_queue_serve.go delivers them later.
//
//	flush ─┬─ send ──────────────────────────────────────┬─ end
//	       └─ enqueue ─ the port's queue ─ stage ─ send ─┘
//
// A queue holds copies, so it takes no chunks from other ports. A frame gets its end in the ledger only when it leaves the
// queue. It is lost only if the queue is full, or if it has waited for maxWait.
//
// Tests: TestBurstsToASlowReceiverLoseNothing, TestSlowReceiverDelaysNoOtherPort, TestHostileReceiversCostOnlyThemselves.

const (
	// maxWait is long enough to deliver a burst to a slow port on a busy machine.
	maxWait = 5 * time.Second
	// TCP fills any queue. So it gets a congestion signal every signalEvery, while the queue is nearly full or its first
	// packet has waited for signalAfter. The signals come that late because a burst must pass.
	signalAfter, signalEvery = 100 * time.Millisecond, 2 * time.Millisecond
	// maxStall is the most by which one round ages the packets. A worker that takes longer has not run.
	maxStall = 2 * restTick
	// carefulSegments is the most segments that one packet may have while the worker is careful with its port. With single
	// ones, a port that takes long for each packet would stay slow.
	carefulSegments = 4
)

// sockQueue is one worker's state for a port that receives slowly.
type sockQueue struct {
	account  fair.Account
	backlog  fifo.Queue
	cutFrom  int           // the number of segments of the first packet that have left the queue singly
	signalAt time.Duration // the earliest time for the next congestion signal
	// overloadedUntil is a time shortly after the port's latest loss in the queue.
	overloadedUntil time.Duration
	// follows is the value of queuedRow.pushed at the latest call of followOwners.
	follows uint64
}

// workerQueues is one worker's state for all its queues.
type workerQueues struct {
	fair.Scheduler
	socks   []*sock       // the sockets whose queues have packets
	serving bool          // true while the worker sends frames from a queue
	served  time.Duration // the value of worker.worked when the queues last had their turn
	// now is the clock of the packets' ages. It leaves out the times in which the worker did not run.
	now    time.Duration
	ticked int64    // the monotonic time at which "now" last advanced
	pieces [][]byte // scratch space for one packet. worker.pieces may be in use when a flush begins
}

// sharedQueues is the state of the queues that all workers share.
type sharedQueues struct {
	pool     *fifo.Pool
	networks [fair.Networks]fifo.Usage
	rows     []queuedRow // indexed like the counters
	// sizedAt is the size of the frame memory when the engine last chose that of the pool. Only the control goroutine uses it.
	sizedAt int
}

// queuedRow describes the queued packets of one device.
type queuedRow struct {
	to   fifo.Usage
	from atomic.Int32  // the number of packets that came from the device
	lost atomic.Uint64 // the number of frames for the device that were dropped as walk.ReasonReceiverCost
	// pushed and popped count the packets that have entered and left the queue beside the device's tx ring.
	pushed, popped atomic.Uint64
}

func (q *workerQueues) tick(now int64) {
	q.now += min(time.Duration(now-q.ticked), maxStall)
	q.ticked = now
}

// accountOf returns the account of the port of socket k.
func (w *worker) accountOf(k *sock) *fair.Account {
	if p := w.portOf(k); p != nil {
		k.account.Network = int(p.Net) % fair.Networks
	}
	return &k.account
}

// mayDeliver reports whether the worker may now make a system call that sends on k.
func (w *worker) mayDeliver(k *sock) bool {
	switch q := &w.queues; {
	case k.is(anyUplink):
		return true
	case k.account.Resting(w.walk.Now):
		return false
	case q.serving:
		return q.HasCredit(&k.account)
	default:
		return k.backlog.Len() == 0 && !q.InDebt() && w.ownerHasPassed(k, k.follows) && !alwaysQueue
	}
}

// mayTake reports whether the port of socket k may get a packet of so many segments by one system call.
func (w *worker) mayTake(k *sock, segments int) bool {
	return segments <= carefulSegments || !w.queues.Careful(w.accountOf(k), w.walk.Now)
}

// followOwners makes this worker's next frames for each AF_XDP port wait for those that the port's own worker has queued.
func (w *worker) followOwners() {
	for _, k := range w.byPort {
		if k != nil && k.is(toXDPPort) {
			k.follows = w.eng.queues.rows[k.port].pushed.Load()
		}
	}
}

// ownerHasPassed reports whether so many packets have left the queue of the worker that owns the port of k.
func (w *worker) ownerHasPassed(k *sock, packets uint64) bool {
	return packets == 0 || w.eng.queues.rows[k.port].popped.Load() >= packets
}

// deliveryEnd returns the index after the frames of k.staged[from:to] that the next system call may send.
func (w *worker) deliveryEnd(k *sock, from, to int) int {
	if k.is(anyUplink) {
		return to
	}
	if limit := w.queues.Limit(w.accountOf(k), batch, w.walk.Now); to-from > limit {
		return k.skipFrames(from+limit-1, 1)
	}
	return to
}

// beginDelivery must be called just before a system call that sends on k, and endDelivery just after it.
func (w *worker) beginDelivery(k *sock) (began int64) {
	if k.is(anyUplink) {
		return 0
	}
	return w.eng.clock()
}

func (w *worker) endDelivery(k *sock, began int64, frames int) {
	if k.is(anyPort) {
		w.queues.Charge(w.accountOf(k), frames, began, w.eng.clock(), w.queues.serving)
	}
}

// enqueueStaged moves the frames from k.staged[from] on into the queue of k, or drops them.
func (w *worker) enqueueStaged(k *sock, from int) {
	for from < len(k.staged) {
		end := k.skipFrames(from, 1)
		pieces := w.queues.pieces[:0]
		for _, d := range k.staged[from:end] {
			pieces = append(pieces, w.mem.Frame(d.Addr, int(d.Len)))
		}
		if !w.enqueueFrame(k, labelOf(k.entries[from]), pieces) {
			w.end(k, from, from, end, walk.ReasonReceiverCost)
			w.noteOverload(k, 1)
		}
		for _, d := range k.staged[from:end] {
			w.chunks.Free(d.Addr)
		}
		from = end
	}
}

// labelOf returns the label in which a queue stores an entry, and entryOf is its inverse.
func labelOf(e ledger.Entry) fifo.Label {
	return fifo.Label{Record: e.Record, Ingress: e.Ingress, Verdict: uint8(e.Verdict)}
}

func entryOf(l fifo.Label) ledger.Entry {
	return ledger.Entry{Record: l.Record, Ingress: l.Ingress, Verdict: walk.Verdict(l.Verdict)}
}

// enqueueFrame is enqueue for an ordinary frame.
func (w *worker) enqueueFrame(k *sock, l fifo.Label, pieces [][]byte) bool {
	l.Fragment = isFragment(pieces[0])
	return w.admitFrame(k, entering, int(l.Ingress), pieces[0], func(completes bool) bool { return w.enqueue(k, l, pieces, completes) })
}

// enqueueWhole copies a packet of segments from the current ingress device into the queue of k, or drops it.
func (w *worker) enqueueWhole(k *sock, p *offload.Packet, first *walk.Frame) {
	entry := w.ledger.Queued(first)
	if w.signalQueue(k, first) {
		w.endWhole(k, entry, p, walk.ReasonQueueDelay)
		return
	}
	p.Follow(first.Bytes()) // it may have got an ECN mark
	l := labelOf(entry)
	l.Segments = uint16(p.Count())
	if !w.enqueue(k, l, p.AppendWhole(w.queues.pieces[:0]), false) {
		w.endWhole(k, entry, p, walk.ReasonReceiverCost)
		w.noteOverload(k, p.Count())
	}
}

// enqueue copies a packet into the queue of k, and returns false if that is full. See [fifo.Queue.Push] for "completes".
func (w *worker) enqueue(k *sock, l fifo.Label, pieces [][]byte, completes bool) bool {
	shared, account := &w.eng.queues, w.accountOf(k)
	k.backlog.Bind(shared.pool, &shared.rows[k.port].to, &shared.networks[account.Network])
	l.Since = w.queues.now
	l.Follows = k.follows
	if !k.backlog.Push(l, pieces, completes) {
		return false
	}
	if k.backlog.Len() == 1 {
		w.queues.socks = append(w.queues.socks, k)
	}
	if k.is(anyXDP) {
		shared.rows[k.port].pushed.Add(1)
	}
	shared.rows[l.Ingress].from.Add(1)
	w.queues.Queued(account, max(int(l.Segments), 1))
	return true
}

// noteOverload records that the port of k has lost frames because it receives too slowly.
func (w *worker) noteOverload(k *sock, frames int) {
	k.overloadedUntil = w.queues.now + maxWait
	w.eng.queues.rows[k.port].lost.Add(uint64(frames))
}

func (w *worker) isOverloaded(k *sock) bool { return w.queues.now < k.overloadedUntil }

// hasBursts reports whether frames wait for a port that is not overloaded.
func (w *worker) hasBursts() bool {
	return slices.ContainsFunc(w.queues.socks, func(k *sock) bool { return !w.isOverloaded(k) })
}

// signalQueue gives a congestion signal with the frame f, if one is due for the queue of k and f is bulk TCP. It sets an
// ECN mark, or returns true if the caller must drop the frame. Other senders would not slow down.
func (w *worker) signalQueue(k *sock, f *walk.Frame) (drop bool) {
	now := w.queues.now
	if k.backlog.Len() == 0 || now < k.signalAt || f.Len < bulkFrame || !packet.IsTCP(f.Bytes()) {
		return false
	}
	if front := k.backlog.Front(); now-front.Label().Since < signalAfter && !k.backlog.NearlyFull() {
		return false
	}
	signalled := *f
	if isFragment(f.Bytes()) || !signalled.SignalCongestion() {
		return false
	}
	k.signalAt = now + signalEvery
	if signalled.Verdict != walk.Dropped {
		w.ledger.Marked(f.Segments())
	}
	return signalled.Verdict == walk.Dropped
}

// withoutVirtioHeader changes the pieces of a queued packet of segments into those of its frame, and returns its header.
func withoutVirtioHeader(pieces [][]byte) *offload.Header {
	h := (*offload.Header)(pieces[0])
	pieces[0] = pieces[0][xsk.VirtioHeaderLen:]
	return h
}

// disownQueued keeps the queued frames of a removed port from being counted for a new port with the same index. They are
// still delivered, and count in the row 0, which no port has.
func (w *worker) disownQueued(port int) {
	rows := w.eng.queues.rows
	if rows[port].from.Load() == 0 {
		return
	}
	for _, k := range w.queues.socks {
		at := k.backlog.Front()
		for i := range k.backlog.Len() {
			if i > 0 {
				at.Next()
			}
			if l := at.Label(); int(l.Ingress) == port {
				l.Ingress = 0
				at.SetLabel(l)
				rows[port].from.Add(-1)
				rows[0].from.Add(1)
			}
		}
	}
}
