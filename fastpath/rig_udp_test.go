// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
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
	marks        []srv6.Batch // those of all packets that node2 has received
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
		p.unpacker.Unpack(aggfrag.Origin{Stream: stream, Seq: seq}, payload, func(in *aggfrag.Packet) {
			outer := slices.Concat(in.Pieces...)
			if packet.IPv6(outer).Destination().Hi != OtherLocator.Hi {
				p.t.Fatalf("node2 received a packet for another node: %x", outer)
			}
			p.marks = append(p.marks, srv6.TakeBatch(outer))
			inner = append(inner, outer[packet.IPv6Len:])
		})
		p.unpacker.Release()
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
func udpAccounted(t *testing.T, e *Engine, want uint64) (c ledger.Counters) {
	t.Helper()
	testkit.Until(t, fmt.Sprint("the verdicts of ", want, " UDP packets"), func() bool {
		c = e.UplinkCounters(e.UDPUplink())
		return c.RX == want && unaccounted(c) == 0
	})
	return c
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
