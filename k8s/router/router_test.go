// SPDX-License-Identifier: Apache-2.0

package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

// side holds the addresses that the test topology (see site) uses in one address family.
type side struct{ member, inside, outside, node, server, second string }

func families() []side {
	return []side{
		{"10.30.0.9", "10.30.0.2", "10.244.0.5", "10.244.0.1", "192.0.2.1", "10.31.0.9"},
		{"fd00:30::9", "fd00:30::2", "fd44::5", "fd44::1", "2001:db8::1", "fd00:31::9"},
	}
}

// site is a test topology of three network namespaces: a member of the network, a router pod, and a node. The node also
// acts as a server outside the cluster. The node has a route into the network, like a route that a hostile pod would
// add.
type site struct {
	t                 testing.TB
	member, pod, node *testnet.NS
}

func newSite(t *testing.T, networkMTU int) *site {
	t.Parallel()
	return buildSite(t, networkMTU)
}

func buildSite(t testing.TB, networkMTU int) *site {
	s := &site{t: t, pod: testnet.New(t, "router"), node: testnet.New(t, "node")}
	s.pod.Sysctl(t, "net.ipv4.ip_forward", "0")
	testkit.Must(t, s.pod.Do(Prepare))
	s.member = s.addNetwork("net1", 30, networkMTU)
	testnet.Veth(t, testnet.End{NS: s.pod, Name: "eth0", Addrs: []string{"10.244.0.5/24", "fd44::5/64"}},
		testnet.End{NS: s.node, Name: "pod", Addrs: []string{"10.244.0.1/24", "fd44::1/64"}})
	s.node.Addr(t, "lo", "192.0.2.1/32", "2001:db8::1/128")
	for _, f := range families() {
		s.pod.IP(t, "route add default via "+f.node)
		s.node.IP(t, "route add default via "+f.outside)
	}
	return s
}

// addNetwork connects the router to one more network, and returns the namespace of a new member of that network.
func (s *site) addNetwork(name string, number, mtu int) *testnet.NS {
	member := testnet.New(s.t, "member")
	addresses := func(host int) []string {
		return []string{fmt.Sprintf("10.%d.0.%d/24", number, host), fmt.Sprintf("fd00:%d::%d/64", number, host)}
	}
	testnet.Veth(s.t, testnet.End{NS: s.pod, Name: name, MTU: mtu, Addrs: addresses(2)}, testnet.End{NS: member, Name: "lan", MTU: mtu, Addrs: addresses(9)})
	member.IP(s.t, fmt.Sprintf("route add default via 10.%d.0.2", number))
	member.IP(s.t, fmt.Sprintf("route add default via fd00:%d::2", number))
	return member
}

func (s *site) router(ports ...string) (r *Router, err error) {
	var forwards []Forward
	for _, text := range ports {
		f, err := ParseForward(text)
		testkit.Must(s.t, err)
		forwards = append(forwards, f)
	}
	s.pod.Run(s.t, func() { r, err = New(forwards) })
	return r, err
}

func (s *site) open(ports ...string) *Router {
	s.t.Helper()
	r, err := s.router(ports...)
	testkit.Must(s.t, err)
	testkit.Must(s.t, s.pod.Do(r.Open))
	return r
}

func at(address string, port uint16) string {
	return netip.AddrPortFrom(netip.MustParseAddr(address), port).String()
}

func hostOf(a net.Addr) string { return netip.MustParseAddrPort(a.String()).Addr().Unmap().String() }

func (s *site) dial(from *testnet.NS, network, to string) (c net.Conn, err error) {
	from.Run(s.t, func() { c, err = net.DialTimeout(network, to, testkit.Patience) })
	if err == nil {
		s.t.Cleanup(func() { c.Close() })
		err = c.SetDeadline(time.Now().Add(testkit.Patience))
	}
	return c, err
}

// connect listens on the address "listening" in the namespace "to", and dials the address "dialled" from the namespace
// "from". It returns both ends of the TCP connection.
func (s *site) connect(from, to *testnet.NS, dialled, listening string) (client, server net.Conn) {
	s.t.Helper()
	var l net.Listener
	testkit.Must(s.t, to.Do(func() (err error) {
		l, err = net.Listen("tcp", listening)
		return err
	}))
	defer testnet.Release(s.t, l)
	client, err := s.dial(from, "tcp", dialled)
	testkit.Must(s.t, err)
	server, err = l.Accept()
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { server.Close() })
	testkit.Must(s.t, server.SetDeadline(time.Now().Add(testkit.Patience)))
	return client, server
}

// exchange sends many full-size packets in each direction.
func (s *site) exchange(a, b net.Conn) {
	s.t.Helper()
	for _, ends := range [][2]net.Conn{{a, b}, {b, a}} {
		sent := bytes.Repeat([]byte("picot"), 20000)
		written := make(chan error, 1)
		go func() {
			_, err := ends[0].Write(sent)
			written <- err
		}()
		_, err := io.ReadFull(ends[1], make([]byte, len(sent)))
		testkit.Must(s.t, err, <-written)
	}
}

func (s *site) listenUDP(in *testnet.NS, address string) (c net.PacketConn) {
	testkit.Must(s.t, in.Do(func() (err error) {
		c, err = net.ListenPacket("udp", address)
		return err
	}))
	s.t.Cleanup(func() { c.Close() })
	testkit.Must(s.t, c.SetDeadline(time.Now().Add(testkit.Patience)))
	return c
}

func (s *site) send(c net.PacketConn, to, text string) {
	s.t.Helper()
	_, err := c.WriteTo([]byte(text), net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to)))
	testkit.Must(s.t, err)
}

// wantNext fails the test unless the socket's next datagram has the wanted content. It returns the sender's address.
func (s *site) wantNext(c net.PacketConn, want string) net.Addr {
	s.t.Helper()
	b := make([]byte, 4000)
	n, from, err := c.ReadFrom(b)
	if err != nil || string(b[:n]) != want {
		s.t.Fatalf("%s got %.40q from %v (%v), want %.40q", c.LocalAddr(), b[:n], from, err, want)
	}
	return from
}

// answers reports whether the router answers the member's ARP request or Neighbor Solicitation within a second.
func (s *site) answers(f side) bool {
	s.member.IP(s.t, "neighbour flush all")
	s.pod.IP(s.t, "neighbour flush all")
	_, err := s.member.Try("ping", "-c1", "-W1", f.inside)
	if err != nil {
		// The member's kernel keeps asking after ping has ended, and waits a second after its last request. It would
		// then fail the packets that it has queued meanwhile with EHOSTUNREACH, even if the router has opened.
		s.member.IP(s.t, "neighbour flush all")
	}
	return err == nil
}

func TestMembersAreMasqueradedAndTCPFitsBothMTUs(t *testing.T) {
	for _, mtu := range []int{1386, 9000} {
		t.Run(fmt.Sprint(mtu), func(t *testing.T) {
			s := newSite(t, mtu)
			s.open()
			// Raise the MTU of the hosts at both ends, so that they announce an MSS that does not fit the other side of
			// the router.
			s.member.IP(t, "link set lan mtu 9000")
			for _, f := range families() {
				client, server := s.connect(s.member, s.node, at(f.server, 80), at(f.server, 80))
				if got := hostOf(server.RemoteAddr()); got != f.outside {
					t.Errorf("the server sees %s, want %s", got, f.outside)
				}
				for _, c := range []net.Conn{client, server} {
					raw, err := c.(syscall.Conn).SyscallConn()
					testkit.Must(t, err)
					testkit.Must(t, raw.Control(func(fd uintptr) {
						if mss, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG); err != nil || mss > min(mtu, 1500)-40 || mss < 1200 {
							t.Errorf("%s has the MSS %d (%v)", c.LocalAddr(), mss, err)
						}
					}))
				}
				s.exchange(client, server)
			}
		})
	}
}

func TestNetworksRoutesInThePodDoNotCaptureTheClustersAddresses(t *testing.T) {
	s := newSite(t, 1386)
	// Give the router's pod the same routes as Calico does.
	s.pod.IP(t, "route add 169.254.1.1 dev eth0")
	s.pod.IP(t, "route replace default via 169.254.1.1")
	s.node.Addr(t, "pod", "169.254.1.1/32")
	s.pod.IP(t, "route add 192.0.0.0/8 via 10.30.0.1")
	s.pod.IP(t, "route add 2001::/16 via fd00:30::1")
	s.pod.Sysctl(t, "net.ipv4.conf.all.rp_filter", "1")
	s.open()
	for _, f := range families() {
		s.exchange(s.connect(s.member, s.node, at(f.server, 80), at(f.server, 80)))
	}
}

// The CNI plugin moves the default routes of eth0 there, if the router asks for those of its network under Multus 4.1.
func TestRouterFindsTheClustersRoutesInTheTableDefault(t *testing.T) {
	s := newSite(t, 1386)
	for _, f := range families() {
		s.pod.IP(t, "route del default via "+f.node)
		s.pod.IP(t, "route add default via "+f.node+" table default")
	}
	s.pod.IP(t, "route add default via 10.30.0.1")
	s.pod.IP(t, "route add default via fd00:30::1")
	s.open()
	for _, f := range families() {
		s.pod.WantPath(t, f.server+" from "+f.member+" iif net1", "via "+f.node+" dev eth0")
	}
}

func TestSenderOfALongReplyLearnsTheNetworksMTU(t *testing.T) {
	s := newSite(t, 1386)
	s.open()
	for _, f := range families() {
		member := s.listenUDP(s.member, at(f.member, 7))
		server := s.listenUDP(s.node, at(f.server, 7))
		s.send(member, at(f.server, 7), "request")
		from := s.wantNext(server, "request").String()
		long := strings.Repeat("x", 1400)
		s.send(server, from, long)
		testkit.Until(t, "the server to learn the MTU", func() bool {
			return strings.Contains(s.node.IP(t, "route get "+f.outside+" from "+f.server), "mtu 1386")
		})
		s.send(server, from, long)
		s.wantNext(member, long)
	}
}

func TestOnlyRepliesAndForwardedPortsEnterFromTheCluster(t *testing.T) {
	s := newSite(t, 1386)
	s.open("2222=10.30.0.9:22", "2222=[fd00:30::9]:22", "53/udp=10.30.0.9:53", "53/udp=[fd00:30::9]:53")
	for _, f := range families() {
		client, server := s.connect(s.node, s.member, at(f.outside, 2222), at(f.member, 22))
		if got := hostOf(server.RemoteAddr()); got != f.inside {
			t.Errorf("the member sees %s, want %s", got, f.inside)
		}
		s.exchange(client, server)

		member := s.listenUDP(s.member, at(f.member, 53))
		sidecar := s.listenUDP(s.pod, at(f.inside, 54))
		pod := s.listenUDP(s.node, at(f.node, 0))
		s.send(pod, at(f.outside, 53), "first")
		s.wantNext(member, "first")
		s.send(pod, at(f.member, 53), "routed to the member")
		s.send(pod, at(f.inside, 53), "to the forwarded port of the wrong address")
		s.send(pod, at(f.inside, 54), "to the router's address in the network")
		s.send(pod, at(f.outside, 53), "forwarded")
		s.wantNext(member, "forwarded")
		s.send(member, at(f.inside, 54), "from the member")
		s.wantNext(sidecar, "from the member")
	}
}

func TestConnectionsSurviveARestartAndTheDrain(t *testing.T) {
	s := newSite(t, 1386)
	ports := []string{"2222=10.30.0.9:22", "2222=[fd00:30::9]:22"}
	for i := range 500 {
		ports = append(ports, fmt.Sprintf("%d/udp=10.30.0.9:53", 1000+i))
	}
	for _, f := range families() {
		r := s.open(ports...)
		client, server := s.connect(s.member, s.node, at(f.server, 80), at(f.server, 80))
		visitor, vm := s.connect(s.node, s.member, at(f.outside, 2222), at(f.member, 22))
		for _, step := range []func() error{Prepare, r.Open, r.Drain, r.Open} {
			testkit.Must(t, s.pod.Do(step))
			s.exchange(server, client)
			s.exchange(visitor, vm)
		}
	}
}

// waitReady waits until the router is ready in both address families. Meanwhile it sends the router frames from its
// network, as the agent's liveness checks do.
func (s *site) waitReady() {
	s.t.Helper()
	for _, f := range families() {
		testkit.Eventually(s.t, "the readiness probe", func() error {
			s.answers(families()[0])
			_, err := s.dial(s.node, "tcp", at(f.outside, ReadyPort))
			return err
		})
	}
}

func TestRouterAnswersAndIsReadyOnlyWhileItRuns(t *testing.T) {
	s := newSite(t, 1386)
	wantSilence := func(when string) {
		for _, f := range families() {
			if s.answers(f) {
				t.Errorf("%s: the router answers for %s, but must not", when, f.inside)
			}
		}
		if _, err := s.dial(s.node, "tcp", at("10.244.0.5", ReadyPort)); !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("%s: the readiness probe returned %v, want a refused connection", when, err)
		}
	}
	wantSilence("before the start")
	member := s.listenUDP(s.member, "10.30.0.9:53")
	pod := s.listenUDP(s.node, "10.244.0.1:0")
	s.send(pod, "10.30.0.9:53", "before the start")

	r, err := s.router("53/udp=10.30.0.9:53")
	testkit.Must(t, err)
	ctx, terminate := context.WithCancel(t.Context())
	defer terminate()
	ended := make(chan error, 1)
	go func() { ended <- s.pod.Do(func() error { return r.Run(ctx, slog.New(slog.DiscardHandler)) }) }()
	for _, f := range families() {
		testkit.Until(t, "the router to answer", func() bool { return s.answers(f) })
	}
	s.send(pod, "10.244.0.5:53", "open")
	s.wantNext(member, "open")
	s.waitReady()
	// The router must become unready when it gets no liveness checks from its node. Without these checks, this router
	// could not take over from another router that fails.
	s.member.IP(t, "link set lan down")
	testkit.Until(t, "the router to be unready", func() bool {
		_, err := s.dial(s.node, "tcp", at("10.244.0.5", ReadyPort))
		return errors.Is(err, unix.ECONNREFUSED)
	})
	s.member.Sysctl(t, "net.ipv6.conf.lan.accept_dad", "0")
	s.member.IP(t, "link set lan up")
	s.member.Addr(t, "lan", "fd00:30::9/64")
	s.waitReady()
	terminate()
	testkit.Must(t, <-ended)
	wantSilence("after the end")
}

func TestRouterBetweenNetworksNeitherMasqueradesNorServesTheCluster(t *testing.T) {
	s := newSite(t, 1386)
	second := s.addNetwork("net2", 31, 9000)
	s.open()
	for _, f := range families() {
		client, server := s.connect(s.member, second, at(f.second, 80), at(f.second, 80))
		if got := hostOf(server.RemoteAddr()); got != f.member {
			t.Errorf("the server sees %s, want %s", got, f.member)
		}
		s.exchange(client, server)
		if _, err := s.dial(s.member, "tcp", at(f.server, 80)); !errors.Is(err, unix.EHOSTUNREACH) && !errors.Is(err, unix.EACCES) {
			t.Errorf("a connection to the cluster: %v, want an ICMP error", err)
		}
		member := s.listenUDP(s.member, at(f.member, 53))
		pod := s.listenUDP(s.node, at(f.node, 0))
		testkit.Until(t, "the node to know the router", func() bool {
			_, err := s.node.Try("ping", "-c1", "-W1", f.outside)
			return err == nil
		})
		s.send(pod, at(f.member, 53), "from the cluster")
		s.send(s.listenUDP(second, at(f.second, 0)), at(f.member, 53), "from the second network")
		s.wantNext(member, "from the second network")
	}
}

func TestMistakesAreRefusedWithTheRemedy(t *testing.T) {
	s := newSite(t, 1386)
	want := func(text string, ports ...string) {
		t.Helper()
		if _, err := s.router(ports...); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%q: %v, want %q", ports, err, text)
		}
	}
	want("choose the address of a member", "22=10.30.1.9:22")
	want("choose the address of a member", "22=10.30.0.2:22")
	want("the readiness probe uses this port", "9417=10.30.0.9:22")
	want("already has a target", "22=10.30.0.9:22", "22/TCP=10.30.0.8:22")
	s.pod.IP(t, "address delete fd44::5/64 dev eth0")
	want("the cluster's address family", "22=[fd00:30::9]:22")
	s.addNetwork("net2", 31, 1386)
	want("use a router with one network", "22=10.30.0.9:22")
	s.pod.Addr(t, "net2", "10.30.0.77/16")
	want("give them different prefixes")
	s.pod.IP(t, "link delete net1")
	s.pod.IP(t, "link delete eth0")
	want("too few interfaces")

	// The node stands for the network namespace of a pod with hostNetwork.
	if err := s.node.Do(func() error {
		_, err := New(nil)
		return err
	}); !errors.Is(err, ErrNotPrepared) {
		t.Errorf("on the node: got the error %v, want ErrNotPrepared", err)
	}
	if _, err := New(nil); !errors.Is(err, ErrHostNamespace) && !errors.Is(err, ErrNotPrepared) {
		t.Errorf("in the machine's own namespace: got the error %v, want a refusal", err)
	}
}

func TestWrongForwardedPortsAreRefused(t *testing.T) {
	for _, text := range []string{"", "22", "22=10.0.0.9", "0=10.0.0.9:22", "65536=10.0.0.9:22", "22=10.0.0.9:0", "22/icmp=10.0.0.9:22", "22/=10.0.0.9:22",
		"22=127.0.0.1:22", "22=[fe80::1%net1]:22", "22=[::ffff:10.0.0.9]:22", "22=vm:22"} {
		if f, err := ParseForward(text); err == nil {
			t.Errorf("%q was accepted as %v, want an error", text, f)
		}
	}
}

func FuzzParseForward(f *testing.F) {
	f.Add("2222=10.0.0.9:22")
	f.Add("53/udp=[fd00::9]:53")
	f.Fuzz(func(t *testing.T, text string) {
		if first, err := ParseForward(text); err == nil {
			if again, err := ParseForward(first.String()); err != nil || again != first {
				t.Errorf("%q was parsed as %v, but its text was then parsed as %v (error %v)", text, first, again, err)
			}
		}
	})
}
