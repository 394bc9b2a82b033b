// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// unansweredReasons maps each arpnd outcome that produces no answer to its drop reason.
var unansweredReasons = [arpnd.NumOutcomes]DropReason{
	arpnd.UnansweredUnknown:    ReasonUnansweredUnknown,
	arpnd.UnansweredSamePort:   ReasonUnansweredSamePort,
	arpnd.UnansweredOwnAddress: ReasonUnansweredOwnAddress,
	arpnd.UnansweredPortDown:   ReasonUnansweredPortDown,
	arpnd.UnansweredNodeDown:   ReasonUnansweredNodeDown,
}

// malformedReasons maps the rule that an ARP or ND message breaks to the drop reason.
var malformedReasons = [arpnd.NumMalformed]DropReason{
	arpnd.ARPLength: ReasonARPLength, arpnd.ARPHeader: ReasonARPHeader, arpnd.NDFragment: ReasonNDFragment,
	arpnd.NDHopLimit: ReasonNDHopLimit, arpnd.NDLength: ReasonNDLength, arpnd.NDChecksum: ReasonNDChecksum,
	arpnd.NDCode: ReasonNDCode, arpnd.NDSource: ReasonNDSource, arpnd.NDTargetMulticast: ReasonNDTargetMulticast,
	arpnd.NDMapped: ReasonNDMapped, arpnd.NDUnspecifiedDest: ReasonNDUnspecifiedDest, arpnd.NDUnspecifiedSLLAO: ReasonNDUnspecifiedSLLAO,
	arpnd.NDSolicitedGroup: ReasonNDSolicitedGroup, arpnd.NDTarget: ReasonNDTarget, arpnd.NDOption: ReasonNDOption,
}

// MalformedReason returns the drop reason for an ARP or ND message that breaks rule m.
func MalformedReason(m arpnd.Malformed) DropReason { return malformedReasons[m] }

// resolve decides the verdict of an ARP, RARP or ND frame. The frame is answered locally, forwarded if it is
// unicast, or dropped. On a LAN, hosts answer some requests themselves (lanrequests.go).
func (w *Walk) resolve(s *table.Snapshot, p *table.Port, f *Frame, in *ingress, target table.Target, owner table.Neighbor) {
	l := &in.layout
	m := &in.message
	v := &in.view
	b := f.Bytes()
	if bad := arpnd.Parse(b, l, m); bad != arpnd.OK {
		f.Drop(MalformedReason(bad))
		return
	}
	trail, marked := arpnd.TrailOf(b, l, m)
	if marked && !trail.MayEnter(in.network.ID) {
		f.Drop(ReasonUnansweredUnknown) // a guest's bridge has returned picot's request
		return
	}
	if p.Security.Enforced() {
		if r := checkMessageRole(p, m); r != ReasonNone {
			f.Drop(r)
			w.noteRole(p, f)
			return
		}
	}
	if p.Security == model.SecurityMACAndIP {
		if r := w.checkMessage(s, p, m); r != ReasonNone {
			f.Drop(r)
			if r == ReasonSpoofedIP {
				w.noteForeignAddress(p, f, claimed(m), m.Announcement)
			}
			return
		}
		if w.holdsLinkLocal(s, p, f, m.Sender) || ((m.Op == arpnd.NA || m.Probe) && w.holdsLinkLocal(s, p, f, m.Target)) {
			return
		}
	}
	// An answer to picot takes no address from another host by itself. Neither does a message from a virtual address,
	// unless it is an announcement.
	conflicts := (answersPicot(in.network, m) || usesVirtual(p, m)) && w.signalSender(s, p, b)
	learns := in.network.Learning.Enabled && p.Security != model.SecurityMACAndIP
	if !conflicts {
		if learns || p.Dormant || w.claimsLinkLocal(s, p, m) || announcesVirtual(p, m) {
			w.snoopMessage(s, p, b, l, m)
		}
	}
	if m.Op == arpnd.RARP {
		if !w.broadcastOutside(s, p, f, in) {
			f.Drop(ReasonRARP)
		}
		return
	}
	if w.noteNextHop(s, p, in.network, m) {
		f.Verdict = Answered
		f.Next = Free
		return
	}
	*v = arpnd.View{GatewayMAC: in.network.ServerMAC(), FromPicot: marked && m.EtherSrc == model.ReservedMAC()}
	agentAnswers := false
	if arpnd.NeedsView(m) {
		switch {
		case in.network.IsServerIP(m.Target):
			v.Known, v.Gateway = true, true
		case in.network.RoutesLinkLocal6(m.Target):
			// Each next hop has the address, so its duplicate address detection must get no answer.
			v.Known = !m.Probe
			v.Gateway = !m.Probe
		default:
			n := lookUp(s, p, l, m, target, owner, v)
			agentAnswers = n.Movable() && w.signalRequest(s, p, b, n)
		}
	}
	if m.Probe && isVirtual(p, m.Target) {
		// The workload is about to take the address over. An answer would make it give the address up.
		v.OwnPort = true
	}
	switch o := arpnd.Decide(m, v); o {
	case arpnd.Answer:
		if agentAnswers {
			f.Verdict = Answered
			f.Next = Free
			return
		}
		if in.network.Outside != 0 && w.askOwnerAndLAN(s, p, f, in) {
			return
		}
		if ownerMustAnswer(s, p, m, v) || (in.network.Outside != 0 && w.needsOwner(s, p, b, in)) {
			w.askOwner(s, p, f, in, v.MAC)
			return
		}
		w.answer(p, f, l, m, v)
	case arpnd.Forward, arpnd.NotARequest:
		switch {
		case answersPicot(in.network, m):
			f.Drop(ReasonProbeAnswer)
		case claimsStatic(s, p, m):
			f.Drop(ReasonSpoofedIP)
			w.noteAddress(p, f, claimed(m), false)
		case !m.Unicast:
			w.group(s, p, f, in)
		default:
			w.deliver(s, p, f, b, in, target)
		}
	case arpnd.Announcement:
		w.announce(s, p, f, in)
	case arpnd.UnansweredPortDown, arpnd.UnansweredNodeDown, arpnd.UnansweredSamePort:
		// An outside host may have taken a learned address over.
		if !w.concernsOutside(s, p, m) || !w.askLAN(s, p, f, in) {
			f.Drop(unansweredReasons[o])
		}
	default:
		if o == arpnd.UnansweredUnknown {
			if model.IsKubeVirtServer(m.Target.Addr()) && !in.network.Contains(m.Target) {
				f.Drop(ReasonGroupPodDHCP) // the pod's bridge answers
				return
			}
			w.keepUnanswered(p, b, m.Target)
			w.noteOutsidePrefixes(p, in.network, m)
			if w.askLAN(s, p, f, in) {
				return
			}
			if m.Probe {
				f.Drop(ReasonUnansweredFree)
				return
			}
		}
		f.Drop(unansweredReasons[o])
	}
}

// answersPicot reports whether m is an ARP reply or a Neighbor Advertisement to a MAC from which picot asks.
func answersPicot(n *table.NetworkView, m *arpnd.Message) bool {
	return isReply(m) && (m.EtherDst == n.ServerMAC() || m.EtherDst == model.ReservedMAC())
}

// answer overwrites an ARP or ND request with its reply, if the limit of port p allows an answer.
func (w *Walk) answer(p *table.Port, f *Frame, l *packet.Layout, m *arpnd.Message, v *arpnd.View) {
	if !w.take(p, limitAnswers) {
		f.Drop(ReasonAnswerRate)
		return
	}
	mac, router := v.Answer()
	n := arpnd.Reply(f.Buf[f.Off:], f.Len, l, m, mac, router)
	if n == 0 {
		f.Drop(ReasonMalformed)
		return
	}
	f.reply(n)
}

// lookUp fills v with the neighbour and FDB entries for the address that m asks for. For a broadcast or
// multicast request, FromPort has already looked them up and passes them as n and target. lookUp returns the
// neighbour.
func lookUp(s *table.Snapshot, p *table.Port, l *packet.Layout, m *arpnd.Message, target table.Target, n table.Neighbor, v *arpnd.View) table.Neighbor {
	// For a broadcast or multicast request, FromPort has already looked up the requested address. It read
	// that address at a fixed offset, which is right only without VLAN tags and extension headers. Use its
	// result in that case, and look up the address here in all other cases.
	ahead := !m.Unicast && l.L3 == packet.EthernetLen && (m.Op != arpnd.NS || l.L4 == l.L3+packet.IPv6Len)
	if !ahead {
		n, _ = s.Neighbor(p.Net, m.Target)
	}
	if n == 0 {
		return 0
	}
	v.Known, v.MAC = true, n.MAC()
	v.Gateway = n.Gateway()
	v.Router = n.RouterKnown() && n.Router()
	if v.Gateway {
		return n
	}
	if !ahead {
		target = s.FDB(p.Net, n.MAC48())
	}
	switch target.Kind() {
	case table.KindLocal:
		owner := s.Port(target)
		v.OwnPort = owner != nil && owner.ID == p.ID
		v.OwnerDown = owner == nil || owner.Down
	case table.KindRemote:
		node := s.Node(target)
		v.NodeDead = node == nil || !node.Alive
	default:
		// If the requested IP address belongs to a MAC that has no FDB entry, treat the address as unknown.
		v.Known = false
	}
	return n
}

// groupKind chooses the drop reason for a broadcast or multicast frame according to the frame's protocol.
func groupKind(b []byte, l *packet.Layout) DropReason {
	switch l.EtherType {
	case packet.EtherTypeARP:
		return ReasonGroupARP
	case packet.EtherTypeRARP:
		return ReasonRARP
	case etherTypeLLDP:
		return ReasonGroupLLDP
	}
	if mac48(b)&^0xf == stpGroup && l.EtherType < packet.EtherTypeMin {
		return ReasonGroupSTP
	}
	switch {
	case l.IsIPv4():
		return groupKind4(b, l)
	case l.IsIPv6():
		return groupKind6(b, l)
	}
	return ReasonGroupOther
}

const (
	etherTypeLLDP = 0x88cc
	stpGroup      = 0x0180c2000000 // the first of the 16 multicast MACs reserved for bridge protocols (IEEE 802.1D table 7-10)
	protoVRRP     = 112
)

func groupKind4(b []byte, l *packet.Layout) DropReason {
	switch l.Proto {
	case packet.ProtoIGMP:
		return ReasonGroupIGMP
	case protoVRRP:
		return ReasonGroupVRRP
	case packet.ProtoUDP:
		switch udpDestination(b, l) {
		case dhcpServer, dhcpClient:
			return ReasonGroupDHCP
		case 5353:
			return ReasonGroupMDNS
		}
	}
	return ReasonGroupOther
}

func groupKind6(b []byte, l *packet.Layout) DropReason {
	switch l.Proto {
	case protoVRRP:
		return ReasonGroupVRRP
	case packet.ProtoICMPv6:
		if l.L4 == 0 || l.L4 >= len(b) {
			break
		}
		switch b[l.L4] {
		case packet.ICMPv6MLDQuery, packet.ICMPv6MLDReport, packet.ICMPv6MLDDone, packet.ICMPv6MLDv2Report:
			return ReasonGroupMLD
		case packet.ICMPv6RouterAdvert:
			return ReasonGroupRA
		case packet.ICMPv6RouterSolicit, packet.ICMPv6NeighSolicit, packet.ICMPv6NeighAdvert, packet.ICMPv6Redirect:
			return ReasonGroupND
		}
	case packet.ProtoUDP:
		switch udpDestination(b, l) {
		case dhcp6Server, dhcp6Client:
			return ReasonGroupDHCP
		case 5353:
			return ReasonGroupMDNS
		}
	}
	return ReasonGroupOther
}

// udpDestination returns the UDP destination port, or 0 if the frame has no UDP header.
func udpDestination(b []byte, l *packet.Layout) int {
	if l.L4 == 0 || l.L4+4 > len(b) {
		return 0
	}
	return int(b[l.L4+2])<<8 | int(b[l.L4+3])
}
