// SPDX-License-Identifier: Apache-2.0

package udp_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

const port = model.DefaultUDPPort

var loopbacks = []netip.AddrPort{netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), port), netip.AddrPortFrom(netip.IPv6Loopback(), port)}

// host is a network namespace with the sockets of the UDP transport. The sockets send to themselves over a loopback
// device with an MTU of 1500.
type host struct {
	*testnet.NS
	*udp.Sockets
	udp.Sender
	t        testing.TB
	receiver *udp.Receiver
	session  *esp.Session // the session can decrypt its own packets
	keys     *esp.Keyring
	opener   esp.Receiver
	unpacker *aggfrag.Reassembler
	joined   [aggfrag.MaxPacket]byte
}

func hostWithoutSockets(t testing.TB) *host {
	t.Helper()
	h := &host{NS: testnet.New(t, "udp"), t: t, receiver: udp.NewReceiver(), unpacker: aggfrag.NewReassembler()}
	both := esp.Direction{SPI: 256, Key: &esp.Key{1}, Senders: 1}
	session, err := esp.NewSession(esp.NewPeer("a", "a", nil, nil), both, both)
	testkit.Must(t, err)
	h.session = session
	h.keys = esp.NewKeyring(1)
	h.opener.Workers = 1
	h.keys.AddSession(session, true)
	return h
}

func newHost(t testing.TB) *host {
	t.Helper()
	h := hostWithoutSockets(t)
	h.IP(t, "link set lo mtu 1500")
	testkit.Must(t, h.Do(func() (err error) {
		h.Sockets, err = udp.Open(port)
		return err
	}))
	t.Cleanup(func() { testkit.Must(t, h.Sockets.Close()) })
	h.Admit(h.keys.Prefixes())
	return h
}

// path returns the path to an address, with datagrams that fill the loopback device's MTU.
func (h *host) path(to netip.AddrPort) *udp.Path {
	return &udp.Path{Node: int(to.Port()) + to.Addr().BitLen(), To: to, Session: h.session, Size: 1500 - model.UDPOverhead(to.Addr())}
}

// send sends the packets together, and fails the test unless the kernel accepts them all.
func (h *host) send(to netip.AddrPort, packets ...[]byte) {
	h.t.Helper()
	for _, p := range packets {
		h.Add(h.path(to), p[:40])
		if len(p) > 40 {
			h.Extend(p[40:])
		}
	}
	if results := h.Flush(h.Sockets); len(results) != len(packets) || slices.Max(results) != 0 {
		h.t.Fatalf("results of %d packets: %v", len(packets), results)
	}
}

// read passes the packets that wait at one receiving socket to deliver. Each datagram must pass authentication.
func (h *host) read(socket int, deliver func(b []byte, ecn byte)) {
	join := func(p *aggfrag.Packet) { deliver(h.joined[:packet.Gather(h.joined[:], p.Pieces)], p.ECN) }
	for more := true; more; {
		more = h.receiver.Read(h.Receive[socket], udp.MaxRead) == udp.MaxRead
		for datagram, ecn, ok := h.receiver.Next(); ok; datagram, ecn, ok = h.receiver.Next() {
			payload, _, verdict := h.opener.Open(h.keys, datagram, 0)
			stream, seq := esp.Position(datagram)
			if verdict != esp.Data || !h.unpacker.Unpack(aggfrag.Origin{Stream: stream, Seq: seq, ECN: ecn}, payload, join) {
				h.t.Fatal("received an invalid datagram")
			}
		}
		h.unpacker.Release()
	}
}

// receive waits for n packets at one receiving socket. The datagrams of each packet must have the packet's ECN field.
func (h *host) receive(socket, n int) (all [][]byte) {
	h.t.Helper()
	testkit.Until(h.t, fmt.Sprint(n, " packets"), func() bool {
		h.read(socket, func(srv6 []byte, ecn byte) {
			if ecn != srv6[1]>>4&3 {
				h.t.Fatalf("received %x with the ECN field %d", srv6, ecn)
			}
			all = append(all, bytes.Clone(srv6))
		})
		return len(all) >= n
	})
	return all
}

// bindShared binds a socket to a UDP port as another program would, with the socket option for sharing the port.
func bindShared(t testing.TB, ns *testnet.NS, port int) (fd int, err error) {
	t.Helper()
	testkit.Must(t, ns.Do(func() (err error) {
		fd, err = unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		return err
	}))
	t.Cleanup(func() { testkit.Must(t, unix.Close(fd)) })
	testkit.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	return fd, unix.Bind(fd, &unix.SockaddrInet6{Port: port})
}

// stayOnOneCPU pins the test's thread to one CPU. The loopback device keeps packets in order only if the same CPU sends
// them all. The pinned thread ends with the test.
func stayOnOneCPU(t *testing.T) {
	t.Helper()
	runtime.LockOSThread()
	var allowed, one unix.CPUSet
	testkit.Must(t, unix.SchedGetaffinity(0, &allowed))
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	testkit.Must(t, unix.SchedSetaffinity(0, &one))
}

func TestPacketsArriveUnchangedAndInOrder(t *testing.T) {
	var packets [][]byte
	for _, run := range []struct {
		count, size int
		tos         byte
	}{{100, 1400, 0}, {1, 700, 0}, {3, 700, 0xba}, {3, 700, 0xbb}, {200, 40, 1}, {2, 41, 1}, {20, 1554, 2}, {9, 9054, 2}} {
		for range run.count {
			packets = append(packets, srv6Packet(run.size, run.tos, 1, byte(len(packets))))
		}
	}
	for i := range 80 { // neighbours differ in their ECN field, so they can share neither a datagram nor a message
		packets = append(packets, srv6Packet(100+i, byte(i%2), 1, 0))
	}
	h := newHost(t)
	stayOnOneCPU(t)
	for _, refuseGSO := range []int{0, 1} {
		for _, to := range loopbacks {
			// The kernel refuses UDP_SEGMENT over IPv4 for a socket that sends no checksums.
			testkit.Must(t, unix.SetsockoptInt(h.Send[1], unix.SOL_SOCKET, unix.SO_NO_CHECK, refuseGSO))
			h.send(to, packets...)
			if got := h.receive(1, len(packets)); !slices.EqualFunc(got, packets, bytes.Equal) {
				t.Errorf("to %v, refusing GSO %d: the %d packets differ from the %d that were sent", to, refuseGSO, len(got), len(packets))
			}
		}
	}
}

func TestIPv4WorksWithoutIPv6(t *testing.T) {
	for _, kernelHasIPv6 := range []bool{true, false} {
		h := hostWithoutSockets(t)
		h.Sysctl(t, "net.ipv6.conf.all.disable_ipv6", "1")
		testkit.Must(t, h.Do(func() (err error) {
			h.Sockets, err = udp.OpenFamily(port, kernelHasIPv6)
			return err
		}))
		t.Cleanup(func() { testkit.Must(t, h.Sockets.Close()) })
		h.Admit(h.keys.Prefixes())
		h.send(loopbacks[0], srv6Packet(100, 0xba, 1, 0), srv6Packet(100, 0xba, 1, 0))
		h.receive(1, 2)
	}
}

// The packets differ in their lengths and DSCPs, and those for the two addresses take turns.
func TestBatchPassesTheKernelAsOneMessageForEachNode(t *testing.T) {
	h := newHost(t)
	before := h.Link(t, "lo").Attrs().Statistics.TxPackets
	for i := range 60 {
		h.Add(h.path(loopbacks[i%2]), srv6Packet(100+40*i, byte(i<<2), 1, 0))
	}
	h.Flush(h.Sockets)
	h.receive(1, 60)
	if n := h.Link(t, "lo").Attrs().Statistics.TxPackets - before; n != 2 {
		t.Errorf("the device sent %d packets, want 2", n)
	}
}

func TestShortPacketsShareADatagramWithoutTheirDSCP(t *testing.T) {
	h := newHost(t)
	fd, err := bindShared(t, h.NS, 5000)
	testkit.Must(t, err, unix.SetsockoptInt(fd, unix.SOL_IPV6, unix.IPV6_RECVTCLASS, 1))
	const expeditedWithECT0 = 0xba
	h.send(netip.MustParseAddrPort("[::1]:5000"), slices.Repeat([][]byte{srv6Packet(104, expeditedWithECT0, 1, 0)}, 13)...)
	var n int
	control := make([]byte, unix.CmsgSpace(4))
	testkit.Until(t, "a datagram", func() bool {
		n, _, _, _, err = unix.Recvmsg(fd, make([]byte, 2000), control, 0)
		return err == nil
	})
	if want := esp.SealedLen(aggfrag.HeaderLen + 13*104); n != want {
		t.Errorf("the datagram has %d bytes, want %d for all packets", n, want)
	}
	if class := control[unix.CmsgLen(0)]; class != 0x02 {
		t.Errorf("the datagram has the traffic class %#x, want only the ECN field 0x02", class)
	}
}

func TestRefusedDatagramCostsOnlyItsOwnPackets(t *testing.T) {
	h := newHost(t)
	for _, to := range loopbacks {
		good := h.path(to)
		tooWide := h.path(to)
		tooWide.Size++
		var want []unix.Errno
		for _, c := range []struct {
			path *udp.Path
			size int
			want unix.Errno
		}{
			{good, 2000, 0},
			{tooWide, 1000, unix.EMSGSIZE},
			{tooWide, 1000, unix.EMSGSIZE},
			{tooWide, 100, 0}, // this packet is in the last datagram, which is shorter
			{h.path(netip.MustParseAddrPort("192.0.2.1:9")), 100, unix.ENETUNREACH},
			{&udp.Path{}, 100, unix.EDESTADDRREQ},
			{good, 100, 0},
		} {
			h.Add(c.path, srv6Packet(c.size, 0, 1, 0))
			want = append(want, c.want)
		}
		if got := h.Flush(h.Sockets); !slices.Equal(got, want) {
			t.Errorf("to %v: %v, want %v", to, got, want)
		}
		if got := h.receive(1, 3); len(got) != 3 {
			t.Errorf("to %v: %d packets arrived", to, len(got))
		}
	}
}

func TestNothingIsSentWithoutASession(t *testing.T) {
	h := newHost(t)
	in, out := h.session.Directions()
	exhausted, err := esp.InheritSession(esp.NewPeer("a", "a", nil, nil), in, out)
	testkit.Must(t, err)
	for _, s := range []*esp.Session{nil, h.session, exhausted, h.session} {
		path := h.path(loopbacks[0])
		path.Session = s
		h.Add(path, srv6Packet(100, 0, 1, 0))
	}
	if got := h.Flush(h.Sockets); !slices.Equal(got, []unix.Errno{unix.ENOKEY, 0, unix.ENOKEY, 0}) {
		t.Errorf("Flush = %v, want ENOKEY for the first and third packet only", got)
	}
	if got := h.receive(1, 2); len(got) != 2 {
		t.Errorf("%d packets arrived, want 2", len(got))
	}
}

func TestSilentNeighboursDoNotStopOtherNodes(t *testing.T) {
	h := newHost(t)
	testnet.Veth(t, testnet.End{NS: h.NS, Name: "a", Addrs: []string{"192.0.2.1/24"}}, testnet.End{NS: h.NS, Name: "b"})
	for i := range 50 {
		silent := netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(2 + i)}), port)
		h.send(silent, slices.Repeat([][]byte{srv6Packet(1400, 0, 1, 0)}, 256)...)
	}
	h.send(loopbacks[0], srv6Packet(1400, 0, 1, 0))
	h.receive(1, 1)
}

func TestEachFlowHasOneSourcePortWhichReceivesNothing(t *testing.T) {
	h := newHost(t)
	fd, err := bindShared(t, h.NS, 5000)
	testkit.Must(t, err)
	ports := map[int]int{}
	for flow := range 2 * udp.SourcePorts {
		h.send(netip.MustParseAddrPort("[::1]:5000"), srv6Packet(100, 0, byte(flow%udp.SourcePorts), 0))
		var from unix.Sockaddr
		testkit.Until(t, "a packet", func() bool {
			_, from, err = unix.Recvfrom(fd, make([]byte, 200), 0)
			return err == nil
		})
		ports[from.(*unix.SockaddrInet6).Port]++
		testkit.Must(t, unix.Sendto(fd, []byte("answer"), 0, from))
	}
	for port, n := range ports {
		if port < 49152 || n != 2 {
			t.Errorf("%d packets came from port %d", n, port)
		}
	}
	testkit.Until(t, "the kernel drops all answers", func() bool {
		sum := uint64(0)
		for _, fd := range h.Send {
			n, err := xsk.SocketDrops(fd)
			testkit.Must(t, err)
			sum += n
		}
		return sum == 2*udp.SourcePorts
	})
}

func TestPortOfAnotherProgramIsNotShared(t *testing.T) {
	ns := testnet.New(t, "udp")
	_, err := bindShared(t, ns, port)
	testkit.Must(t, err)
	err = ns.Do(func() error {
		_, err := udp.Open(port)
		return err
	})
	if !errors.Is(err, udp.ErrPortInUse) {
		t.Errorf("got %v, want ErrPortInUse", err)
	}
}

func TestFlowsAreSpreadOverOurSocketsOnly(t *testing.T) {
	h := newHost(t)
	_, _ = bindShared(t, h.NS, port) // if the kernel lets another program join, that must get nothing
	for _, to := range loopbacks {
		for flow := range 4 * esp.Lanes {
			p := srv6Packet(100, 0, byte(flow), 0)
			h.send(to, p, p)
		}
		for lane := range esp.Lanes {
			if got := h.receive(lane, 8); len(got) != 8 {
				t.Errorf("to %v: lane %d got %d packets, want 8", to, lane, len(got))
			}
		}
	}
}

// exchange sends n packets that are spread over the given flows, and receives the packets that have arrived.
func (h *host) exchange(flows [][]byte, n int) {
	path := *h.path(loopbacks[0])
	for i := range n {
		h.Add(&path, flows[i%len(flows)])
	}
	h.Flush(h.Sockets)
	for _, flow := range flows {
		h.read(int(flow[3])%esp.Lanes, func([]byte, byte) {})
	}
}

func TestSendingAndReceivingDoNotAllocate(t *testing.T) {
	h := newHost(t)
	flows := [][]byte{srv6Packet(1400, 0, 1, 0), srv6Packet(100, 2, 2, 0), srv6Packet(1500, 0, 3, 0)}
	if n := testing.AllocsPerRun(20, func() { h.exchange(flows, 64) }); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

// BenchmarkLoopback measures the cost of one packet in the Sender, the kernel and the Receiver.
func BenchmarkLoopback(b *testing.B) {
	for _, batch := range []int{1, 64} {
		b.Run(fmt.Sprint("batch=", batch), func(b *testing.B) {
			h, flows := newHost(b), [][]byte{srv6Packet(1400, 0, 1, 0)}
			b.ReportAllocs()
			b.ResetTimer()
			for done := 0; done < b.N; done += batch {
				h.exchange(flows, batch)
			}
		})
	}
}
