// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// A rate limit counts each frame as an Ethernet link does (IEEE 802.3 sections 3.1.1 and 4.4.2), so that a
// workload cannot send many more small frames than a link of that speed would carry.
const (
	minWireLen   = 60 // shorter frames are padded to this many bytes
	wireOverhead = 24 // the bytes of preamble, frame check sequence and interframe gap
)

// chargedLen returns the bytes that a rate limit counts for all segments of a frame.
func chargedLen(f *Frame) int {
	return max(f.WireLen(), f.Segments()*minWireLen) + f.Segments()*wireOverhead
}

// exceeds charges a frame to a port's rate limit, and reports whether the frame exceeds that limit.
// Callers skip the call if the port has no limit.
func (w *Walk) exceeds(limit *table.Policer, f *Frame) bool {
	if w.tracing {
		return false
	}
	n := chargedLen(f)
	if f.MTU != 0 { // each further fragment repeats the headers
		l3 := w.ingress.layout.L3
		ip := packet.IPv4(f.Bytes()[l3:])
		count, _ := fragmentsOf(ip, int(f.MTU))
		n += f.Segments() * (count - 1) * (l3 + ip.HeaderLen() + wireOverhead)
	}
	if f.isCopy && w.fan.from != nil && limit == w.fan.from.Egress {
		return w.copyExceeds(limit, n)
	}
	if limit.Take(w.Now, n, false) || w.overdraws(limit, n) {
		return false
	}
	// Hosts confirm their neighbours with unicast ARP and ND messages, which picot forwards. If a busy host
	// lost them, it would declare its neighbours unreachable.
	var l packet.Layout
	if b := f.Bytes(); packet.Parse(b, &l) && isARPOrND(b, &l) && limit.Take(w.Now, n, true) {
		return false
	}
	return true
}

// overdraws takes n bytes from an empty bucket and returns true, if the current frame continues a datagram.
func (w *Walk) overdraws(limit *table.Policer, n int) bool {
	return w.decision.continues && limit.Overdraw(w.Now, n)
}
