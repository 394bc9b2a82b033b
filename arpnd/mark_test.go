// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"bytes"
	"encoding/hex"
	"net/netip"
	"testing"

	"picot.dev/picot/internal/packet"
)

func markedRequest(target string, tags packet.Tags, trail Trail) []byte {
	ip := packet.IPFromAddr(netip.MustParseAddr(target))
	from := Prober{MAC: packet.MAC{2, 0, 0, 0, 0, 1}, IP: packet.IPFromAddr(ip.Addr().Next()), Tags: tags}
	frame := bytes.Repeat([]byte{0xff}, MarkedLen+tags.Len())
	return frame[:Mark(frame, BuildSearch(frame, from, ip, packet.MAC{}), tags, trail)]
}

func readTrail(frame []byte) (Trail, bool) {
	var l packet.Layout
	var m Message
	if !packet.Parse(frame, &l) || Parse(frame, &l, &m) != OK {
		return Trail{}, false
	}
	return TrailOf(frame, &l, &m)
}

// Every node must recognize the mark, so its bytes and their place are fixed.
func TestAMarkedRequestIsValidAndHasItsTrail(t *testing.T) {
	const ids = "c1d2e3000064000000000000000000000000"
	trail := Trail{}.With(0xc1d2e3).With(100)
	for target, end := range map[string]string{
		"10.0.0.7": "067069636f74" + "0a000007" + ids,
		"fd00::7":  "0101020000000001" + "0e01067069636f74" + "fd03" + ids + "00000000",
	} {
		for _, tags := range []packet.Tags{0, 0x8005} {
			frame := markedRequest(target, tags, trail)
			if got := hex.EncodeToString(frame[len(frame)-len(end)/2:]); got != end {
				t.Errorf("%s, tags %v: the request ends in %s, want %s", target, tags, got, end)
			}
			if got, marked := readTrail(frame); !marked || got != trail {
				t.Errorf("%s, tags %v: got the trail %x, marked: %t", target, tags, got, marked)
			}
		}
	}
}

func TestARequestWithoutItsPaddingEntersNoNetwork(t *testing.T) {
	frame := markedRequest("10.0.0.7", 0, Trail{}.With(1))
	for n := GARPLen; n < len(frame); n++ {
		if trail, marked := readTrail(frame[:n]); !marked || trail.MayEnter(2) {
			t.Errorf("%d bytes: got the trail %x, marked: %t", n, trail, marked)
		}
	}
}

// A request that may enter a network records it, so it never enters twice.
func FuzzTrailOf(f *testing.F) {
	f.Add(markedRequest("10.0.0.7", 0, Trail{}.With(1)))
	f.Add(markedRequest("fd00::7", 0x8005, Trail{}.With(1).With(2)))
	f.Fuzz(func(t *testing.T, frame []byte) {
		const network = 100
		if trail, _ := readTrail(frame); trail.With(network).MayEnter(network) {
			t.Errorf("the trail %x enters twice", trail)
		}
	})
}
