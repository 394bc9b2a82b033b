// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"encoding/binary"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/packet"
)

// PutFrame writes an Ethernet header and the pieces of an SRv6 packet into frame, as far as they fit. ecn is the
// ECN field of the IP header that carried the UDP datagram.
//
// The SRv6 header gets the ECN field of that IP header. When the worker removes the SRv6 header, it merges this
// field into the workload's packet (RFC 6040 section 4.2), so that congestion marks reach the workload.
func PutFrame(frame []byte, pieces [][]byte, ecn byte) {
	copy(frame, srv6.UDPMAC[:])
	copy(frame[6:], srv6.UDPMAC[:])
	binary.BigEndian.PutUint16(frame[12:], packet.EtherTypeIPv6)
	ip := frame[packet.EthernetLen:]
	packet.Gather(ip, pieces)
	if ecn != 0 {
		ip[1] = ip[1]&^0x30 | ecn<<4
	}
}

// ecnOf returns the ECN field of an IPv6 packet.
func ecnOf(ip []byte) byte { return ip[1] >> 4 & 3 }

// flowByte is the offset of the last byte of the flow label in an IPv6 header. The low bits of this byte
// choose the lane of a packet.
const flowByte = 3
