// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
)

const (
	ownPort      = 4754
	datagramSize = 1434 // fills an MTU of 1500 over IPv4
)

// With two workers, ports A and B belong to different workers. So the worker that receives a UDP packet must hand the
// frames for one of the ports over to the other worker.
func TestUDPCarriesFramesBothWaysWithoutAnyDevice(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := newRig(t, Config{Workers: workers})
		r.SetUplinks(nil)
		p, received := useUDP(t, r.Engine, r.Node), uint64(0)
		for id, mac := range map[table.PortID]packet.MAC{r.PortA: MACA, r.PortB: MACB} {
			port := r.Snapshot().Ports[id.Index()]
			port.MTU = 8000
			r.Must(r.SetPort(port))
			r.publishAndWait()
			for i, size := range []int{30, 1400, 7000} {
				out := UDPFrame(MACD, mac, i == 1, 5, size)
				in := UDPFrame(mac, MACD, i == 1, 5, size)
				r.deliver(r.kernels[id], out)
				if got := p.receive(); !bytes.Equal(got, out) {
					t.Errorf("%d workers: node2 received %x", workers, got)
				}
				for _, d := range slices.Backward(p.datagrams(in)) {
					p.send(ownPort, d)
				}
				received++
				if c := udpAccounted(t, r.Engine, received); c.Verdicts[walk.Local] != received {
					t.Fatalf("%d workers, %d bytes: the transport's counters: %+v", workers, size, c)
				}
				var got [][]byte
				testkit.Until(t, "a frame at the port", func() bool {
					got = r.kernels[id].Sent()
					return len(got) > 0
				})
				if len(got) != 1 || !bytes.Equal(got[0], in) {
					t.Errorf("%d workers: the port received %x", workers, got)
				}
			}
			if c := r.accounted(id, 3); c.Verdicts[walk.Remote] != 3 {
				t.Errorf("%d workers: the port's counters: %+v", workers, c)
			}
		}
		testkit.Until(t, "all sent packets are counted", func() bool { return r.UplinkCounters(r.UDPUplink()).TX == received })
	}
}

func TestRefusedUDPPacketsAreOnlyCounted(t *testing.T) {
	r := newRig(t, Config{Workers: 4, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	own3, node3 := connect(t, r.Engine, "node3", 0x200)
	_, deleted := connect(t, r.Engine, "node4", 0x300)
	r.SetKeys(keyring(p.own, own3))
	capture, err := r.StartCapture(ledger.CaptureOptions{})
	r.Must(err)
	defer r.EndCapture(capture)
	outer := Outer(t, UDPFrame(MACA, MACD, false, 5, 30), nil, uint32(Red), 7)
	good := seal(p.session, 1, outer)
	changed := seal(p.session, 1, outer)
	changed[len(changed)/2] ^= 1
	otherLane := slices.Clone(good)
	otherLane[esp.LaneOffset]++
	p.send(ownPort, good)
	received, want := uint64(1), map[walk.DropReason]uint64{}
	udpAccounted(t, r.Engine, received)
	for i, c := range []struct {
		name     string
		datagram []byte
		reason   walk.DropReason
	}{
		{"empty", nil, walk.ReasonUDPForged},
		{"changed", changed, walk.ReasonUDPForged},
		{"truncated", seal(p.session, 1, outer)[:len(good)-4], walk.ReasonUDPForged},
		{"replayed", good, walk.ReasonUDPReplayed},
		{"replayed from another port", good, walk.ReasonUDPReplayed},
		{"replayed to another worker", otherLane, walk.ReasonUDPForged},
		{"reflected", seal(p.own, 1, outer), walk.ReasonUDPUnknownSession},
		{"from a deleted node", seal(deleted, 1, outer), walk.ReasonUDPUnknownSession},
		{"from another node's locator", seal(node3, 1, outer), walk.ReasonOuterSource},
		{"not an IPv6 packet", seal(p.session, 1, UDPFrame(MACA, MACD, false, 5, 30)), walk.ReasonOuter},
		{"the beginning of a packet alone", seal(p.session, 1, outer[:30]), walk.ReasonUDPIncomplete},
		{"a handshake of an unknown node", esp.NewPeer("node9", "node1", nil, nil).Wrap(&[esp.BodyLen]byte{}, 1), walk.ReasonUDPUnknownKey},
	} {
		attacker := udpPeer{t: t, conn: p.listen(6000 + i)}
		attacker.send(ownPort, c.datagram)
		received++
		want[c.reason]++
		if got := udpAccounted(t, r.Engine, received); got.Drops[c.reason] != want[c.reason] || got.Verdicts[walk.Local] != 1 || got.TX != 0 {
			t.Fatalf("%s: the counters are %+v, want the packet dropped with its reason", c.name, got)
		}
	}
	got := drained(t, capture, 1)
	if len(got) != 1 || got[0].From != ledger.UplinkDevice(r.UDPUplink()) || !bytes.Equal(got[0].data, outer[packet.EthernetLen+packet.IPv6Len:]) {
		t.Errorf("captured %+v, want one packet from the UDP transport", got)
	}
}

// RFC 9347 allows packets that are longer than a worker's buffer.
func TestUDPPacketsOfTheGreatestLengthsAreOnlyCounted(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	r.SetUplinks(nil)
	p := useUDP(t, r.Engine, r.Node)
	port := r.Snapshot().Ports[r.PortA.Index()]
	port.MTU = 1500
	r.Must(r.SetPort(port))
	r.publishAndWait()
	for i, length := range []int{table.AnyLength, table.AnyLength + 1, aggfrag.MaxPacket} {
		headers := packet.IPv6Len + len(UDPFrame(MACA, MACD, true, 5, 0))
		for _, d := range p.datagrams(UDPFrame(MACA, MACD, true, 5, length-headers)) {
			p.send(ownPort, d)
		}
		want := uint64(i + 1)
		if c := udpAccounted(t, r.Engine, want); c.Drops[walk.ReasonTooBig] != want {
			t.Fatalf("%d bytes: the counters are %+v, want the packet dropped as too big", length, c)
		}
	}
}

// A replayed datagram is refused even if the replay and the original reach different workers. That can happen because
// the kernel passes all datagrams of a GSO message to the socket that it chose for the first datagram.
func TestReplayBehindAnotherDatagramIsRefusedByTheOtherWorker(t *testing.T) {
	r := newRig(t, Config{Workers: 4, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	outer := Outer(t, UDPFrame(MACA, MACD, false, 5, 30), nil, uint32(Red), 7)
	original := seal(p.session, 1, outer)
	p.send(ownPort, original)
	udpAccounted(t, r.Engine, 1)
	raw, err := p.conn.SyscallConn()
	r.Must(err)
	r.Must(raw.Control(func(fd uintptr) { r.Must(unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_SEGMENT, len(original))) }))
	p.send(ownPort, slices.Concat(seal(p.session, 2, outer), original))
	if c := udpAccounted(t, r.Engine, 3); c.Verdicts[walk.Local] != 2 || c.Drops[walk.ReasonUDPForged] != 1 {
		t.Errorf("the counters are %+v, want 2 packets forwarded and 1 dropped as forged", c)
	}
}

func TestUDPProbeIsAnsweredByUDPToTheNodesAddress(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	p.node.NextHops[0].Uplink = 0
	r.Must(r.SetNode(p.node))
	r.publishAndWait()
	elsewhere := udpPeer{t: t, conn: p.listen(5001)}
	elsewhere.send(ownPort, p.datagram(0, ProbeFrame(packet.ICMPv6Echo)))
	if got := p.receive(); !bytes.Equal(got, ProbeFrame(packet.ICMPv6EchoReply)) {
		t.Errorf("the answer is %x", got)
	}

	encap := p.node.NextHops[0].Encap
	probe := make([]byte, encap.ProbeLen())
	encap.Probe(probe, 1, 7)
	at, err := r.SendUplink(r.UDPUplink(), 1, probe)
	r.Must(err)
	if got := p.receive(); !bytes.Equal(got, ProbeFrame(packet.ICMPv6Echo)) || at.Load() == 0 {
		t.Errorf("the probe is %x, sent at %d", got, at.Load())
	}
}

func TestErrorAboutANativeFrameReturnsByUDP(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	r.deliver(r.uplinks[0], Outer(t, UDPFrame(MACA, MACD, true, 5, 1500), nil, uint32(Red), 7))
	if got := p.receive(); got[packet.EthernetLen+packet.IPv6Len] != packet.ICMPv6PacketTooBig {
		t.Errorf("node2 received %x, want a Packet Too Big", got)
	}
}

// udpRound returns a function that makes a worker forward a burst of frames from port A into the UDP transport. The
// worker then receives the same frames again. The function returns the number of frames.
func udpRound(t testing.TB, payload int) func() int {
	r := newRound(t, UDPFrame(MACD, MACA, false, 1, payload))
	p := useUDP(t, r.Engine, r.Node)
	p.node.UDP = netip.MustParseAddrPort("127.0.0.1:4754")
	r.Must(r.SetNode(p.node))
	both := esp.Direction{SPI: 256, Key: &esp.Key{1}, Senders: r.Senders()}
	loop, err := esp.NewSession(esp.NewPeer("node1", "node2", nil, nil), both, both)
	r.Must(err)
	r.SetKeys(keyring(loop))
	r.Publish(r.Snapshot())
	r.w.loadSnapshot()
	return func() int {
		r.w.pollIdle()
		return r.burst()
	}
}

func TestUDPRoundDoesNotAllocate(t *testing.T) {
	burst := udpRound(t, xsk.MaxFrame/2)
	if n := testing.AllocsPerRun(20, func() { burst() }); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

// BenchmarkUDPRound includes the system calls, and the kernel's work on the loopback device.
func BenchmarkUDPRound(b *testing.B) {
	for _, payload := range []int{22, 1300} {
		b.Run(fmt.Sprint("payload=", payload), func(b *testing.B) {
			burst := udpRound(b, payload)
			b.ReportAllocs()
			b.ResetTimer()
			for done := 0; done < b.N; {
				done += burst()
			}
		})
	}
}

// Two workers of node2 send frames of one length in one lane, with the same sequence numbers.
func TestFragmentsOfTwoWorkersAreNotJoined(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	r.SetUplinks(nil)
	p := useUDP(t, r.Engine, r.Node)
	r.publishAndWait()
	both := esp.Direction{SPI: 0x200, Key: &esp.Key{3}, Senders: 2}
	session, err := esp.NewSession(esp.NewPeer("node1", "node2", nil, nil), both, both)
	r.Must(err)
	r.SetKeys(keyring(session))
	var want [][]byte
	var packers [2]aggfrag.Packer
	for worker := range packers {
		frame := UDPFrame(MACA, MACD, false, 5, 1000)
		frame[100] = byte(worker)
		frame[900] = byte(worker)
		want = append(want, frame)
		packers[worker].Add([][]byte{Outer(t, frame, nil, uint32(Red), 7)[packet.EthernetLen:]})
	}
	for _, worker := range []int{0, 1, 0, 1} {
		payload, _, _ := packers[worker].Next(600)
		datagram, _ := session.Seal(nil, worker, 0, payload)
		p.send(ownPort, datagram)
	}
	if c := udpAccounted(t, r.Engine, 2); c.Verdicts[walk.Local] != 2 {
		t.Fatalf("the transport's counters: %+v", c)
	}
	var got [][]byte
	testkit.Until(t, "two frames at the port", func() bool {
		got = append(got, r.kernels[r.PortA].Sent()...)
		return len(got) == len(want)
	})
	slices.SortFunc(got, bytes.Compare)
	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Error("the port received frames that no worker has sent")
	}
}
