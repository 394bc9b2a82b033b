// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file decides which frames of this node's members leave through its external port:
//
//   - unicast to a MAC that is no member's
//   - an ARP or ND request for an address that is not static (lanrequests.go), and the member's own announcements
//   - DHCP and router discovery, if the Network leaves these to its hosts (relay.go)
//   - frames for groups (group.go), and IGMP and MLD reports (groupreports.go)
//
// They keep their MACs. No frame from another node leaves there.

// Each port may send askRate requests and announcements per second to the outside. The burst is enough to scan a /22.
const askRate, askBurst = 100, 1024

// mayBroadcastOutside reports whether port p has an external port to which it may send the current frame.
func mayBroadcastOutside(s *table.Snapshot, p *table.Port, in *ingress) bool {
	n := in.network
	return n.Outside != 0 && !p.External && in.layout.Tags == 0 && s.Allows(n, p.Target(), n.Outside)
}

// isFromBoundMAC reports whether the FDB has the source of frame b at port p. Only then can the other nodes tell a copy
// on the link from the frame of an outside host.
func isFromBoundMAC(s *table.Snapshot, p *table.Port, b []byte) bool {
	return boundToPort(s, p, mac48(b[6:]), packet.IP{})
}

// broadcastOutside sends the current ARP, RARP or ND message to all hosts behind the external port. It returns false
// and sets no verdict if the message cannot go there.
func (w *Walk) broadcastOutside(s *table.Snapshot, p *table.Port, f *Frame, in *ingress) bool {
	m := &in.message
	switch {
	case !mayBroadcastOutside(s, p, in) || m.Unicast || w.retrying:
		return false
	case m.EtherSrc == model.ReservedMAC(): // a guest's bridge has returned picot's own probe
		return false
	case claimsStatic(s, p, m):
		f.Drop(ReasonSpoofedIP)
	case !w.take(p, limitAsks):
		f.Drop(ReasonExternalRate)
	default:
		w.sendOutside(s, p, f, in)
	}
	return true
}

// sendOutside directs the frame f to the external port of its network. It ignores the destination MAC.
func (w *Walk) sendOutside(s *table.Snapshot, p *table.Port, f *Frame, in *ingress) {
	w.outside = true
	w.admit(s, p, f, f.Bytes(), in.network.Outside)
}

// checkLeaving returns the reason why the frame b must not leave through the external port "to", or ReasonNone.
func (w *Walk) checkLeaving(s *table.Snapshot, n *table.NetworkView, to *table.Port, b []byte) DropReason {
	const (
		etherTypeOldQinQ = 0x9100 // some switches still accept this tag
		etherTypePause   = 0x8808
		etherTypeLACP    = 0x8809
	)
	if isSwitchGroup(mac48(b)) {
		return ReasonGroupSTP
	}
	switch binary.BigEndian.Uint16(b[12:]) {
	case etherTypePause, etherTypeLACP:
		return ReasonUnsupportedEncap // they control the node's link, and a switch may accept them as unicast
	case packet.EtherTypeVLAN, packet.EtherTypeQinQ, etherTypeOldQinQ:
		return ReasonExternalTagged // the tag would let a workload choose any VLAN of the link
	case packet.EtherTypeIPv6:
		// The link may be the nodes' own, or lead to it. A router there could also change the destination.
		if ip := packet.IPv6(b[packet.EthernetLen:]); len(ip) >= packet.IPv6Len && (inLocator(s, ip.Source()) || inLocator(s, ip.Destination())) {
			return ReasonExternalLocator
		}
	}
	// A router outside must not join two members that the isolation rules separate.
	if l := &w.ingress.layout; n.Isolated() && l.L3Len != 0 {
		member := hostWith(s, to, packet.Destination(b, l))
		if member != 0 && !s.Allows(n, w.ingress.sender, member) {
			w.beyond = member
			return ReasonSegment
		}
	}
	return ReasonNone
}

// isSwitchGroup reports whether frames to mac are for the switch itself. After one such frame, a switch with BPDU guard
// may shut the node's link down.
func isSwitchGroup(mac uint64) bool {
	const ciscoGroup = 0x01000ccccccc // for DTP and UDLD; the next MAC is for PVST+
	return mac&^0xf == stpGroup || mac&^1 == ciscoGroup
}

// concernsOutside reports whether the request m for an unknown address may go outside. With MACAndIP, a probe for another
// host's address does not: a host that is just starting would give that address up (RFC 4862 section 5.4.3).
func (w *Walk) concernsOutside(s *table.Snapshot, p *table.Port, m *arpnd.Message) bool {
	if w.ingress.network.Outside == 0 || s.HidesOutside(p, m.Target) {
		return false
	}
	return !m.Probe || p.Security != model.SecurityMACAndIP || w.mayClaim(s, p, m.Target)
}

// inLocator reports whether an address is in the locator of any node, including this one.
func inLocator(s *table.Snapshot, a packet.IP) bool {
	_, other := s.NodeBySource(a.Hi)
	return other || (s.Self.Bits != 0 && s.Self.Contains(a.Hi))
}
