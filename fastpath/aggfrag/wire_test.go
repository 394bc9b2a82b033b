// SPDX-License-Identifier: Apache-2.0

package aggfrag

import (
	"slices"
	"testing"

	"picot.dev/picot/internal/wiretest"
)

// Package udp tests the vectors, which are encrypted.
func TestWireNumbers(t *testing.T) {
	wiretest.Read(t).WantNumbers(map[string]uint64{"max-packet": MaxPacket, "max-fragments": maxFragments})
}

func TestWireUnknownTypes(t *testing.T) {
	packet := wiretest.Read(t).Bytes("packet")
	for name, c := range map[string]struct {
		header, after []byte
		packets       int
		wellFormed    bool
	}{
		"unknown sub-type": {[]byte{1, 0, 0, 0}, nil, 0, false},
		"reserved byte":    {[]byte{0, 0xff, 0, 0}, nil, 1, true},
		"padding":          {[]byte{0, 0, 0, 0}, []byte{0x0f, 0xff}, 1, true},
		"IPv4":             {[]byte{0, 0, 0, 0}, []byte{0x45, 0}, 1, false},
	} {
		packets := 0
		ok := NewReassembler().Unpack(Origin{}, slices.Concat(c.header, packet, c.after), func(*Packet) { packets++ })
		if ok != c.wellFormed || packets != c.packets {
			t.Errorf("%s: %d packets, well-formed: %t", name, packets, ok)
		}
	}
}

// The first cut is inside the length field, and most offsets point beyond their payload.
func TestWireBlockOffsetCountsTheRestOfTheLongestPacket(t *testing.T) {
	packet := make([]byte, MaxPacket)
	copy(packet, []byte{0x60, 0, 0, 0, 0xff, 0xff - 40})
	var p Packer
	if !p.Add([][]byte{packet}) {
		t.Fatal("the packet is refused")
	}
	r := NewReassembler()
	var got []byte
	size, offset := 5, 0
	for at, seq := 0, uint32(0x7ffffff0); at < len(packet); seq++ {
		end := min(at+size, len(packet))
		want := slices.Concat([]byte{0, 0, byte(offset >> 8), byte(offset)}, packet[at:end])
		if parts, _, _ := p.Next(size); !slices.Equal(slices.Concat(parts...), want) {
			t.Fatalf("the payload from byte %d has the header %x, want %x", at, parts[0], want[:4])
		}
		r.Unpack(Origin{Seq: seq}, want, func(p *Packet) { got = slices.Concat(p.Pieces...) })
		at = end
		size = 1201
		offset = len(packet) - end
	}
	if !slices.Equal(got, packet) {
		t.Errorf("got a packet of %d bytes", len(got))
	}
}
