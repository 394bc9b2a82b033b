// SPDX-License-Identifier: Apache-2.0

package fastpath

import "picot.dev/picot/xsk"

// This file keeps a sender from filling what it shares with others:
//
//   - Its shard. A frame for another worker keeps its chunk until that worker has copied it. The chunk is charged
//     to the ingress socket, and counts like one in that socket's fill ring.
//   - The ring to another worker, and an uplink's tx ring and chunks. The more chunks a sender has waiting there, the
//     more room it must leave; see account.leaveFree.
//
// A port rarely reaches the bounds for frames to another worker, because its worker stops reading it before
// (backpressure.go). Only the worker that owns a shard charges and frees its chunks, so no lock is needed.

// An account counts waiting chunks.
type account struct {
	chunks int
}

// leaveFree returns how many entries of a shared ring the account's sender must leave to others. One
// sender can fill two thirds of the ring, n senders leave 1/(2n+1) of it free, and a sender with no waiting
// frames may use the last entry. This is a dynamic threshold, as in shard.grant.
func (a *account) leaveFree() int { return a.chunks / 2 }

// waiting returns the number of chunks that are charged to socket k.
func (k *sock) waiting() int { return k.toWorkers.chunks }

// mayWait reports whether another frame may be charged to socket k. A member's limit always allows for one batch, even in a
// shard whose chunks are nearly all in the fill rings of idle ports.
func (k *sock) mayWait() bool {
	if k.seatless {
		// All such sockets together leave half of the shard free, and each leaves as much again as it takes.
		return k.waiting() < k.shard.spare()-k.shard.total/2
	}
	if k.waiting() < batch {
		return true
	}
	limit := k.shard.maxDepth(k)
	// A packet's segments take more chunks than it has freed in the fill ring, and tiny ones many more.
	if k.whole && k.inFill+k.waiting() >= limit+k.shard.inFlightBudget()/2 {
		return false
	}
	return k.waiting() < limit
}

// admitsToWorker reports whether a frame that socket k received may be passed to another worker.
func (w *worker) admitsToWorker(k *sock) bool {
	if k.mayWait() {
		return true
	}
	w.receiveReturns()
	return k.mayWait()
}

// room returns how many more chunks the uplink's socket k can take for sending. Some stay free for the frames that k
// receives.
func (k *sock) room() int {
	return min(k.txRing-k.outstanding(), k.shard.spare()-k.shard.inFlightBudget()/3)
}

// admitsToUplink reports whether a sender may take n chunks of the uplink's socket t. It sends t's frames before it gives
// up, so do not call it between the buffers of a multi-buffer frame.
func (w *worker) admitsToUplink(t *sock, sender *account, n int) bool {
	if n+sender.leaveFree() <= t.room() {
		return true
	}
	w.flush(t)
	w.reap(t)
	return n+sender.leaveFree() <= t.room()
}

// charge adds the chunk that contains the address at to account a, until the chunk is free again. The chunk must
// be in this shard.
func (s *shard) charge(a *account, at xsk.Addr) {
	*s.accountOf(at) = a
	a.chunks++
	s.charged++
}

// accountOf returns the element of s.accounts for the chunk that contains the address at.
func (s *shard) accountOf(at xsk.Addr) **account {
	return &s.accounts[(at-s.region.Base())/xsk.ChunkSize]
}

// discharge removes a chunk from the account to which it is charged, if any.
func (s *shard) discharge(at xsk.Addr) {
	p := s.accountOf(at)
	a := *p
	if a == nil {
		return
	}
	*p = nil
	a.chunks--
	s.charged--
}

// openAccounts prepares the shard for charge. Shards that never get a socket do not need the memory.
func (s *shard) openAccounts() {
	if s.accounts == nil {
		s.accounts = make([]*account, s.total)
	}
}
