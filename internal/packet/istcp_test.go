// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"slices"
	"testing"
)

func TestIsTCPNeedsOnlyTheHeaders(t *testing.T) {
	v4 := func(protocol byte) []byte {
		return append([]byte{0x08, 0, 0x45, 0, 0x20, 0, 0, 0, 0, 0, 64, protocol}, make([]byte, 10)...)
	}
	v6 := func(next byte, extension ...byte) []byte {
		return slices.Concat([]byte{0x86, 0xdd, 0x60, 0, 0, 0, 0x20, 0, next, 64}, make([]byte, 32), extension)
	}
	for _, c := range []struct {
		name      string
		afterMACs []byte
		want      bool
	}{
		{"TCP over IPv4", v4(ProtoTCP), true},
		{"UDP over IPv4", v4(ProtoUDP), false},
		{"TCP over IPv6", v6(ProtoTCP), true},
		{"TCP after an extension header", v6(ProtoDestOpts, ProtoTCP, 0, 1, 4, 0, 0, 0, 0), true},
		{"a later fragment of TCP", v6(ProtoFragment, ProtoTCP, 0, 0, 8, 0, 0, 0, 1), true},
		{"a later fragment of UDP", v6(ProtoFragment, ProtoUDP, 0, 0, 8, 0, 0, 0, 1), false},
		{"an 802.1Q tag", append([]byte{0x81, 0, 0, 5}, v4(ProtoTCP)...), true},
		{"an 802.1ad tag", append([]byte{0x88, 0xa8, 0, 5}, v4(ProtoTCP)...), false},
	} {
		frame := append(make([]byte, 12), c.afterMACs...)
		if got := IsTCP(frame); got != c.want {
			t.Errorf("%s: got the wrong result %t", c.name, got)
		}
		for n := range frame {
			if IsTCP(frame[:n]) {
				t.Errorf("%s: the frame counts as TCP although it is cut to %d bytes", c.name, n)
			}
		}
	}
}
