// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/gro"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// A node cuts a workload's long packet into segments, and marks them (srv6.Batch). This file joins a *run* of such
// segments again, so that forward_gso.go decides and delivers it like a packet from a port. The payloads stay in the
// buffers of the read, and are copied only if the run outlasts it. A run never waits: it ends when its socket is empty, or
// with the lane's turn.
//
// The mark grants nothing. A segment joins only if its outer headers are those of the run, and its inner headers are
// those that cutting the run would give it. Any other begins a run with a verdict of its own. The mark only spares the
// check of the checksum, which a peer could compute for any bytes.
//
// Datagrams that a workload has sent singly have no mark, and are never joined, because the receiver could tell.
//
// Where an MTU, a rate limit or a congestion signal could stop only some segments, each gets its own verdict. So does each
// DHCP message.
//
// The packet does not cross the wire uncut: that would be a new format, and one lost datagram would cost 45 segments. The
// marks use bits of the source address that a receiver may ignore.
//
// Tests: TestMarkedSegmentsArriveAsOnePacket, TestMarkOnUnrelatedFramesPassesNothing.

// outerHeaders is the Ethernet and IPv6 header before a frame of the UDP transport.
type outerHeaders [srv6.BaseOverhead]byte

// run holds the segments that wait for the rest of their packet.
type run struct {
	outer  outerHeaders // with the payload length 0
	joined gro.Packet
	more   bool     // true if the sender has cut a further segment after the latest one
	inner  [][]byte // scratch space for the pieces of one frame
}

// isUnfinished reports whether the run lacks the end of its packet.
func (r *run) isUnfinished() bool { return r.more && r.joined.Segments() > 0 }

// joinRun adds a marked frame to the current run, or else ends that run and begins another. The pieces hold the frame's
// SRv6 packet. It returns false if the frame must be processed singly.
func (w *worker) joinRun(outer *outerHeaders, mark srv6.Batch, pieces [][]byte) bool {
	r := &w.udp.run
	if packet.IPv6(outer[packet.EthernetLen:]).NextHeader() != packet.ProtoEthernet {
		return false
	}
	r.inner = packet.AppendFrom(r.inner[:0], pieces, packet.IPv6Len)
	same := *outer
	srv6.SetPayloadLength(same[:], 0)
	// TCP has no boundaries to keep, so its next packet may continue the run.
	continues := r.more || r.joined.IsTCP()
	r.more = mark&srv6.MoreSegments != 0
	if r.joined.Segments() > 0 && continues && same == r.outer && r.joined.Add(r.inner) {
		return true
	}
	w.endRun()
	r.outer = same
	r.joined.Batch = true
	return r.joined.Add(r.inner)
}

// endRun decides, and sends or drops, the current run, if there is one.
func (w *worker) endRun() {
	u := &w.udp
	r := &u.run
	n := r.joined.Segments()
	if n == 0 {
		return
	}
	w.processSingles() // they arrived earlier
	pieces := r.joined.Finish()
	if p := &w.packets.whole; p.AcceptPieces(withoutVirtioHeader(pieces), pieces) == offload.Segments {
		w.processWhole(&u.sock, r.outer[:], p)
	} else {
		for range n {
			w.refuse(walk.ReasonOffload, 0)
		}
	}
	r.joined.Reset()
	w.noteReceived(n)
}
