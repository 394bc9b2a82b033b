// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// A guest's bridge may return a request that picot has sent. That frame must start no search, and must not look as if
// its sender had moved behind the bridge. So it carries a mark in a field that hosts ignore: the target hardware address
// of ARP (RFC 5227 section 1.1), or a Nonce option (RFC 4861 section 4.6, RFC 3971 section 5.3.2).
//
// The bridge may also lead to another network, where the request must count like any other. So the mark is followed by
// the networks that the request has passed, in the padding of ARP or in a further option. Only the whole list stops every
// loop, as an AS path does in BGP: with two bridges, a request returns to a network from another one.
//
// A request on behalf of a host has that host's MAC as its Ethernet source too, because some hosts drop a request whose
// two source MACs differ. A mark needs no state, and works on every node.
//
// Tests: TestReturnedSearchStartsNoSearchAndMovesNoBinding, TestGuestsBridgeNetworks.

const (
	// MarkedLen is the buffer size that [Mark] needs, without VLAN tags.
	MarkedLen = ProbeLen + markOptionsLen

	mark = "\x06picot"
	// markOptions is the Nonce option with the mark, and the start of the option with the trail. That has 24 bytes, and
	// a type for experiments (RFC 4727 section 5.1.3).
	markOptions    = nonceOption + "\xfd\x03"
	nonceOption    = "\x0e\x01" + mark
	markOptionsLen = len(nonceOption) + 24
	// arpTargetMAC is the offset of the target hardware address in an ARP packet.
	arpTargetMAC = 18

	networkIDLen = 3
	// TrailLen is the length of a Trail. It fills an ARP request up to the minimum length of an Ethernet frame.
	TrailLen = 6 * networkIDLen
)

// Trail lists the IDs of the networks in which picot has sent a request, in network byte order. Unused places are 0.
type Trail [TrailLen]byte

// With returns t with one more network. A full trail stays unchanged.
func (t Trail) With(network uint32) Trail {
	if at := t.find(0); at >= 0 {
		t[at] = byte(network >> 16)
		binary.BigEndian.PutUint16(t[at+1:], uint16(network))
	}
	return t
}

// MayEnter reports whether a marked request with this trail is new to the network, and has room to record it. An empty
// trail proves nothing.
func (t Trail) MayEnter(network uint32) bool { return t.find(0) > 0 && t.find(network) < 0 }

// find returns the offset of the first place that holds this ID, or -1.
func (t Trail) find(network uint32) int {
	for at := 0; at < len(t); at += networkIDLen {
		if uint32(t[at])<<16|uint32(binary.BigEndian.Uint16(t[at+1:])) == network {
			return at
		}
	}
	return -1
}

// Mark adds the mark and the trail to the request in dst[:n], which [BuildProbe] or [BuildSearch] has written with these
// tags. It returns the new length, or 0 if n is 0 or dst is shorter than MarkedLen plus the tags.
func Mark(dst []byte, n int, tags packet.Tags, trail Trail) int {
	if n == 0 || len(dst) < MarkedLen+tags.Len() {
		return 0
	}
	l3 := packet.EthernetLen + tags.Len()
	if binary.BigEndian.Uint16(dst[l3-2:]) == packet.EtherTypeARP {
		copy(dst[l3+arpTargetMAC:], mark)
		return n + copy(dst[n:], trail[:])
	}
	options := dst[n:][:markOptionsLen]
	clear(options)
	copy(options, markOptions)
	copy(options[len(markOptions):], trail[:])
	binary.BigEndian.PutUint16(dst[l3+4:], uint16(naLen+len(options)))
	// The checksum also covers the new options, and the length in the pseudo-header.
	check := dst[l3+packet.IPv6Len+2:]
	sum := packet.Add(packet.Sum(options), uint64(len(options))+uint64(^binary.BigEndian.Uint16(check)))
	binary.BigEndian.PutUint16(check, ^packet.Fold(sum))
	return n + len(options)
}

// TrailOf reports whether the frame, which [Parse] has accepted as m, is a request with picot's mark. It also returns
// that request's trail, which is empty if the frame has none.
func TrailOf(frame []byte, l *packet.Layout, m *Message) (trail Trail, marked bool) {
	var rest []byte
	switch m.Op {
	case ARPRequest:
		marked = hasPrefix(frame[l.L3+arpTargetMAC:], mark)
		rest = frame[l.L3+arpLen:]
	case NS:
		options := frame[min(l.L4+naLen, l.End()):l.End()]
		marked = hasPrefix(options, nonceOption)
		if hasPrefix(options, markOptions) {
			rest = options[len(markOptions):]
		}
	}
	if marked && len(rest) >= TrailLen {
		trail = Trail(rest)
	}
	return trail, marked
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}
