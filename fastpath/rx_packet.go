// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// This file reads packet sockets. A port with the driver af_packet has those instead of AF_XDP rings.
//
//	kernel socket ─ package offload ─┬─ ordinary frame ─ copy into a chunk ─ worker.process
//	                                 └─ packet of many segments ─ forward_gso.go

// A worker reads at most shortRead packets with one system call. After a packet of many segments it reads only
// longRead, so that they are still in the CPU's cache when it sends them.
const shortRead, longRead = 16, 2

// workerPackets is one worker's state for packet sockets.
type workerPackets struct {
	reader *xsk.PacketReader
	writer xsk.PacketWriter
	whole  offload.Packet // the packet that the worker is processing
	plain  offload.Header // the virtio header of every ordinary frame, which is all zeros
	// skipRingsUntil has, for each row of counters, the monotonic time until which its port skips the tx rings, or 0.
	skipRingsUntil []int64
	tcp            packet.TCPMatcher
}

// sockPackets is the state of a socket for packets of many segments.
type sockPackets struct {
	long bool // true if the last read returned a packet of many segments
	// tiny is true once the port has sent a packet with more segments than a burst. From then on the worker reads
	// only longRead packets at once, so that one read cannot keep it from the other ports for long.
	tiny bool
	// packetReadable is true if the packet socket beside an rx ring may have frames.
	packetReadable bool
	// runsUntil is the monotonic time until which the port gets the frames of the UDP transport through its packet socket.
	runsUntil int64
}

// receivePackets is worker.receive for an af_packet port. A packet counts as its number of segments, so a port that
// sends long packets or tiny segments gets no more of the worker's time than any other.
func (w *worker) receivePackets(k *sock, frames int) (total int) {
	for k.readable && total+w.addedFrames < frames {
		limit := shortRead
		if k.long || k.tiny {
			limit = longRead
		}
		n, lost := w.packets.reader.Receive(k.packet, limit)
		k.readable = n == limit || lost
		k.long = false
		if k.packet.Promiscuous() && w.portOf(k) == nil {
			// An external port opens with the snapshot that contains it. Its LAN sends all the time, and
			// the frames from before that moment are no loss.
			return total + n
		}
		w.ledger.SetIngress(k.port)
		total += w.processPackets(k, n)
		k.quota.Refill() // take the chunks that now wait out of the port's own share
		k.received += uint64(n)
		if lost {
			k.received++
			w.refuse(walk.ReasonOffload, 0)
			total++
		}
	}
	return total
}

// processPackets processes the n packets that the worker has just read from k. It returns the number of frames
// that they stand for.
func (w *worker) processPackets(k *sock, n int) (total int) {
	frames, whole := w.frames[:0], &w.packets.whole
	for i := range n {
		p := w.packets.reader.Packet(i)
		switch result := whole.Accept((*offload.Header)(&p.Header), p.Frame); {
		case result == offload.Frame && p.Frame != nil && len(p.Frame) <= walk.MaxLen:
			f, src := w.newFrame(k.shard, len(p.Frame))
			copy(f.Bytes(), p.Frame)
			frames = w.collect(k, frames, f, src)
			w.unflushed++
			total++
		case result == offload.Segments && whole.Len(0) <= walk.MaxLen:
			// Process the earlier frames first, so that no flow is reordered.
			w.process(k, frames)
			frames = frames[:0]
			k.long = true
			k.tiny = k.tiny || whole.Count() > burst
			w.processWhole(k, nil, whole)
			w.noteReceived(whole.Count())
			k.quota.Refill()
			total += whole.Count()
		default:
			w.refuse(walk.ReasonOffload, len(p.Frame), p.Frame)
			total++
		}
	}
	w.process(k, frames)
	w.noteReceived(0)
	return total
}
