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

// withECN returns a copy of an untagged IP frame with the given ECN field. The frame's own ECN field must be 0.
func withECN(frame []byte, ecn byte) []byte {
	b := slices.Clone(frame)
	if b[14]>>4 == 6 {
		b[15] |= ecn << 4
		return b
	}
	ip := packet.IPv4(b[14:])
	ip[1] |= ecn
	ip.SetChecksum(0)
	ip.SetChecksum(ip.ComputeChecksum())
	return b
}

func TestCongestionMarksTheWorkloadsPacketOrDropsIt(t *testing.T) {
	x := newScene(t)
	const notECT, ce = 0, 3
	for _, family := range Families {
		toB := UDPTo(t, MACB, family.B, 9)
		for _, c := range []struct {
			name  string
			frame []byte
			walk  func([]byte) walk.Frame
		}{
			{"to a port", toB, x.fromPort},
			{"to a node", UDPTo(t, MACD, family.D, 9), x.fromPort},
			{"from a node", toB, func(b []byte) walk.Frame { return x.fromUplink(Outer(t, b, nil, uint32(Red), 7)) }},
		} {
			for ecn := range byte(4) {
				f := c.walk(withECN(c.frame, ecn))
				signalled := f.SignalCongestion()
				dropped := f.Verdict == walk.Dropped && f.Reason == walk.ReasonQueueDelay
				marked := f.Verdict != walk.Dropped && bytes.HasSuffix(f.Bytes(), withECN(c.frame, ce))
				if !signalled || dropped != (ecn == notECT) || marked == dropped {
					t.Errorf("%s %s with ECN %d: got %v %v, want a drop for Not-ECT and a CE mark otherwise: %x", family.Name, c.name, ecn, f.Verdict, f.Reason, f.Bytes())
				}
			}
		}
	}
	if f := x.fromPort(slices.Concat(MACB[:], MACA[:], []byte{0x12, 0x34})); !f.SignalCongestion() || f.Reason != walk.ReasonQueueDelay {
		t.Errorf("a frame that is not IP: got %v %v, want a drop", f.Verdict, f.Reason)
	}
}

func TestCongestionSparesAddressResolutionAndProbes(t *testing.T) {
	x := newScene(t)
	for name, c := range map[string]Case{
		"answered ARP":      {Frame: ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD), Verdict: walk.Answered},
		"ARP to a port":     {Frame: ARPFrame(t, MACB, MACA, 2, IPA, IPB), Verdict: walk.Local},
		"ND to a node":      {Frame: NSFrame(t, MACD, MACA, IP6A, IP6D, IP6D), Verdict: walk.Remote},
		"probe":             {Frame: Outer(t, ProbeFrame(packet.ICMPv6Echo), nil, 0, 0), Uplink: true, Verdict: walk.Answered},
		"answer to a probe": {Frame: Outer(t, ProbeFrame(packet.ICMPv6EchoReply), nil, 0, 0), Uplink: true, Verdict: walk.Consumed, Reason: walk.ReasonOuterProbe},
	} {
		if f := x.run(c); f.SignalCongestion() || f.Verdict != c.Verdict || f.Reason != c.Reason {
			t.Errorf("%s: %v %v, want %v %v", name, f.Verdict, f.Reason, c.Verdict, c.Reason)
		}
	}
}
