// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
)

// BenchmarkDecideAndEncapsulate measures forwarding 64-byte UDP frames to random MACs on another node, for several FDB
// sizes and with port security MACAndIP.
func BenchmarkDecideAndEncapsulate(b *testing.B) {
	for _, size := range []int{1_000, 1_000_000} {
		for _, v6 := range []bool{false, true} {
			b.Run(fmt.Sprintf("fdb=%d/v6=%t", size, v6), func(b *testing.B) { benchmarkRemote(b, size, v6) })
		}
	}
}

func benchmarkRemote(b *testing.B, size int, v6 bool) {
	n := NewNode(b)
	macs := make([]packet.MAC, size)
	for i := range macs {
		macs[i] = packet.MACFromUint64(0x02_00_00_00_00_00 | uint64(i+1000))
		n.Must(n.SetFDB(Red, table.FDBEntry{MAC: macs[i], Node: "node2", Static: true}))
	}
	r := rand.New(rand.NewPCG(1, 2))
	benchmarkWalk(b, n, walk.Remote, func(i int) []byte { return UDPFrame(macs[r.IntN(size)], MACA, v6, uint16(i), 22) })
}

// BenchmarkDeliverLocally measures forwarding 64-byte UDP frames to another local port, with port security MACAndIP.
func BenchmarkDeliverLocally(b *testing.B) {
	for _, v6 := range []bool{false, true} {
		b.Run(fmt.Sprintf("v6=%t", v6), func(b *testing.B) {
			benchmarkWalk(b, NewNode(b), walk.Local, func(i int) []byte { return UDPFrame(MACB, MACA, v6, uint16(i), 22) })
		})
	}
}

// BenchmarkRateLimits is BenchmarkDeliverLocally and BenchmarkDecapsulate for ports with rate limits that are never reached.
func BenchmarkRateLimits(b *testing.B) {
	n := NewNode(b)
	for _, id := range []table.PortID{n.PortA, n.PortB} {
		scene{Node: n}.limit(id, model.Bandwidth{Ingress: model.MaxRate, Egress: model.MaxRate})
	}
	b.Run("local", func(b *testing.B) {
		benchmarkWalk(b, n, walk.Local, func(i int) []byte { return UDPFrame(MACB, MACA, false, uint16(i), 22) })
	})
	b.Run("uplink", func(b *testing.B) { benchmarkUplink(b, n) })
}

// BenchmarkRoute measures routing 64-byte UDP frames through the gateway. Each frame matches a random route with two
// next hops. Routing rewrites the frame, so the time includes copying the frame into the buffer again.
func BenchmarkRoute(b *testing.B) {
	for _, size := range []int{1, 10_000} {
		for _, family := range Families {
			b.Run(fmt.Sprintf("routes=%d/%s", size, family.Name), func(b *testing.B) {
				routes := make([]model.NetworkRoute, size)
				for i := range routes {
					to := SpreadRoute(fmt.Sprintf("%d.%d.0.0/%d", 11+i/256, i%256, 16+i%17), family.D, family.B)
					if family.D.Is6() {
						to = SpreadRoute(fmt.Sprintf("2001:db8:%x::/%d", i, 48+i%81), family.D, family.B)
					}
					routes[i] = to
				}
				n := routedNode(b, routes...)
				n.DeleteFDB(Red, MACB)
				n.Must(n.SetFDB(Red, table.FDBEntry{MAC: MACB, Node: "node2", Static: true}))
				r := rand.New(rand.NewPCG(1, 2))
				benchmarkWalk(b, n, walk.Remote, func(i int) []byte {
					return routedUDP(b, MACA, family.A, routes[r.IntN(size)].To.Addr(), uint16(i))
				})
			})
		}
	}
}

// BenchmarkAnswer measures answering an ARP or ND request. The answer overwrites the request, so the time includes
// copying the request into the buffer again.
func BenchmarkAnswer(b *testing.B) {
	mc, sol := Solicited(IP6D)
	for name, frame := range map[string][]byte{
		"arp": ARPFrame(b, packet.Broadcast, MACA, 1, IPA, IPD),
		"ns":  NSFrame(b, mc, MACA, IP6A, sol, IP6D),
	} {
		b.Run(name, func(b *testing.B) { benchmarkWalk(b, NewNode(b), walk.Answered, func(int) []byte { return frame }) })
	}
}

// benchmarkWalk measures processing frames from port A of n. It uses only enough buffers for the batches of four ports,
// so the result leaves out the cache misses that the kernel's copying causes.
func benchmarkWalk(b *testing.B, n *Node, want walk.Verdict, frame func(i int) []byte) {
	s := n.Snapshot()
	port := s.Ports[n.PortA.Index()]
	port.Security = model.SecurityMACAndIP
	w := walk.New(16, optiontest.Override(walk.DefaultLimits(), walk.Limits{AnswerRate: 1 << 31, AnswerBurst: 1 << 31}))
	const ring = 4 * table.Batch
	// picot overwrites a frame when it answers or routes the frame. So the benchmark must copy a fresh frame into the
	// buffer each time. In that case the benchmark can use more different frames than the ring holds.
	rewritten := want == walk.Answered || packet.MAC(frame(0)) == GatewayMAC
	frames := make([]walk.Frame, ring)
	fresh := make([][]byte, 16*ring)
	for i := range fresh {
		fresh[i] = frame(i)
	}
	for i := range frames {
		frames[i].Buf = make([]byte, 512)
		copy(frames[i].Buf[walk.Headroom:], fresh[i])
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; i += table.Batch {
		next := frames[i%ring:][:table.Batch]
		for j := range next {
			next[j].Off = walk.Headroom
			next[j].Len = len(fresh[j])
			if rewritten {
				copy(next[j].Buf[walk.Headroom:], fresh[(i+j)%len(fresh)])
			}
		}
		w.FromPort(s, &port, next)
	}
	b.StopTimer()
	if frames[0].Verdict != want {
		b.Fatalf("unexpected verdict %v, reason %v", frames[0].Verdict, frames[0].Reason)
	}
}

// BenchmarkDecapsulate measures forwarding 64-byte UDP frames from another node to a local port.
func BenchmarkDecapsulate(b *testing.B) { benchmarkUplink(b, NewNode(b)) }

func benchmarkUplink(b *testing.B, n *Node) {
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	frames := make([]walk.Frame, table.Batch)
	for i := range frames {
		inner := Serialize(b, Ether(MACA, MACD, layers.EthernetTypeIPv4), IP4(IPD, IPA, layers.IPProtocolUDP), gopacket.Payload(udpOf(uint16(i), 9)))
		frames[i].Buf = Outer(b, inner, nil, uint32(Red), 7)
	}
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; i += table.Batch {
		for j := range frames {
			frames[j].Off = 0
			frames[j].Len = len(frames[j].Buf)
		}
		w.FromUplink(s, 0, frames)
	}
	if frames[0].Verdict != walk.Local {
		b.Fatalf("unexpected verdict %v, reason %v", frames[0].Verdict, frames[0].Reason)
	}
}
