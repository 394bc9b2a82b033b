// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file sends on the tx rings of ports and native uplinks.
//
//	transmitRing ─ tx ring ─ kick ─ the kernel sends ─ completion ring ─ reap frees the chunk

// transmitRing moves k.staged[from:to] into the tx ring and asks the kernel to send. It drops the frames that do
// not fit into the ring.
func (w *worker) transmitRing(k *sock, from, to int) {
	descs := k.staged[from:to]
	if k.xs.TXFree() < len(descs) {
		w.reap(k)
		w.kick(k)
	}
	fit := wholeFrames(descs, min(len(descs), k.xs.TXFree()))
	sent := k.quota.Transmit(descs[:fit])
	w.end(k, from, from+sent, to, walk.ReasonTXFull)
	for _, d := range descs[sent:] {
		w.chunks.Free(d.Addr)
	}
	if sent == 0 {
		return
	}
	w.noteTraffic(k, sent)
	if !k.sending {
		k.sending = true
		w.sending = append(w.sending, k)
	}
	w.reap(k)
	w.kick(k)
}

// wholeFrames rounds the number of descriptors n down, so that d[:n] does not end in the middle of a frame. A
// long frame spans several descriptors.
func wholeFrames(d []xsk.Desc, n int) int {
	for n > 0 && n < len(d) && d[n-1].Options&xsk.OptionContinues != 0 {
		n--
	}
	return n
}

// maxKicks is the maximum number of system calls that worker.kick makes to empty a tx ring. The kernel sends
// only a limited number of frames per call; this many calls suffice for a full ring.
const maxKicks = 64

// kick asks the kernel to send the frames in k's tx ring, and updates k's state if sending fails.
func (w *worker) kick(k *sock) {
	queued := k.xs.TXQueued()
	for range maxKicks {
		if queued == 0 || !k.xs.NeedWakeupTX() {
			return
		}
		began := w.beginDelivery(k)
		result := k.xs.Kick()
		w.endDelivery(k, began, queued-k.xs.TXQueued())
		moved := w.reap(k)
		switch result {
		case xsk.KickOK, xsk.KickAgain:
			// The kernel may have sent only some of the frames, so check how many remain in the tx ring. If
			// it sent none, give up until the next iteration of the worker's loop.
			now := k.xs.TXQueued()
			if now == queued && !moved {
				return
			}
			queued = now
		case xsk.KickBusy:
			k.row.Add(ledger.TXBusy, 1)
			queued = k.xs.TXQueued()
		case xsk.KickDown:
			w.setState(k, SocketDown)
			return
		case xsk.KickGone:
			w.setState(k, SocketGone)
			return
		case xsk.KickPoisoned:
			w.setState(k, SocketPoisoned)
			return
		default:
			return
		}
	}
}

// reap releases the chunks that the kernel has finished sending, and reports whether there were any.
func (w *worker) reap(k *sock) bool {
	n, bogus := k.quota.Complete()
	if n == 0 {
		return false
	}
	k.stuckFor = 0
	k.countBogus(bogus)
	return true
}

// reapAll frees the buffers that the kernel has finished sending, on all sockets. If frames are still waiting
// in a tx ring, it asks the kernel again to send them.
func (w *worker) reapAll() {
	for i := 0; i < len(w.sending); {
		k := w.sending[i]
		w.reap(k)
		if k.state == SocketUp && k.xs.TXQueued() > 0 {
			w.kick(k)
		}
		if k.xs.Outstanding() == 0 {
			k.sending = false
			w.sending[i] = w.sending[len(w.sending)-1]
			w.sending = w.sending[:len(w.sending)-1]
			continue
		}
		i++
	}
}

// makeRoom tries to free n entries of k's tx ring, and reports whether they are free.
func (w *worker) makeRoom(k *sock, n int) bool {
	if k.xs.TXFree() < n {
		w.reap(k)
		w.kick(k)
	}
	return k.xs.TXFree() >= n
}
