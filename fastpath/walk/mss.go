// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"
	"math/bits"

	"picot.dev/picot/internal/packet"
)

// The walk lowers the maximum segment size (MSS) in a TCP handshake where long segments would be lost, because their
// sender may get no ICMP error, or ignore it:
//
//   - from and to an external port, to the Network's MTU
//   - from a workload of such a Network, to the MTU of its port, because a guest may have a higher one
//   - from and to a guest behind a bridge, to the MTU of its port. KubeVirt's bridge silently drops longer frames
//     before picot sees them (br_dev_queue_push_xmit in net/bridge/br_forward.c).
//
// A guest or a LAN can have a higher MTU than its Network, above all with the native transport. Its long packets must
// not depend on ICMP errors, because firewalls drop those. For the same reason picot fragments IPv4 without DF.

// These constants describe the TCP header and its options (RFC 9293 sections 3.1 and 3.2).
const (
	tcpLen               = 20
	tcpFlags             = 13
	tcpSYN               = 0x02
	optionEnd            = 0
	optionNop            = 1
	optionMSS            = 2
	optionMSSLen         = 4
	optionAuthentication = 29 // RFC 5925
)

// isSYN reports whether the frame b is a TCP SYN or SYN-ACK.
func isSYN(b []byte, l *packet.Layout) bool {
	return l.Proto == packet.ProtoTCP && l.L4 != 0 && l.L4+tcpFlags < len(b) && b[l.L4+tcpFlags]&tcpSYN != 0
}

// clampMSS lowers the maximum segment size in a TCP SYN or SYN-ACK, so that its receiver sends no IP packet above
// mtu. It changes no other frame, and none if mtu is 0.
func clampMSS(b []byte, mtu int) {
	var l packet.Layout
	if packet.Parse(b, &l) && isSYN(b, &l) {
		lowerMSS(b, &l, mtu)
	}
}

// lowerMSS is clampMSS for a frame that isSYN has accepted.
func lowerMSS(b []byte, l *packet.Layout, mtu int) {
	t := packet.TCP(b[l.L4:l.End()])
	if !t.Valid() || (l.IsIPv6() && packet.IPv6(b[l.L3:]).NextHeader() == packet.ProtoAH) {
		return
	}
	limit := mtu - tcpLen - packet.IPv6Len
	if l.IsIPv4() {
		limit = mtu - tcpLen - packet.IPv4MinLen
	}
	at := findMSS(t[:t.HeaderLen()])
	if at == 0 || limit <= 0 || int(binary.BigEndian.Uint16(t[at:])) <= limit {
		return
	}
	packet.CompleteChecksum(b, l)
	before, after := binary.BigEndian.Uint16(t[at:]), uint16(limit)
	binary.BigEndian.PutUint16(t[at:], after)
	if at%2 == 1 { // a value at an odd offset enters the checksum with its bytes swapped (RFC 1071 section 2)
		before = bits.ReverseBytes16(before)
		after = bits.ReverseBytes16(after)
	}
	t.SetChecksum(packet.Update(t.Checksum(), before, after))
}

// findMSS returns the offset of the maximum segment size in a TCP header. It returns 0 if the header has none, or
// if its options are signed, so that the receiver would refuse a change.
func findMSS(header []byte) (found int) {
	for at := tcpLen; at+optionMSSLen <= len(header); {
		switch kind, length := header[at], int(header[at+1]); {
		case kind == optionNop:
			at++
		case kind == optionEnd || length < 2:
			return found
		case kind == optionAuthentication:
			return 0
		case kind == optionMSS && length == optionMSSLen:
			found, at = at+2, at+length
		default:
			at += length
		}
	}
	return found
}
