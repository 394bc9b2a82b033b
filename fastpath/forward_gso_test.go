// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// tcpTo returns a TCP frame from host A with n bytes of payload. The packet is not yet segmented, like a packet that a
// virtual machine with TSO passes to its host.
func tcpTo(t testing.TB, dst packet.MAC, v6 bool, n int) (frame, payload []byte) {
	payload = make([]byte, n)
	for i := range payload {
		payload[i] = byte(i * 7 >> 3)
	}
	tcp := &layers.TCP{SrcPort: 80, DstPort: 9000, Seq: 1<<32 - 2000, Ack: 5, ACK: true, PSH: true, FIN: true, CWR: true, Window: 500,
		Options: []layers.TCPOption{{OptionType: 1}, {OptionType: 1}, {OptionType: 8, OptionLength: 10, OptionData: []byte{1, 2, 3, 4, 5, 6, 7, 8}}}}
	if v6 {
		ip := IP6(IP6A, IP6D, layers.IPProtocolTCP)
		_ = tcp.SetNetworkLayerForChecksum(ip)
		return Serialize(t, Ether(dst, MACA, layers.EthernetTypeIPv6), ip, tcp, gopacket.Payload(payload)), payload
	}
	ip := IP4(IPA, IPD, layers.IPProtocolTCP)
	ip.Id = 0xffff
	ip.Flags = layers.IPv4DontFragment
	_ = tcp.SetNetworkLayerForChecksum(ip)
	return Serialize(t, Ether(dst, MACA, layers.EthernetTypeIPv4), ip, tcp, gopacket.Payload(payload)), payload
}

// whole returns the virtio header with which a guest asks to split a frame into segments of the given size. The frame
// must come from tcpTo.
func whole(frame []byte, size int) offload.Header {
	var l packet.Layout
	packet.Parse(frame, &l)
	var h offload.Header
	h.SetTCP(l.IsIPv4(), l.L4, l.L4+32, size)
	return h
}

// If the egress device does not accept an unsegmented (GSO) packet, the worker splits the packet by its segment size.
// Every header field of the segments must be correct.
func TestWholePacketsAreCutByTheirSegmentSize(t *testing.T) {
	const size = 1200
	for _, to := range []struct {
		name string
		mac  packet.MAC
	}{{"local", MACB}, {"remote", MACD}, {"gateway", GatewayMAC}} {
		for workers := 1; workers <= 2; workers++ {
			t.Run(fmt.Sprint(to.name, " ", workers), func(t *testing.T) {
				r := newRig(t, Config{Workers: workers, Uplinks: 1, ChunksPerShard: 2432})
				network := r.Snapshot().Networks[r.Snapshot().Ports[r.PortA.Index()].Net].Network
				network.Gateway.MAC = GatewayMAC
				r.Must(r.SetNetwork(network))
				a, total := r.plugTap(r.PortA, 0), 0
				out, outer := r.kernels[r.PortB], 0
				if to.mac != MACB {
					out, outer = r.uplinks[0], srv6.BaseOverhead
				}
				for i, n := range []int{size + 1, 2 * size, 30000, 64000} {
					frame, payload := tcpTo(t, to.mac, i%2 == 0, n)
					segments := (n + size - 1) / size
					total += segments
					a.write(whole(frame, size), frame)
					c, sent := r.accounted(r.PortA, uint64(total)), out.Sent()
					if len(sent) != segments {
						t.Fatalf("%d segments sent, want %d: %v %v", len(sent), segments, c.Verdicts, c.Drops)
					}
					var got []byte
					for i, b := range sent {
						if outer != 0 && int(binary.BigEndian.Uint16(b[18:])) != len(b)-outer {
							t.Errorf("segment %d: wrong outer length in %x", i, b[:outer])
						}
						b = b[outer:]
						if packet.MAC(b) == GatewayMAC {
							t.Errorf("segment %d was not routed", i)
						}
						got = append(got, segment(t, b, frame, i, len(got), i == segments-1, len(frame)-n-14+size)...)
					}
					if !bytes.Equal(got, payload) {
						t.Error("the payload changed")
					}
				}
			})
		}
	}
}

// A port that accepts unsegmented (GSO) packets gets each packet in one piece, from any worker. Each segment still
// counts as one frame.
func TestWholePacketsStayWholeForAPortThatTakesThem(t *testing.T) {
	const size, n = 1000, 10
	for _, c := range []struct {
		name           string
		workers        int
		offloads       int
		noGRO          bool
		frames, merged int
	}{
		{"one worker", 1, tapTSO, false, 1, n - 1},
		{"two workers", 2, tapTSO, false, 1, n - 1},
		{"the kernel cuts it for a guest without TSO", 1, 0, false, n, n - 1},
		{"an endpoint without GRO", 1, tapTSO, true, n, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t, Config{Workers: c.workers})
			p := r.Snapshot().Ports[r.PortB.Index()]
			p.NoGRO = c.noGRO
			r.Must(r.SetPort(p))
			a, b := r.plugTap(r.PortA, 0), r.plugTap(r.PortB, c.offloads)
			before := UDPTo(t, MACB, IPB, 9)
			frame, payload := tcpTo(t, MACB, false, n*size)
			a.write(offload.Header{}, before)
			a.write(whole(frame, size), frame)
			r.accounted(r.PortA, 1+n)
			if _, got := b.read(); !bytes.Equal(got, before) {
				t.Errorf("the earlier frame was overtaken by %d bytes", len(got))
			}
			var got []byte
			for range c.frames {
				_, f := b.read()
				got = append(got, f[len(frame)-len(payload):]...)
			}
			if to := r.Counters(r.PortB.Index()); !bytes.Equal(got, payload) || to.TX != 1+n || to.TXMerged != uint64(c.merged) {
				t.Errorf("%d of %d bytes arrived; %d frames sent, %d merged", len(got), len(payload), to.TX, to.TXMerged)
			}
			if slices.Max(r.Handoffs()) != 0 {
				t.Errorf("frames were handed to another worker: %v", r.Handoffs())
			}
		})
	}
}

// The segments of this packet need more buffers than are free for both ports together. The worker must send the queued
// segments, so that their buffers become free again. It must not drop any segment.
func TestQueuedFramesAreSentBeforeOneIsDroppedForLackOfChunks(t *testing.T) {
	const size, n = 100, 250
	r := newRig(t, Config{Workers: 1, ChunksPerShard: 128})
	p := r.Snapshot().Ports[r.PortB.Index()]
	p.NoGRO = true
	r.Must(r.SetPort(p))
	a := r.plugTap(r.PortA, 0)
	r.plugTap(r.PortB, 0)
	frame, _ := tcpTo(t, MACB, false, n*size)
	a.write(whole(frame, size), frame)
	if c := r.accounted(r.PortA, n); c.Verdicts[walk.Local] != n {
		t.Errorf("%d of %d segments were sent, and %d found no chunk", c.Verdicts[walk.Local], n, c.Drops[walk.ReasonNoFreeFrame])
	}
}

// An unsegmented (GSO) packet is too big if its segments exceed the MTU. The packet's sender then gets one ICMP error.
func TestTooBigIsJudgedByTheSegmentSize(t *testing.T) {
	const fits = 1446 - 20 - 32
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	a := r.plugTap(r.PortA, 0)
	frame, _ := tcpTo(t, MACD, false, 5*fits)
	a.write(whole(frame, fits), frame)
	a.write(whole(frame, fits+1), frame)
	c := r.accounted(r.PortA, 10)
	if c.Verdicts[walk.Remote] != 5 || c.Drops[walk.ReasonTooBig] != 5 {
		t.Errorf("got the verdicts %v and %d too_big drops, want 5 forwarded and 5 too_big", c.Verdicts, c.Drops[walk.ReasonTooBig])
	}
	if _, icmp := a.read(); icmp[34] != 3 || icmp[35] != 4 || binary.BigEndian.Uint16(icmp[40:]) != 1446 {
		t.Errorf("the sender got %x, want ICMP Fragmentation Needed", icmp[:42])
	}
}

// segment checks the headers of b, which is segment i of the packet "whole" and begins at the given payload offset. It
// returns the segment's payload.
func segment(t *testing.T, b, whole []byte, i, offset int, last bool, most int) []byte {
	t.Helper()
	p := gopacket.NewPacket(b, layers.LayerTypeEthernet, gopacket.Default)
	w := gopacket.NewPacket(whole, layers.LayerTypeEthernet, gopacket.Default)
	if err := p.ErrorLayer(); err != nil {
		t.Fatal(err.Error())
	}
	if len(b)-14 > most || (!last && len(b)-14 != most) {
		t.Errorf("segment %d: %d bytes of IP, want %d", i, len(b)-14, most)
	}
	var l packet.Layout
	if !packet.Parse(b, &l) || l.End() != len(b) {
		t.Fatalf("segment %d: IP of %d bytes in a frame of %d", i, l.L3Len, len(b))
	}
	got := p.Layer(layers.LayerTypeTCP).(*layers.TCP)
	want := w.Layer(layers.LayerTypeTCP).(*layers.TCP)
	if got.Seq != want.Seq+uint32(offset) || got.Ack != want.Ack || got.Window != want.Window || len(got.Options) != len(want.Options) {
		t.Errorf("segment %d has a wrong TCP header: %+v", i, got)
	}
	if got.FIN != last || got.PSH != last || got.CWR != (i == 0) || !got.ACK {
		t.Errorf("segment %d has wrong TCP flags: FIN %t PSH %t CWR %t ACK %t", i, got.FIN, got.PSH, got.CWR, got.ACK)
	}
	if ip, ok := p.Layer(layers.LayerTypeIPv4).(*layers.IPv4); ok && ip.Id != uint16(0xffff+i) {
		t.Errorf("segment %d has the wrong IPv4 identification %d", i, ip.Id)
	}
	_ = got.SetNetworkLayerForChecksum(p.NetworkLayer())
	if err, faults := p.VerifyChecksums(); err != nil || len(faults) != 0 {
		t.Errorf("segment %d has wrong checksums: %+v %v", i, faults, err)
	}
	return got.Payload
}

// tcpFrame returns a TCP frame with n bytes of payload. It goes from host A to host B, or back.
func tcpFrame(t *testing.T, fromA bool, tcp layers.TCP, n int) []byte {
	ether := Ether(MACB, MACA, layers.EthernetTypeIPv4)
	ip := IP4(IPA, IPB, layers.IPProtocolTCP)
	tcp.SrcPort = 80
	tcp.DstPort = 9000
	if !fromA {
		ether = Ether(MACA, MACB, layers.EthernetTypeIPv4)
		ip = IP4(IPB, IPA, layers.IPProtocolTCP)
		tcp.SrcPort, tcp.DstPort = tcp.DstPort, tcp.SrcPort
	}
	_ = tcp.SetNetworkLayerForChecksum(ip)
	return Serialize(t, ether, ip, &tcp, gopacket.Payload(make([]byte, n)))
}

func (r *rig) changePort(id table.PortID, change func(*table.Port)) {
	p := *r.Snapshot().PortByID(id)
	change(&p)
	r.Must(r.SetPort(p))
}

// wholeSenders has a function for each driver. It gives port A that driver, and returns a function with which A sends a
// packet that awaits segmentation.
func wholeSenders() map[string]func(r *rig) func(frame []byte, size int) {
	return map[string]func(*rig) func([]byte, int){
		"af_xdp": func(r *rig) func([]byte, int) {
			ring, _ := r.plugWhole(r.PortA)
			return func(frame []byte, size int) { r.deliver(ring, described(frame, size)) }
		},
		"af_packet": func(r *rig) func([]byte, int) {
			guest := r.plugTap(r.PortA, 0)
			return func(frame []byte, size int) { guest.write(whole(frame, size), frame) }
		},
	}
}

// B opens a connection, and A answers with a whole packet. Both close it. The policy lets A send only within a
// connection, so A's next packet shows whether the flow is still tracked.
func TestTheFINOfAWholePacketEndsItsFlow(t *testing.T) {
	const size, segments = 1000, 5
	for driver, plug := range wholeSenders() {
		for _, side := range []string{"sender", "receiver"} {
			for _, fin := range []bool{true, false} {
				t.Run(fmt.Sprint(driver, ", policy at the ", side, ", FIN ", fin), func(t *testing.T) {
					r := newStillRig(t, Config{Workers: 1})
					policy := &model.Policy{Namespace: "default", Name: "db", Pods: Apps("db")[0].Pods}
					selected := r.PortA
					if side == "sender" {
						policy.Egress.Isolates = true
					} else {
						selected = r.PortB
						policy.Ingress.Isolates = true
					}
					r.changePort(selected, func(p *table.Port) {
						p.Member = Member("db")
						p.Flows = conntrack.New(conntrack.FewWords)
					})
					r.Must(r.SetPolicy(Red, policy))
					send := plug(r)
					r.deliver(r.kernels[r.PortB], tcpFrame(t, false, layers.TCP{SYN: true}, 0))
					r.accounted(r.PortB, 1)
					send(tcpFrame(t, true, layers.TCP{ACK: true, FIN: fin}, segments*size), size)
					r.accounted(r.PortA, segments)
					r.deliver(r.kernels[r.PortB], tcpFrame(t, false, layers.TCP{ACK: true, FIN: true}, 0))
					r.accounted(r.PortB, 2)

					r.paused(func() { r.time.advance(10 * time.Minute) })
					send(tcpFrame(t, true, layers.TCP{ACK: true}, segments*size), size)
					want := uint64(0)
					if fin {
						want = segments
					}
					if c := r.accounted(r.PortA, 2*segments); c.Verdicts[walk.Dropped] != want {
						t.Errorf("%d segments were dropped, want %d", c.Verdicts[walk.Dropped], want)
					}
				})
			}
		}
	}
}

func TestTheMSSOfAWholeSYNIsLowered(t *testing.T) {
	const (
		size     = 500
		segments = 3
		mtu      = 1300
	)
	for driver, plug := range wholeSenders() {
		t.Run(driver, func(t *testing.T) {
			r := newRig(t, Config{Workers: 1})
			r.changePort(r.PortB, func(p *table.Port) {
				p.MTU = mtu
				p.ClampMSS = true
			})
			send := plug(r)
			mss := layers.TCPOption{OptionType: layers.TCPOptionKindMSS, OptionData: binary.BigEndian.AppendUint16(nil, 9000)}
			send(tcpFrame(t, true, layers.TCP{SYN: true, Options: []layers.TCPOption{mss}}, segments*size), size)
			r.accounted(r.PortA, segments)
			sent := r.kernels[r.PortB].Sent()
			if len(sent) != segments {
				t.Fatalf("%d of %d segments arrived", len(sent), segments)
			}
			for i, b := range sent {
				const value = packet.EthernetLen + packet.IPv4MinLen + 22
				if got := binary.BigEndian.Uint16(b[value:]); got != mtu-40 {
					t.Errorf("segment %d has the MSS %d, want %d", i, got, mtu-40)
				}
			}
		})
	}
}
