// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// Unicast to an unknown MAC leaves through the external port, unencrypted. But that MAC could be a member's whose
// FDBEntry has not arrived, or is gone. Two rules keep such frames off the link, and need no state:
//
//   - No request or packet of a strict member leaves for an address of the ranges whose host is unknown.
//   - No member gets a unicast ARP or ND message from a member whose MAC is unknown, so it does not begin to send there.

// isAbsentMember reports whether port p may reach only a member at ip, although this node knows no host that has it.
func isAbsentMember(s *table.Snapshot, p *table.Port, ip packet.IP) bool {
	return s.HidesOutside(p, ip) && hostWith(s, p, ip) == 0
}

// isForAbsentMember is isAbsentMember for the destination of the current frame b. If so, it starts a search.
func (w *Walk) isForAbsentMember(s *table.Snapshot, p *table.Port, b []byte) bool {
	in := &w.ingress
	ip, ok := destination(b, &in.layout)
	if in.layout.EtherType == packet.EtherTypeARP {
		ip, ok = in.message.Target, true
	}
	if !ok || !isAbsentMember(s, p, ip) {
		return false
	}
	w.signalUnknown(s, p, b, ip)
	return true
}

// teachesUnknownMAC reports whether b is a unicast ARP or ND message between members whose source has no FDB entry.
func (w *Walk) teachesUnknownMAC(s *table.Snapshot, to *table.Port, b []byte) bool {
	if to.External || w.ingress.sender.External() {
		return false
	}
	if b[0]&1 != 0 || binary.BigEndian.Uint16(b[12:]) == packet.EtherTypeIPv4 {
		return false
	}
	var l packet.Layout
	return s.FDB(to.Net, mac48(b[6:])) == 0 && packet.Parse(b, &l) && isARPOrND(b, &l)
}
