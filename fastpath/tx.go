// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file queues frames on their sockets, and sends them in batches.
//
//	stage ─ flush ─ tx_xdp.go, tx_packet.go or tx_udp.go ─ end
//
// The frames for a slow port first wait in its queue (tx_queue.go).

// maxStaged is the maximum number of frames that wait for one socket before the worker flushes them.
const maxStaged = 256

// stage queues a descriptor for sending on socket t. The descriptor enters the tx ring at the next flush.
func (w *worker) stage(t *sock, at xsk.Addr, n, options uint32, entry ledger.Entry) {
	if len(t.staged) >= maxStaged && entry.IsReceived() {
		// The socket's send queue is full, so flush it. Never flush in the middle of a frame, because all
		// buffers of one frame must enter the tx ring together.
		w.flush(t)
	}
	t.staged = append(t.staged, xsk.Desc{Addr: at, Len: n, Options: options})
	t.entries = append(t.entries, entry)
	if !t.touched {
		t.touched = true
		w.touched = append(w.touched, t)
	}
}

// flushAll sends the queued frames of all sockets and updates the counters. It also wakes the other workers
// to which this worker has passed frames.
func (w *worker) flushAll() {
	for _, t := range w.touched {
		w.flush(t)
	}
	w.touched = w.touched[:0]
	w.unflushed = 0
	w.ledger.Publish()
	w.publishHandoffs()
}

// flush sends the frames that are queued on socket k.
func (w *worker) flush(k *sock) {
	k.touched, k.granted = false, 0
	w.noteSent(k, len(k.staged))
	if k.is(udpUplink) {
		w.transmitUDP()
	} else {
		w.enqueueStaged(k, w.send(k))
	}
	k.staged = k.staged[:0]
	k.entries = k.entries[:0]
}

// send sends the staged frames of k until its port must wait. It returns the number of descriptors that it has sent or dropped.
func (w *worker) send(k *sock) (done int) {
	if len(k.staged) >= mergeFrom && w.takesWhole(k) && w.mayDeliver(k) {
		done = w.sendMerged(k)
	}
	return w.transmit(k, done, len(k.staged))
}

// transmit sends k.staged[from:to] in their order, each frame through the socket for its protocol. It stops early if the
// port must wait, and returns the index at which it has stopped.
func (w *worker) transmit(k *sock, from, to int) int {
	for from < to && w.mayDeliver(k) {
		limit := w.deliveryEnd(k, from, to)
		end, viaPacket := limit, !k.is(anyXDP)
		if k.is(anyXDP) && k.packet != nil {
			viaPacket = w.usesPacketSocket(k, from)
			for end = k.skipFrames(from, 1); end < limit && w.usesPacketSocket(k, end) == viaPacket; {
				end = k.skipFrames(end, 1)
			}
		}
		if viaPacket {
			w.transmitPackets(k, from, end)
		} else {
			w.transmitRing(k, from, end)
		}
		from = end
	}
	return from
}

// skipFrames returns the index in k.staged that lies n frames after the index "at".
func (k *sock) skipFrames(at, n int) int {
	for ; n > 0; at++ {
		if k.staged[at].Options&xsk.OptionContinues == 0 {
			n--
		}
	}
	return at
}

// end ends frames after an attempt to send them. The descriptors k.staged[from:sent] were sent. The descriptors
// k.staged[sent:to] were dropped for the given reason.
func (w *worker) end(k *sock, from, sent, to int, reason walk.DropReason) {
	w.ledger.Sent(k.port, k.staged[from:sent], k.entries[from:sent])
	k.sent += uint64(sent - from)
	for at := sent; at < to; at = k.skipFrames(at, 1) {
		w.ledger.LostQueued(k.entries[at], w.ledger.DeviceAt(k.port), w.ledger.Frame(k.staged[at:]), reason)
	}
}

// inject sends a frame that the agent built on the socket k. It returns false if the caller may try again.
func (w *worker) inject(k *sock, frame []byte) bool {
	need := (len(frame) + xsk.MaxFrame - 1) / xsk.MaxFrame
	if k.state != SocketUp {
		return false
	}
	w.flushAll()
	native := k.is(xdpUplink)
	if native && !w.admitsToUplink(k, &k.senders[k.port], need) {
		// The uplink does not send its frames. Return true, so that a probe counts as lost.
		return true
	}
	if k.is(anyXDP) && !w.makeRoom(k, need) {
		return false
	}
	parts := w.scatter(k.shard, &walk.Frame{Buf: frame, Len: len(frame)})
	if parts == nil {
		return false
	}
	for _, p := range parts {
		if native {
			k.shard.Charge(&k.senders[k.port], p.addr)
		}
		w.stage(k, p.addr, p.len, p.options, ledger.Injected())
	}
	w.flushAll()
	// If the kernel refused a packet of the UDP transport, the path to the node is broken. Return true all the
	// same, so that a probe counts as lost.
	return true
}
