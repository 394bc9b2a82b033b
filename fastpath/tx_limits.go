// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"picot.dev/picot/fastpath/pool"
)

// This file bounds the chunks that a slow receiver can take, and detects a stalled uplink. It also keeps a
// sender from filling the resources that it shares with others:
//
//   - Its shard. A frame for another worker keeps its chunk until that worker has copied it. The chunk is charged
//     to the ingress socket, and counts like one in that socket's fill ring.
//   - The ring to another worker, and an uplink's tx ring and chunks. The more chunks a sender has waiting there, the
//     more room it must leave; see leaveFree.
//
// A port rarely reaches the bounds for frames to another worker, because its worker stops reading it before
// (forward_handoff.go). Only the worker that owns a shard charges and frees its chunks, so no lock is needed.

// leaveFree returns how many entries of a shared ring a sender must leave to others. One
// sender can fill two thirds of the ring, n senders leave 1/(2n+1) of it free, and a sender with no waiting
// frames may use the last entry. This is a dynamic threshold, as in pool.Shard.SendLimit.
func leaveFree(sender *pool.Account) int { return sender.Chunks() / 2 }

// waiting returns the number of chunks that are charged to socket k.
func (k *sock) waiting() int { return k.quota.ToWorkers.Chunks() }

// admitsToWorker reports whether a frame that socket k received may be passed to another worker.
func (w *worker) admitsToWorker(k *sock) bool {
	if k.quota.MayHandOff() {
		return true
	}
	w.chunks.CollectReturns()
	return k.quota.MayHandOff()
}

// room returns how many more chunks the uplink's socket k can take for sending.
func (k *sock) room() int {
	return min(k.txRing-k.outstanding(), k.shard.SendRoom())
}

// admitsToUplink reports whether a sender may take n chunks of the uplink's socket t. It sends t's frames before it gives
// up, so do not call it between the buffers of a multi-buffer frame.
func (w *worker) admitsToUplink(t *sock, sender *pool.Account, n int) bool {
	if n+leaveFree(sender) <= t.room() {
		return true
	}
	w.flush(t)
	w.reap(t)
	return n+leaveFree(sender) <= t.room()
}

// hasRoomToComplete is admitsToUplink for the rest of a datagram, which may use half of the room that its sender must
// otherwise leave to others.
func (k *sock) hasRoomToComplete(sender *pool.Account, n int) bool {
	return n+leaveFree(sender)/2 <= k.room()
}

// Each socket has a limit on its number of unsent frames. grantStep is how much that number may grow before
// the worker computes the limit again.
const grantStep = 16

// outstanding returns the number of descriptors that socket k has accepted for sending and that the kernel
// has not finished sending.
func (k *sock) outstanding() int {
	if !k.is(anyXDP) {
		return len(k.staged)
	}
	return len(k.staged) + k.xs.Outstanding()
}

// grant reports whether socket k, which already holds n unsent frames, may accept another.
func (k *sock) grant(n int) bool {
	held := 0
	for _, m := range k.sameShard {
		held += m.outstanding()
	}
	limit := k.shard.SendLimit(held)
	k.granted = min(limit, n+grantStep)
	return n < limit
}

// admits reports whether the workload port's socket t may accept another frame for sending. If t already
// holds too many unsent frames, admits sends them and checks again. Do not call it between the buffers of a
// multi-buffer frame.
func (w *worker) admits(t *sock) bool {
	n := t.outstanding()
	if n < t.granted || t.grant(n) {
		return true
	}
	w.flush(t)
	w.reap(t)
	return t.grant(t.outstanding())
}

// StallAfter is how long an uplink's queue must have sent none of its waiting frames to count as stalled. It is
// longer than the 3 s for which a router on the same host can hold a frame while it resolves a neighbour.
//
// The agent stays ready while an uplink is stalled: local traffic continues, and a new agent could not repair the
// device. Tests: TestStalledUplinkCostsOnlyTheSendersRemoteFrames, TestUplinkThatStallsCostsOnlyFramesToOtherNodes.
const StallAfter = 5 * time.Second

// backlogged reports whether frames wait in the tx ring of the AF_XDP socket k, or in the device of an uplink. A
// few unfinished frames in the device do not count, because some drivers report sent frames only in groups.
func (k *sock) backlogged() bool {
	return k.state == SocketUp && (k.xs.TXQueued() > 0 || (k.is(anyUplink) && k.xs.Outstanding() >= batch))
}

// checkStall updates the time for which the uplink's socket k has made no progress. passed is the time since
// the previous call.
//
// Time in which the worker did not run does not count, because the worker did not ask the kernel to send then.
func (k *sock) checkStall(passed time.Duration) {
	if k.backlogged() {
		k.stuckFor += min(passed, 2*restTick)
	} else {
		k.stuckFor = 0
	}
	k.stalled.Store(k.stuckFor >= StallAfter)
}
