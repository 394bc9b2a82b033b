// SPDX-License-Identifier: Apache-2.0

package udp_test

import (
	"bytes"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/model"
)

// srv6Packet returns an IPv6 packet of n bytes with the given traffic class and flow label, filled with id.
func srv6Packet(n int, tos, flow, id byte) []byte {
	b := bytes.Repeat([]byte{id}, n)
	copy(b, []byte{0x60 | tos>>4, tos << 4, 0, flow, byte((n - 40) >> 8), byte(n - 40)})
	return b
}

func TestModelKnowsTheSizeOfTheHeaders(t *testing.T) {
	for mtu := 1280; mtu < 1290; mtu++ {
		longest := mtu - model.UDPOverhead4 - model.UDPPadding(mtu)
		if 20+8+esp.SealedLen(aggfrag.HeaderLen+longest) > mtu || 20+8+esp.SealedLen(aggfrag.HeaderLen+longest+1) <= mtu {
			t.Errorf("%d bytes is not the size of a full datagram for the MTU %d", longest, mtu)
		}
	}
}

func TestFrameGetsTheECNFieldOfItsDatagram(t *testing.T) {
	for _, c := range []struct{ inner, outer, want byte }{{0xba, 0x03, 0xbb}, {0xba, 0x00, 0xba}, {0x00, 0x03, 0x03}, {0x02, 0x01, 0x01}} {
		frame := make([]byte, 14+60)
		udp.PutFrame(frame, [][]byte{srv6Packet(60, c.inner, 1, 7)}, c.outer)
		if want := slices.Concat(srv6.UDPMAC[:], srv6.UDPMAC[:], []byte{0x86, 0xdd}, srv6Packet(60, c.want, 1, 7)); !bytes.Equal(frame, want) {
			t.Errorf("%+v: got the wrong frame %x", c, frame)
		}
	}
}
