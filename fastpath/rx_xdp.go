// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file reads the rx rings of ports and native uplinks.
//
// A port that delivers whole packets (xdpGSOPort) has two sockets, which share one sock and its turns:
//
//	rx ring ─ read a prefix ─┬─ ordinary frame ─ worker.process
//	                         └─ packet of many segments, left in its chunks ─ forward_gso.go
//	packet socket ─ the frames that XDP did not take, such as those that tc has redirected ─ rx_packet.go
//
// The port's XDP program writes the prefix (xdp.Generic). Every worker sends TCP to the port through its packet
// socket, so a whole packet needs no handoff. Most other frames use the tx ring (tx_packet.go).

// maxParts is the largest number of descriptors of one packet.
const maxParts = (offload.PrefixLen+offload.MaxLen)/xsk.MaxFrame + 1

// receiveWhole is worker.receive for a port that delivers whole packets over AF_XDP. If the packet socket has frames,
// each socket gets half of the turn.
func (w *worker) receiveWhole(k *sock, limit int) (n int) {
	if k.packetReadable {
		limit = (limit + 1) / 2
		k.readable = true
		n = w.receivePackets(k, limit)
		k.packetReadable = k.readable
	}
	n += w.receiveRing(k, limit)
	k.readable = k.readable || k.packetReadable
	return n
}

// receiveRing is worker.receive for an AF_XDP socket. Each buffer of a long frame counts as a frame.
func (w *worker) receiveRing(k *sock, limit int) int {
	if k.busy {
		w.promote(k, limit/2) // the heavy flows keep half of the turn
	}
	n := w.readRing(k, limit)
	k.flows.advance(n)
	bogus := k.quota.Received(w.descs[:n], w.walk.Now, k.delay.Standing())
	if n == 0 {
		return 0
	}
	k.countBogus(bogus)
	w.ledger.SetIngress(k.port)

	frames := w.frames[:0]
	for i := range w.descs[:n] {
		d := w.descs[i]
		if d.Len == 0 {
			continue
		}
		multiBuffer := d.Options&xsk.OptionContinues != 0 || len(k.parts) > 0
		if multiBuffer || (k.is(xdpGSOPort) && !w.prefixOf(d).IsPlain()) {
			frames = w.gather(k, d, frames)
			continue
		}
		if k.is(xdpGSOPort) {
			d = withoutPrefix(d)
		}
		k.received++
		w.sources[len(frames)] = d
		// Set the fields in place. The compiler would build a literal on the stack, and copying it stalls the CPU.
		frames = frames[:len(frames)+1]
		f := &frames[len(frames)-1]
		*f = walk.Frame{}
		f.Buf = w.mem.Chunk(d.Addr)
		f.Off = int(d.Addr % xsk.ChunkSize)
		f.Len = int(d.Len)
	}
	w.process(k, frames)
	w.noteReceived(n)
	return n
}

// readRing moves the descriptors of one turn into w.descs, prefetches their frames, and returns their number.
func (w *worker) readRing(k *sock, limit int) int {
	if k.is(xdpGSOPort) {
		limit, k.readable = w.turnLength(k, limit)
		return k.xs.Receive(w.descs[:limit])
	}
	n := k.xs.Receive(w.descs[:limit])
	k.readable = n == limit
	w.prefetch(w.descs[:n])
	return n
}

// turnLength returns the number of descriptors in the ring of k that stand for about limit frames, and whether more
// wait. The last one ends a packet. So a port that sends tiny segments gets no longer turns than any other.
func (w *worker) turnLength(k *sock, limit int) (n int, more bool) {
	waiting := k.xs.PeekMany(w.descs[:limit+maxParts])
	w.prefetch(w.descs[:min(waiting, limit)])
	continues := len(k.parts) > 0
	segmentSize := 0
	frames := 0
	for i, d := range w.descs[:waiting] {
		if !continues {
			if frames >= limit {
				return i, true
			}
			segmentSize = w.prefixOf(d).SegmentSize()
		}
		if segmentSize == 0 {
			frames++
		} else {
			frames += max(1, int(d.Len)/segmentSize)
		}
		continues = d.Options&xsk.OptionContinues != 0
	}
	return waiting, waiting == limit+maxParts
}

// prefetch loads the start of every frame into this CPU's cache by reading its first byte. Another CPU wrote
// the frames, so each read misses the cache; in a tight loop the CPU waits for those misses in parallel.
func (w *worker) prefetch(descs []xsk.Desc) {
	var sum byte
	for i := range descs {
		sum += w.mem.Frame(descs[i].Addr, 1)[0]
	}
	w.prefetchSink = sum
}

// gather collects the receive buffers of a frame that spans several, one buffer per call. After the last buffer,
// gather copies the frame into w.linear and processes it outside of any batch. The copy is cheap compared to
// sending such a frame. A packet of many segments is not copied.
//
// Checksums, ICMP errors and the length check need the whole frame.
func (w *worker) gather(k *sock, d xsk.Desc, frames []walk.Frame) []walk.Frame {
	k.parts = append(k.parts, d)
	if d.Options&xsk.OptionContinues != 0 {
		return frames
	}
	// A long frame is processed apart from its batch. Process the frames that arrived before it first, so
	// that no flow is reordered.
	w.process(k, frames)
	k.received++
	if k.is(xdpGSOPort) {
		prefix := w.prefixOf(k.parts[0])
		k.parts[0] = withoutPrefix(k.parts[0])
		if !prefix.IsPlain() {
			w.processParts(k, prefix.Header())
			return frames[:0]
		}
	}
	n := w.gatherPieces(k)
	if n > walk.MaxLen {
		w.refuse(walk.ReasonMalformed, n, w.pieces...)
		w.freeParts(k)
		return frames[:0]
	}
	at := headroom
	for _, piece := range w.pieces {
		at += copy(w.linear[at:], piece)
	}
	w.freeParts(k)
	return w.collect(k, frames[:0], walk.Frame{Buf: w.linear, Off: headroom, Len: n}, xsk.Desc{Options: linearSource})
}

// gatherPieces puts the buffers of k.parts into w.pieces, and returns their length.
func (w *worker) gatherPieces(k *sock) (length int) {
	w.pieces = w.pieces[:0]
	for _, d := range k.parts {
		w.pieces = append(w.pieces, w.mem.Frame(d.Addr, int(d.Len)))
		length += int(d.Len)
	}
	return length
}

func (w *worker) freeParts(k *sock) {
	for _, d := range k.parts {
		w.chunks.Free(d.Addr)
	}
	k.parts = k.parts[:0]
}

// prefixOf returns the prefix in the first descriptor of a frame.
func (w *worker) prefixOf(d xsk.Desc) offload.Prefix {
	if d.Len <= offload.PrefixLen {
		return offload.Prefix{} // the walk will drop so short a frame
	}
	return offload.Prefix(w.mem.Frame(d.Addr, offload.PrefixLen))
}

// withoutPrefix returns the first descriptor of a frame without its prefix.
func withoutPrefix(d xsk.Desc) xsk.Desc {
	if d.Len > offload.PrefixLen {
		d.Addr += offload.PrefixLen
		d.Len -= offload.PrefixLen
	}
	return d
}

// processParts decides, and sends or drops, the packet of segments in k.parts. It then frees the chunks.
func (w *worker) processParts(k *sock, h offload.Header) {
	length := w.gatherPieces(k)
	p := &w.packets.whole
	if p.AcceptPieces(&h, w.pieces) == offload.Segments && p.Len(0) <= walk.MaxLen {
		w.processWhole(k, nil, p)
		w.addedFrames += max(0, p.Count()-len(k.parts))
	} else {
		w.refuse(walk.ReasonOffload, length, w.pieces...)
	}
	w.freeParts(k)
}
