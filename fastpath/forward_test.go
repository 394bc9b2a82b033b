// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func TestEngineForwardsLocallyAndRemotely(t *testing.T) {
	group, sol := Solicited(IP6D)
	asks := map[string][]byte{"v4": ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD), "v6": NSFrame(t, group, MACA, IP6A, sol, IP6D)}
	answers := map[string]func([]byte) bool{
		"v4": func(b []byte) bool { return b[12] == 0x08 && b[13] == 0x06 && b[21] == 2 }, // an ARP reply
		"v6": func(b []byte) bool { return b[12] == 0x86 && b[20] == 58 && b[54] == 136 }, // an NA
	}
	for _, workers := range []int{1, 2} {
		for _, f := range Families {
			t.Run(fmt.Sprint(f.Name, " ", workers), func(t *testing.T) {
				r := newRig(t, Config{Workers: workers, Uplinks: 1}).withQueues(2)
				a, b := r.kernels[r.PortA], r.kernels[r.PortB]
				toB, toD := UDPTo(t, MACB, f.B, 9), UDPTo(t, MACD, f.D, 9)
				r.deliver(a, toB)
				r.deliver(a, toD)
				r.deliver(a, asks[f.Name])
				r.deliver(a, UDPTo(t, MACUnknown, f.D, 9))
				c := r.accounted(r.PortA, 4)
				if c.Verdicts != [walk.NumVerdicts]uint64{1, 1, 1, 1} || c.Drops[walk.ReasonUnknownUnicast] != 1 {
					t.Errorf("the verdicts are %+v, want one of each of the first four kinds", c.Verdicts)
				}
				if got := b.Sent(); len(got) != 1 || !bytes.Equal(got[0], toB) {
					t.Errorf("port B got %x, want the frame from A", got)
				}
				var out [][]byte
				for _, u := range r.uplinks {
					out = append(out, u.Sent()...)
				}
				if len(out) != 1 || !bytes.Equal(out[0][srv6.BaseOverhead:], toD) {
					t.Errorf("the uplink sent %x, want the encapsulated frame for D", out)
				}
				if got := a.Sent(); len(got) != 1 || !answers[f.Name](got[0]) {
					t.Errorf("port A got %x, want one ARP reply or Neighbor Advertisement", got)
				}
				// Now send a frame in the other direction, from the uplink to port A.
				back := UDPFrame(MACA, MACD, f.A.Is6(), 5, 30)
				r.deliver(r.uplinks[1], Outer(t, back, nil, uint32(Red), 7))
				testkit.Until(t, "delivery to A", func() bool { return r.UplinkCounters(0).Verdicts[walk.Local] == 1 })
				if got := a.Sent(); len(got) != 1 || !bytes.Equal(got[0], back) {
					t.Errorf("port A got %x, want the frame from the uplink", got)
				}
			})
		}
	}
}

func TestJumboFrames(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := jumboRig(t, workers)
		local := UDPFrame(MACB, MACA, false, 7, 8900)
		remote := UDPFrame(MACD, MACA, true, 7, 8900)
		small := UDPTo(t, MACB, IPB, 9)
		for _, f := range [][]byte{small, local, small, remote, small} {
			r.deliver(r.kernels[r.PortA], f)
		}
		c := r.accounted(r.PortA, 5)
		if c.Verdicts[walk.Local] != 4 || c.Verdicts[walk.Remote] != 1 {
			t.Fatalf("%d workers: got the verdicts %+v and drops %v, want 4 local and 1 remote", workers, c.Verdicts, c.Drops)
		}
		got := r.kernels[r.PortB].Sent()
		if len(got) != 4 || !bytes.Equal(got[1], local) || !bytes.Equal(got[0], small) || !bytes.Equal(got[3], small) {
			t.Errorf("%d workers: B got %d frames", workers, len(got))
		}
		if out := r.uplinks[0].Sent(); len(out) != 1 || !bytes.Equal(out[0][srv6.BaseOverhead:], remote) {
			t.Errorf("%d workers: uplink sent %d frames", workers, len(out))
		}
	}
}

func TestTooBigIsAnsweredForJumbo(t *testing.T) {
	for _, f := range Families {
		t.Run(f.Name, func(t *testing.T) {
			r := newRig(t, Config{Workers: 1, Uplinks: 1})
			frame := UDPFrame(MACD, MACA, f.A.Is6(), 7, 8900)
			if f.A.Is4() { // set Don't Fragment, so that the sender gets an ICMP error
				frame[20] |= 0x40
				frame[24], frame[25] = 0, 0
				binary.BigEndian.PutUint16(frame[24:], ^packet.Fold(packet.Sum(frame[14:34])))
			}
			r.deliver(r.kernels[r.PortA], frame)
			c := r.accounted(r.PortA, 1)
			if c.Drops[walk.ReasonTooBig] != 1 || c.Errors != 1 {
				t.Fatalf("got the drops %v and %d ICMP errors, want one too_big drop and one error", c.Drops, c.Errors)
			}
			got := r.kernels[r.PortA].Sent()
			if len(got) != 1 {
				t.Fatalf("the sender got %d ICMP errors, want 1", len(got))
			}
			if b := got[0]; f.A.Is6() && (b[54] != 2 || binary.BigEndian.Uint32(b[58:]) != 1446) {
				t.Errorf("wrong ICMPv6 Packet Too Big: %x", b)
			} else if f.A.Is4() && (b[34] != 3 || b[35] != 4 || binary.BigEndian.Uint16(b[40:]) != 1446) {
				t.Errorf("wrong ICMP Fragmentation Needed: %x", b)
			}
		})
	}
}

// The worker looks up the table entries for a whole batch at once, and each result must go to the right frame. A frame
// gets the same verdict and bytes in any batch as when it is processed alone.
func TestFramesOfABatchKeepApart(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	port := &s.Ports[n.PortA.Index()]
	var cases []Case
	for _, c := range PortCases(t) {
		if c.Change == nil {
			cases = append(cases, c)
		}
	}
	load := func(c Case) walk.Frame {
		buf := make([]byte, 4096)
		copy(buf[headroom:], c.Frame)
		return walk.Frame{Buf: buf, Off: headroom, Len: len(c.Frame)}
	}
	alone := make([]walk.Frame, len(cases))
	for i, c := range cases {
		alone[i] = load(c)
		walk.New(16, walk.DefaultLimits()).FromPort(s, port, alone[i:i+1])
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		w := walk.New(16, optiontest.Override(walk.DefaultLimits(), walk.Limits{ErrorRate: 1000, ErrorBurst: 1000}))
		order := r.Perm(len(cases))
		order = order[:min(len(order), 1+r.IntN(table.Batch))]
		frames := make([]walk.Frame, len(order))
		for i, c := range order {
			frames[i] = load(cases[c])
		}
		w.FromPort(s, port, frames)
		for i, c := range order {
			got, want := &frames[i], &alone[c]
			sameVerdict := got.Verdict == want.Verdict && got.Reason == want.Reason
			sameEgress := got.Next == want.Next && got.Port == want.Port && got.Uplink == want.Uplink
			if !sameVerdict || !sameEgress || got.Hash != want.Hash || !bytes.Equal(got.Bytes(), want.Bytes()) {
				t.Fatalf("%s, frame %d of %d: got %v %v in the batch, but %v %v alone", cases[c].Name, i, len(order), got.Verdict, got.Reason, want.Verdict, want.Reason)
			}
		}
	}
}

// Ports A and C have the same MAC, but are in different networks. Each port must get exactly the frames of its own
// network, for every frame length and transport.
func TestFramesOfEveryLengthFromTheUnderlayReachTheirOwnNetwork(t *testing.T) {
	const (
		headers = 42
		longest = 1514
		step    = 32
	)
	for _, transport := range []string{"native", "udp"} {
		t.Run(transport, func(t *testing.T) {
			r := newRig(t, Config{Workers: 1, Uplinks: 1})
			send := func(network table.NetworkID, frame []byte) {
				r.deliver(r.uplinks[0], Outer(t, frame, nil, uint32(network), 7))
			}
			if transport == "udp" {
				p := useUDP(t, r.Engine, r.Node)
				send = func(network table.NetworkID, frame []byte) { p.send(ownPort, p.datagram(network, frame)) }
			}
			r.publishAndWait()
			for first := headers; first <= longest; first += step {
				for port, network := range map[table.PortID]table.NetworkID{r.PortA: Red, r.PortC: Blue} {
					var want [][]byte
					for length := first; length < first+step && length <= longest; length++ {
						want = append(want, UDPFrame(MACA, MACD, false, 5, length-headers))
						send(network, want[len(want)-1])
					}
					// Send a last frame of the same flow to port B. When this frame has arrived, all earlier frames
					// have been processed.
					send(Red, UDPFrame(MACB, MACD, false, 5, 18))
					testkit.Until(t, "the last frame arrives", func() bool { return len(r.kernels[r.PortB].Sent()) > 0 })
					var got [][]byte
					r.paused(func() { got = r.kernels[port].Sent() })
					if others := len(r.kernels[r.PortA].Sent()) + len(r.kernels[r.PortC].Sent()); others > 0 || !slices.EqualFunc(got, want, bytes.Equal) {
						t.Fatalf("network %d, %d lengths from %d: its port got %d frames, and the other network's got %d", network, len(want), first, len(got), others)
					}
				}
			}
		})
	}
}

func (r *rig) setMTU(id table.PortID, mtu int) {
	p := r.Snapshot().Ports[id.Index()]
	p.MTU = mtu
	r.Must(r.SetPort(p))
	r.publish()
}

// joined concatenates the payloads of IPv4 fragments. Each frame begins with "outer" bytes of encapsulation.
func joined(frames [][]byte, outer int) (data []byte) {
	for _, b := range frames {
		data = append(data, b[outer+packet.EthernetLen+packet.IPv4MinLen:]...)
	}
	return data
}

// Each fragment is sent and counted, whether the packet and its fragments fill one buffer or several. A capture shows
// the packet once.
func TestEachFragmentIsSentAndCounted(t *testing.T) {
	for workers := 1; workers <= 2; workers++ {
		for _, c := range []struct {
			to              packet.MAC
			mtu, size, want int
		}{{MACB, 1300, 1472, 2}, {MACB, 1300, 8000, 7}, {MACB, 4000, 8000, 3}, {MACD, 1446, 1472, 2}, {MACD, 1446, 8000, 6}} {
			t.Run(fmt.Sprint(workers, c), func(t *testing.T) {
				r := newRig(t, Config{Workers: workers, Uplinks: 1})
				r.setMTU(r.PortB, c.mtu)
				out := r.kernels[r.PortB]
				outer := 0
				verdict := walk.Local
				if c.to == MACD {
					out = r.uplinks[0]
					outer = srv6.BaseOverhead
					verdict = walk.Remote
				}
				frame := UDPFrame(c.to, MACA, false, 1, c.size)
				copy(frame[42:], bytes.Repeat([]byte("0123456789a"), c.size))
				send := func(total int) {
					r.deliver(r.kernels[r.PortA], frame)
					got, sent := r.accounted(r.PortA, uint64(total)), out.Sent()
					if len(sent) != c.want || got.Verdicts[verdict] != uint64(total) || !bytes.Equal(joined(sent, outer), UDPOf(frame)) {
						t.Errorf("%d frames with the verdicts %v do not make up the packet", len(sent), got.Verdicts)
					}
				}
				send(c.want)
				capture, err := r.StartCapture(ledger.CaptureOptions{})
				r.Must(err)
				defer r.EndCapture(capture)
				send(2 * c.want)
				if all := drained(t, capture, 1); len(all) != 1 || all[0].Verdict != verdict || all[0].Len != len(frame) {
					t.Errorf("captured %d frames, the first with %d bytes and the verdict %v", len(all), all[0].Len, all[0].Verdict)
				}
			})
		}
	}
}

func TestEachUnsentFragmentIsADrop(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	r.Must(r.RemovePort(r.PortB.Index()))
	r.deliver(r.kernels[r.PortA], UDPFrame(MACB, MACA, false, 1, 8000))
	if c := r.accounted(r.PortA, 6); c.Drops[walk.ReasonNoSocket] != 6 {
		t.Errorf("the drops are %v, want 6 for the missing socket", c.Drops)
	}
}

// A packet with segmentation offload (GSO) holds several datagrams. The worker fragments each datagram separately, even
// if the egress port accepts GSO packets.
func TestSegmentsAreFragmentedWithoutAllocating(t *testing.T) {
	const size = 1400
	r := newStillRig(t, Config{Workers: 1})
	r.setMTU(r.PortB, 1364)
	a := r.plugTap(r.PortA, 0)
	b := r.plugTap(r.PortB, tapTSO)
	w := r.workers[0]
	h := partial(34, 6)
	frame := UDPFrame(MACB, MACA, false, 1, 2*size+100)
	h[1] = unix.VIRTIO_NET_HDR_GSO_UDP_L4
	binary.NativeEndian.PutUint16(h[4:], size)
	a.write(h, frame)
	for i, want := range []struct{ id, field, len uint16 }{{0, 0x2000, 1364}, {0, 168, 84}, {1, 0x2000, 1364}, {1, 168, 84}, {2, 0, 128}} {
		header, got := b.read()
		if ip := packet.IPv4(got[packet.EthernetLen:]); header != (offload.Header{}) || ip.ID() != want.id ||
			binary.BigEndian.Uint16(ip[6:]) != want.field || len(ip) != int(want.len) {
			t.Errorf("frame %d: %d bytes with the header %x", i, len(ip), ip[:20])
		}
	}
	r.accounted(r.PortA, 5)
	written := append(h[:], frame...)
	w.do(func() {
		k := w.byPort[r.PortA.Index()]
		allocs := testing.AllocsPerRun(20, func() {
			_, _ = a.tap.Write(written)
			w.activate(k)
			w.serve()
			w.flushAll()
		})
		if frames := k.row[ledger.RX].Load(); allocs != 0 || frames != 22*5 {
			t.Errorf("%v allocations in each round, %d frames", allocs, frames)
		}
	})
}

// Each packet in this test becomes three fragments. Every fragment counts against the number of frames that a port may
// send in one round.
func TestFragmentsCountTowardsAPortsShareOfTheWorker(t *testing.T) {
	const packets, rounds = 220, 2
	for _, driver := range []string{"af_xdp", "af_packet"} {
		t.Run(driver, func(t *testing.T) {
			r := newStillRig(t, Config{Workers: 1, ChunksPerShard: 2432})
			r.setMTU(r.PortB, 576)
			frame, w := UDPFrame(MACB, MACA, false, 1, 1472), r.workers[0]
			send := func() { r.deliver(r.kernels[r.PortA], frame) }
			if driver == "af_packet" {
				a := r.plugTap(r.PortA, 0)
				send = func() { a.write(offload.Header{}, frame) }
			}
			defer r.pause()()
			for range packets {
				send()
			}
			k := w.byPort[r.PortA.Index()]
			w.activate(k)
			for range rounds {
				w.serve()
			}
			w.flushAll()
			// A worker can exceed the port's share of frames by one batch, and deducts the excess in the next round.
			if n := k.row[ledger.RX].Load(); n < burst || n > rounds*burst+2*batch {
				t.Errorf("%d frames in %d rounds", n, rounds)
			}
		})
	}
}
