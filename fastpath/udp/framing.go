// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"encoding/binary"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/packet"
)

const (
	// HeaderLen is the length in bytes of the GRE header before the SRv6 packet.
	HeaderLen = 12
	// GREStart is the first four bytes of that header. They announce a key, a sequence number, no checksum,
	// and IPv6 as the payload (RFC 2890 section 2).
	GREStart = 0x3000<<16 | packet.EtherTypeIPv6
)

// Header returns the GRE header that carries a secret.
func Header(secret uint64) (h [HeaderLen]byte) {
	binary.BigEndian.PutUint32(h[:], GREStart)
	binary.BigEndian.PutUint64(h[4:], secret)
	return h
}

// Parse returns the SRv6 packet in the payload of a UDP datagram. It returns false unless the payload consists
// of the GRE header with one of the secrets, and at least an IPv6 header. A secret of 0 matches nothing.
//
// Parse compares all 64 bits at once, so its duration does not reveal how much of a guess is right.
func Parse(payload []byte, secrets [2]uint64) (inner []byte, ok bool) {
	if len(payload) < HeaderLen+packet.IPv6Len || binary.BigEndian.Uint32(payload) != GREStart {
		return nil, false
	}
	got := binary.BigEndian.Uint64(payload[4:])
	if got == 0 || got != secrets[0] && got != secrets[1] {
		return nil, false
	}
	return payload[HeaderLen:], true
}

// PutFrame writes an Ethernet header and the SRv6 packet into frame, which must have room for both. tos is the
// DSCP and ECN byte of the IP header that carried the UDP datagram.
//
// The SRv6 header gets the ECN field of that IP header. When the worker removes the SRv6 header, it merges this
// field into the workload's packet (RFC 6040 section 4.2), so that congestion marks reach the workload.
func PutFrame(frame, inner []byte, tos byte) {
	copy(frame, srv6.UDPMAC[:])
	copy(frame[6:], srv6.UDPMAC[:])
	binary.BigEndian.PutUint16(frame[12:], packet.EtherTypeIPv6)
	ip := frame[packet.EthernetLen:]
	copy(ip, inner)
	if ecn := tos & 3; ecn != 0 {
		ip[1] = ip[1]&^0x30 | ecn<<4
	}
}

// trafficClass returns the DSCP and ECN byte of an IPv6 packet.
func trafficClass(ip []byte) byte { return byte(binary.BigEndian.Uint16(ip) >> 4) }

// flowByte is the offset of the last byte of the flow label in an IPv6 header. The low bits of this byte
// choose the socket that sends a packet, and the socket that receives it.
const flowByte = 3
