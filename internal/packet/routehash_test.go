// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/hex"
	"testing"
)

// Nodes that run different versions must choose the same next hop, so the hash must never change.
func TestRouteHashIsFixed(t *testing.T) {
	for name, ends := range map[string]string{"request": "0a000001c0000201" + "03e80035", "reply": "c00002010a000001" + "003503e8"} {
		frame, _ := hex.DecodeString("0200000000010200000000020800" + "4500001c0000000040110000" + ends + "00080000")
		var l Layout
		if !Parse(frame, &l) || RouteHash(frame, &l) != 0x48528ad04628b96 {
			t.Errorf("the hash of the %s has changed to %#x", name, RouteHash(frame, &l))
		}
	}
	if got := Scramble(0x9e3779b97f4a7c15); got != 0xe220a8397b1dcdaf { // the first output of SplitMix64 with the seed 0
		t.Errorf("Scramble returns %#x, want 0xe220a8397b1dcdaf", got)
	}
}

// FuzzRouteHash checks that RouteHash and FragmentKey never read beyond the end of a frame, and that padding does not
// change their results.
func FuzzRouteHash(f *testing.F) {
	const macs, addresses6 = "020000000001020000000002", "fd000000000000000000000000000001fd000000000000000000000000000002"
	for _, text := range []string{
		"0800" + "450000380000000040010000" + "0a000001c0000201" + "0303000000000000" + "4500001c0000000040110000c00002010a000001003503e800080000",
		"0800" + "4500001c0007200040110000" + "0a000001c0000201" + "03e8003500080000",
		"86dd" + "6000000000183c40" + addresses6 + "2c00010400000000" + "1100000100000007" + "03e8003500080000",
		"86dd" + "6000000000383a40" + addresses6 + "0104000000000000" + "6000000000081140" + addresses6 + "03e8003500080000",
	} {
		frame, _ := hex.DecodeString(macs + text)
		f.Add(frame)
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		var l Layout
		if !Parse(frame, &l) || l.L3Len == 0 || l.ChainBroken {
			return
		}
		bare := frame[:l.End():l.End()]
		if RouteHash(bare, &l) != RouteHash(frame, &l) || (l.Fragment && FragmentKey(bare, &l) != FragmentKey(frame, &l)) {
			t.Error("the padding changes a hash")
		}
	})
}
