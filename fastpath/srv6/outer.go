// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// PutOuter writes outer headers, if there are any, at the start of a frame, and gives them its length.
func PutOuter(frame, outer []byte) {
	if len(outer) > 0 {
		copy(frame, outer)
		SetPayloadLength(frame, len(frame)-BaseOverhead)
	}
}

// SetPayloadLength makes outer headers, which begin with Ethernet, describe an IPv6 payload of n bytes.
func SetPayloadLength(outer []byte, n int) {
	const payloadLength = packet.EthernetLen + 4
	binary.BigEndian.PutUint16(outer[payloadLength:], uint16(n))
}
