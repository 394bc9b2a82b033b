// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// This file sends on the UDP transport.
//
//	worker.stage ─ find the node's address and session ─ pack ─ encrypt ─ kernel socket ─ free the chunk
//
// Every worker sends on the shared sockets itself, so no frame needs a handoff. The kernel copies a packet during the
// system call, so no chunk is in flight afterwards.

// transmitUDP sends the frames that are queued for the UDP transport, counts them, and frees their chunks.
func (w *worker) transmitUDP() {
	u := &w.udp
	if len(u.staged) == 0 {
		return
	}
	var path udp.Path
	var locator uint64 // the destination for which path was found
	for i, d := range u.staged {
		b := w.mem.Frame(d.Addr, int(d.Len))
		if i > 0 && u.staged[i-1].Options&xsk.OptionContinues != 0 {
			u.sender.Extend(b)
			continue
		}
		outer := packet.IPv6(b[packet.EthernetLen:])
		if path.Session == nil || outer.Destination().Hi != locator {
			path = w.pathTo(outer)
			locator = outer.Destination().Hi
		}
		if !u.entries[i].IsReceived() && !u.asData {
			// The agent's packets leave alone (worker.inject) and whole, because its probes test the size of datagrams.
			path.Size = aggfrag.MaxPacket
		}
		u.sender.Add(&path, outer)
	}
	// The descriptors u.staged[from:at] were sent, but are not counted yet.
	from, at := 0, 0
	for _, errno := range u.sender.Flush(u.open[len(u.open)-1]) {
		end := u.skipFrames(at, 1)
		if errno != 0 {
			w.end(&u.sock, from, at, end, refusal(errno))
			from = end
		}
		at = end
	}
	w.end(&u.sock, from, at, at, walk.ReasonNone)
	for _, d := range u.staged {
		w.chunks.Free(d.Addr)
	}
}

// pathTo returns the path to the node whose locator contains the destination of an SRv6 packet, or the zero Path. The
// address comes from the tables, also for an answer: the source address of a received packet could be any host's.
func (w *worker) pathTo(outer packet.IPv6) udp.Path {
	node, ok := w.snap.NodeBySource(outer.Destination().Hi)
	if !ok {
		return udp.Path{}
	}
	to := &w.snap.Nodes[node]
	return udp.Path{Node: int(node), From: to.UDPSource, To: to.UDP, Session: w.eng.keys.Load().SessionTo(to.Name), Size: to.UDPSize}
}

// refusal returns the drop reason for a frame that udp.Sender could not send.
func refusal(errno unix.Errno) walk.DropReason {
	switch errno {
	case unix.EMSGSIZE:
		return walk.ReasonTooBig
	case unix.EAGAIN, unix.ENOBUFS:
		return walk.ReasonTXFull
	case unix.ENOKEY:
		return walk.ReasonUDPNoSession
	case unix.EDESTADDRREQ:
		return walk.ReasonNodeUnresolved
	}
	return walk.ReasonUDPSend
}

// The segments of a long packet for another node get no chunks of their own. The worker writes only their headers, and
// the UDP transport reads their payloads from the packet. So picot copies a payload once: into the datagram that it
// then encrypts in place.

// inPlaceFrom is the length from which a packet is worth a system call of its own. Shorter ones are cut into chunks,
// and leave together with the rest of their batch.
const inPlaceFrom = 32 << 10

// canSendInPlace reports whether sendInPlace can send a packet, given its decided first segment.
func (w *worker) canSendInPlace(p *offload.Packet, first *walk.Frame) bool {
	headersFit := p.Count()*(headroom+len(p.Headers()))+p.Len(0) <= walk.MaxLen
	return w.leavesByUDP(first) && p.Bytes() >= inPlaceFrom && headersFit
}

// leavesByUDP reports whether the UDP transport gets a decided frame, and not its fragments.
func (w *worker) leavesByUDP(f *walk.Frame) bool {
	return f.Next == walk.Uplink && int(f.Uplink) == w.udp.uplink && w.udp.state == SocketUp && f.MTU == 0
}

// marksSegments reports whether the other node may join the segments of a packet again, given its decided first one.
func (w *worker) marksSegments(p *offload.Packet, first *walk.Frame) bool {
	return w.leavesByUDP(first) && !p.MustCut()
}

// sendInPlace sends and counts all segments of a packet. The first one must be in w.linear, with its outer headers.
func (w *worker) sendInPlace(p *offload.Packet, first *walk.Frame) {
	w.flushAll() // earlier frames of the flow may still wait
	u := &w.udp
	outer := w.linear[first.Off+packet.EthernetLen : headroom]
	path := w.pathTo(outer)
	room := w.linear[headroom:]
	headersLen := len(outer) + len(p.Headers())
	marks := w.marksSegments(p, first)
	for i := range p.Count() {
		const payloadLength = 4
		copy(room, outer)
		binary.BigEndian.PutUint16(room[payloadLength:], uint16(len(outer)-packet.IPv6Len+p.Len(i)))
		if marks {
			srv6.MarkSegment(room, i, p.Count())
		}
		payload := p.CutHeaders(i, room[len(outer):][:p.Len(i)])
		u.sender.Add(&path, room[:headersLen])
		for _, part := range payload {
			u.sender.Extend(part)
		}
		room = room[headersLen:]
	}
	sent, bytes := 0, 0
	for i, errno := range u.sender.Flush(u.open[len(u.open)-1]) {
		if errno == 0 {
			sent++
			bytes += packet.EthernetLen + len(outer) + p.Len(i)
			continue
		}
		if sent == i {
			p.CutFirst(first.Bytes()[headroom-first.Off:]) // the headers above have replaced it
		}
		w.ledger.Lost(first, refusal(errno))
	}
	w.ledger.SentSegments(u.port, sent, bytes)
	w.noteSent(&u.sock, p.Count())
	u.sent += uint64(sent)
}
