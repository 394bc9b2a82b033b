// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

func TestUplinkWithoutAKnownMACTakesOnlyUnicast(t *testing.T) {
	x := newScene(t)
	x.SetUplinks(nil)
	for dst, want := range map[packet.MAC]walk.DropReason{MACUnknown: walk.ReasonNone, {1}: walk.ReasonOuterMAC} {
		frame := Outer(t, UDPTo(t, MACB, IPB, 9), nil, uint32(Red), 7)
		copy(frame, dst[:])
		if f := x.fromUplink(frame); f.Reason != want {
			t.Errorf("to %v: %v, want %v", dst, f.Reason, want)
		}
	}
}

// A frame that consists of only an Ethernet header is valid, and is forwarded from a port and from an uplink.
func TestShortestFrame(t *testing.T) {
	x := newScene(t)
	frame := slices.Concat(MACB[:], MACA[:], []byte{0x12, 0x34})
	for _, f := range []walk.Frame{x.fromPort(frame), x.fromUplink(Outer(t, frame, nil, uint32(Red), 7))} {
		if f.Verdict != walk.Local || int(f.Port) != x.PortB.Index() || !bytes.Equal(f.Bytes(), frame) {
			t.Errorf("got %v %v to port %d, want the unchanged frame at port B: %x", f.Verdict, f.Reason, f.Port, f.Bytes())
		}
	}
	if inner, network := x.w.Decapsulated(0); inner != 14+40 || network != Red {
		t.Errorf("the inner frame is at offset %d in network %d, want 54 and red", inner, network)
	}
	if f := x.fromUplink(frame); f.Reason != walk.ReasonOuterMAC {
		t.Errorf("a frame to another outer MAC got the reason %v, want a drop for its MAC", f.Reason)
	}
	if inner, network := x.w.Decapsulated(0); inner != 0 || network != 0 {
		t.Errorf("a refused frame has an inner frame at offset %d in network %d, want none", inner, network)
	}
	if f := x.fromPort(append(frame[:12:12], 8, 0)); f.Reason != walk.ReasonMalformed {
		t.Errorf("IPv4 without a header got the reason %v, want malformed", f.Reason)
	}
}

func TestInvalidInnerFrames(t *testing.T) {
	x := newScene(t)
	congested := Outer(t, UDPTo(t, MACB, IPB, 9)[:30], nil, uint32(Red), 7)
	congested[15] |= 0x30
	for name, frame := range map[string][]byte{
		"source MAC zero":           Outer(t, UDPFrame(MACB, packet.MAC{}, false, 1, 30), nil, uint32(Red), 7),
		"cut where ECN must be set": congested,
	} {
		if f := x.fromUplink(frame); f.Reason != walk.ReasonInner {
			t.Errorf("%s: got %v %v, want a drop for the inner frame", name, f.Verdict, f.Reason)
		}
	}
}

// Each ICMP Parameter Problem has the code that RFC 8986 sections 4.1.1 and 4.9 or RFC 8200 section 4.2 require.
func TestParameterProblemsHaveTheirCodes(t *testing.T) {
	codes := map[walk.DropReason]byte{walk.ReasonOuterSegments: 0, walk.ReasonOuterOption: 2, walk.ReasonOuterUpper: 4}
	for _, c := range UplinkCases(t) {
		if want, ok := codes[c.Reason]; ok && c.Reply {
			delete(codes, c.Reason)
			f := newScene(t).fromUplink(c.Frame)
			if b := f.Bytes(); b[54] != 4 || b[55] != want || !bytes.Equal(b[62:], c.Frame[14:]) {
				t.Errorf("%s: %x, want code %d and the whole packet", c.Name, b[54:], want)
			}
		}
	}
	if len(codes) > 0 {
		t.Errorf("no case for %v", codes)
	}
}
