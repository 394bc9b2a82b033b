// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/fragment"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// A fragmented datagram passes or is dropped as a whole; package fragment explains why. The walk decides a first fragment
// like any frame, and records the result. What happens to a later fragment depends on that record:
//
//	the first was dropped  it is dropped for the same reason, and counts towards no limit
//	the first has passed   it must pass all rules by itself, but may overdraw the rate limits
//	there is no record     it is decided like any frame
//
// So a record never lets a fragment pass a rule, and a new rule needs no code for fragments. A new rate limit must let a
// frame overdraw it if decision.continues is true. The overdraft must be bounded, and must be charged to the limit.
//
// A frame for a group has further records: one for the sender's limit of copies, and one for each copy.
//
// The walk does not reassemble datagrams, because a sender could then decide how much memory picot uses. A record includes
// the port or remote endpoint that sent the fragment, which a sender cannot forge.

// maxDatagrams is the number of records for all workers together. A record is needed only from the first to the last
// fragment of its datagram.
const maxDatagrams = 8192

// decision is the state of one decision about a fragment. It is zero while the walk decides any other frame.
type decision struct {
	fragment  fragment.Fragment
	open      bool // true from beginDecision to endDecision
	continues bool // true for a later fragment whose first has passed
	denied    bool // true for a later fragment whose first was denied by the policies of its receiver
}

// batchFragment is a fragment that the last call of FromPort or FromUplink has forwarded.
type batchFragment struct {
	frame *Frame
	decision
}

// readFragment returns false unless b is a fragment. The sender in w.ingress belongs to the given network.
func (w *Walk) readFragment(b []byte, network table.NetworkID) (fragment.Fragment, bool) {
	return w.shared.datagrams.Read(b, uint64(w.ingress.sender)^packet.Scramble(uint64(network)))
}

// dropsWithFirst begins the decision about a received frame that may be a fragment. It drops the frame and returns true
// if the first fragment of its datagram was dropped. The caller must call endFrame if w.decision.open is true afterwards.
func (w *Walk) dropsWithFirst(f *Frame, network table.NetworkID) bool {
	if part, ok := w.readFragment(f.Bytes(), network); ok {
		if r := w.beginDecision(part); r != ReasonNone {
			f.Drop(r)
			return true
		}
	}
	return false
}

// endFrame ends the decision about the received fragment f.
func (w *Walk) endFrame(f *Frame) {
	if f.Verdict.Forwards() {
		w.forwarded = append(w.forwarded, batchFragment{f, w.decision})
	}
	w.endDecision(f.Reason)
}

// beginDecision returns the reason for which the caller must drop a fragment, or ReasonNone if it must decide by itself.
func (w *Walk) beginDecision(part fragment.Fragment) DropReason {
	w.decision = decision{fragment: part, open: true}
	if part.First {
		return ReasonNone
	}
	r, known := w.shared.datagrams.Follow(part, w.Now)
	w.decision.continues = known && r == ReasonNone
	if r == ReasonPolicyIngress {
		// Such a drop must name the receiver's port, so it is left to passesPolicies.
		w.decision.denied = true
		return ReasonNone
	}
	return r
}

// endDecision records r, the reason for which the current fragment was dropped, or ReasonNone.
func (w *Walk) endDecision(r DropReason) {
	if w.decision.fragment.First {
		w.shared.datagrams.Decide(w.decision.fragment, r, w.Now)
	}
	w.decision = decision{}
}

// placeSender is the place of the decision by the sender's limit of copies. That of a member's copy is its table.Target.
const placeSender = 0

// placeListener returns the place of the decision whether the member at port p wants a frame from outside.
func placeListener(p *table.Port) uint64 { return ^uint64(p.Target()) }

// beginPlace is like beginDecision, for one of the decisions about the frame in w.fan, which need not be a fragment.
func (w *Walk) beginPlace(place uint64) DropReason {
	if !w.fan.isFragment {
		return ReasonNone
	}
	return w.beginDecision(w.fan.fragment.At(place))
}

// endPlace ends the decision that beginPlace has begun.
func (w *Walk) endPlace(r DropReason) {
	if w.fan.isFragment {
		w.endDecision(r)
	}
}

// Continues reports whether f, a frame of the last batch, is a later fragment of a datagram whose first fragment has
// passed. Dropping it would leave the receiver with an incomplete datagram.
func (w *Walk) Continues(f *Frame) bool {
	rest := w.forwardedFrom(f)
	return len(rest) > 0 && rest[0].continues
}

// DropRest must be called when a frame of the last batch is dropped after the walk has forwarded it. If the frame is a
// first fragment, DropRest drops the rest of its datagram for the same reason, in this batch and in later ones. It returns
// the number of further frames that it has dropped in this batch.
func (w *Walk) DropRest(f *Frame) (dropped int) {
	rest := w.forwardedFrom(f)
	if len(rest) == 0 || !rest[0].fragment.First {
		return 0
	}
	first := rest[0].fragment
	for _, next := range rest[1:] {
		switch {
		case !next.fragment.SameDatagram(first):
		case next.fragment.First:
			return dropped // the sender has reused the Identification, and the record belongs to the new datagram
		case next.frame.Verdict.Forwards():
			next.frame.dropForwarded(f.Reason)
			dropped++
		}
	}
	w.shared.datagrams.Revise(first, f.Reason, w.Now)
	return dropped
}

// forwardedFrom returns the forwarded fragments of the last batch from f on, or nil if f is not one of them.
func (w *Walk) forwardedFrom(f *Frame) []batchFragment {
	for i := range w.forwarded {
		if w.forwarded[i].frame == f {
			return w.forwarded[i:]
		}
	}
	return nil
}
