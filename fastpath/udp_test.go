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

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

const testSecret, ownPort = 0x0123456789abcdef, 4754

// udpPeer plays node2 with an ordinary UDP socket, in the same network namespace as the engine's sockets.
type udpPeer struct {
	t    testing.TB
	ns   *testnet.NS
	conn *net.UDPConn
	node table.Node
}

// useUDP opens the engine's UDP port, and makes the UDP transport the next hop to node2.
func useUDP(t testing.TB, e *Engine, n *Node) *udpPeer {
	t.Helper()
	p := &udpPeer{t: t, ns: testnet.New(t, "udp")}
	encap, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC, Source: SelfLocator, Dest: OtherLocator, Function: srv6.DefaultFunction})
	n.Must(err)
	p.node = table.Node{
		Name: "node2", Locator: OtherLocator, Alive: true, UDP: netip.MustParseAddrPort("127.0.0.1:5000"),
		NextHops: []table.NextHop{{Uplink: uint8(e.UDPUplink()), Encap: encap, MTU: 9000}},
	}
	n.SetSecrets([2]uint64{testSecret})
	n.Must(n.SetNode(p.node))
	e.Publish(n.Snapshot())
	n.Must(p.ns.Do(func() error { return e.OpenUDP(ownPort, 0) }))
	p.conn = p.listen(5000)
	return p
}

func (p *udpPeer) listen(port int) (conn *net.UDPConn) {
	testnet.Must(p.t, p.ns.Do(func() (err error) { conn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: port}); return err }))
	p.t.Cleanup(func() { testnet.Must(p.t, conn.Close()) })
	return conn
}

// datagram returns the UDP payload with which node2 sends an inner frame into a network.
func datagram(t testing.TB, secret uint64, network table.NetworkID, inner []byte) []byte {
	h := udp.Header(secret)
	return append(h[:], Outer(t, inner, nil, uint32(network), 7)[packet.EthernetLen:]...)
}

func (p *udpPeer) send(port int, payload []byte) {
	p.t.Helper()
	_, err := p.conn.WriteToUDP(payload, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	testnet.Must(p.t, err)
}

// receive returns the inner frame of the next packet for node2.
func (p *udpPeer) receive() []byte {
	p.t.Helper()
	b := make([]byte, 1<<16)
	testnet.Must(p.t, p.conn.SetReadDeadline(time.Now().Add(time.Minute)))
	n, err := p.conn.Read(b)
	testnet.Must(p.t, err)
	outer, ok := udp.Parse(b[:n], [2]uint64{testSecret})
	if !ok || packet.IPv6(outer).Destination().Hi != OtherLocator.Hi {
		p.t.Fatalf("node2 received %x", b[:n])
	}
	return outer[packet.IPv6Len:]
}

// publishAndWait publishes the tables, and waits until all workers use them.
func (r *rig) publishAndWait() {
	s := r.Snapshot()
	r.Publish(s)
	r.Must(r.Quiesce(r.t.Context(), s.Version))
}

// udpAccounted waits until the UDP transport has received this many packets, and each has its verdict.
func udpAccounted(t *testing.T, e *Engine, want uint64) (c Counters) {
	t.Helper()
	testnet.Until(t, fmt.Sprint("the verdicts of ", want, " UDP packets"), func() bool {
		c = e.UplinkCounters(e.UDPUplink())
		return c.RX == want && c.Unaccounted() == 0
	})
	return c
}

// With two workers, ports A and B are on different ones, so one of them gets its frames by a handoff.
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
				out, in := UDPFrame(MACD, mac, i == 1, 5, size), UDPFrame(mac, MACD, i == 1, 5, size)
				r.deliver(r.kernels[id], out)
				if got := p.receive(); !bytes.Equal(got, out) {
					t.Errorf("%d workers: node2 received %x", workers, got)
				}
				p.send(ownPort, datagram(t, testSecret, Red, in))
				received++
				if c := udpAccounted(t, r.Engine, received); c.Verdicts[walk.Local] != received {
					t.Fatalf("%d workers, %d bytes: the transport's counters: %+v", workers, size, c)
				}
				var got [][]byte
				testnet.Until(t, "a frame at the port", func() bool { got = r.kernels[id].Sent(); return len(got) > 0 })
				if len(got) != 1 || !bytes.Equal(got[0], in) {
					t.Errorf("%d workers: the port received %x", workers, got)
				}
			}
			if c := r.accounted(id, 3); c.Verdicts[walk.Remote] != 3 {
				t.Errorf("%d workers: the port's counters: %+v", workers, c)
			}
		}
		testnet.Until(t, "all sent packets are counted", func() bool { return r.UplinkCounters(r.UDPUplink()).TX == received })
	}
}

func TestUDPWithoutTheSecretIsOnlyCounted(t *testing.T) {
	r := newRig(t, Config{Workers: 1, UplinkQueues: []int{1}})
	p := useUDP(t, r.Engine, r.Node)
	capture, err := r.StartCapture(CaptureOptions{})
	r.Must(err)
	defer r.EndCapture(capture)
	inner := UDPFrame(MACA, MACD, false, 5, 30)
	good := datagram(t, testSecret, Red, inner)
	bad := [][]byte{
		nil, good[:20], good[udp.HeaderLen:], datagram(t, 0, Red, inner), datagram(t, testSecret+1, Red, inner),
		datagram(t, testSecret+1, 0, ProbeFrame(packet.ICMPv6Echo)),
	}
	for _, b := range append(bad, good) {
		p.send(ownPort, b)
	}
	c := udpAccounted(t, r.Engine, uint64(len(bad)+1))
	if c.Drops[walk.ReasonUDPSecret] != uint64(len(bad)) || c.Verdicts[walk.Local] != 1 || c.TX != 0 {
		t.Errorf("%+v", c)
	}
	got := drained(t, capture, 1)
	if len(got) != 1 || got[0].From != UplinkDevice(r.UDPUplink()) || !bytes.Equal(got[0].data[packet.EthernetLen:], good[udp.HeaderLen:]) {
		t.Errorf("captured %+v", got)
	}
}

func TestUDPProbeIsAnsweredByUDPToTheNodesAddress(t *testing.T) {
	r := newRig(t, Config{Workers: 2, UplinkQueues: []int{1}})
	p := useUDP(t, r.Engine, r.Node)
	p.node.NextHops[0].Uplink = 0
	r.Must(r.SetNode(p.node))
	r.publishAndWait()
	elsewhere := udpPeer{t: t, conn: p.listen(5001)}
	elsewhere.send(ownPort, datagram(t, testSecret, 0, ProbeFrame(packet.ICMPv6Echo)))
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
	r := newRig(t, Config{Workers: 1, UplinkQueues: []int{1}})
	p := useUDP(t, r.Engine, r.Node)
	r.deliver(r.uplinks[0], Outer(t, UDPFrame(MACA, MACD, true, 5, 1500), nil, uint32(Red), 7))
	if got := p.receive(); got[packet.EthernetLen+packet.IPv6Len] != packet.ICMPv6PacketTooBig {
		t.Errorf("node2 received %x", got)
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
		{netip.AddrPort{}, walk.ReasonNodeUnresolved}, {p.node.UDP, walk.ReasonNoSocket},
	} {
		if c.reason == walk.ReasonNoSocket {
			r.Must(r.CloseUDP(ownPort))
		}
		p.node.UDP = c.to
		r.Must(r.SetNode(p.node))
		r.publishAndWait()
		r.deliver(r.kernels[r.PortA], UDPFrame(MACD, MACA, false, 5, 1400))
		if n := r.accounted(r.PortA, uint64(i+1)).Drops[c.reason]; n != 1 {
			t.Errorf("%d drops for %v", n, c.reason)
		}
		if got := drained(t, capture, 1)[0]; got.Verdict != walk.Dropped || got.Reason != c.reason {
			t.Errorf("%v is captured as %v %v", c.reason, got.Verdict, got.Reason)
		}
	}
	node2, _ := r.Published().NodeBySource(OtherLocator.Hi)
	if got := r.workers[0].walk.PathMTUs.Take(); !slices.Equal(got, []walk.PathMTU{{Node: node2, UDP: true}}) {
		t.Errorf("the agent gets %+v", got)
	}
}

// Packets that arrive while neither engine forwards wait in the sockets. The new engine has another port, and
// receives at both.
func TestHandoverKeepsUDPPacketsAndCounters(t *testing.T) {
	r := bareRig(t, Config{Workers: 2, UplinkQueues: []int{1}})
	p, in := useUDP(t, r.Engine, r.Node), datagram(t, testSecret, Red, UDPFrame(MACA, MACD, false, 5, 30))
	p.send(ownPort, in)
	udpAccounted(t, r.Engine, 1)

	h, fds := r.Offer()
	if len(fds) != h.Descriptors() {
		t.Fatalf("%d descriptors, want %d", len(fds), h.Descriptors())
	}
	e := r.succeed(h)
	var copies []int
	for _, fd := range fds[len(h.Sockets):] {
		fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		r.Must(err)
		copies = append(copies, fd)
	}
	r.Must(e.prepareUDP(h.UDP, copies))
	r.Must(p.ns.Do(func() error { return e.OpenUDP(ownPort+1, 0) }))
	n, err := h.StateLen()
	r.Must(err)
	state := make([]byte, n)
	r.Freeze(state, func() {})
	for range 20 {
		p.send(ownPort, in)
	}
	_, err = e.Adopt(h, state, yes, yes)
	r.Must(err)
	r.stopFrozen()
	p.send(ownPort+1, in)
	if c := udpAccounted(t, e, 22); c.Verdicts[walk.Local] != 22 {
		t.Errorf("%+v", c)
	}
	r.Must(e.Stop())
	r.Must(r.close())
}

// udpRound returns a function that makes a worker forward a burst of frames from port A into the UDP
// transport, and receive them again. The function returns the number of frames.
func udpRound(t testing.TB, payload int) func() int {
	r := newRound(t, UDPFrame(MACD, MACA, false, 1, payload))
	p := useUDP(t, r.Engine, r.Node)
	p.node.UDP = netip.MustParseAddrPort("127.0.0.1:4754")
	r.Must(r.SetNode(p.node))
	r.Publish(r.Snapshot())
	r.w.loadSnapshot()
	return func() int {
		r.w.udp.readable = true
		return r.burst()
	}
}

func TestUDPRoundDoesNotAllocate(t *testing.T) {
	burst := udpRound(t, xsk.MaxFrame/2)
	if n := testing.AllocsPerRun(20, func() { burst() }); n != 0 {
		t.Errorf("%v allocations", n)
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
