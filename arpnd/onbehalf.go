// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// A guest's bridge may return a request that picot has sent on behalf of a host. That frame must not look as if the
// host had moved behind the bridge. So it carries a mark in a field that hosts ignore: the target hardware address
// of ARP (RFC 5227 section 1.1), or a Nonce option (RFC 4861 section 4.6, RFC 3971 section 5.3.2).
//
// The request has the host's MAC as its Ethernet source too, because some hosts drop a request whose two source MACs
// differ. A mark needs no state, and works on every node. Test: TestReturnedSearchStartsNoSearchAndMovesNoBinding.

const (
	// OnBehalfLen is the buffer size that [BuildOnBehalf] needs, without VLAN tags.
	OnBehalfLen = ProbeLen + len(markOption)

	mark       = "\x06picot"
	markOption = "\x0e\x01" + mark
	// arpTargetMAC is the offset of the target hardware address in an ARP packet.
	arpTargetMAC = 18
)

// BuildOnBehalf is like [BuildSearch], for a request from the host "from", which also gets the answer. It returns 0
// if dst is shorter than OnBehalfLen plus the tags.
func BuildOnBehalf(dst []byte, from packet.Host, tags packet.Tags, ip packet.IP, to packet.MAC) int {
	if len(dst) < OnBehalfLen+tags.Len() {
		return 0
	}
	frame := dst[tags.Len():]
	n := BuildSearch(frame, Prober{MAC: from.MAC, IP: from.IP}, ip, to)
	if n == 0 {
		return 0
	}
	if ip.Is4() {
		copy(frame[packet.EthernetLen+arpTargetMAC:], mark)
		return insertTags(dst, tags, n)
	}
	header := frame[packet.EthernetLen:]
	message := header[packet.IPv6Len:][:naLen+len(markOption)]
	copy(message[naLen:], markOption)
	binary.BigEndian.PutUint16(header[4:], uint16(len(message)))
	// The checksum also covers the new option, and the length in the pseudo-header.
	sum := packet.Sum(message[naLen:]) + uint64(len(markOption)) + uint64(^binary.BigEndian.Uint16(message[2:]))
	binary.BigEndian.PutUint16(message[2:], ^packet.Fold(sum))
	return insertTags(dst, tags, OnBehalfLen)
}

// IsOnBehalf reports whether [BuildOnBehalf] has written the frame, which [Parse] has accepted as m.
func IsOnBehalf(frame []byte, l *packet.Layout, m *Message) bool {
	if m.Op == ARPRequest {
		return string(frame[l.L3+arpTargetMAC:][:len(mark)]) == mark
	}
	option := l.L4 + naLen
	return m.Op == NS && len(frame) >= option+len(markOption) && string(frame[option:][:len(markOption)]) == markOption
}
