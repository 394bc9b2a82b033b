// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
)

const (
	ownPort      = 4754
	datagramSize = 1434 // fills an MTU of 1500 over IPv4
)

// udpPeer simulates node2 with an ordinary UDP socket, in the same network namespace as the engine's sockets.
type udpPeer struct {
	t    testing.TB
	ns   *testnet.NS
	conn *net.UDPConn
	node table.Node
	// These are the two ends of one encrypted session: own belongs to the engine, and session belongs to node2.
	own, session *esp.Session
	opener       esp.Receiver
	unpacker     *aggfrag.Reassembler
}

func keyring(sessions ...*esp.Session) *esp.Keyring {
	k := esp.NewKeyring(1)
	for _, s := range sessions {
		k.AddSession(s, true)
	}
	return k
}

// connect returns both ends of a session between an engine and the named node.
func connect(t testing.TB, e *Engine, node string, spi uint32) (own, other *esp.Session) {
	in := esp.Direction{SPI: spi, Key: &esp.Key{1, byte(spi)}, Senders: 1}
	out := esp.Direction{SPI: spi + 1, Key: &esp.Key{2, byte(spi)}, Senders: e.Senders()}
	own, err := esp.NewSession(esp.NewPeer("node1", node, nil, nil), in, out)
	testkit.Must(t, err)
	other, err = esp.NewSession(esp.NewPeer(node, "node1", nil, nil), out, in)
	testkit.Must(t, err)
	return own, other
}

// useUDP opens the engine's UDP port, and makes the UDP transport the next hop to node2.
func useUDP(t testing.TB, e *Engine, n *Node) *udpPeer {
	t.Helper()
	p := &udpPeer{t: t, ns: testnet.New(t, "udp"), unpacker: aggfrag.NewReassembler()}
	encap, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC, Source: SelfLocator, Dest: OtherLocator, Function: srv6.DefaultFunction})
	n.Must(err)
	p.node = table.Node{
		Name: "node2", Locator: OtherLocator, Alive: true, UDP: netip.MustParseAddrPort("127.0.0.1:5000"), UDPSize: datagramSize,
		NextHops: []table.NextHop{{Uplink: uint8(e.UDPUplink()), Encap: encap, MTU: table.AnyLength}},
	}
	p.own, p.session = connect(t, e, "node2", 0x100)
	p.opener.Workers = 1
	e.SetKeys(keyring(p.own))
	n.Must(n.SetNode(p.node))
	e.Publish(n.Snapshot())
	n.Must(p.ns.Do(func() error { return e.OpenUDP(ownPort) }))
	p.conn = p.listen(5000)
	return p
}

func (p *udpPeer) listen(port int) (conn *net.UDPConn) {
	testkit.Must(p.t, p.ns.Do(func() (err error) {
		conn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: port})
		return err
	}))
	p.t.Cleanup(func() { testkit.Must(p.t, conn.Close()) })
	return conn
}

// datagram returns the UDP payload with which node2 sends an inner frame into a network.
func (p *udpPeer) datagram(network table.NetworkID, inner []byte) []byte {
	return seal(p.session, 0, Outer(p.t, inner, nil, uint32(network), 7))
}

func seal(s *esp.Session, lane int, outer []byte) []byte {
	b, _ := s.Seal(nil, 0, lane, [][]byte{make([]byte, aggfrag.HeaderLen), outer[packet.EthernetLen:]})
	return b
}

// datagrams returns the datagrams of a path with the MTU 1500, with which node2 sends frames into the network Red.
func (p *udpPeer) datagrams(frames ...[]byte) (list [][]byte) {
	var packer aggfrag.Packer
	for _, inner := range frames {
		packer.Add([][]byte{Outer(p.t, inner, nil, uint32(Red), 7)[packet.EthernetLen:]})
	}
	for packer.More() {
		payload, _, _ := packer.Next(datagramSize)
		b, _ := p.session.Seal(nil, 0, 0, payload)
		list = append(list, b)
	}
	return list
}

func (p *udpPeer) send(port int, payload []byte) {
	p.t.Helper()
	_, err := p.conn.WriteToUDP(payload, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	testkit.Must(p.t, err)
}

// receive returns the inner frame of the next packet for node2. The packet must not share a datagram with a later one.
func (p *udpPeer) receive() (inner []byte) {
	p.t.Helper()
	return p.receiveMany(1)[0]
}

// receiveMany is like receive, for at least the given number of packets.
func (p *udpPeer) receiveMany(packets int) (inner [][]byte) {
	p.t.Helper()
	b := make([]byte, 1<<16)
	testkit.Must(p.t, p.conn.SetReadDeadline(time.Now().Add(time.Minute)))
	for len(inner) < packets {
		n, err := p.conn.Read(b)
		testkit.Must(p.t, err)
		payload, _, verdict := p.opener.Open(keyring(p.session), b[:n], 0)
		if verdict != esp.Data || n > esp.SealedLen(aggfrag.HeaderLen+datagramSize) {
			p.t.Fatalf("node2 received an invalid datagram: %x", b[:n])
		}
		stream, seq := esp.Position(b)
		p.unpacker.Unpack(aggfrag.Origin{Stream: stream, Seq: seq}, payload, func(outer []byte, _ byte) {
			if packet.IPv6(outer).Destination().Hi != OtherLocator.Hi {
				p.t.Fatalf("node2 received a packet for another node: %x", outer)
			}
			inner = append(inner, slices.Clone(outer[packet.IPv6Len:]))
		})
	}
	return inner
}

// publishAndWait publishes the tables, and waits until all workers use them.
func (r *rig) publishAndWait() {
	s := r.Snapshot()
	r.Publish(s)
	r.Must(r.Quiesce(r.t.Context(), s.Version))
}

// udpAccounted waits until the UDP transport has received "want" packets, and the workers have counted a verdict for
// each packet.
func udpAccounted(t *testing.T, e *Engine, want uint64) (c Counters) {
	t.Helper()
	testkit.Until(t, fmt.Sprint("the verdicts of ", want, " UDP packets"), func() bool {
		c = e.UplinkCounters(e.UDPUplink())
		return c.RX == want && c.Unaccounted() == 0
	})
	return c
}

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
	capture, err := r.StartCapture(CaptureOptions{})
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
	if len(got) != 1 || got[0].From != UplinkDevice(r.UDPUplink()) || !bytes.Equal(got[0].data[packet.EthernetLen:], outer[packet.EthernetLen:]) {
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

func TestUnsentUDPPacketsHaveTheirReasons(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	p.ns.IP(t, "link set lo mtu 1300")
	capture, err := r.StartCapture(CaptureOptions{})
	r.Must(err)
	defer r.EndCapture(capture)
	for i, c := range []struct {
		to     netip.AddrPort
		reason walk.DropReason
	}{
		{p.node.UDP, walk.ReasonTooBig}, {netip.MustParseAddrPort("192.0.2.1:4754"), walk.ReasonUDPSend},
		{netip.AddrPort{}, walk.ReasonNodeUnresolved}, {p.node.UDP, walk.ReasonUDPNoSession}, {p.node.UDP, walk.ReasonNoSocket},
	} {
		switch c.reason {
		case walk.ReasonUDPNoSession:
			r.SetKeys(keyring())
		case walk.ReasonNoSocket:
			r.Must(r.CloseUDP(ownPort))
		}
		p.node.UDP = c.to
		r.Must(r.SetNode(p.node))
		r.publishAndWait()
		r.deliver(r.kernels[r.PortA], UDPFrame(MACD, MACA, false, 5, 1400))
		if n := r.accounted(r.PortA, uint64(i+1)).Drops[c.reason]; n != 1 {
			t.Errorf("%d drops for %v, want 1", n, c.reason)
		}
		if got := drained(t, capture, 1)[0]; got.Verdict != walk.Dropped || got.Reason != c.reason {
			t.Errorf("%v is captured as %v %v", c.reason, got.Verdict, got.Reason)
		}
	}
}

// udpSuccessor returns a new engine that is prepared to take over from r, as in a takeover. The new engine gets r's
// sockets, and r's session with the peer p.
func (r *rig) udpSuccessor(p *udpPeer) (e *Engine, h *Offer, state []byte) {
	h, fds := r.Offer()
	if len(fds) != h.Descriptors() {
		r.t.Fatalf("%d descriptors, want %d", len(fds), h.Descriptors())
	}
	e = r.succeed(h)
	var copies []int
	for _, fd := range fds[len(h.Sockets):] {
		fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		r.Must(err)
		copies = append(copies, fd)
	}
	r.Must(e.prepareUDP(h.UDP, copies))
	in, out := p.own.Directions()
	inherited, err := esp.InheritSession(esp.NewPeer("node1", "node2", nil, nil), in, out)
	r.Must(err)
	e.SetKeys(keyring(inherited))
	n, err := h.StateLen()
	r.Must(err)
	return e, h, make([]byte, n)
}

// probeFrom sends a probe from node2, waits for the engine's answer, and returns the probe's datagram. It fails the
// test if the answer reuses a nonce.
func (p *udpPeer) probeFrom() []byte {
	p.t.Helper()
	probe := p.datagram(0, ProbeFrame(packet.ICMPv6Echo))
	p.send(ownPort, probe)
	p.receive()
	return probe
}

// During a takeover, UDP packets that arrive while neither engine forwards wait in the sockets. The new engine is
// configured with another UDP port, and receives on both the old and the new port. It also completes a frame whose
// first datagram the old engine has read.
func TestTakeoverKeepsUDPPacketsCountersAndSequenceNumbers(t *testing.T) {
	r := bareRig(t, Config{Workers: 2, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	in := UDPFrame(MACA, MACD, false, 5, 30)
	e, h, state := r.udpSuccessor(p)
	r.Must(p.ns.Do(func() error { return e.OpenUDP(ownPort + 1) }))
	split := p.datagrams(UDPFrame(MACA, MACD, false, 5, 1400))
	p.send(ownPort, split[0])
	before := p.probeFrom()
	r.Freeze(state, func() {})
	p.send(ownPort, split[1])
	for range 20 {
		p.send(ownPort, p.datagram(Red, in))
	}
	_, err := e.Adopt(h, state, yes, yes)
	r.Must(err)
	r.stopFrozen()
	p.send(ownPort+1, p.datagram(Red, in))
	p.send(ownPort, before)
	p.probeFrom()
	if c := udpAccounted(t, e, 25); c.Verdicts[walk.Local] != 22 || c.Drops[walk.ReasonUDPReplayed] != 1 {
		t.Errorf("the counters are %+v, want 22 packets forwarded and 1 dropped as replayed", c)
	}
	r.Must(e.Stop())
	r.Must(r.close())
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

func TestEachNodeOfABatchGetsDatagramsOfItsOwnSize(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	wide := p.node
	wide.Name = "node3"
	wide.Locator = MustLocator("2001:db8:0:3::/64")
	wide.UDP = netip.MustParseAddrPort("127.0.0.1:5001")
	wide.UDPSize = 4 * datagramSize
	encap, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC, Source: SelfLocator, Dest: wide.Locator, Function: srv6.DefaultFunction})
	r.Must(err)
	wide.NextHops = []table.NextHop{{Uplink: uint8(r.UDPUplink()), Encap: encap, MTU: table.AnyLength}}
	r.Must(r.SetNode(wide))
	r.Must(r.SetMember(Red, wide.Name, 7, Member("open")))
	r.Must(r.SetFDB(Red, table.FDBEntry{MAC: MACUnresolved, Node: wide.Name, Segment: 7}))
	session, _ := connect(t, r.Engine, wide.Name, 0x200)
	r.SetKeys(keyring(p.own, session))
	conn := p.listen(5001)
	r.publishAndWait()

	resume := r.pauseThen(func() {})
	r.deliver(r.kernels[r.PortA], UDPFrame(MACUnresolved, MACA, false, 5, 1400))
	r.deliver(r.kernels[r.PortA], UDPFrame(MACD, MACA, false, 5, 1400))
	resume()
	p.receive() // fails if a datagram is too long
	r.Must(conn.SetReadDeadline(time.Now().Add(time.Minute)))
	if n, err := conn.Read(make([]byte, 1<<16)); n <= esp.SealedLen(aggfrag.HeaderLen+datagramSize) {
		t.Errorf("node3 received %d bytes, want the whole frame: %v", n, err)
	}
}
