// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"slices"
	"time"

	"picot.dev/picot/fastpath/fifo"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file delivers the packets that tx_queue.go has queued. It copies frames back into chunks and stages them again, so
// they take the same sockets, are merged, and end like any others. The frames that a port has no time
// for stay in its queue.

// serveQueues gives the queues their time after a round, which is "idle" if it had few frames. It returns 0 if it has
// delivered nothing.
func (w *worker) serveQueues(idle bool) (did int) {
	for _, k := range w.queues.socks {
		w.trimFlood(k)
	}
	w.queues.EndRound(w.worked-w.queues.served, idle)
	for len(w.queues.socks) > 0 && w.serveNextQueue() {
		did++
		if w.walk.Now-w.looked >= int64(lookEvery) {
			did += w.interrupt()
		}
	}
	w.queues.EndService()
	w.queues.served = w.worked
	return did
}

// trimFlood drops the oldest packets of the sender that overflows the queue of k, while other senders need their room. A
// burst would use up that room before the flooder's next turn. Fragments are left to frontMustGo.
func (w *worker) trimFlood(k *sock) {
	for {
		oldest, waits := k.backlog.Oldest(uint64(k.flooder))
		if !waits || !oldest.Crowds() || oldest.Label().Fragment {
			return
		}
		w.dropQueued(k, oldest, walk.ReasonReceiverCost)
		w.ledger.Publish()
	}
}

// serveNextQueue serves the queue whose turn it is. It returns false if the queues have no time left, or all must wait.
func (w *worker) serveNextQueue() bool {
	q := &w.queues
	var next *sock
	for _, k := range q.socks {
		if (next == nil || q.Before(&k.account, &next.account)) && w.mayServe(k) {
			next = k
		}
	}
	if next == nil {
		return false
	}
	w.flushAll()
	q.serving = true
	w.serveQueue(next)
	q.serving = false
	w.ledger.Publish()
	w.tick()
	return true
}

// mayServe chooses the sender whose turn it is in the queue of k, and reports whether its first packet may leave now.
func (w *worker) mayServe(k *sock) bool {
	return w.queues.HasCredit(&k.account) && !k.account.Resting(w.walk.Now) &&
		k.backlog.Choose(func(l fifo.Label) bool { return !k.awaitsOwner(l.Ingress) })
}

// serveQueue sends up to a batch of frames, or one packet of segments, from the queue of k.
func (w *worker) serveQueue(k *sock) {
	if k.state != SocketUp {
		w.discardQueue(k, walk.ReasonNoSocket)
		return
	}
	for w.frontMustGo(k) {
		w.dropFront(k, walk.ReasonReceiverCost)
		if !w.mayServe(k) {
			return
		}
	}
	w.queues.spent = 0
	front := k.backlog.Front()
	if l := front.Label(); l.Segments > 0 {
		w.serveWhole(k, l, front.AppendPieces(w.queues.pieces[:0]))
	} else {
		w.serveFrames(k)
	}
}

// frontMustGo reports whether the first packet of the queue of k has waited too long, or takes the room of other senders.
// The first fragment of a datagram decides for the rest.
func (w *worker) frontMustGo(k *sock) bool {
	front := k.backlog.Front()
	l := front.Label()
	return !w.admitFrame(k, leaving, ledger.Sender(l.Sender), w.frontFragment(k), func(completes bool) bool {
		return completes || (!w.hasExpired(l) && !front.Crowds())
	})
}

func (w *worker) hasExpired(l fifo.Label) bool { return w.queues.now-l.Since > maxWait }

// frontFragment returns the beginning of the first packet of the queue of k, or nil unless that is a fragment.
func (w *worker) frontFragment(k *sock) []byte {
	if front := k.backlog.Front(); front.Label().Fragment {
		return front.AppendPieces(w.queues.pieces[:0])[0]
	}
	return nil
}

// serveFrames sends the ordinary frames at the front of the queue of k. After the last frame of a sender it continues with
// the next sender, because short batches would make the port look slow. A fragment leaves alone, so that frontMustGo sees each.
func (w *worker) serveFrames(k *sock) {
	at := k.backlog.Front()
	for n, l := 1, at.Label(); w.restage(k, w.flatten(at.AppendPieces(w.queues.pieces[:0])), entryOf(l)); n++ {
		next, ok := at.Next()
		if !ok || n == batch || l.Fragment {
			break
		}
		at, l = next, next.Label()
		if l.Segments > 0 || l.Fragment || w.hasExpired(l) || k.awaitsOwner(l.Ingress) {
			break
		}
	}
	sent := w.sendRestaged(k)
	for range sent {
		k.backlog.Spend(w.queues.spent / time.Duration(sent))
		w.popFront(k)
	}
}

// flatten returns the concatenation of the pieces. It may be in w.linear.
func (w *worker) flatten(pieces [][]byte) []byte {
	if len(pieces) == 1 {
		return pieces[0]
	}
	flat := w.linear[:0]
	for _, b := range pieces {
		flat = append(flat, b...)
	}
	return flat
}

// serveWhole sends the packet of segments at the front of the queue of k: whole if it can, and otherwise some of its segments.
func (w *worker) serveWhole(k *sock, l fifo.Label, pieces [][]byte) {
	p := &w.packets.whole
	if h := withoutVirtioHeader(pieces); p.AcceptPieces(h, pieces) != offload.Segments {
		w.dropFront(k, walk.ReasonOffload)
		return
	}
	if l.Gone == 0 && w.takesWhole(k) && w.mayTake(k, p.Count()) {
		if reason, ok := w.sendWhole(k, p.AppendWhole(w.pieces[:0]), p.Count()); ok {
			w.endWhole(k, entryOf(l), p, reason)
			k.backlog.Spend(w.queues.spent)
			w.popFront(k)
			return
		}
	}
	for i := int(l.Gone); i < min(p.Count(), int(l.Gone)+batch); i++ {
		frame := w.linear[:p.Len(i)]
		p.Cut(i, frame)
		if !w.restage(k, frame, entryOf(l).Segment()) {
			break
		}
	}
	l.Gone += uint16(w.sendRestaged(k))
	k.backlog.Spend(w.queues.spent)
	if int(l.Gone) < p.Count() {
		k.backlog.Front().SetLabel(l)
		return
	}
	w.ledger.Settle(entryOf(l))
	w.popFront(k)
}

// restage stages a copy of a queued frame on k. It returns false if k may take no more chunks.
func (w *worker) restage(k *sock, frame []byte, entry ledger.Entry) bool {
	need := (len(frame) + xsk.MaxFrame - 1) / xsk.MaxFrame
	if k.shard.Spare() < need || len(k.staged) >= maxStaged {
		return false
	}
	if n := k.outstanding(); k.is(anyXDP) && (n+need > k.txRing || (n >= k.granted && !k.grant(n))) {
		return false
	}
	for i, part := range w.scatter(k.shard, &walk.Frame{Buf: frame, Len: len(frame)}) {
		k.staged = append(k.staged, xsk.Desc{Addr: part.addr, Len: part.len, Options: part.options})
		k.entries = append(k.entries, entry.Part(i))
	}
	return true
}

// sendRestaged sends as many of the staged frames as the port has time for, and returns their number. It frees the others.
func (w *worker) sendRestaged(k *sock) (frames int) {
	if len(k.staged) == 0 {
		k.account.Rest(w.walk.Now + int64(kickTick)) // the device still has the chunks of earlier frames
		return 0
	}
	sent := w.send(k)
	for i, d := range k.staged {
		if i >= sent {
			w.chunks.Free(d.Addr)
		} else if d.Options&xsk.OptionContinues == 0 {
			frames++
		}
	}
	w.noteSent(k, frames)
	k.staged = k.staged[:0]
	k.entries = k.entries[:0]
	k.granted = 0
	return frames
}

// popFront removes the first packet from the queue of k.
func (w *worker) popFront(k *sock) { w.removeQueued(k, k.backlog.Front()) }

func (w *worker) removeQueued(k *sock, at fifo.Cursor) {
	w.countLeaving(k, at.Label().Ingress)
	k.backlog.Remove(at)
	if k.backlog.Len() == 0 {
		w.queues.socks = slices.DeleteFunc(w.queues.socks, func(s *sock) bool { return s == k })
	}
}

// dropFront drops the first packet of the queue of k.
func (w *worker) dropFront(k *sock, reason walk.DropReason) {
	w.dropQueued(k, k.backlog.Front(), reason)
}

// dropQueued drops a packet that [fifo.Queue.Remove] can remove.
func (w *worker) dropQueued(k *sock, at fifo.Cursor, reason walk.DropReason) {
	l := at.Label()
	lost := ledger.Packet{Pieces: at.AppendPieces(w.queues.pieces[:0]), Segments: int(l.Segments)}
	if p := &w.packets.whole; l.Segments > 0 && p.AcceptPieces(withoutVirtioHeader(lost.Pieces), lost.Pieces) == offload.Segments {
		lost = w.ledger.Whole(p)
	}
	lost.Gone = int(l.Gone)
	w.ledger.LostQueued(entryOf(l), w.ledger.DeviceAt(k.port), lost, reason)
	if reason == walk.ReasonReceiverCost {
		w.noteOverload(k, ledger.Sender(l.Sender), lost.Frames())
	}
	w.removeQueued(k, at)
}

// discardQueue drops all packets of the queue of k.
func (w *worker) discardQueue(k *sock, reason walk.DropReason) {
	for k.backlog.Len() > 0 {
		w.dropFront(k, reason)
	}
	w.ledger.Publish()
}

// discardSenders drops all packets of the chosen senders, whose ports are too slow for the time that is left.
func (w *worker) discardSenders(chosen func(first fifo.Cursor) bool) {
	for i := len(w.queues.socks) - 1; i >= 0; i-- {
		k := w.queues.socks[i]
		for kept := 0; kept < k.backlog.Senders(); {
			if chosen(k.backlog.Front()) {
				w.dropFront(k, walk.ReasonReceiverCost)
			} else {
				k.backlog.Skip()
				kept++
			}
		}
	}
	w.ledger.Publish()
}
