// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file decides the frames that an external port receives from its physical link, the "outside".
//
//	external port ─┬─ claims a member's MAC or address ────── lanclaims.go
//	               ├─ ARP or ND request ───────────────────── lanrequests.go
//	               ├─ unicast to a local member ───────────── admit.go
//	               ├─ DHCP, router discovery ──────────────── relay.go, if the Network allows it
//	               ├─ announcement ────────────────────────── announce.go
//	               ├─ multicast, broadcast, query ─────────── group.go, if the Network carries it
//	               └─ all other frames ────────────────────── Consumed
//
// Each node has its own port on the link, so no frame from outside goes to another node. picot learns nothing here.
//
// These rules hold for every external port:
//
//   - A frame from outside never goes to another node, and a frame from another node never goes outside. That prevents
//     duplicates and loops.
//   - A member's own broadcast is not delivered when the switch returns it, except a request that takes no other way.
//     That prevents duplicates.
//   - Only static bindings are defended for members that may use any address. Otherwise an old table could hide a host.
//   - A member answers the LAN's ARP and ND itself, and only its own node speaks for it. Otherwise it would keep an
//     asker's old MAC, and a MAC would move between the ports of the switch.
//   - A packet from outside never has a member's labels, and the isolation rules also apply to the members that its
//     addresses name. So an outside host cannot pose as a member, and a router cannot join two separated members.
//
// For groups, DHCP and router discovery, the LAN counts as one more local member.

// fromOutside is like fromPort, for a frame that the external port p received.
func (w *Walk) fromOutside(s *table.Snapshot, p *table.Port, f *Frame, in *ingress, target table.Target, owner table.Neighbor) {
	b, l := f.Bytes(), &in.layout
	r := checkOutside(p, b, in, target)
	if r == ReasonNone {
		r = w.checkOutsideSource(s, p, b)
	}
	switch {
	case r == ReasonExternalGroup && s.FDB(p.Net, mac48(b[6:])).Kind() == table.KindRemote && isMembersRequest(s, p, b, in):
		w.copyFromOutside(s, p, f, group.Request)
	case r != ReasonNone:
		f.Drop(r)
	case !l.Plain && isARPOrND(b, l):
		w.resolveOutside(s, p, f, in, target, owner)
	case b[0]&1 != 0:
		w.groupFromOutside(s, p, f, in)
	case !in.network.DHCP.ServerInNetwork && toDHCPClient(b, l):
		f.Drop(ReasonRogueDHCP)
	default:
		w.deliverFromOutside(s, p, f, in, target)
	}
}

// deliverFromOutside directs a unicast frame to a local member. A router outside may forward between two members, so
// the source address may be a member's. The isolation rules must then also allow the direct path.
func (w *Walk) deliverFromOutside(s *table.Snapshot, p *table.Port, f *Frame, in *ingress, target table.Target) {
	b, l := f.Bytes(), &in.layout
	if w.posesAsMember(s, receiver(s, p, b, target), b) {
		f.Drop(ReasonExternalSource)
		return
	}
	if sender := hostWith(s, p, l.Source); sender != 0 && !s.Allows(in.network, sender, target) {
		f.Drop(ReasonSegment)
		return
	}
	if isSYN(b, l) {
		lowerMSS(b, l, in.network.MTU)
	}
	w.admit(s, p, f, b, target)
}

// receiver returns the port for which the external port p has received the unicast frame b, or else p.
func receiver(s *table.Snapshot, p *table.Port, b []byte, target table.Target) *table.Port {
	if to := s.Port(target); b[0]&1 == 0 && to != nil {
		return to
	}
	return p
}

// checkOutside parses a frame from the external port p, and checks its Ethernet header.
func checkOutside(p *table.Port, b []byte, in *ingress, target table.Target) DropReason {
	const vlanID = 0xfff
	l := &in.layout
	switch {
	case len(b) < packet.EthernetLen:
		return ReasonRunt
	case b[0]&1 == 0 && target.Kind() != table.KindLocal:
		return ReasonExternalForeign
	case !packet.Parse(b, l) || l.ChainBroken:
		return ReasonMalformed
	case l.Tags > 1 || (l.Tags == 1 && binary.BigEndian.Uint16(b[packet.EthernetLen:])&vlanID != 0):
		return ReasonExternalForeign // the frame belongs to another VLAN of the link
	case unsupportedEncap(p, b, l):
		return ReasonExternalForeign // a SNAP header would hide the frame's addresses from the checks
	case b[6]&1 != 0 || mac48(b[6:]) == 0:
		return ReasonSourceMAC
	case in.network == nil:
		return ReasonNetwork
	case !in.network.Outside.IsHost(in.sender):
		return ReasonExternalForeign // the port is about to close
	}
	return ReasonNone
}

// checkOutsideSource refuses a frame from the external port p that is a member's own, or has a defended source MAC.
func (w *Walk) checkOutsideSource(s *table.Snapshot, p *table.Port, b []byte) DropReason {
	mac := packet.MAC(b[6:])
	at := s.FDB(p.Net, mac.Uint64())
	if at != 0 && !at.Static() && (at.Kind() == table.KindLocal || b[0]&1 == 0) {
		w.signalOnce(s, p, b, snoop.Signal{Kind: snoop.Request, MAC: mac}) // the host may have moved to the outside
	}
	switch {
	case at == 0 && mac != model.ReservedMAC():
		w.endClaim(s, table.FDBKey(p.Net, mac.Uint64())) // it must not apply to a later binding
		return ReasonNone
	case at != 0 && !defendsMAC(s, p, at) && w.claimsMAC(s, p, b, at):
		return ReasonNone
	case b[0]&1 != 0 && (at.Kind() == table.KindRemote || mayHaveLeft(s, at)):
		return ReasonExternalGroup // the member's own node has sent it to the link
	}
	return ReasonExternalSource
}

// hostWith returns the member that has the address ip in the network of port p, or 0.
func hostWith(s *table.Snapshot, p *table.Port, ip packet.IP) table.Target {
	n, known := s.Neighbor(p.Net, ip)
	if !known {
		return 0
	}
	return s.FDB(p.Net, n.MAC48())
}

func isInsideMAC(s *table.Snapshot, p *table.Port, mac packet.MAC) bool {
	return mac == model.ReservedMAC() || s.FDB(p.Net, mac.Uint64()) != 0
}

func toDHCPClient(b []byte, l *packet.Layout) bool {
	if l.Proto != packet.ProtoUDP {
		return false
	}
	port := udpDestination(b, l)
	return (l.IsIPv4() && port == dhcpClient) || (l.IsIPv6() && port == dhcp6Client)
}

// groupFromOutside is like group, for a frame from outside that is neither ARP nor ND.
func (w *Walk) groupFromOutside(s *table.Snapshot, p *table.Port, f *Frame, in *ingress) {
	b, l := f.Bytes(), &in.layout
	n := in.network
	lease := bootpTo(b, l, dhcpClient, bootReply)
	switch {
	case f.More != 0:
		f.Drop(ReasonExternalGroup)
	case relaysRequest(n, b, l):
		w.relayToEach(s, p, f, n.Recipients.DHCPServers, ReasonExternalGroup)
	case lease != nil && n.DHCP.ServerInNetwork:
		w.relayLease(s, p, f, lease)
	case w.posesAsMember(s, p, b):
		f.Drop(overheard(b, l))
	case isMembership(n, b, l) && group.IsQuery(b, l) && isToGroup(b, l) && w.takeEveryone(p, b, true):
		f.toMembers(group.OutsideQuery)
	case !w.toGroup(s, p, f, in):
		f.Drop(overheard(b, l))
	}
}

// relayLease relays a broadcast DHCP answer m from outside to its client, if that is on this node.
func (w *Walk) relayLease(s *table.Snapshot, p *table.Port, f *Frame, m bootp) {
	var room [maxProxied]packet.MAC
	switch proxies := w.proxiesFor(s, p, m, room[:0]); {
	case len(proxies) == 0 && s.FDB(p.Net, m.client().Uint64()).Kind() != table.KindLocal:
		f.Drop(ReasonExternalGroup)
	case !w.take(p, limitLeases):
		f.Drop(ReasonExternalRate)
	case len(proxies) > 0:
		w.relayToProxies(s, p, f, proxies)
	default:
		w.relayTo(s, p, f, m.client())
	}
}

// overheard returns the reason for a broadcast or multicast frame from outside. Every physical link has such
// frames among its own hosts, so none of them counts as a loss.
func overheard(b []byte, l *packet.Layout) DropReason {
	if r := groupKind(b, l); r.Verdict() == Consumed {
		return r
	}
	return ReasonExternalGroup
}

// resolveOutside is like resolve, for an ARP, RARP or ND frame from outside.
func (w *Walk) resolveOutside(s *table.Snapshot, p *table.Port, f *Frame, in *ingress, target table.Target, owner table.Neighbor) {
	b := f.Bytes()
	l := &in.layout
	m := &in.message
	if bad := arpnd.Parse(b, l, m); bad != arpnd.OK {
		f.Drop(MalformedReason(bad))
		if !m.Unicast {
			f.Drop(ReasonExternalGroup) // for example, some devices use ARP with the hardware type of IEEE 802
		}
		return
	}
	w.shared.noteDefence(p.Net, claimed(m))
	w.signalOwner(s, p, b, claimed(m))
	w.noteOutsideAddress(p, claimed(m))
	switch to := receiver(s, p, b, target); {
	case target.Kind() != table.KindLocal && isAbsentMember(s, p, claimed(m)):
		f.Drop(ReasonExternalGroup) // a new member's broadcast can arrive before its bindings
	case m.Op == arpnd.Redirect && s.HidesOutside(to, m.Target):
		f.Drop(ReasonGroupND) // it could name any MAC for that member
	case w.posesAsMember(s, to, b):
		w.refuseClaim(s, to, f)
	case m.Op == arpnd.RARP:
		f.Drop(ReasonRARP)
	case m.Unicast && m.Op == arpnd.RA && !in.network.DHCP.RouterInNetwork:
		f.Drop(ReasonRogueRouter)
	case m.Unicast && (!m.Probe || m.Op == arpnd.RS):
		w.admit(s, p, f, b, target)
	case arpnd.NeedsView(m):
		w.answerOutside(s, p, f, in, target, owner)
	case m.Announcement || isReply(m): // a host may defend its address by a broadcast reply (RFC 5227 section 2.6)
		w.copyFromOutside(s, p, f, group.Announcement)
	default:
		w.relayRouterDiscovery(s, p, f, in)
	}
}

// claimed returns the address that the message m binds to its SenderMAC.
func claimed(m *arpnd.Message) packet.IP {
	if m.Op == arpnd.NA {
		return m.Target
	}
	return m.Sender
}

func isReply(m *arpnd.Message) bool { return m.Op == arpnd.ARPReply || m.Op == arpnd.NA }

// relayRouterDiscovery relays a multicast Router Solicitation or Advertisement from outside to the local members that
// want it. It consumes any other message.
func (w *Walk) relayRouterDiscovery(s *table.Snapshot, p *table.Port, f *Frame, in *ingress) {
	n, op := in.network, in.message.Op
	switch {
	case !n.DHCP.RouterInNetwork || f.Len > MaxPuntLen || (op != arpnd.RS && op != arpnd.RA):
		f.Drop(overheard(f.Bytes(), &in.layout))
	case op == arpnd.RS:
		w.relayToEach(s, p, f, n.Recipients.Routers, ReasonGroupND)
	case !w.take(p, limitAdvertisements):
		f.Drop(ReasonExternalRate)
	default:
		w.relayToEach(s, p, f, n.Recipients.Listeners, ReasonGroupND)
	}
}
