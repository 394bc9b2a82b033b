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

// tunnelFragment returns a fragment of a VXLAN datagram whose inner packet has the given protocol.
func tunnelFragment(v6, first bool, id, inner byte) []byte {
	offset := byte(0)
	payload := make([]byte, minTunnelledIP)
	if first {
		payload[udpLen] = 0x08
		copy(payload[udpLen+tunnelLen+12:], []byte{0x08, 0, 0x45, 0, 0x20, 0, 0, 0, 0, 0, 64, inner})
	} else {
		offset = 0x80
	}
	header := append([]byte{0x08, 0, 0x45, 0, 0x20, 0, 0, id, 0x20, offset, 64, ProtoUDP}, make([]byte, 10)...)
	if v6 {
		header = slices.Concat([]byte{0x86, 0xdd, 0x60, 0, 0, 0, 0x20, 0, ProtoFragment, 64}, make([]byte, 32), []byte{ProtoUDP, 0, 0, offset | 1, 0, 0, 0, id})
	}
	return slices.Concat(make([]byte, 12), header, payload)
}

func TestLaterFragmentsOfATunnelMatchLikeTheFirst(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		var m TCPMatcher
		for i, c := range []struct {
			first     bool
			id, inner byte
			want      bool
		}{
			{id: 1},
			{first: true, id: 1, inner: ProtoTCP, want: true},
			{first: true, id: 2, inner: ProtoUDP},
			{id: 1, want: true},
			{id: 2},
			{first: true, id: 1, inner: ProtoUDP},
			{id: 1},
		} {
			frame := tunnelFragment(v6, c.first, c.id, c.inner)
			if got := m.Matches(frame); got != c.want || IsTCP(frame) {
				t.Errorf("IPv6 %t, fragment %d: it matches: %t, want %t; IsTCP is %t", v6, i, got, c.want, IsTCP(frame))
			}
		}
	}
}

func FuzzTCPMatcher(f *testing.F) {
	for _, v6 := range []bool{false, true} {
		f.Add(tunnelFragment(v6, true, 1, ProtoTCP))
		f.Add(tunnelFragment(v6, false, 1, 0))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		var m TCPMatcher
		for n := range len(frame) + 1 {
			if head := frame[:n:n]; !m.Matches(head) && IsTCP(head) {
				t.Errorf("%x is TCP, and does not match", head)
			}
		}
	})
}
