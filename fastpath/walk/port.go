// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// FromPort sets the verdicts of at most table.Batch frames that port p received.
func (w *Walk) FromPort(s *table.Snapshot, p *table.Port, frames []Frame) {
	frames = frames[:min(len(frames), table.Batch)]
	// Look up the destinations of all frames before processing the first frame, so that the cache misses of
	// the lookups overlap. The frames need not be parsed for this. The destination MAC is at a fixed offset,
	// and so is the target address of an ARP or ND request.
	for i := range frames {
		f := &frames[i]
		key := uint64(0)
		if f.Len >= packet.EthernetLen {
			mac := mac48(f.Buf[f.Off:])
			if mac&groupBit != 0 {
				w.owners[i] = requestedNeighbor(s, p, f.Bytes())
				mac = w.owners[i].MAC48()
			}
			key = table.FDBKey(p.Net, mac)
		}
		w.keys[i] = key
	}
	s.FDBBatch(&w.keys, len(frames), &w.targets)
	w.policy.batch++
	w.forwarded = w.forwarded[:0]
	in := &w.ingress
	in.network = nil
	in.sender = p.Target()
	in.portMAC = p.MAC.Uint64()
	in.outerTOS = 0
	if int(p.Net) < len(s.Networks) && s.Networks[p.Net].Known {
		in.network = s.Networks[p.Net]
	}
	if p.External {
		for i := range frames {
			f := &frames[i]
			if !packet.MayBeFragment(f.Bytes()) || !w.dropsWithFirst(f, p.Network) {
				w.fromOutside(s, p, f, in, w.targets[i], w.owners[i])
			}
			if w.decision.open {
				w.endFrame(f)
			}
		}
		return
	}
	for i := range frames {
		w.fromPort(s, p, &frames[i], in, w.targets[i], w.owners[i])
		if w.decision.open {
			w.endFrame(&frames[i])
		}
		if in.layout.Tags != 0 {
			w.noteTagged(p, &frames[i])
		}
	}
}

// requestedNeighbor looks up the target address of the ARP or ND request in the broadcast or multicast frame
// b. It returns 0 if b is not such a request, or if the address is unknown.
func requestedNeighbor(s *table.Snapshot, p *table.Port, b []byte) (n table.Neighbor) {
	if ip, ok := arpnd.Asked(b); ok {
		n, _ = s.Neighbor(p.Net, ip)
	}
	return n
}

// fromPort sets the verdict of one frame from a workload port. The order of the checks is documented
// behaviour: the first check that fails determines the drop reason.
func (w *Walk) fromPort(s *table.Snapshot, p *table.Port, f *Frame, in *ingress, target table.Target, owner table.Neighbor) {
	b := f.Bytes()
	l := &in.layout
	if !packet.Parse(b, l) {
		if len(b) < packet.EthernetLen {
			f.Drop(ReasonRunt)
			return
		}
		f.Drop(ReasonMalformed)
		return
	}
	if l.ChainBroken {
		// Drop an IPv6 packet whose extension headers cannot be parsed, because they could hide an ND message
		// from port security.
		f.Drop(ReasonMalformed)
		return
	}
	if l.Fragment && w.dropsWithFirst(f, p.Network) {
		return
	}
	src := mac48(b[6:])
	if src&groupBit != 0 || src == 0 {
		f.Drop(ReasonSourceMAC)
		return
	}
	if in.network == nil {
		f.Drop(ReasonNetwork)
		return
	}
	if src != in.portMAC {
		if p.Security.Enforced() {
			w.dropForeignMAC(p, f, l)
			return
		}
		if r := w.checkSourcePort(s, p, b, src); r != ReasonNone {
			f.Drop(r)
			return
		}
		if in.network.Outside != 0 {
			w.heardInside(s, p.Net, b)
		}
	}
	if p.Security.Enforced() && !l.Plain && unsupportedEncap(p, b, l) {
		w.dropEncapsulation(p, f, l)
		return
	}
	if !l.Plain {
		if isARPOrND(b, l) {
			w.resolve(s, p, f, in, target, owner)
			return
		}
		// With unicast queries, a workload could put off another's reports until its memberships end.
		if b[0]&1 == 0 && w.readReport(s, p, f, in) {
			return
		}
	}
	// With port security, a port may send the messages of a router or a DHCP server only if it has that role.
	if p.Security.Enforced() && mayNeedRole(b, l) {
		if r := checkRole(p, f, b, l); r != ReasonNone {
			f.Drop(r)
			w.noteRole(p, f)
			return
		}
	}
	if p.Security == model.SecurityMACAndIP && l.L3Len != 0 {
		r := checkAddress(p, l.Source)
		if r != ReasonNone && w.holdsLinkLocal(s, p, f, l.Source) {
			return
		}
		if r != ReasonNone && !w.fromUnlistedAddress(s, p, b, l) {
			if card := otherCard(s, p, l.Source); card != nil && l.Source.Is4() == l.IsIPv4() {
				w.fromOtherCard(s, p, card, f, in, target)
				return
			}
			// A DHCP client that renews a wrong address sends from that address. The agent must see the
			// request to refuse it, and no other host does.
			if !l.IsIPv4() || !w.passToAgent(p, f, in) {
				f.Drop(r)
				w.noteForeignAddress(p, f, l.Source, false)
			}
			return
		}
	}
	if in.network.Learning.Enabled || p.Dormant {
		w.snoopFrame(s, p, b, l, src)
	}
	if b[0]&1 != 0 {
		w.group(s, p, f, in)
		return
	}
	if isSYN(b, l) && (p.ClampMSS || in.network.Outside != 0) {
		lowerMSS(b, l, p.MTU)
	}
	w.deliver(s, p, f, b, in, target)
}

// isARPOrND reports whether the frame is an ARP, RARP or Neighbor Discovery message.
func isARPOrND(b []byte, l *packet.Layout) bool {
	switch l.EtherType {
	case packet.EtherTypeARP, packet.EtherTypeRARP:
		return true
	case packet.EtherTypeIPv6:
		return l.Proto == packet.ProtoICMPv6 && l.L4 != 0 && l.L4 < len(b) && b[l.L4]-133 <= 137-133
	}
	return false
}
