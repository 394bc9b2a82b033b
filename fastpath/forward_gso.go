// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// A port may deliver TCP and UDP packets of up to 64 KiB, which the workload left to its device to cut
// into segments. All segments have the same addresses and ports, and none is longer than the first. So the walk
// decides only the first segment, as an ordinary frame with the TCP flags of all, and its verdict holds for all. The
// packet then goes whole to a port that can take it, and is cut otherwise. The counters count segments in both cases.
//
// The walk thus needs no second code path, port security sees what would be on a wire, and connection tracking sees the
// last segment's FIN. A packet that is too big or exceeds a rate limit loses all its segments. The worker cuts a
// packet that goes to another node, or that the workload has wrapped in a tunnel of its own. The other node joins the
// segments again (rx_udp_runs.go), and then uses this file too.
//
// Tests: TestWholePacketsAreCutByTheirSegmentSize, TestTooBigIsJudgedByTheSegmentSize,
// TestHostileVirtioHeadersAreCounted.

// processWhole decides, and sends or drops, a packet of segments that the socket k has received. If k is an uplink, each
// segment came with the given outer headers, apart from their payload length.
func (w *worker) processWhole(k *sock, outer []byte, p *offload.Packet) {
	first := walk.Frame{Buf: w.linear, Off: headroom - len(outer), Len: len(outer) + p.Len(0)}
	first.More = uint16(p.Count() - 1)
	first.MoreBytes = uint32(p.Bytes() - p.Len(0))
	srv6.PutOuter(first.Bytes(), outer)
	p.CutFirst(first.Bytes()[len(outer):])
	if !w.hasOneVerdict(k, p, &first) {
		w.processSegments(k, outer, p)
		return
	}
	frames := append(w.frames[:0], first)
	f := &frames[0]
	w.ledger.ReceivedWhole(p, f)
	w.decide(k, frames)
	w.ledger.Decided(0, f)
	defer w.ledger.Done()
	if f.Verdict == walk.Answered {
		for range f.More {
			w.ledger.Lost(f, walk.ReasonOffload) // the answer is only for the first segment
		}
	}
	if !f.Verdict.Forwards() {
		w.emit(k, f, xsk.Desc{Options: linearSource})
		return
	}
	p.Follow(w.linear[headroom:])
	switch {
	case w.canSendInPlace(p, f):
		w.sendInPlace(p, f)
	case f.Verdict == walk.Remote || f.MTU != 0 || !w.emitWhole(k, p, f):
		w.emitSegments(k, p, f)
	}
}

// hasOneVerdict reports whether the verdict of a packet's first segment may stand for all.
func (w *worker) hasOneVerdict(k *sock, p *offload.Packet, first *walk.Frame) bool {
	if k.is(anyUplink) {
		return w.walk.DecidesTogether(w.snap, k.uplink, first)
	}
	return !p.ToGroup() || !w.hasMulticast(k) // the limits of groups count each frame
}

// hasMulticast reports whether the network of the port k carries groups.
func (w *worker) hasMulticast(k *sock) bool {
	p := w.portOf(k)
	return p != nil && w.snap.Networks[p.Net].Multicast.Enabled
}

// processSegments is processWhole with a verdict for each segment.
func (w *worker) processSegments(k *sock, outer []byte, p *offload.Packet) {
	frames := w.frames[:0]
	for i := range p.Count() {
		f, src := w.newFrame(k.shard, len(outer)+p.Len(i))
		srv6.PutOuter(f.Bytes(), outer)
		p.Cut(i, f.Bytes()[len(outer):])
		frames = w.collect(k, frames, f, src)
	}
	w.process(k, frames)
}

// emitWhole passes the packet uncut to the port of its first segment, or to its queue. It returns false if the port takes
// only single segments.
func (w *worker) emitWhole(from *sock, p *offload.Packet, first *walk.Frame) bool {
	t := w.byPort[first.Port]
	if t == nil || t.state != SocketUp || !w.takesWhole(t) || p.MustCut() {
		return false
	}
	if len(t.staged) > 0 {
		w.flushAll()
	}
	tcp := packet.IsTCP(p.Headers())
	if !tcp && !w.takesMergedTunnels(t) && isTunnel(first.Bytes()) {
		return false
	}
	if t.is(anyXDPPort|toXDPPort) && !tcp && !w.beginWholeUDP(from, t, p.Headers()) {
		return false
	}
	if t.sendGSO == nil || !w.openPacket(t) {
		return false
	}
	if !w.mayDeliver(t) {
		if tcp && from.is(anyUplink) {
			return false // a congestion signal of the queue costs one segment, and not its whole run
		}
		w.enqueueWhole(t, p, first)
		return true
	}
	if !w.mayTake(t, p.Count()) {
		return false
	}
	w.pieces = p.AppendWhole(w.pieces[:0])
	reason, ok := w.sendWhole(t, w.pieces, p.Count())
	if ok {
		w.endWhole(t, w.ledger.Queued(first), p, reason)
	}
	return ok
}

// isTunnel reports whether a frame carries another packet, as VXLAN does.
func isTunnel(frame []byte) bool {
	var outer, inner packet.Layout
	return packet.Parse(frame, &outer) && packet.InnerPacket(frame, &outer, &inner) != nil
}

// endWhole ends a packet that the port of t has got uncut, unless the reason is set.
func (w *worker) endWhole(t *sock, entry ledger.Entry, p *offload.Packet, reason walk.DropReason) {
	if reason != walk.ReasonNone {
		w.ledger.LostQueued(entry, w.ledger.DeviceAt(t.port), w.ledger.Whole(p), reason)
		return
	}
	w.ledger.SentWhole(entry, t.port, p)
	t.sent += uint64(p.Count())
	w.noteSent(t, p.Count())
}

// emitSegments cuts the packet, and sends each segment like its first, which the walk has decided.
func (w *worker) emitSegments(k *sock, p *offload.Packet, first *walk.Frame) {
	// Keep a copy of the outer headers, because a long segment replaces the first one in w.linear.
	var room [headroom]byte
	outer := room[:copy(room[:], w.linear[first.Off:headroom])]
	marks := w.marksSegments(p, first)
	for i := range p.Count() {
		segment, src := w.cut(k, p, i)
		f := *first
		f.Buf = segment.Buf
		f.Len = len(outer) + segment.Len
		f.More = 0
		f.MoreBytes = 0
		srv6.PutOuter(f.Bytes(), outer)
		if marks {
			srv6.MarkSegment(f.Bytes()[packet.EthernetLen:], i, p.Count())
		}
		w.emit(k, &f, src)
	}
}

// cut returns segment i of a packet from the socket k as a new frame.
func (w *worker) cut(k *sock, p *offload.Packet, i int) (walk.Frame, xsk.Desc) {
	f, src := w.newFrame(k.shard, p.Len(i))
	p.Cut(i, f.Bytes())
	return f, src
}
