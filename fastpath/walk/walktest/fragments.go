// SPDX-License-Identifier: Apache-2.0

package walktest

import (
	"encoding/binary"
	"slices"

	"picot.dev/picot/internal/packet"
)

// Fragments cuts the IP packet of a frame as its sender would. The packet must have no options or extension headers. Each
// fragment but the last has "size" bytes of data, which must be a multiple of 8.
func Fragments(frame []byte, id uint16, size int) (fragments [][]byte) {
	var l packet.Layout
	packet.Parse(frame, &l)
	data := frame[l.L4:l.End()]
	for offset := 0; offset < len(data); offset += size {
		part := data[offset:min(offset+size, len(data))]
		more := uint16(0)
		if offset+size < len(data) {
			more = 1
		}
		b := slices.Clone(frame[:l.L4])
		if l.IsIPv4() {
			ip := packet.IPv4(b[l.L3:])
			binary.BigEndian.PutUint16(ip[4:], id)
			binary.BigEndian.PutUint16(ip[6:], more<<13|uint16(offset/8))
			ip.SetTotalLen(len(ip) + len(part))
			ip.SetChecksum(ip.ComputeChecksum())
		} else {
			b[l.L3+6] = packet.ProtoFragment
			packet.IPv6(b[l.L3:]).SetPayloadLen(8 + len(part))
			b = append(b, l.Proto, 0)
			b = binary.BigEndian.AppendUint16(b, uint16(offset)|more)
			b = binary.BigEndian.AppendUint32(b, uint32(id))
		}
		fragments = append(fragments, append(b, part...))
	}
	return fragments
}
