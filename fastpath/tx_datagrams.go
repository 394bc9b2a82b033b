// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"time"

	"picot.dev/picot/internal/packet"
)

// This file keeps the order of a UDP flow in which packets of many datagrams alternate with single ones, as in QUIC.
//
// Only a packet socket can send such a packet whole, but single frames are faster through the tx ring, which may be
// another worker's. So the sender decides: while a port sends whole UDP packets, its worker sends all its frames to
// other ports through their packet sockets. That begins only once the port's earlier frames have left.
//
// The UDP transport carries the frames of all tenants, so there the receiver decides: while a port gets whole UDP packets from
// other nodes, it gets all their frames through its packet socket.
//
// A port also skips the tx rings if it has to wait for a worker that is queueing its frames for a slow receiver. That
// worker is busy with the receiver, so a burst would overflow the sender's socket.

// skipRingsFor is how long a port skips the tx rings after its last reason. Its frames then return to them. That keeps
// their order, unless the receiver has made its veth defer frames (see tx_packet.go).
const skipRingsFor = 250 * time.Millisecond

// skipsRings reports whether this worker sends the frames of the port with this index through packet sockets. That goes
// on while some wait in a queue, because another worker's tx ring could pass those.
func (w *worker) skipsRings(port int) bool {
	until := &w.packets.skipRingsUntil[port]
	if *until != 0 && w.walk.Now >= *until && !w.hasQueuedFrames(port) {
		*until = 0
	}
	return *until != 0
}

// hasQueuedFrames reports whether frames from the port wait in the queue of a slow receiver, and there are several workers.
func (w *worker) hasQueuedFrames(port int) bool {
	return len(w.out) > 1 && w.eng.queues.rows[port].from.Load() > 0
}

// skipRings lets the port skip the tx rings for skipRingsFor. None of its frames may be on the way to another worker.
func (w *worker) skipRings(port int) {
	if !w.skipsRings(port) && w.hasQueuedFrames(port) {
		w.followOwners(port)
	}
	w.packets.skipRingsUntil[port] = w.walk.Now + int64(skipRingsFor)
}

// beginWholeUDP reports whether a UDP packet with these headers, which the socket "from" has received, may go whole to the
// AF_XDP port of t. If it may not, the caller cuts it, and its datagrams follow the earlier frames.
func (w *worker) beginWholeUDP(from, t *sock, headers []byte) bool {
	if hasServiceTag(headers) {
		return false
	}
	if from.is(anyUplink) {
		if w.walk.Now >= t.runsUntil && t.is(anyXDP) && t.xs.Outstanding() > 0 {
			return false
		}
		t.runsUntil = w.walk.Now + int64(skipRingsFor)
		return true
	}
	if !w.skipsRings(from.port) {
		from.draining = from.is(anyXDPPort) && from.waiting() > 0
		if from.draining || (t.is(anyXDP) && t.xs.Outstanding() > 0) {
			return false
		}
	}
	w.skipRings(from.port)
	return true
}

// endDraining lets the port of k skip the tx rings if it has waited for that, and all its chunks are back. Another
// worker returns a chunk only after it has sent or queued the frame.
func (w *worker) endDraining(k *sock) {
	if k.draining && k.waiting() == 0 {
		k.draining = false
		w.skipRings(k.port)
	}
}

// usesPacketSocket reports whether the staged frame i leaves through the packet socket of the AF_XDP port k.
func (w *worker) usesPacketSocket(k *sock, i int) bool {
	frame := w.mem.Frame(k.staged[i].Addr, int(k.staged[i].Len))
	from := int(k.entries[i].Ingress)
	skips := w.skipsRings(from) || (w.walk.Now < k.runsUntil && from == w.udp.port)
	return w.packets.tcp.Matches(frame) || (skips && !hasServiceTag(frame))
}

// sendsForAnyWorker reports whether this worker can itself send a frame to the port of another worker. t is its socket
// for that port, and may be nil. The socket "from" has received the frame.
func (w *worker) sendsForAnyWorker(from, t *sock, frame []byte) bool {
	switch {
	case t == nil || t.is(anyXDP):
		return false
	case !t.is(toXDPPort) || w.packets.tcp.Matches(frame):
		return true
	case hasServiceTag(frame):
		return false
	case from.is(anyXDPPort):
		return w.skipsRings(from.port) // otherwise the tx ring is faster, and the port can wait for its worker
	}
	// An uplink must not wait for another worker, and one read from an af_packet port can return more segments than may wait.
	return true
}

// hasServiceTag reports whether the outer tag of a frame is of IEEE 802.1ad. A packet socket would refuse the longest of
// such frames (see portMTU in package walk). The shorter ones use the tx ring too, so that their flow keeps its order.
func hasServiceTag(frame []byte) bool {
	return binary.BigEndian.Uint16(frame[12:]) == packet.EtherTypeQinQ
}
