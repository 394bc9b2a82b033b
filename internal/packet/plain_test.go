// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/gopacket/gopacket/layers"
)

// Parse has fast code for the most common frames, and marks these frames as Plain. The fast code returns the same
// layout, flow hash and checksum as the general code.
func TestPlainFramesAreReadAlike(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	key := HashKey{r.Uint64(), r.Uint64()}
	var plain, completed, other int
	for _, f := range []flow{
		{proto: layers.IPProtocolUDP}, {proto: layers.IPProtocolTCP}, {proto: layers.IPProtocolSCTP},
		{proto: layers.IPProtocolUDP, v6: true}, {proto: layers.IPProtocolTCP, v6: true},
		{proto: layers.IPProtocolUDP, tags: 1}, {proto: layers.IPProtocolTCP, v6: true, options: true},
	} {
		for range 20_000 {
			f.payload = make([]byte, r.IntN(40))
			frame := f.build(t)
			if l := mustParse(t, frame); r.IntN(2) == 0 {
				makePartial(t, frame, l)
			}
			for range r.IntN(3) {
				frame[12+r.IntN(min(len(frame), 70)-12)] = byte(r.Uint32())
			}
			frame = frame[:len(frame)-r.IntN(2)*r.IntN(30)]

			var got, want Layout
			ok := Parse(frame, &got)
			if parse(frame, &want) != ok {
				t.Fatalf("% x: Parse returned %v, but the general parser returned the opposite", frame, ok)
			}
			if !ok {
				continue
			}
			want.Plain = got.Plain
			if got != want {
				t.Fatalf("% x:\n got %+v\nwant %+v", frame, got, want)
			}
			if got.Plain {
				plain++
			} else {
				other++
			}
			want.Plain = false
			hash, tos, complete := ReadFlow(&key, frame, &got)
			if wantHash, wantTOS, _ := ReadFlow(&key, frame, &want); hash != wantHash || tos != wantTOS {
				t.Fatalf("% x: hash %x, TOS %x, want %x, %x", frame, hash, tos, wantHash, wantTOS)
			}
			a, b := bytes.Clone(frame), bytes.Clone(frame)
			did := CompleteChecksum(a, &got)
			if did != CompleteChecksum(b, &want) || !bytes.Equal(a, b) {
				t.Fatalf("% x: CompleteChecksum returned %v and the frame %x, but the general code gives %x", frame, did, a, b)
			}
			if complete && did != ChecksumNotNeeded {
				t.Fatalf("% x: ReadFlow reports a complete checksum, but CompleteChecksum returned %v", frame, did)
			}
			if did == ChecksumCompleted {
				completed++
			}
		}
	}
	if plain < 1000 || other < 1000 || completed < 1000 {
		t.Errorf("the test covered too few cases: %d plain frames, %d others, %d completed checksums", plain, other, completed)
	}
}

// Parse has fast code for ICMPv6, to speed up Neighbor Discovery. The fast code returns the same layout as the general
// code, and never marks the frame as Plain.
func TestICMPv6IsReadAlike(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	parsed, failed := 0, 0
	for range 50_000 {
		frame := make([]byte, EthernetLen+IPv6Len+r.IntN(40))
		for i := range frame {
			frame[i] = byte(r.Uint32())
		}
		h := (*[EthernetLen + IPv6Len]byte)(frame)
		binary.BigEndian.PutUint16(h[12:], EtherTypeIPv6)
		h[14] = 0x60
		h[18] = 0
		h[19] = byte(len(frame) - len(h))
		h[20] = ProtoICMPv6
		for range r.IntN(3) {
			frame[12+r.IntN(10)] = byte(r.IntN(64))
		}
		var got, want Layout
		ok := Parse(frame, &got)
		if parse(frame, &want) != ok {
			t.Fatalf("% x: Parse returned %v, but the general parser returned the opposite", frame, ok)
		}
		if !ok {
			failed++
			continue
		}
		if got != want && !got.Plain {
			t.Fatalf("% x:\n got %+v\nwant %+v", frame, got, want)
		}
		if got.Plain && got.Proto == ProtoICMPv6 {
			t.Fatalf("% x: Parse marked an ICMPv6 frame as Plain", frame)
		}
		parsed++
	}
	if parsed < 1000 || failed < 1000 {
		t.Errorf("the test covered too few cases: %d frames parsed, %d did not", parsed, failed)
	}
}
