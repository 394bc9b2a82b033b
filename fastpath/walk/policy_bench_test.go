// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// BenchmarkPolicies measures forwarding 64-byte UDP frames in 256 flows, with 1,000 policies and 10,000 pods. A local
// frame passes the policies of two ports. Compare it with BenchmarkDeliverLocally and BenchmarkDecideAndEncapsulate.
func BenchmarkPolicies(b *testing.B) {
	n := NewNode(b)
	n.AddPolicies(1000, 10_000)
	b.Run("uplink", func(b *testing.B) { benchmarkUplink(b, n) })
	b.Run("local/one flow", func(b *testing.B) {
		benchmarkWalk(b, n, walk.Local, func(int) []byte { return udp(1, 9).frame(b, MACB, MACA, IPA, IPB) })
	})
	for _, f := range Families {
		b.Run("local/"+f.Name, func(b *testing.B) {
			benchmarkWalk(b, n, walk.Local, func(i int) []byte { return udp(uint16(i), 9).frame(b, MACB, MACA, f.A, f.B) })
		})
		b.Run("remote/"+f.Name, func(b *testing.B) {
			benchmarkWalk(b, n, walk.Remote, func(i int) []byte { return udp(uint16(i), 9).frame(b, MACD, MACA, f.A, f.D) })
		})
	}
}

func TestPoliciesAllocateNothing(t *testing.T) {
	inAllTalks(t, func(t *testing.T, x *talk) {
		x.allow(x.onPorts(80), x.onPorts(53))
		s := x.Snapshot()
		frames := [][]byte{x.out(udp(9, 53)), x.out(udp(9, 54)), x.out(udp(9, 53).part(24, false)), x.out(x.errorAbout(x.in(udp(53, 9))))}
		inbound := Outer(t, x.in(x.errorAbout(frames[0])), nil, uint32(Red), 7)
		f := make([]walk.Frame, 1, table.Batch)
		buf := make([]byte, 2048)
		n := byte(0)
		load := func(b []byte) []walk.Frame {
			f[0] = walk.Frame{Buf: buf, Off: walk.Headroom, Len: copy(buf[walk.Headroom:], b)}
			return f
		}
		if allocs := testing.AllocsPerRun(100, func() {
			n++
			UDPOf(frames[0])[0] = n // another source port makes a new flow
			for _, b := range frames {
				x.w.FromPort(s, s.PortByID(x.PortA), load(b))
			}
			x.w.FromUplink(s, 0, load(inbound))
		}); allocs != 0 || packet.MAC(f[0].Bytes()) != MACA {
			t.Errorf("%v allocations, last frame %v", allocs, f[0].Reason)
		}
	})
}
