// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// minTunnelledIP is the length of the shortest UDP datagram of a tunnel that carries an Ethernet frame with IP.
const minTunnelledIP = udpLen + tunnelLen + EthernetLen + IPv4MinLen

// IsTCP reports whether a frame carries TCP or a fragment of it, with at most one VLAN tag, which must be of IEEE
// 802.1Q. Such a frame may also be inside one VXLAN or Geneve datagram that is no fragment. IsTCP needs only the
// beginning of the frame, up to the end of the innermost IP headers.
func IsTCP(head []byte) bool { return isTCP(head, nil) }

// TCPMatcher is like [IsTCP], but also recognizes the fragments of a tunnel's datagram. Only the first fragment has the
// tunnel's header, so the matcher remembers it for the others, which normally follow at once. The zero value is ready
// for use, by one goroutine.
type TCPMatcher struct {
	datagrams [64]uint64 // the values of FragmentKey for recent datagrams with TCP
}

// Matches reports whether a frame carries TCP. A later fragment of a tunnel's datagram matches only after the first.
func (m *TCPMatcher) Matches(head []byte) bool { return isTCP(head, m) }

// isTCP implements IsTCP if m is nil, and otherwise m.Matches.
func isTCP(head []byte, m *TCPMatcher) bool {
	if len(head) < EthernetLen+IPv4MinLen {
		return false
	}
	// Most floods of small frames are UDP, and need no parser.
	const fragmentBits = 0x3fff
	ip := head[EthernetLen:]
	isUDP4 := binary.BigEndian.Uint16(head[12:]) == EtherTypeIPv4 && ip[0] == 0x45 && ip[9] == ProtoUDP
	if isUDP4 && binary.BigEndian.Uint16(ip[6:])&fragmentBits == 0 {
		return len(head) >= plain4+minTunnelledIP && tunnelsTCP(head[plain4:])
	}
	var l Layout
	ip = parseHead(head, &l)
	if l.Proto != ProtoUDP {
		return l.Proto == ProtoTCP
	}
	tcp := l.L4 != 0 && l.L4 < len(ip) && tunnelsTCP(ip[l.L4:])
	if !l.Fragment {
		return tcp
	}
	return m != nil && m.follow(FragmentKey(ip, &l), l.FirstFragment, tcp)
}

// follow returns tcp for the first fragment of the datagram with this key, and the same for its other fragments.
func (m *TCPMatcher) follow(key uint64, first, tcp bool) bool {
	slot := &m.datagrams[Scramble(key)%uint64(len(m.datagrams))]
	switch {
	case !first:
		return *slot == key
	case tcp:
		*slot = key
	case *slot == key:
		*slot = 0 // the sender has reused the identification
	}
	return tcp
}

// parseHead parses the IP headers at the beginning of a frame with at most one tag of IEEE 802.1Q. It returns the bytes
// from which the offsets in l count.
func parseHead(head []byte, l *Layout) []byte {
	l3 := EthernetLen
	if len(head) < l3+IPv4MinLen {
		return nil
	}
	if binary.BigEndian.Uint16(head[l3-2:]) == EtherTypeVLAN {
		l3 += VLANLen
	}
	l.EtherType = binary.BigEndian.Uint16(head[l3-2:])
	switch l.EtherType {
	case EtherTypeIPv4:
		parseIPv4(head[l3:], l, true)
	case EtherTypeIPv6:
		parseIPv6(head[l3:], l, true)
	}
	return head[l3:]
}

// tunnelsTCP reports whether t is the beginning of a VXLAN or Geneve datagram that carries an Ethernet frame with TCP.
func tunnelsTCP(t []byte) bool {
	if len(t) < minTunnelledIP {
		return false
	}
	at := udpLen + tunnelLen
	switch h := binary.BigEndian.Uint64(t[udpLen:]); {
	case isVXLAN(h) && vxlanEtherType(h) == etherTypeTEB:
	case isGeneve(h) && uint16(h>>32) == etherTypeTEB:
		at += int(h>>56&0x3f) * 4
	default:
		return false
	}
	var l Layout
	parseHead(t[min(at, len(t)):], &l)
	return l.Proto == ProtoTCP
}
