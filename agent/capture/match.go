// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// match reports whether a frame is from or to the filter's MAC and IP address. b holds the frame, which may
// be truncated. The target address of an ARP or Neighbor Discovery message counts as a destination.
func (a addresses) match(b []byte) bool {
	if a.mac == nil && a.ip == nil {
		return true
	}
	if len(b) < packet.EthernetLen {
		return false
	}
	if a.mac != nil && packet.MAC(b[0:6]) != *a.mac && packet.MAC(b[6:12]) != *a.mac {
		return false
	}
	return a.ip == nil || hasIP(b, *a.ip)
}

func hasIP(b []byte, want packet.IP) bool {
	kind := binary.BigEndian.Uint16(b[12:])
	b = b[packet.EthernetLen:]
	for range 2 {
		if (kind == 0x8100 || kind == 0x88a8) && len(b) >= 4 {
			kind, b = binary.BigEndian.Uint16(b[2:]), b[4:]
		}
	}
	switch {
	case kind == packet.EtherTypeIPv4 && len(b) >= 20:
		p := packet.IPv4(b)
		return p.Source() == want || p.Destination() == want
	case kind == packet.EtherTypeARP && len(b) >= 28:
		p := packet.ARP(b)
		return p.SenderIP() == want || p.TargetIP() == want
	case kind == packet.EtherTypeIPv6 && len(b) >= packet.IPv6Len:
		p := packet.IPv6(b)
		return p.Source() == want || p.Destination() == want || hasNDTarget(p, want)
	}
	return false
}

// hasNDTarget reports whether p is a Neighbor Solicitation or Advertisement with the target ip.
func hasNDTarget(p packet.IPv6, ip packet.IP) bool {
	const kind, target = packet.IPv6Len, packet.IPv6Len + 8
	if p.NextHeader() != packet.ProtoICMPv6 || len(p) < target+16 {
		return false
	}
	return (p[kind] == 135 || p[kind] == 136) && packet.IPFrom16((*[16]byte)(p[target:])) == ip
}
