// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"
	"math/bits"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// KubeVirt connects a guest to its pod's interface by a bridge, which silently drops frames above that interface's
// MTU (br_dev_queue_push_xmit in net/bridge/br_forward.c). picot never sees them, so a guest that keeps a higher MTU
// gets no ICMP error. To keep TCP working, the walk lowers the segment size that other hosts offer to such a guest.
//
// It does the same for a workload whose MTU exceeds the path to the other host's node, because that workload may
// ignore ICMP errors.

// These constants describe the TCP header and its options (RFC 9293 sections 3.1 and 3.2).
const (
	tcpLen, tcpFlags, tcpSYN        = 20, 13, 0x02
	optionEnd, optionNop, optionMSS = 0, 1, 2
	optionMSSLen                    = 4
)

// synOf returns the TCP header of a SYN or SYN-ACK, or nil for any other frame. It stores the frame's layout in l.
func synOf(b []byte, l *packet.Layout) packet.TCP {
	if !packet.Parse(b, l) || l.Proto != packet.ProtoTCP || l.L4 == 0 {
		return nil
	}
	if t := packet.TCP(b[l.L4:l.End()]); t.Valid() && t[tcpFlags]&tcpSYN != 0 {
		return t
	}
	return nil
}

// clampToPath is clampMSS for a frame from the node whose locator has the address "source". The limit is the path
// back to that node.
func clampToPath(s *table.Snapshot, b []byte, source uint64) {
	var l packet.Layout
	if t := synOf(b, &l); t != nil {
		i, _ := s.NodeBySource(source)
		node := &s.Nodes[i]
		for i := range node.NextHops {
			lowerMSS(t, &l, pathLimit(node, &node.NextHops[i], &l))
		}
	}
}

// clampMSS lowers the maximum segment size in a TCP SYN or SYN-ACK, so that its receiver sends no IP packet above
// mtu. It changes no other frame. The frame's checksum must be complete.
func clampMSS(b []byte, mtu int) {
	var l packet.Layout
	if t := synOf(b, &l); t != nil {
		lowerMSS(t, &l, mtu)
	}
}

func lowerMSS(t packet.TCP, l *packet.Layout, mtu int) {
	limit := mtu - tcpLen - packet.IPv6Len
	if l.IsIPv4() {
		limit = mtu - tcpLen - packet.IPv4MinLen
	}
	at := findMSS(t[:t.HeaderLen()])
	if at == 0 || limit <= 0 || int(binary.BigEndian.Uint16(t[at:])) <= limit {
		return
	}
	before, after := binary.BigEndian.Uint16(t[at:]), uint16(limit)
	binary.BigEndian.PutUint16(t[at:], after)
	if at%2 == 1 { // a value at an odd offset enters the checksum with its bytes swapped (RFC 1071 section 2)
		before, after = bits.ReverseBytes16(before), bits.ReverseBytes16(after)
	}
	t.SetChecksum(packet.Update(t.Checksum(), before, after))
}

// findMSS returns the offset of the maximum segment size in a TCP header, or 0 if the header has none.
func findMSS(header []byte) int {
	for at := tcpLen; at+optionMSSLen <= len(header); {
		switch kind, length := header[at], int(header[at+1]); {
		case kind == optionNop:
			at++
		case kind == optionEnd || length < 2:
			return 0
		case kind == optionMSS && length == optionMSSLen:
			return at + 2
		default:
			at += length
		}
	}
	return 0
}
