// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// openStream listens at an address in the namespace "to", and dials until a connection has carried a byte. openStream
// retries both the listening and the dialling. Listening can fail while a child process of another test still holds the
// previous listener. A connection can fail if its flow moves to another router after the handshake.
func openStream(t *testing.T, from, to *testnet.NS, dialled, listening string) (s kubelab.Stream) {
	t.Helper()
	// The time limit grows with each attempt, so that a slow machine also succeeds.
	limit := time.Second
	testkit.Eventually(t, "a connection to "+dialled, func() (err error) {
		limit = min(limit+100*time.Millisecond, 10*time.Second)
		var l net.Listener
		if err := to.Do(func() (err error) {
			l, err = net.Listen("tcp", listening)
			return err
		}); err != nil {
			return err
		}
		defer l.Close()
		if err := from.Do(func() (err error) {
			s.Client, err = net.DialTimeout("tcp", dialled, limit)
			return err
		}); err != nil {
			return err
		}
		s.Server, err = acceptFrom(l, s.Client, limit)
		if err != nil {
			s.Client.Close()
		}
		return err
	})
	t.Cleanup(func() {
		s.Client.Close()
		s.Server.Close()
	})
	return s
}

// acceptFrom sends a byte from the client, and returns the listener's connection on which that byte arrives.
func acceptFrom(l net.Listener, client net.Conn, limit time.Duration) (net.Conn, error) {
	_, err := client.Write([]byte{1})
	err = errors.Join(err, l.(*net.TCPListener).SetDeadline(time.Now().Add(limit)))
	if err != nil {
		return nil, err
	}
	server, err := l.Accept()
	if err != nil {
		return nil, err
	}
	err = server.SetDeadline(time.Now().Add(limit))
	if err == nil {
		_, err = server.Read(make([]byte, 1))
	}
	if err != nil {
		return nil, errors.Join(err, server.Close())
	}
	return server, nil
}

// Pods reach an outside server through the running NAT routers, even from a prefix that was added to the Network later.
// A connection survives a crash of its router, and a terminated router gets no new flows.
func TestRouterPodsMasqueradeTheirNetwork(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.RequireTool(t, "unshare", "setpriv")
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, `mtu: 1380
gateway: {addresses: [10.0.0.1, "fd00:10::1"]}
grants: [{namespaces: [default], roles: [Router]}]
routes: [{to: 0.0.0.0/0, via: [10.0.0.2, 10.0.0.3]}, {to: "::/0", via: ["fd00:10::2", "fd00:10::3"]}]`))
	c.StartAgents(0)
	outside := testnet.New(t, "outside")
	outside.Addr(t, "lo", "192.0.2.1/32", "2001:db8::1/128")
	add := func(r *kubelab.Runtime, s *kubelab.Sandbox, addresses ...string) {
		s.Conf.CapabilityArgs["ips"] = addresses
		testkit.Eventually(t, "ADD of "+s.PodName, func() error {
			_, err := r.Add(r.Config("1.1.0", `"network": "red"`), s)
			return err
		})
	}
	one, two := c.Runtime(c.N1), c.Runtime(c.N2)
	var routers []*kubelab.Sandbox
	for i, r := range []*kubelab.Runtime{one, two} {
		s := r.NewSandbox(fmt.Sprint("r", i+1), `picot.dev/router: "true", picot.dev/next-hop-for: "0.0.0.0/0,::/0"`)
		s.Sysctl(t, "net.ipv4.conf.all.rp_filter", "1")
		kubelab.ConnectCluster(t, s, outside, i+1)
		add(r, s)
		routers = append(routers, s)
	}
	early, late := two.NewSandbox("early", ""), one.NewSandbox("late", "")
	add(two, early, "10.0.0.9", "fd00:10::9")
	c.Server.Patch(t, redPath, `{"spec": {"prefixes": ["10.0.0.0/24", "fd00:10::/64", "10.0.1.0/24", "fd00:11::/64"]}}`)
	add(one, late, "10.0.1.9", "fd00:11::9")

	// onlyThrough waits until 16 connections in a row leave through the router with the given number.
	onlyThrough := func(number int) (streams []kubelab.Stream) {
		t.Helper()
		testkit.Eventually(t, fmt.Sprint("all flows to take router ", number), func() error {
			streams = nil
			for i := range 16 {
				server := []string{"192.0.2.1:80", "[2001:db8::1]:80"}[i%2]
				s := openStream(t, []*kubelab.Sandbox{early, late}[i/8].NS, outside, server, server)
				if got := s.Source(); got != fmt.Sprintf("10.88.%d.2", number) && got != fmt.Sprintf("fd88:%d::2", number) {
					return fmt.Errorf("the server sees %s", got)
				}
				streams = append(streams, s)
			}
			return nil
		})
		return streams
	}
	ports := []string{"--forward=2222=10.0.0.9:22", "--forward=2222=[fd00:10::9]:22"}
	first := kubelab.StartRouter(t, routers[0], ports...)
	streams := append(onlyThrough(1),
		openStream(t, outside, early.NS, "10.88.1.2:2222", "10.0.0.9:22"), openStream(t, outside, early.NS, "[fd88:1::2]:2222", "[fd00:10::9]:22"))
	testkit.Must(t, first.Process.Kill())
	_ = first.Wait()
	streams[0].Exchange(t)
	first = kubelab.StartRouter(t, routers[0], ports...)
	for _, s := range streams {
		s.Exchange(t)
	}

	kubelab.StartRouter(t, routers[1])
	testkit.Must(t, first.Process.Signal(syscall.SIGTERM), first.Wait())
	onlyThrough(2)[0].Exchange(t)
}

// A router pod with an interface in each of two Networks forwards traffic between them, without NAT.
func TestRouterPodJoinsTwoNetworks(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.RequireTool(t, "unshare", "setpriv")
	for i, name := range []string{"red", "blue"} {
		testkit.Must(t, c.AddNetwork(name, 100+i, []string{fmt.Sprintf("10.0.%d.0/24", i+1), fmt.Sprintf("fd00:%d::/64", i+1)}, fmt.Sprintf(`mtu: %[3]d
gateway: {addresses: [10.0.%[1]d.1, "fd00:%[1]d::1"]}
grants: [{namespaces: [default], roles: [Router]}]
routes: [{to: 10.0.%[2]d.0/24, via: [10.0.%[1]d.2]}, {to: "fd00:%[2]d::/64", via: ["fd00:%[1]d::2"]}]`, i+1, 2-i, 1300+80*i)))
	}
	c.StartAgents(0)
	one, two := c.Runtime(c.N1), c.Runtime(c.N2)
	pod := chainedSandbox(one, "router", `picot.dev/networks: "red, blue", picot.dev/router: "true",
  picot.dev/next-hop-for: "blue=10.0.1.0/24, red=10.0.2.0/24, blue=fd00:1::/64, red=fd00:2::/64"`)
	_, err := one.Add(chainAfterPTP(one, "10.88.1.0/24"), pod)
	testkit.Must(t, err)
	kubelab.StartRouter(t, pod)
	a := chainedSandbox(two, "a", `picot.dev/networks: '[{"name": "red", "ips": ["10.0.1.9", "fd00:1::9"]}]'`)
	b := chainedSandbox(two, "b", `picot.dev/networks: '[{"name": "blue", "ips": ["10.0.2.9", "fd00:2::9"]}]'`)
	both := chainedSandbox(two, "both", `picot.dev/networks: "red, blue"`)
	list := chainAfterPTP(two, "10.88.2.0/24")
	for _, s := range []*kubelab.Sandbox{a, b, both} {
		_, err := two.Add(list, s)
		testkit.Must(t, err)
	}
	for server, source := range map[string]string{"10.0.2.9:80": "10.0.1.9", "[fd00:2::9]:80": "fd00:1::9"} {
		s := openStream(t, a.NS, b.NS, server, server)
		s.Exchange(t)
		if s.Source() != source {
			t.Errorf("the server sees %s, want %s", s.Source(), source)
		}
	}
	wantPaths(t, both, map[string]string{"10.0.2.9": "10.0.2.9 dev net2", "10.0.1.9": "10.0.1.9 dev net1", "fd00:2::9": ":: dev net2"})
}

// manyRoutes returns routes of both families in YAML's flow style, each followed by a comma.
func manyRoutes(count int) string {
	var text strings.Builder
	for i := range count / 2 {
		fmt.Fprintf(&text, `{to: 172.%d.%d.0/24, via: [10.0.0.2]}, {to: "fd09:%x::/47", via: ["fd00:10::2"]}, `, 16+i/256, i%256, i+1)
	}
	return text.String()
}

func TestCNIGivesPodsTheNetworksRoutes(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	for i, name := range []string{"red", "blue"} {
		// Retry, because on a busy machine a request with 10,000 routes can time out.
		c.Eventually("the API server to store "+name, func() error {
			return c.AddNetwork(name, 100+i, []string{"10.0.0.0/24", "fd00:10::/64"}, `gateway: {addresses: [10.0.0.1, "fd00:10::1"]}
grants: [{namespaces: [default], roles: [Router]}]
routes: [`+manyRoutes([]int{9996, 0}[i])+`{to: 0.0.0.0/0, via: [10.0.0.2]}, {to: "::/0", via: ["fd00:10::2"]},
  {to: 192.168.0.0/16, via: [10.0.0.2]}, {to: 192.168.7.0/24, via: [10.0.0.3]}]`)
		})
	}
	c.StartAgents(0)
	r, outside := c.Runtime(c.N1), testnet.New(t, "outside")
	red := r.Config("1.1.0", `"network": "red"`)
	blue := r.Config("0.4.0", `"network": "blue"`)

	// A pod keeps its own default routes. It answers the kubelet through eth0, even if a route of the Network covers
	// the node's address.
	pod := r.NewSandbox("pod", "")
	kubelab.ConnectCluster(t, pod, outside, 1)
	began := time.Now()
	result, err := r.Add(red, pod)
	testkit.Must(t, err)
	t.Logf("ADD with 10,000 routes took %v", time.Since(began))
	if len(result.Routes) != 9998 {
		t.Errorf("the result has %d routes, want all but the two default routes", len(result.Routes))
	}
	wantPaths(t, pod, map[string]string{
		"192.0.2.1": "dev eth0", "2001:db8::1": "dev eth0", "172.35.1.1": "via 10.0.0.1 dev net1", "fd09:1380::1": "via fd00:10::1 dev net1",
		"192.168.1.1": "via 10.0.0.1 dev net1", "192.168.1.1 from 10.88.1.2": "dev eth0",
	})

	// If two networks have the same route, the pod uses the first network, unless the source address is in the second.
	second := &kubelab.Sandbox{NS: pod.NS, Conf: new(*pod.Conf), PodName: pod.PodName}
	second.Conf.IfName = "net2"
	second.Conf.CapabilityArgs = map[string]any{"ips": []string{"10.0.0.77"}}
	_, err = r.Add(blue, second)
	testkit.Must(t, err)
	wantPaths(t, pod, map[string]string{"192.168.1.1": "dev net1", "192.168.1.1 from 10.0.0.77": "via 10.0.0.1 dev net2"})
	testkit.Must(t, r.Configured(blue, second), r.Del(blue, second))

	// A pod without default routes gets the Network's default routes. A pod that is the next hop of a route does not
	// get that route.
	alone, hop := r.NewSandbox("alone", ""), r.NewSandbox("hop", "")
	kubelab.ConnectCluster(t, hop, outside, 2)
	hop.Conf.CapabilityArgs["ips"] = []string{"10.0.0.3"}
	for _, s := range []*kubelab.Sandbox{alone, hop} {
		_, err = r.Add(blue, s)
		testkit.Must(t, err)
	}
	wantPaths(t, alone, map[string]string{"192.0.2.1": "via 10.0.0.1 dev net1", "2001:db8::1": "via fd00:10::1 dev net1"})
	wantPaths(t, hop, map[string]string{"192.168.7.1": "dev eth0", "192.168.6.1": "dev net1", "192.168.200.1": "dev net1"})

	testkit.Must(t, r.Configured(blue, alone), r.Configured(red, pod))
	testkit.Must(t, r.Del(red, pod))
	if rules := pod.IP(t, "rule"); strings.Contains(rules, "7069") {
		t.Errorf("DEL left picot's routing rules in the pod:\n%s", rules)
	}
}

// If a Network has too many routes for a DHCP message, each client gets the first routes of the list and all other
// settings. The client uses these routes even if a second interface has the preferred default route.
func TestRealDHCPClientsGetTheNetworksRoutes(t *testing.T) {
	t.Parallel()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "dhclient", "dhcpcd", "busybox", "/lib/systemd/systemd-networkd", "tcpdump")
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("routed", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, `mtu: 1380
portSecurity: MACAndIP
dhcp: {dnsServers: [10.96.0.10], searchDomains: [example.test]}
gateway: {addresses: [10.0.0.1, "fd00:10::1"]}
routes: [{to: 10.96.0.0/12, via: [10.0.0.2]}, `+manyRoutes(200)+defaultRoutes+`]`))
	var guests []*dhcpGuest
	for i, client := range dhcpClients() {
		guests = append(guests, addDHCPGuest(c, client, "routed", 10+i))
	}
	testkit.Must(t, c.N1.Start(testkit.Context(t)))
	for _, g := range guests {
		c.WantReady(g.Pod)
		g.boot()
	}
	for _, g := range guests {
		want := []string{"default via 10.0.0.1 ", "10.9.0.0/16 via 10.0.0.9 ", "172.16.20.0/24 via 10.0.0.1 ", "10.96.0.0/12 via 10.0.0.1 ", "10.96.0.10", "example.test"}
		// Skip dhcpcd. It processes Router Advertisements itself, and some dhcpcd versions ignore the advertised
		// routes.
		if g.client.name != "dhcpcd" {
			want = append(want, "fd09:11::/47 via fe80::")
		}
		c.Eventually(g.Name+" to have the routes", func() error {
			state := g.shell("ip -4 route; ip -6 route") + g.read(g.client.resolver)
			for _, text := range want {
				if !strings.Contains(state, text) {
					return fmt.Errorf("%q is missing in:\n%s", text, state)
				}
			}
			return nil
		})
		g.shell("ip route prepend default dev spare-end")
		if got := g.shell("ip route get 192.0.2.1; ip route get 10.96.0.10"); !strings.Contains(got, "192.0.2.1 dev spare-end") || !strings.Contains(got, "10.96.0.10 via 10.0.0.1") {
			t.Errorf("%s uses the wrong routes:\n%s", g.Name, got)
		}
	}
}
