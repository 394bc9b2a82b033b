// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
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
// queue. It waits only behind the frames of its own ledger.Sender. It is lost only if that sender fills the queue, or if
// it has waited for maxWait.
//
// Tests: TestBurstsToASlowReceiverLoseNothing, TestSlowReceiverDelaysNoOtherPort, TestHostileReceiversCostOnlyThemselves,
// TestFloodDelaysNoOtherSenderOfASlowPort.

const (
	// maxWait is long enough to deliver a burst to a slow port on a busy machine.
	maxWait = 5 * time.Second
	// TCP fills any queue. So a queue gives a congestion signal every signalEvery, to a sender that nearly fills it or whose
	// first packet has waited for signalAfter. The signals come that late because a burst must pass.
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
	signalAt time.Duration // the earliest time for the next congestion signal
	flooder  ledger.Sender // the sender that has most recently lost a frame here
	backlog  fifo.Queue
}

// workerQueues is one worker's state for all its queues.
type workerQueues struct {
	fair.Scheduler
	socks   []*sock       // the sockets whose queues have packets
	serving bool          // true while the worker sends frames from a queue
	spent   time.Duration // the time of the deliveries for which no sender has been charged yet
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
		return k.backlog.Len() == 0 && !q.InDebt() && (!k.following || !k.stillFollows()) && !alwaysQueue
	}
}

// mayTake reports whether the port of socket k may get a packet of so many segments by one system call.
func (w *worker) mayTake(k *sock, segments int) bool {
	return segments <= carefulSegments || !w.queues.Careful(w.accountOf(k), w.walk.Now)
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
		w.queues.spent += w.queues.Charge(w.accountOf(k), frames, began, w.eng.clock(), w.queues.serving)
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
			w.noteOverload(k, k.entries[from].Sender, 1)
		}
		for _, d := range k.staged[from:end] {
			w.chunks.Free(d.Addr)
		}
		from = end
	}
}

// labelOf returns the label in which a queue stores an entry, and entryOf is its inverse.
func labelOf(e ledger.Entry) fifo.Label {
	return fifo.Label{Sender: uint64(e.Sender), Record: e.Record, Ingress: e.Ingress, Verdict: uint8(e.Verdict)}
}

func entryOf(l fifo.Label) ledger.Entry {
	return ledger.Entry{Sender: ledger.Sender(l.Sender), Record: l.Record, Ingress: l.Ingress, Verdict: walk.Verdict(l.Verdict)}
}

// enqueueFrame is enqueue for an ordinary frame.
func (w *worker) enqueueFrame(k *sock, l fifo.Label, pieces [][]byte) bool {
	l.Fragment = isFragment(pieces[0])
	return w.admitFrame(k, entering, ledger.Sender(l.Sender), pieces[0], func(completes bool) bool {
		switch {
		case completes:
			return w.enqueue(k, l, pieces, fifo.Completes)
		case !walk.Verdict(l.Verdict).Forwards():
			// picot has built the frame. If it came late, the port would lose a neighbour, or count as a dead next hop.
			return w.enqueue(k, l, pieces, fifo.Urgent)
		}
		return w.enqueue(k, l, pieces, fifo.Ordinary)
	})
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
	if !w.enqueue(k, l, p.AppendWhole(w.queues.pieces[:0]), fifo.Ordinary) {
		w.endWhole(k, entry, p, walk.ReasonReceiverCost)
		w.noteOverload(k, entry.Sender, p.Count())
	}
}

// enqueue copies a packet into the queue of k, and returns false if that is full for its sender.
func (w *worker) enqueue(k *sock, l fifo.Label, pieces [][]byte, p fifo.Privilege) bool {
	shared, account := &w.eng.queues, w.accountOf(k)
	k.backlog.Bind(shared.pool, &shared.rows[k.port].to, &shared.networks[account.Network])
	l.Since = w.queues.now
	if !k.backlog.Push(l, pieces, p) {
		return false
	}
	if k.backlog.Len() == 1 {
		w.queues.socks = append(w.queues.socks, k)
	}
	w.countEntering(k, l.Ingress)
	w.queues.Queued(account, max(int(l.Segments), 1))
	return true
}

// noteOverload records that the port of k has lost frames of a sender because it receives them too slowly.
func (w *worker) noteOverload(k *sock, from ledger.Sender, frames int) {
	k.flooder = from
	k.backlog.SetOverloaded(uint64(from), w.queues.now+maxWait)
	w.eng.queues.rows[k.port].lost.Add(uint64(frames))
}

// isOverloaded reports whether the sender of a queued packet has recently lost frames in that queue.
func (w *worker) isOverloaded(c fifo.Cursor) bool { return c.Overloaded(w.queues.now) }

// hasBursts reports whether a queue has frames of a sender that does not overload it.
func (w *worker) hasBursts() bool {
	for _, k := range w.queues.socks {
		for c := range k.backlog.Fronts() {
			if !w.isOverloaded(c) {
				return true
			}
		}
	}
	return false
}

// signalQueue gives a congestion signal with the current frame f, if one is due for its sender and f is bulk TCP. It sets
// an ECN mark, or returns true if the caller must drop the frame. Other senders would not slow down.
func (w *worker) signalQueue(k *sock, f *walk.Frame) (drop bool) {
	now := w.queues.now
	if k.backlog.Len() == 0 || now < k.signalAt || f.Len < bulkFrame || !packet.IsTCP(f.Bytes()) {
		return false
	}
	sender := uint64(w.ledger.Sender())
	oldest, waits := k.backlog.Oldest(sender)
	if !waits || (now-oldest.Label().Since < signalAfter && !k.backlog.NearlyFull(sender)) {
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
	if w.eng.queues.rows[port].from.Load() == 0 {
		return
	}
	for _, k := range w.queues.socks {
		for c := range k.backlog.All() {
			if l := c.Label(); int(l.Ingress) == port {
				w.countLeaving(k, l.Ingress)
				l.Ingress = 0
				c.SetLabel(l)
				w.countEntering(k, l.Ingress)
			}
		}
	}
}
