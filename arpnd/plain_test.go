// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"picot.dev/picot/internal/packet"
)

// The fast parser for ordinary Neighbor Solicitations gives the same result as the general parser, and accepts no
// malformed message.
func TestPlainSolicitationsAreReadAlike(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	tagged := ns()
	bare := ns()
	padded := append(ns().frame(t), 1, 2, 3)
	tagged.tags = []uint16{7}
	bare.opts = nil
	var plain, faulty, other int
	for _, fresh := range [][]byte{ns().frame(t), padded, tagged.frame(t), bare.frame(t), dad().frame(t), na().frame(t)} {
		for range 20_000 {
			frame := bytes.Clone(fresh)
			for range r.IntN(3) {
				// Choose mostly from a few byte values that have a meaning in these headers.
				frame[r.IntN(len(frame))] = [...]byte{0, 1, 2, 0x33, 0xff, byte(r.Uint32())}[r.IntN(6)]
			}
			frame = frame[:len(frame)-r.IntN(2)*r.IntN(12)]
			var l packet.Layout
			if !packet.Parse(frame, &l) {
				continue
			}
			if r.IntN(4) != 0 && l.L4 != 0 && l.End()-l.L4 >= 8 {
				rightChecksum(frame, &l)
			}
			var got, want Message
			bad := Parse(frame, &l, &got)
			if wanted := parseAny(frame, &l, &want); bad != wanted {
				t.Fatalf("% x: %v, want %v", frame, bad, wanted)
			}
			if bad == OK && got != want {
				t.Fatalf("% x:\n got %+v\nwant %+v", frame, got, want)
			}
			switch {
			case parsePlainNS(frame, &l, &Message{}):
				plain++
			case bad != OK:
				faulty++
			default:
				other++
			}
		}
	}
	if plain < 1000 || faulty < 1000 || other < 1000 {
		t.Errorf("%d plain, %d malformed and %d other frames, want at least 1000 of each", plain, faulty, other)
	}
}

// rightChecksum corrects the ICMPv6 checksum of a frame.
func rightChecksum(frame []byte, l *packet.Layout) {
	body := frame[l.L4:l.End()]
	body[2], body[3] = 0, 0
	sum := checksum(ip6At(frame[l.L3+8:]), ip6At(frame[l.L3+24:]), body)
	body[2] = byte(sum >> 8)
	body[3] = byte(sum)
}
