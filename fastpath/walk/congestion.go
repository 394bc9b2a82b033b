// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/packet"
)

// SignalCongestion uses a frame that already has its verdict to make the frame's sender slow down. It sets
// the ECN field to Congestion Experienced if the sender supports ECN (RFC 3168 section 5), and otherwise drops
// the frame with ReasonQueueDelay.
//
// It returns false and changes nothing if the frame is ARP or ND, or is not being forwarded. Probes between
// nodes are never forwarded. The caller should then try the next frame.
//
// The caller must keep datagrams whole, with [Walk.Continues] and [Walk.DropRest].
func (f *Frame) SignalCongestion() bool {
	if !f.Verdict.Forwards() {
		return false
	}
	var l packet.Layout
	// Always mark the workload's own packet. A frame from an uplink has already lost its outer headers. In a
	// frame for another node, a mark in the inner header survives decapsulation (RFC 6040 section 4.2).
	b := f.inner()
	if !packet.Parse(b, &l) || isARPOrND(b, &l) {
		return false
	}
	if !srv6.MarkCongestion(b, &l) {
		f.dropForwarded(ReasonQueueDelay)
	}
	return true
}

// inner returns the workload's frame in f, without the outer headers that the walk may have added.
func (f *Frame) inner() []byte {
	var l packet.Layout
	b := f.Bytes()
	if f.Verdict == Remote && packet.Parse(b, &l) {
		return b[l.L4:]
	}
	return b
}

// dropForwarded is like Drop, for a frame that the walk has forwarded. It removes the outer headers, so that the flow
// log finds the workload's addresses.
func (f *Frame) dropForwarded(r DropReason) {
	n := len(f.inner())
	f.Off += f.Len - n
	f.Len = n
	f.Drop(r)
}
