// SPDX-License-Identifier: Apache-2.0

package aggfrag

import "encoding/binary"

const (
	// HeaderLen is the number of bytes in a payload before its packets.
	HeaderLen = 4
	// MaxPacket is the length of the longest packet, because BlockOffset has 16 bits.
	MaxPacket = 1<<16 - 1

	blockOffsetAt = 2
)

// Packer cuts a series of packets into payloads. The zero value is empty.
type Packer struct {
	parts   [][]byte // the bytes of all packets, in their order
	lengths []int    // the length of each packet
	left    int      // the result of Len
	// The next payload begins with parts[part], which is in the packet with the index "packet". Earlier payloads have
	// taken "taken" bytes of that packet.
	part, packet, taken int

	header  [HeaderLen]byte
	payload [][]byte
}

// Reset removes all packets.
func (p *Packer) Reset() {
	p.parts = p.parts[:0]
	p.lengths = p.lengths[:0]
	p.left = 0
	p.part = 0
	p.packet = 0
	p.taken = 0
}

// Add appends an IPv6 packet, which is the concatenation of parts. No part may be empty, and the first must include the
// packet's length field. The Packer does not copy the bytes.
//
// Add refuses the packet and returns false if its version or length field is wrong, or if it exceeds MaxPacket. The
// receiver finds the next packet by that field, so a wrong one would let a tenant's bytes pass as an SRv6 header. Test:
// TestPacketWithAWrongHeaderIsRefusedAlone.
func (p *Packer) Add(parts [][]byte) bool {
	length := 0
	for _, part := range parts {
		length += len(part)
	}
	if length > MaxPacket || packetLen(parts[0]) != length || parts[0][0]>>4 != blockIPv6 {
		return false
	}
	p.parts = append(p.parts, parts...)
	p.lengths = append(p.lengths, length)
	p.left += length
	return true
}

// Len returns the number of bytes that no payload has taken yet.
func (p *Packer) Len() int { return p.left }

// More reports whether bytes are left for another payload.
func (p *Packer) More() bool { return p.part < len(p.parts) }

// Next returns the parts of the next payload, which are valid until the next call. The payload has its header and at
// most size bytes of packets. Those belong to the packets with the indexes from "first" up to, but not including,
// "end". size must be positive, and More must be true.
func (p *Packer) Next(size int) (payload [][]byte, first, end int) {
	left := 0
	if p.taken > 0 {
		left = p.lengths[p.packet] - p.taken
	}
	binary.BigEndian.PutUint16(p.header[blockOffsetAt:], uint16(left))
	p.payload = append(p.payload[:0], p.header[:])
	first = p.packet
	for size > 0 && p.More() {
		part := p.take(size)
		p.payload = append(p.payload, part)
		size -= len(part)
	}
	if p.taken > 0 {
		return p.payload, first, p.packet + 1
	}
	return p.payload, first, p.packet
}

// take removes at most size bytes from the next part, and returns them.
func (p *Packer) take(size int) []byte {
	part := p.parts[p.part]
	if len(part) > size {
		p.parts[p.part] = part[size:]
		part = part[:size]
	} else {
		p.part++
	}
	p.left -= len(part)
	p.taken += len(part)
	if p.taken == p.lengths[p.packet] {
		p.packet++
		p.taken = 0
	}
	return part
}
