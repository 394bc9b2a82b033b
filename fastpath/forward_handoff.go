// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file passes a frame to the worker that owns its target socket.
//
//	emitHandoff ─ ring ─ the other worker: receiveHandoffs ─ copy ─ worker.stage ─ return the chunk

// A handoffDesc describes one buffer of a frame that a worker passes to another worker, because the other
// worker owns the socket that must send it. After the frame is copied, the buffer is returned to the
// worker that allocated it.
type handoffDesc struct {
	addr    xsk.Addr
	len     uint32
	options uint32 // xsk.OptionContinues if the frame continues in another buffer, otherwise 0
	to      table.PortID
	uplink  uint8
	remote  bool
	listed  uint8        // if it is not 0, the frame is for that many ports instead of "to"; see forward_multicast.go
	entry   ledger.Entry // set in the first buffer of a frame
}

const handoffRing = 1024

// emitHandoff passes a frame to the worker that owns its target socket. Otherwise it returns why it cannot, and leaves the
// buffer to the caller.
func (w *worker) emitHandoff(k *sock, f *walk.Frame, src xsk.Desc, owner int, p handoffDesc) walk.DropReason {
	if !w.admitsToWorker(k) {
		if p.remote {
			return walk.ReasonUplinkBacklog
		}
		return walk.ReasonHandoffFull
	}
	w.sentToPort = !p.remote // the port's answer comes back through this worker
	needed := 1
	if src.Options == linearSource {
		needed = (f.Len + xsk.MaxFrame - 1) / xsk.MaxFrame
	}
	if !w.out[owner].Fits(needed + leaveFree(&k.quota.ToWorkers)) {
		return walk.ReasonHandoffFull
	}
	w.outgoing = w.outgoing[:0]
	if src.Options == linearSource {
		parts := w.scatter(k.shard, f)
		if parts == nil {
			return walk.ReasonNoFreeFrame
		}
		for _, part := range parts {
			p.addr = part.addr
			p.len = part.len
			p.options = part.options
			w.outgoing = append(w.outgoing, p)
		}
	} else {
		p.addr = src.Addr.Chunk() + xsk.Addr(f.Off)
		p.len = uint32(f.Len)
		w.outgoing = append(w.outgoing, p)
	}
	w.outgoing[0].entry = w.ledger.Queued(f)
	for i := range w.outgoing {
		k.shard.Charge(&k.quota.ToWorkers, w.outgoing[i].addr)
	}
	w.handOff(owner, w.outgoing)
	return walk.ReasonNone
}

// handOff queues all parts of one frame for another worker. They must fit into the ring.
func (w *worker) handOff(to int, parts []handoffDesc) {
	w.out[to].Stage(parts...)
	w.handoffCount++
	w.mustWake[to] = true
}

// publishHandoffs makes the queued frames and returned chunks visible to the other workers, and wakes those
// workers.
func (w *worker) publishHandoffs() {
	for i, need := range w.mustWake {
		if need {
			w.mustWake[i] = false
			w.out[i].Publish()
		}
		if w.chunks.PublishReturns(i) || need {
			w.eng.workers[i].wake()
		}
	}
}

// receiveHandoffs sends the frames that other workers handed to this worker, and returns the number of
// descriptors.
func (w *worker) receiveHandoffs() int {
	total, answers := 0, false
	for _, ring := range w.in {
		if ring == nil {
			continue
		}
		// This read never splits a frame that consists of several buffers: w.handoffs is as large as the
		// ring, so the read takes everything in the ring.
		n := ring.PopBatch(w.handoffs)
		if n == 0 {
			continue
		}
		total += n
		answers = answers || w.mayAnswer(int(w.handoffs[0].entry.Ingress))
		// Read one byte of every frame before processing any, so that the CPU loads the frames into its cache
		// in parallel.
		for i := range w.handoffs[:n] {
			w.prefetchSink += w.mem.Frame(w.handoffs[i].addr, 1)[0]
		}
		// Load the latest snapshot of the tables. The worker that passed these frames may have used a newer
		// snapshot than this worker, so the frames may be for ports that this worker does not know yet.
		w.loadSnapshot()
		w.ledger.HandedIn()
		for i := 0; i < n; {
			j := frameEnd(w.handoffs[:n], i)
			w.acceptHandoff(w.handoffs[i:j])
			w.noteReceived(j - i) // this returns the chunks batch by batch, so that their sender can go on
			i = j
		}
	}
	if total > 0 {
		w.handedIn = w.handedIn + total
		w.moderator.noteTurn(total, answers, total >= batch)
		w.flushAll()
	}
	return total
}

// frameEnd returns the index after the last descriptor of the frame that begins at index i.
func frameEnd(descs []handoffDesc, i int) int {
	for i++; i < len(descs) && descs[i-1].options&xsk.OptionContinues != 0; i++ {
	}
	return i
}

// acceptHandoff queues one frame from another worker for sending on each of its targets, or drops it.
func (w *worker) acceptHandoff(parts []handoffDesc) {
	switch p := &parts[0]; {
	case p.remote:
		if reason := w.stageForUplink(parts); reason != walk.ReasonNone {
			w.loseHandoff(parts, ledger.UplinkDevice(int(p.uplink)), reason)
		}
	case p.listed == 0:
		w.acceptForPort(p.to, parts)
	default:
		for i := range int(p.listed) {
			w.acceptForPort(listedPort(w.mem.Chunk(p.addr), i), parts)
		}
	}
	for i := range parts {
		w.chunks.Free(parts[i].addr)
	}
}

func (w *worker) acceptForPort(to table.PortID, parts []handoffDesc) {
	if reason := w.stageForPort(to, parts); reason != walk.ReasonNone {
		w.loseHandoff(parts, ledger.PortDevice(to), reason)
	}
}

// loseHandoff ends a frame from another worker that this one cannot queue.
func (w *worker) loseHandoff(parts []handoffDesc, to ledger.Device, reason walk.DropReason) {
	w.pieces = w.pieces[:0]
	for i := range parts {
		w.pieces = append(w.pieces, w.mem.Frame(parts[i].addr, int(parts[i].len)))
	}
	w.ledger.LostQueued(parts[0].entry, to, ledger.Packet{Pieces: w.pieces}, reason)
}

// stageForPort queues a copy of a frame from another worker on a port, or returns why it cannot.
func (w *worker) stageForPort(to table.PortID, parts []handoffDesc) walk.DropReason {
	var k *sock
	if i := to.Index(); i < len(w.byPort) && i < len(w.snap.Ports) && w.snap.Ports[i].ID == to {
		k = w.byPort[i]
	}
	switch {
	case k == nil || k.state != SocketUp:
		return walk.ReasonNoSocket
	case !w.admits(k):
		return walk.ReasonReceiverBacklog
	case !w.hasSpare(k.shard, len(parts)):
		return walk.ReasonNoFreeFrame
	}
	for i := range parts {
		w.stage(k, w.copyTo(k.shard, parts[i].addr, int(parts[i].len)), parts[i].len, parts[i].options, parts[0].entry.Part(i))
	}
	return walk.ReasonNone
}

// stageForUplink queues a copy of a frame from another worker on an uplink, or returns why it cannot.
func (w *worker) stageForUplink(parts []handoffDesc) walk.DropReason {
	t := w.uplinkSock(int(parts[0].uplink))
	if t == nil || t.state != SocketUp {
		return walk.ReasonNoSocket
	}
	sender := &t.senders[parts[0].entry.Ingress]
	inner := flowlog.Inner(w.mem.Frame(parts[0].addr, int(parts[0].len)))
	if !w.admitFrame(t, entering, parts[0].entry.Sender, inner, func(completes bool) bool {
		return w.admitsToUplink(t, sender, len(parts)) || (completes && t.hasRoomToComplete(sender, len(parts)))
	}) {
		return walk.ReasonUplinkBacklog
	}
	for i, part := range parts {
		at := w.copyTo(t.shard, part.addr, int(part.len))
		t.shard.Charge(sender, at)
		w.stage(t, at, part.len, part.options, parts[0].entry.Part(i))
	}
	return walk.ReasonNone
}

// Sending a frame runs the receiver's network stack, and takes much longer than reading it. A single worker does both,
// so a burst waits in the sender's socket, which is deep. A worker that only hands frames on would empty that socket at
// once, and overrun the bounds of tx_limits.go. So it stops reading a socket while many of the socket's frames wait for
// other workers. The socket is then "blocked", and the worker continues with its other sockets.
//
// Only a workload's own port waits like that. If an uplink or an external port did, one slow worker would stop the
// frames of all tenants. So its worker sends them to the ports itself (worker.sendsForAnyWorker). Only frames whose
// outer tag is IEEE 802.1ad need a handoff (hasServiceTag), and they are dropped once about 680 wait.
//
// A blocked socket's frames for other targets wait too, if the other worker has no CPU. A turn that multiplies its
// frames can still exceed a bound, such as a whole packet to a group.
//
// Tests: TestASharedSocketWaitsForNoWorker, TestABurstFromAnotherNodeDelaysOtherLanesByOneRound.

const (
	// A socket is blocked when its waiting chunks reach 1/waitingPart of the free entries in the ring to another worker.
	// One socket then has about three batches waiting, which keeps the other worker busy.
	waitingPart = 4
	// A turn reads frames for at most 1/turnPart of those entries, so that the ring has room for many senders.
	turnPart = 8
)

// sockBlocking records whether a socket waits for another worker. Its times are values of worker.worked.
type sockBlocking struct {
	blocked      bool
	blockedSince time.Duration
	// draining is true if the socket waits for all its frames, so that the next ones can skip the tx rings (tx_datagrams.go).
	draining bool
	// excused is the time that does not count as the delay of the socket's frames, because another worker had no CPU.
	excused time.Duration
}

// mayBlock reports whether k is a socket of a workload's port, and not of an uplink or an external port.
func (w *worker) mayBlock(k *sock) bool {
	p := w.portOf(k)
	return k.is(anyPort) && p != nil && !p.External
}

// handoffRoom returns the number of free entries in the fullest ring to another worker.
func (w *worker) handoffRoom() int {
	room := handoffRing
	for _, ring := range w.out {
		if ring != nil {
			room = min(room, ring.Free())
		}
	}
	return room
}

// turnLimit returns the number of frames that the next turn of socket k may read.
func (w *worker) turnLimit(k *sock) int {
	others := len(w.out) - 1
	if others == 0 || !w.mayBlock(k) {
		return batch
	}
	limit := min(batch, w.handoffRoom()/turnPart)
	if w.hasMulticast(k) {
		limit = min(limit, 2*batch/others) // a frame for a group takes one chunk for each other worker
	}
	return max(1, limit)
}

// isAhead reports whether so many frames of socket k wait for other workers that those of another turn may not fit.
func (w *worker) isAhead(k *sock) bool {
	if k.waiting() == 0 || !w.mayBlock(k) {
		return false
	}
	w.chunks.CollectReturns()
	waiting := k.waiting()
	return waiting > 0 && (k.draining || k.quota.Exhausted() || waiting >= w.handoffRoom()/waitingPart)
}

// checkBlocked updates k.blocked, and returns it.
func (w *worker) checkBlocked(k *sock) bool {
	blocked := w.isAhead(k)
	if blocked && k.is(anyXDPPort) && w.hasQueuedFrames(k.port) {
		k.draining = true
	}
	w.endDraining(k)
	if blocked && !k.blocked {
		k.blockedSince = w.worked
	}
	if k.blocked && !blocked {
		// As in worker.tick, a longer time than one turn means that the worker has waited for a CPU.
		k.excused += max(0, w.worked-k.blockedSince-turnTime)
	}
	k.blocked = blocked
	return blocked
}

// hasBlocked reports whether an active socket is blocked.
func (w *worker) hasBlocked() bool {
	for _, k := range w.active {
		if k.blocked {
			return true
		}
	}
	return false
}
