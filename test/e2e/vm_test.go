// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/test/lab"
)

// These constants number the guest and the hosts that it talks to. Host N has the addresses 10.0.0.1N and fd00:10::1N.
const (
	guestHost = iota + 1
	localHost
	remoteHost
	narrowHost // runs on the other node, and has an MTU of 1300
	greedyHost // runs on the guest's node, and advertises a TCP MSS that is too large for its MTU of 1300
	routerHost // runs on the other node, and has a second link with an MTU of 1280
)

// hosts returns both addresses of each of the numbered hosts.
func hosts(numbers ...int) (all []string) {
	for _, n := range numbers {
		all = append(all, fmt.Sprint("10.0.0.1", n), fmt.Sprint("fd00:10::1", n))
	}
	return all
}

// guestCase is a test case that runs in a virtual machine's network stack, once for each target address.
type guestCase struct {
	name    string
	targets []string
	do      func(to netip.AddrPort) error
	tooBig  bool // whether picot may drop packets as too big
}

var guestCases = []guestCase{
	{name: "a long stream", targets: hosts(localHost, remoteHost), do: echoStream},
	{name: "a receiver with a smaller MTU", targets: hosts(narrowHost), do: echoStream},
	{name: "a router with a smaller MTU", targets: []string{"10.9.0.2", "fd00:9::2"}, do: echoStream},
	{name: "an ICMP error from picot", targets: hosts(greedyHost), do: echoStream, tooBig: true},
	{name: "just over one segment", targets: hosts(localHost, remoteHost), do: echoJustOverOneSegment},
	{name: "UDP segmentation", targets: hosts(localHost, remoteHost), do: echoDatagrams},
	{name: "the guest's own VXLAN", targets: []string{"172.31.2.2", "fd31:2::2", "172.31.3.3", "fd31:3::3"}, do: echoStream},
}

// run runs the case in the calling thread's network namespace.
func (g guestCase) run() error {
	for _, target := range g.targets {
		if err := g.do(netip.AddrPortFrom(netip.MustParseAddr(target), echoPort)); err != nil {
			return fmt.Errorf("%s, to %s: %w", g.name, target, err)
		}
	}
	return nil
}

// guestTunnel returns the commands for one end of the VXLAN tunnel between the guest and a peer. The tunnel to
// localHost uses IPv4 without an outer UDP checksum. The tunnel to remoteHost uses IPv6 with that checksum.
func guestTunnel(peer, own, other int) string {
	outer := hosts(other)[0] + " noudpcsum"
	if peer == remoteHost {
		outer = hosts(other)[1] + " udpcsum"
	}
	return fmt.Sprintf(`ip link add vx%[1]d up mtu 1300 type vxlan id %[1]d dstport 4789 remote %[3]s
		ip addr add 172.31.%[1]d.%[2]d/24 dev vx%[1]d; ip addr add fd31:%[1]d::%[2]d/64 dev vx%[1]d nodad
		`, peer, own, outer)
}

// guestSetup holds the commands that prepare a guest for guestCases. They run after the guest has got its addresses.
var guestSetup = "ip route add 10.9.0.0/24 via 10.0.0.16; ip route add fd00:9::/64 via fd00:10::16\n" +
	guestTunnel(localHost, guestHost, localHost) + guestTunnel(remoteHost, guestHost, remoteHost)

// guestCluster returns a cluster with all hosts that guestCases need, and the pod that the guest will replace. It does
// not start the agents.
func guestCluster(t *testing.T) (*cluster, *lab.Pod) {
	c := newCluster(t, defaults, lab.Routed)
	c.withoutPortSecurity() // one host is a router
	n1, n2 := c.node(lab.NodeOptions{}), c.node(lab.NodeOptions{})
	pods := map[int]*lab.Pod{}
	for number, n := range []*lab.Node{guestHost: n1, localHost: n1, remoteHost: n2, narrowHost: n2, greedyHost: n1, routerHost: n2} {
		if n == nil {
			continue
		}
		o := podOptions(n, number)
		if number == narrowHost || number == greedyHost {
			o.MTU = 1300
		}
		var err error
		pods[number], err = c.AddPod(o)
		c.must(err)
	}
	far, err := c.AddPod(lab.PodOptions{Name: "far", Node: n2, MTU: 1280, Addresses: []string{"10.9.0.2", "fd00:9::2"}, NoEndpoint: true})
	c.must(err)
	c.on(n2, "ip link set v-far netns "+netnsOf(pods[routerHost].Netns()))
	c.on(pods[routerHost], "ip link set v-far up; ip addr add 10.9.0.1/24 dev v-far; ip addr add fd00:9::1/64 dev v-far nodad",
		"sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
	c.on(far, "ip route add default via 10.9.0.1 advmss 1400; ip route add default via fd00:9::1 advmss 1380")
	c.on(pods[greedyHost], "ip route add 10.0.0.11 dev eth0 advmss 1400; ip route add fd00:10::11 dev eth0 advmss 1380")
	for _, peer := range []int{localHost, remoteHost} {
		c.on(pods[peer], guestTunnel(peer, peer, guestHost))
	}
	for _, p := range c.Pods()[1:] {
		c.serveEcho(p)
	}
	return c, pods[guestHost]
}

// A virtual machine offloads segmentation and checksums to its host. The guest's IPv4 and IPv6 packets reach the pods
// of both nodes, with the segment size that the guest chose.
func TestVirtualMachineWithOffloads(t *testing.T) {
	t.Parallel()
	c, pod := guestCluster(t)
	vm := virtualize(c, pod, tunAll)
	c.start(3)
	// Create the tunnels only after the agents have started. A new tunnel sends an ARP request at once, and if that
	// request failed, the first connection would fail too.
	c.on(vm, guestSetup)
	for _, g := range guestCases {
		whole, before := vm.whole.Load(), c.sizeDrops()
		c.must(vm.Do(g.run))
		if vm.whole.Load() == whole && !c.guestCuts(vm, g) {
			t.Errorf("%s: the guest sent no GSO packet, so the case does not test segmentation offload", g.name)
		}
		if n := c.sizeDrops() - before; (n > 0) != g.tooBig {
			t.Errorf("%s: picot refused %d frames: %v", g.name, n, portOf(t, c.status(vm.Node), vm.Device).Drops)
		}
	}
	for range 3 {
		vm.addQueue()
	}
	c.must(vm.Do(echoOnFourQueues))
	c.account()
}

// The same cases pass if the port is a veth: that of a pod, or that of a guest behind a bridge.
func TestGuestCasesPassOnAVeth(t *testing.T) {
	t.Parallel()
	for name, bridged := range map[string]bool{"pod": false, "guest behind a bridge": true} {
		t.Run(name, func(t *testing.T) {
			c, pod := guestCluster(t)
			if bridged {
				virtualizeBehindBridge(c, pod)
			}
			c.start(3)
			c.on(pod, "until ping -c 1 -W 1 "+hosts(localHost)[0]+"; do :; done", guestSetup)
			for _, g := range guestCases {
				before := c.sizeDrops()
				c.must(pod.Do(g.run))
				if n := c.sizeDrops() - before; (n > 0) != g.tooBig {
					t.Errorf("%s: picot refused %d frames: %v", g.name, n, c.portOfPod(pod).Drops)
				}
			}
			if c.portOfPod(pod).WholeOverXDP() { // the test also runs on kernels that cannot do that
				c.wantWholePackets(pod)
			}
			c.account()
		})
	}
}

// guestCuts reports whether the guest must segment a case's packets itself, because this kernel's tap devices lack the
// offload.
func (c *cluster) guestCuts(vm *guest, g guestCase) bool {
	feature := map[string]string{
		"UDP segmentation":      "tx-udp-segmentation",
		"the guest's own VXLAN": "tx-udp_tnl-segmentation",
	}[g.name]
	out, err := vm.Run(c.ctx, "ethtool", "-k", lab.PodDevice)
	c.must(err)
	return feature != "" && strings.Contains(out, feature+": off")
}

// sizeDrops returns the number of frames that the agents have dropped because of their size or their offloads.
func (c *cluster) sizeDrops() (n uint64) {
	for _, node := range c.Nodes() {
		s := c.status(node)
		for _, p := range s.Ports {
			n += p.Drops["too_big"] + p.Drops["unsupported_offload"] + p.Drops["malformed"]
		}
		for _, u := range s.AllUplinks() {
			n += u.Drops["too_big"]
		}
	}
	return n
}

const echoPort = 7

// serveEcho makes a pod return all TCP streams and UDP datagrams to their senders, until the test ends.
func (c *cluster) serveEcho(p *lab.Pod) {
	var tcp net.Listener
	var udp net.PacketConn
	c.must(p.Do(func() error {
		var errs [2]error
		tcp, errs[0] = net.Listen("tcp", fmt.Sprint(":", echoPort))
		udp, errs[1] = net.ListenPacket("udp", fmt.Sprint(":", echoPort))
		return errors.Join(errs[:]...)
	}))
	var servers sync.WaitGroup
	c.t.Cleanup(func() {
		tcp.Close()
		udp.Close()
		servers.Wait()
	})
	servers.Go(func() {
		for conn, err := tcp.Accept(); err == nil; conn, err = tcp.Accept() {
			servers.Go(func() { _, _ = io.Copy(conn, conn) })
			defer conn.Close()
		}
	})
	servers.Go(func() {
		for b := make([]byte, 1<<16); ; {
			n, from, err := udp.ReadFrom(b)
			if err != nil {
				return
			}
			_, _ = udp.WriteTo(b[:n], from)
		}
	})
}

// withConn calls f with a new connection and its file descriptor.
func withConn(network string, to netip.AddrPort, f func(conn net.Conn, fd int) error) error {
	conn, err := net.DialTimeout(network, to.String(), patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	raw, err := conn.(syscall.Conn).SyscallConn()
	err = errors.Join(err, conn.SetDeadline(time.Now().Add(patience)))
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = f(conn, int(fd)) })
	return errors.Join(err, failed)
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return b
}

// echo writes n bytes to a stream in one call, and checks that the same bytes return.
func echo(conn net.Conn, n int) error {
	sent := randomBytes(n)
	got := make([]byte, n)
	written := make(chan error, 1)
	go func() {
		_, err := conn.Write(sent)
		written <- err
	}()
	if read, err := io.ReadFull(conn, got); err != nil {
		return fmt.Errorf("%d of %d bytes returned: %w", read, n, err)
	}
	if !bytes.Equal(got, sent) {
		return errors.New("the echoed bytes differ from those sent")
	}
	return <-written
}

func echoStream(to netip.AddrPort) error {
	return withConn("tcp", to, func(conn net.Conn, _ int) error { return echo(conn, 2<<20) })
}

// echoJustOverOneSegment sends TCP data that exceeds the MSS by 1 to 8 bytes, which is at most the size of two VLAN
// tags.
func echoJustOverOneSegment(to netip.AddrPort) error {
	return withConn("tcp", to, func(conn net.Conn, fd int) error {
		mss, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG)
		for more := 1; more <= 8 && err == nil; more++ {
			err = echo(conn, mss+more)
		}
		return err
	})
}

// echoDatagrams sends a batch of 2 datagrams and then a batch of 40, each batch with one system call. It checks that
// every datagram returns.
func echoDatagrams(to netip.AddrPort) error {
	const size = 1200
	return withConn("udp", to, func(conn net.Conn, fd int) error {
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_UDP, unix.UDP_SEGMENT, size); err != nil {
			return err
		}
		return errors.Join(echoUDP(conn, size+60, size), echoUDP(conn, 40*size, size))
	})
}

// echoUDP writes n bytes in one call, and checks that the bytes return as datagrams of the given size, in any order.
func echoUDP(conn net.Conn, n, size int) error {
	sent := randomBytes(n)
	if _, err := conn.Write(sent); err != nil {
		return err
	}
	for want, b := slices.Collect(slices.Chunk(sent, size)), make([]byte, 1<<16); len(want) > 0; {
		got, err := conn.Read(b)
		if err != nil {
			return fmt.Errorf("%d datagrams of %d bytes in all are missing: %w", len(want), n, err)
		}
		i := slices.IndexFunc(want, func(w []byte) bool { return bytes.Equal(w, b[:got]) })
		if i < 0 {
			return fmt.Errorf("a datagram of %d bytes returned that was not sent", got)
		}
		want = slices.Delete(want, i, i+1)
	}
	return nil
}

var usedQueue = regexp.MustCompile(`parent \S*:[1-4] .*\n Sent [1-9]`)

// echoOnFourQueues sends new UDP flows until each of the guest's four transmit queues has carried a flow. It checks
// that every datagram is echoed.
func echoOnFourQueues() error {
	var stats string
	for range 20 {
		for _, target := range slices.Repeat(hosts(localHost, remoteHost), 4) {
			to := netip.AddrPortFrom(netip.MustParseAddr(target), echoPort)
			if err := withConn("udp", to, func(conn net.Conn, _ int) error { return echoUDP(conn, 100, 100) }); err != nil {
				return fmt.Errorf("queues enabled later, to %s: %w", target, err)
			}
		}
		var err error
		stats, err = netns.Output(exec.Command("tc", "-s", "qdisc", "show", "dev", lab.PodDevice))
		if err != nil || len(usedQueue.FindAllString(stats, -1)) == 4 {
			return err
		}
	}
	return fmt.Errorf("the guest does not use four queues:\n%s", stats)
}
