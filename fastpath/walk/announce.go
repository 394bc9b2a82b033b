// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// A gratuitous ARP or an unsolicited Neighbor Advertisement reaches all hosts if its Network has spec.multicast or an
// external port. On a LAN only the host itself can tell that it has taken an address over, because picot does not know
// the outside hosts.

// announce sets the verdict of a member's announcement.
func (w *Walk) announce(s *table.Snapshot, p *table.Port, f *Frame, in *ingress) {
	b, m := f.Bytes(), &in.message
	own := (isFromBoundMAC(s, p, b) || isNewOnLAN(s, p, in)) && !claimsStatic(s, p, m)
	switch {
	case own && carriesAnnouncement(in.network, b, in) && w.take(p, limitEveryone):
		f.toMembers(group.Announcement)
	case !w.broadcastOutside(s, p, f, in):
		f.Drop(groupKind(b, &in.layout))
	}
}

// isNewOnLAN reports whether picot knows neither the MAC nor the address of the current message's sender. The message
// then claims no more than any outside host could.
func isNewOnLAN(s *table.Snapshot, p *table.Port, in *ingress) bool {
	m := &in.message
	return mayBroadcastOutside(s, p, in) && !isInsideMAC(s, p, m.EtherSrc) && !s.IsInside(p.Net, claimed(m))
}

// carriesAnnouncement reports whether the message in frame b is an announcement that network n gives to all members.
func carriesAnnouncement(n *table.NetworkView, b []byte, in *ingress) bool {
	m := &in.message
	if !m.Announcement || (!n.Multicast.Enabled && !n.External.Enabled()) {
		return false
	}
	if m.Op != arpnd.NA {
		return m.EtherDst == packet.Broadcast
	}
	// Members must keep the gateway's MAC for the link-local address of a route.
	to := packet.Destination(b, &in.layout)
	return to.IsLinkControl() && m.EtherDst == group.MAC(to) && !n.RoutesLinkLocal6(m.Target)
}
