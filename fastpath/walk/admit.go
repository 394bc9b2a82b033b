// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// admit is the only way by which a forwarded frame reaches a port of this node. It directs the frame f, whose bytes
// are b, to the port "target", or returns the reason why that port does not take it. The caller then drops the frame.
//
// The argument "from" is the port that received the frame, or nil for an uplink. The order of the checks is
// documented behaviour. The rate limits come last, so that only frames that passed all other checks count.
func (w *Walk) admit(s *table.Snapshot, from *table.Port, f *Frame, b []byte, in *ingress, target table.Target) DropReason {
	to := s.Port(target)
	if to == nil || to.Down {
		return ReasonPortDown
	}
	if from != nil && from.ID == to.ID {
		if from.External {
			// Not even the gateway sends a frame back to the outside, because two holders would both do so.
			return ReasonExternalForeign
		}
		return ReasonSamePort
	}
	if !in.network.Allows(in.segment, target.Segment()) {
		return ReasonSegment
	}
	if target.External() {
		if r := w.checkLeaving(in.network, to, b); r != ReasonNone {
			return r
		}
	}
	// A frame from an uplink is parsed only if its length or its congestion mark requires that.
	l := &in.layout
	hasECN := from == nil && in.outerTOS&3 != 0
	if mtu := portMTU(to, b); hasECN || len(b)-packet.EthernetLen > mtu {
		switch {
		case from == nil && !packet.Parse(b, l):
			return ReasonInner
		case tooLong(f, l, mtu):
			return ReasonTooBig
		case hasECN && srv6.DecapECN(b, l, in.outerTOS):
			return ReasonOuterECN
		}
	}
	if from != nil && from.Egress != nil && w.exceeds(from.Egress, f) {
		return ReasonEgressLimit
	}
	if to.Ingress != nil && w.exceeds(to.Ingress, f) {
		return ReasonIngressLimit
	}
	if from != nil {
		packet.CompleteChecksum(b, l) // for a frame from an uplink, the sender's node did this
	}
	if to.ClampMSS {
		clampMSS(b, to.MTU)
	}
	f.Verdict, f.Next, f.Port = Local, Port, uint16(target.Index())
	return ReasonNone
}

// portLimit returns the MTU for the ICMP error about a frame that admit has refused as too big for the port "to".
func portLimit(to *table.Port, f *Frame, l *packet.Layout) int {
	return deviceLimit(l, portMTU(to, f.Bytes()))
}
