// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// natSite is a cluster of two nodes, each with a client pod (a "member") and a pod that runs "picot router". Router i
// uses 10.88.i.2 and fd88:i::2 as its NAT addresses, and forwards port 2222 to the first client pod.
type natSite struct {
	*kubelab.Cluster
	outside          *testnet.NS
	routers, members []*kubelab.Sandbox
}

func newNATSite(c *kubelab.Cluster) *natSite {
	s, t := &natSite{Cluster: c}, c.T
	testkit.RequireTool(t, "unshare", "setpriv")
	// The IPv4 route and the IPv6 route list the two routers in opposite order.
	testkit.Must(t, s.AddNetwork("red", 100, kubelab.HopPrefixes, kubelab.HopGateway+`mtu: 1380
grants: [{namespaces: [default], roles: [Router]}]
routes: [{to: 0.0.0.0/0, via: [10.0.0.2, 10.0.0.3]}, {to: "::/0", via: ["fd00:10::3", "fd00:10::2"]}]`))
	s.StartAgents(0)
	s.outside = testnet.New(t, "outside")
	s.outside.Addr(t, "lo", "192.0.2.1/32", "2001:db8:9::1/128")
	for i, n := range s.Nodes() {
		r := s.Runtime(n)
		router := r.NewSandbox(fmt.Sprint("r", i), `picot.dev/router: "true", picot.dev/next-hop-for: "0.0.0.0/0,::/0"`)
		member := r.NewSandbox(fmt.Sprint("m", i), "")
		kubelab.ConnectCluster(t, router, s.outside, i+1)
		member.Conf.CapabilityArgs["ips"] = []string{fmt.Sprint("10.0.0.1", i), fmt.Sprint("fd00:10::1", i)}
		for _, pod := range []*kubelab.Sandbox{router, member} {
			s.Eventually("ADD of "+pod.PodName, func() error {
				_, err := r.Add(r.Config("1.1.0", `"network": "red"`), pod)
				return err
			})
		}
		s.routers = append(s.routers, router)
		s.members = append(s.members, member)
	}
	for _, router := range s.routers {
		kubelab.StartRouter(t, router, "--forward=2222=10.0.0.10:22", "--forward=2222=[fd00:10::10]:22")
	}
	s.waitForBoth()
	s.serve(s.outside, ":7", func(c net.Conn) {
		fmt.Fprintln(c, c.RemoteAddr())
		_, _ = io.Copy(c, c) // ignore the error, because the client reports a broken connection
	})
	return s
}

func (s *natSite) waitForBoth() {
	s.T.Helper()
	for _, n := range s.Nodes() {
		for _, address := range []string{"10.0.0.2", "10.0.0.3", "fd00:10::2", "fd00:10::3"} {
			wantNextHop(s.Cluster, n, address, "it answers")
		}
	}
}

// serve accepts TCP connections until the test ends.
func (s *natSite) serve(in *testnet.NS, address string, handle func(net.Conn)) {
	var l net.Listener
	testkit.Must(s.T, in.Do(func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	}))
	s.T.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			context.AfterFunc(s.T.Context(), func() { c.Close() })
			go handle(c)
		}
	}()
}

// greet connects to a server, and returns the first line that the server sends.
func (s *natSite) greet(from *kubelab.Sandbox, server string, limit time.Duration) (c net.Conn, line string, err error) {
	if err := from.Do(func() (err error) {
		c, err = net.DialTimeout("tcp", server, limit)
		return err
	}); err != nil {
		return nil, "", err
	}
	s.T.Cleanup(func() { c.Close() })
	err = c.SetDeadline(time.Now().Add(limit))
	if err == nil {
		line, err = bufio.NewReader(c).ReadString('\n')
	}
	return c, strings.TrimSpace(line), err
}

// routerOf returns the index of the router that has the given address in the cluster's own network.
func routerOf(addressAndPort string) int {
	if a := netip.MustParseAddrPort(addressAndPort).Addr().Unmap().String(); a == "10.88.1.2" || a == "fd88:1::2" {
		return 0
	}
	return 1
}

// active returns the index of the router through which the client pod's new connections leave, or -1.
func (s *natSite) active(member *kubelab.Sandbox, server string) int {
	if _, source, err := s.greet(member, server, 500*time.Millisecond); err == nil {
		return routerOf(source)
	}
	return -1
}

// wantRouter waits until the client pods reach the servers through the given router, and logs how long that took.
func (s *natSite) wantRouter(fault string, router int, members ...*kubelab.Sandbox) {
	s.T.Helper()
	began := time.Now()
	for _, m := range members {
		for _, server := range kubelab.HopServers {
			testkit.Until(s.T, fmt.Sprintf("%s: router %d to carry %s", fault, router, m.PodName), func() bool { return s.active(m, server) == router })
		}
	}
	s.T.Logf("%s: new connections take the other router after %v", fault, time.Since(began).Round(10*time.Millisecond))
}

// busyConnections are TCP connections that each exchange a byte five times a second.
type busyConnections struct {
	t         *testing.T
	exchanges [40]atomic.Int64
	broken    [40]atomic.Bool
	routers   []int // the routers through which the connections were opened
}

// open opens 40 IPv4 and IPv6 connections from the given client pods.
func (s *natSite) open(members ...*kubelab.Sandbox) *busyConnections {
	s.T.Helper()
	b := &busyConnections{t: s.T}
	var workers sync.WaitGroup
	s.T.Cleanup(workers.Wait)
	for i := range b.exchanges {
		c, source, err := s.greet(members[i/2%len(members)], kubelab.HopServers[i%2], testkit.Patience)
		testkit.Must(s.T, err)
		b.routers = append(b.routers, routerOf(source))
		workers.Go(func() {
			for ticks := time.Tick(200 * time.Millisecond); s.T.Context().Err() == nil; <-ticks {
				if _, err := kubelab.HopOf(c, testkit.Patience); err != nil {
					b.broken[i].Store(true)
					return
				}
				b.exchanges[i].Add(1)
			}
		})
	}
	b.routers = slices.Compact(slices.Sorted(slices.Values(b.routers)))
	return b
}

// survive fails the test unless each connection keeps exchanging data for another two seconds.
func (b *busyConnections) survive(event string) {
	b.t.Helper()
	var before [40]int64
	for i := range before {
		before[i] = b.exchanges[i].Load()
	}
	broken := 0
	for i := range before {
		testkit.Until(b.t, event+": a connection to continue or break", func() bool { return b.broken[i].Load() || b.exchanges[i].Load() > before[i]+10 })
		if b.broken[i].Load() {
			broken++
		}
	}
	if broken > 0 {
		b.t.Fatalf("%s: %d of %d connections broke", event, broken, len(before))
	}
}

func (s *natSite) pause(n *lab.Node, d time.Duration) {
	defer testkit.Pause(s.T, n.PID())()
	time.Sleep(d) // d is the duration of the fault
}

// Connections through a NAT router survive when agents are suspended or killed. With a single router the connections
// would survive, so with two routers the standby router must not take over.
func TestNATConnectionsSurviveTheFaultsOfAgents(t *testing.T) {
	t.Parallel()
	// This test needs the UDP transport. With the lab's native SRv6, a node publishes no address that other nodes can
	// ping.
	s := newNATSite(kubelab.NewOn(t, lab.Options{Transport: model.UDP}, apitest.Options{}))
	b := s.open(s.members...)
	n := s.Nodes()[b.routers[0]]
	s.pause(n, 3*time.Second)
	b.survive("the agent stopped for 3 s")
	// During such a long pause, the other node pings this node. Only the kernel's replies show that this node is alive.
	s.pause(n, 7*time.Second)
	b.survive("the agent stopped for 7 s")
	s.Proxies.Cut()
	for _, n := range s.Nodes() {
		testkit.Must(t, n.Kill(), n.Start(testkit.Context(t)))
	}
	b.survive("both agents were killed while the API server was unreachable")
}

func TestReturningRouterTakesNoConnection(t *testing.T) {
	t.Parallel()
	s := newNATSite(kubelab.New(t))
	first := s.open(s.members...).routers[0]
	// Simulate a hung router by dropping all frames that it receives.
	s.routers[first].Exec(t, "nft", "table netdev fault { chain in { type filter hook ingress device net1 priority 0; policy drop; }; }")
	s.wantRouter("no answer", 1-first, s.members...)
	b := s.open(s.members...)
	s.routers[first].Exec(t, "nft", "delete table netdev fault")
	s.waitForBoth()
	b.survive("the router came back")
	for _, n := range s.Nodes() {
		testkit.Must(t, n.TakeOver(testkit.Context(t)))
	}
	b.survive("both agents were upgraded")
}

func TestRouterOnADeadNodeIsReplacedForGood(t *testing.T) {
	t.Parallel()
	s := newNATSite(kubelab.New(t))
	first := s.open(s.members...).routers[0]
	reconnect := s.CutOff(s.Nodes()[first])
	s.wantRouter("dead node", 1-first, s.members[1-first])
	b := s.open(s.members[1-first])
	b.survive("the node is away")
	reconnect()
	s.wantRouter("the node is back", 1-first, s.members[first])
	s.waitForBoth()
	b.survive("the node came back")
}

// A server for passive FTP accepts a data connection only from the address of the control connection (RFC 2577 section
// 4). So all connections of a client pod must get the same NAT address (RFC 4787 REQ-2).
func TestPassiveTransfersAndForwardedPortsWorkWithTwoRouters(t *testing.T) {
	t.Parallel()
	s := newNATSite(kubelab.New(t))
	s.serve(s.outside, ":21", func(control net.Conn) {
		var l net.Listener
		if s.outside.Do(func() (err error) {
			l, err = net.Listen("tcp", ":0")
			return err
		}) != nil {
			return // the client notices the failure, because it receives no port number
		}
		defer l.Close()
		defer context.AfterFunc(t.Context(), func() { l.Close() })()
		fmt.Fprintln(control, l.Addr().(*net.TCPAddr).Port)
		if data, err := l.Accept(); err == nil {
			fmt.Fprintln(data, data.RemoteAddr().(*net.TCPAddr).IP.Equal(control.RemoteAddr().(*net.TCPAddr).IP))
			data.Close()
		}
	})
	accepted := 0
	for i := range 40 {
		member := s.members[i/20]
		host := []string{"192.0.2.1", "2001:db8:9::1"}[i%2]
		_, port, controlErr := s.greet(member, net.JoinHostPort(host, "21"), testkit.Patience)
		_, same, dataErr := s.greet(member, net.JoinHostPort(host, port), testkit.Patience)
		testkit.Must(t, errors.Join(controlErr, dataErr))
		if same == "true" {
			accepted++
		}
	}
	if accepted != 40 {
		t.Errorf("%d of 40 transfers were accepted", accepted)
	}
	if routers := s.open(s.members...).routers; len(routers) != 1 {
		t.Errorf("the members use the routers %v, want one for both nodes and families", routers)
	}
	// Forwarded ports must work through both routers, because a Service also sends connections to the standby router.
	for _, to := range []string{"10.88.1.2:2222", "10.88.2.2:2222", "[fd88:1::2]:2222", "[fd88:2::2]:2222"} {
		openStream(t, s.outside, s.members[0].NS, to, ":22").Exchange(t)
	}
}
