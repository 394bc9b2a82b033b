// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/table"
)

// This file applies a sender's limits to the copies of a frame for a group. group.go explains what a copy costs.

// checkCopies returns ReasonGroupRate if port p has caused too many copies to send the frame f, or its first fragment.
func (w *Walk) checkCopies(p *table.Port, f *Frame) DropReason {
	r := w.beginPlace(placeSender)
	if r == ReasonNone && w.exceedsCopies(p, f) {
		r = ReasonGroupRate
	}
	w.endPlace(r)
	return r
}

// exceedsCopies reports whether port p has caused too many copies to send the frame f. Heartbeats have their own budget,
// so that they and a stream to a large group do not crowd each other out.
func (w *Walk) exceedsCopies(p *table.Port, f *Frame) bool {
	buckets := &w.sharedOf(p).buckets
	urgent := f.kind == group.OutsideQuery || protocol.Of(f.Bytes(), &w.ingress.layout).IsHeartbeat()
	switch {
	case urgent && !w.decision.continues:
		w.fan.budget = limitHeartbeatCopies
		return buckets[limitHeartbeatCopies].Debt(w.Now) > heartbeatCopyBurst
	case buckets[limitCopies].Debt(w.Now) <= copyBurst:
		return false
	case w.decision.continues:
		w.fan.overdraws = true
		return buckets[limitOverdraft].Debt(w.Now) > copyOverdraft
	}
	return true
}

// copyExceeds is like exceeds, for the sender's egress limit and a copy of n bytes. The limit counts the frame once for
// each member. It decides at the first copy for all, because otherwise the last members would never get a frame.
func (w *Walk) copyExceeds(limit *table.Policer, n int) bool {
	x := &w.fan
	count := x.count
	if !x.paid {
		if !limit.Take(w.Now, n, false) && !w.overdraws(limit, n) {
			return true
		}
		x.paid, count = true, count-1
	}
	limit.Charge(w.Now, count*n)
	return false
}
