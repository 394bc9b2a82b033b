// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// TestWithAFPacket repeats some tests with the port driver af_packet instead of af_xdp. Set PICOT_DRIVER=af_packet to
// use af_packet in the other tests too.
func TestWithAFPacket(t *testing.T) {
	t.Parallel()
	options := withPlainVeths(defaults)
	options.AFPacket = true
	for name, test := range map[string]func(*testing.T, lab.Options){
		"accounting":     testEveryFrameIsAccountedForByItsReason,
		"ARP and ND":     testUnicastRequestGetsExactlyTheOwnersReply,
		"port security":  testUnicastProbeTakesNoAddress,
		"offloaded tags": testVLANOffloadedTagsSurvive,
		"tags and MTU":   testVLANTagsAtFullMTU,
		"routes":         testRoutesCarryTrafficOutOfTheNetwork,
		"upgrades":       testUpgradesUnderNumberedFrames,
	} {
		t.Run(name, func(t *testing.T) { test(t, options) })
	}
}

// TestWithNativeXDP repeats some tests with veths that cannot deliver whole packets.
func TestWithNativeXDP(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	for name, test := range map[string]func(*testing.T, lab.Options){
		"accounting":     testEveryFrameIsAccountedForByItsReason,
		"checksums":      testChecksumsOfStacksAtDefaultOffloads,
		"jumbo frames":   testChecksumsOfJumboFrames,
		"offloaded tags": testVLANOffloadedTagsSurvive,
		"tags and MTU":   testVLANTagsAtFullMTU,
		"merging":        testMergedSegmentsArriveIntact,
		"order":          testAFlowKeepsItsOrderWithAnySettingOfTheReceiver,
		"dead agent":     testDeadAgentIsClosed,
		"driver changes": testDriverChangesUnderTraffic,
		"upgrades":       testUpgradesUnderNumberedFrames,
	} {
		t.Run(name, func(t *testing.T) { test(t, withPlainVeths(defaults)) })
	}
}

// portOfPod returns the status of a pod's port.
func (c *cluster) portOfPod(p *lab.Pod) *status.Port {
	found := portOf(c.t, c.status(p.Node), p.Device)
	return &found
}

// useDriver sets spec.portDriver of the network red, and waits until all ports use that driver.
func (s *site) useDriver(want string) {
	s.t.Helper()
	s.must(s.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, lab.PortDriver(want)))
	for _, n := range s.Nodes() {
		s.at(n, "all ports use "+want, func(st status.Status) error {
			for _, p := range st.Ports {
				if p.Driver != want || !p.Up || len(p.Sockets) == 0 || p.Error != "" {
					return fmt.Errorf("%+v", p)
				}
			}
			return nil
		})
	}
}

// intruder is a pod that sends UDP datagrams to the network stack of its own node. It has four paths: IPv4 and IPv6,
// each sent directly and through a tc redirection. The kernel skips generic XDP for redirected packets.
type intruder struct {
	c     *cluster
	pod   *lab.Pod
	conns []net.Conn
}

// newIntruder prepares a pod of the first node. The number must be different for each intruder.
func (c *cluster) newIntruder(p *lab.Pod, number int) *intruder {
	i := &intruder{c: c, pod: p}
	const portMAC = "02:00:00:00:ff:01"
	c.on(p.Node, "ip link set "+p.Device+" address "+portMAC)
	c.on(p, `ip link add in0 up type veth peer name in1; ip link set in1 up; tc qdisc add dev in1 ingress
		tc filter add dev in1 ingress u32 match u32 0 0 action mirred egress redirect dev eth0`)
	for k, device := range []string{lab.PodDevice, "in0"} {
		for _, prefix := range []string{"192.0.2.", "2001:db8:9::"} {
			node := fmt.Sprint(prefix, 2*number+k)
			c.on(p.Node, "ip addr add "+node+" dev lo")
			c.on(p, fmt.Sprintf("ip route add %s dev %s; ip neigh add %[1]s dev %[2]s lladdr %s", node, device, portMAC))
			c.must(p.Do(func() error {
				conn, err := net.Dial("udp", net.JoinHostPort(node, "9"))
				if err == nil {
					i.conns = append(i.conns, conn)
					c.t.Cleanup(func() { conn.Close() })
				}
				return err
			}))
		}
	}
	return i
}

// send sends the text once on each of the intruder's four paths.
func (i *intruder) send(text string) {
	for k, conn := range i.conns {
		_, _ = fmt.Fprintf(conn, "%s from %s on path %d\n", text, i.pod.Name, k) // the pod's link may be down
	}
}

// listenOnNode returns a buffer with everything that a UDP socket of the node receives from the intruders. It prepares
// the node's stack to accept the intruders' datagrams, so that only picot can block them.
func (c *cluster) listenOnNode(n *lab.Node) *lockedBuffer {
	c.on(n, "for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$f; done")
	var conn *net.UDPConn
	c.must(n.Do(func() (err error) {
		conn, err = net.ListenUDP("udp", &net.UDPAddr{Port: 9})
		return err
	}))
	var got lockedBuffer
	var reader sync.WaitGroup
	reader.Go(func() { _, _ = io.Copy(&got, conn) })
	c.t.Cleanup(func() {
		conn.Close()
		reader.Wait()
	})
	return &got
}

// checkOnlyPicotKeptThemOut removes picot from the first node. The intruders' datagrams must then reach the node, and
// no datagram may have reached the node earlier.
func (s *site) checkOnlyPicotKeptThemOut(got *lockedBuffer, intruders ...*intruder) {
	s.must(s.n1.Stop(s.ctx))
	_, err := s.cleanup()
	s.must(err)
	for _, i := range intruders {
		i.c.on(s.n1, fmt.Sprintf("sysctl -qw net.ipv6.conf.%s.disable_ipv6=0; ip link set %[1]s up", i.pod.Device))
		for k := range i.conns {
			want := fmt.Sprintf("open from %s on path %d", i.pod.Name, k)
			testkit.Until(s.t, want, func() bool {
				i.send("open")
				return strings.Contains(got.String(), want)
			})
		}
	}
	for line := range strings.Lines(got.String()) {
		if !strings.HasPrefix(line, "open") {
			s.t.Fatalf("a socket of the node got %q", line)
		}
	}
}

// No frame from an af_packet port reaches the node's network stack, whether the agent runs or not. A frame that is sent
// while no agent runs never reaches another pod, not even after an agent starts.
func TestAFPacketPortIsClosed(t *testing.T) {
	t.Parallel()
	s := buildSite(t, defaults)
	c := &s.cluster
	vm := virtualize(c, s.addPod(s.n1, 4), tunAll)
	intruders := []*intruder{c.newIntruder(s.a1, 1), c.newIntruder(vm.Pod, 2)}
	got := c.listenOnNode(s.n1)
	s.startAll()
	s.useDriver(status.DriverPacket)
	pods := []*watch{watchNetns(t, "a2", s.a2.Netns(), dead), watchNetns(t, "b1", s.b1.Netns(), dead)}
	send := func(text string) {
		for _, i := range intruders {
			i.send(text)
		}
	}
	for name, stop := range map[string]func() error{"killed": s.n1.Kill, "stopped": func() error { return s.n1.Stop(s.ctx) }} {
		send("running")
		s.must(stop())
		send(name)
		s.sendFromA1(s.everyKind(dead))
		s.must(s.n1.Launch(s.ctx))
		testkit.Until(t, "the agent is ready", func() bool {
			send("starting")
			st, err := s.n1.Status(s.ctx)
			return err == nil && st.Ready
		})
		s.ready()
		s.reach(s.a1, s.a2)
		s.reach(vm.Pod, s.b1)
	}
	for _, w := range pods {
		if n, _ := w.count(dead); n > 0 {
			t.Errorf("%s got %d frames that were sent while there was no agent", w.name, n)
		}
	}
	s.checkOnlyPicotKeptThemOut(got, intruders...)
}

// underStreams calls f while pod a1 sends TCP streams to a local and a remote pod. It checks that both pods send all
// bytes back.
func (s *site) underStreams(f func()) {
	c := &s.cluster
	ctx, stop := context.WithCancel(s.ctx)
	var streams sync.WaitGroup
	defer streams.Wait()
	defer stop()
	for i, to := range []*lab.Pod{s.a2, s.b1} {
		c.serveEcho(to)
		var conn net.Conn
		s.must(s.a1.Do(func() (err error) {
			conn, err = net.DialTimeout("tcp", netip.AddrPortFrom(to.Addresses[i], echoPort).String(), patience)
			return err
		}))
		streams.Go(func() {
			defer conn.Close()
			for last := false; !last; time.Sleep(10 * time.Millisecond) {
				last = ctx.Err() != nil
				if err := errors.Join(conn.SetDeadline(time.Now().Add(patience)), echo(conn, 100<<10)); err != nil {
					s.t.Errorf("the stream to %s: %v", to.Name, err)
					return
				}
			}
		})
	}
	f()
}

// TCP connections survive changes of spec.portDriver, and upgrades of the agent. No frame arrives twice, and no frame
// from a pod ever reaches the node's network stack.
func TestDriverChangesUnderTraffic(t *testing.T) {
	testDriverChangesUnderTraffic(t, defaults)
}

func testDriverChangesUnderTraffic(t *testing.T, options lab.Options) {
	t.Parallel()
	s := buildSite(t, options)
	c := &s.cluster
	intruder, got := c.newIntruder(s.a1, 1), c.listenOnNode(s.n1)
	s.startAll()
	pings := (&pair{cluster: c, a: s.a1, b: s.b1}).startStream()
	ctx, stop := context.WithCancel(t.Context())
	var sender sync.WaitGroup
	t.Cleanup(sender.Wait)
	sender.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			intruder.send("changing")
		}
	})
	s.underStreams(func() {
		for _, driver := range []string{status.DriverPacket, status.DriverXDP, status.DriverPacket} {
			s.useDriver(driver)
			pings.flows()
			s.must(s.n1.TakeOver(s.ctx))
			s.ready()
		}
	})
	stop()
	sender.Wait()
	if strings.Contains(pings.out.String(), "DUP!") {
		t.Error("a ping was answered twice")
	}
	lost, longest := pings.losses()
	t.Logf("%d pings were lost; the longest pause was %v", lost, longest)
	if out, err := s.a1.Run(s.ctx, "ethtool", "-k", lab.PodDevice); err != nil || !strings.Contains(out, "tx-tcp-segmentation: on") {
		t.Errorf("the pod did not get its offloads back: %v\n%s", err, out)
	}
	s.checkOnlyPicotKeptThemOut(got, intruder)
}
