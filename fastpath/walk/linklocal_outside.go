// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"hash/maphash"
	"sync/atomic"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// A node or a router behind the external port can have a random link-local address too, and shows it to every member.
// So there a port with MACAndIP gets an unlisted one only after duplicate address detection that no outside host has
// answered (RFC 6620 section 3.2.3). The walk writes that probe itself, so that the workload cannot misdirect it.

// linkLocalChecks has a slot for each address that was checked. It holds 32 bits of the address's hash above the tick
// from which the address is free. An address that loses its slot is checked again.
type linkLocalChecks [4096]atomic.Uint64

const (
	// A tick has 2^tickShift ns. A check takes 0.7 to 0.8 s, so it ends before the guest's own does.
	tickShift  = 27
	checkTicks = 6
	neverFree  = 1<<32 - 1
)

func (x *sharedState) checkSlot(net table.NetIndex, ip packet.IP) (slot *atomic.Uint64, tag uint64) {
	hash := maphash.Comparable(x.seed, [3]uint64{uint64(net), ip.Hi, ip.Lo})
	return &x.linkLocalChecks[hash%uint64(len(x.linkLocalChecks))], hash&^neverFree | 1<<63
}

// noteDefence records that an outside host has ip, if a member has checked that address.
func (x *sharedState) noteDefence(net table.NetIndex, ip packet.IP) {
	if slot, tag := x.checkSlot(net, ip); slot.Load()&^neverFree == tag {
		slot.Store(tag | neverFree)
	}
}

// holdsLinkLocal sets the verdict of f and returns true if ip, which f uses or probes, has not passed its check. Such a
// frame reaches no other host, and creates no binding. Port p must have MACAndIP.
func (w *Walk) holdsLinkLocal(s *table.Snapshot, p *table.Port, f *Frame, ip packet.IP) bool {
	in := &w.ingress
	if !in.network.External.Enabled() || isOwn(p, ip) || !w.mayUseLinkLocal(s, p, ip) {
		return false
	}
	slot, tag := w.shared.checkSlot(p.Net, ip)
	check := slot.Load()
	begun := check&^neverFree == tag
	now := uint64(w.Now >> tickShift)
	if _, bound := s.Neighbor(p.Net, ip); bound || (begun && now >= check&neverFree) {
		return false
	}
	if w.passToAgent(p, f, in) {
		return true
	}
	reason := ReasonSpoofedIP
	if groupKind(f.Bytes(), &in.layout) == ReasonGroupMLD {
		w.readReport(s, p, f, in)
		reason = ReasonGroupMLD
	}
	if check == tag|neverFree || !w.probeInstead(s, p, f, ip) {
		f.Drop(reason)
	} else if !begun && f.Verdict.Forwards() {
		slot.CompareAndSwap(check, tag|(now+checkTicks))
	}
	return true
}

// probeInstead replaces the ICMPv6 message f with duplicate address detection for ip, and sends that outside. If it
// cannot, it returns false and sets no verdict.
func (w *Walk) probeInstead(s *table.Snapshot, p *table.Port, f *Frame, ip packet.IP) bool {
	in := &w.ingress
	replaceable := in.layout.Proto == packet.ProtoICMPv6 && f.More == 0
	if !replaceable || !mayBroadcastOutside(s, p, in) || arpnd.BuildDAD(f.Buf[f.Off:], ip, p.MAC) == 0 {
		return false
	}
	f.Len = arpnd.ProbeLen
	f.Reason = ReasonNone
	packet.Parse(f.Bytes(), &in.layout)
	arpnd.Parse(f.Bytes(), &in.layout, &in.message)
	return w.broadcastOutside(s, p, f, in)
}
