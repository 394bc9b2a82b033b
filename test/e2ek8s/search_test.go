// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// senderOf returns the MAC and the addresses of a pod, for frames that the test builds.
func senderOf(t *testing.T, p *lab.Pod) kubelab.Host {
	mac, err := net.ParseMAC(p.MAC)
	testkit.Must(t, err)
	return kubelab.Host{MAC: mac, V4: p.IP4(), V6: p.IP6()}
}

// countProbes counts the frames that a pod gets from picot's own MAC, and the requests on behalf of other hosts.
func countProbes(c *kubelab.Cluster, p *lab.Pod) *atomic.Int64 {
	var count atomic.Int64
	newWire(c, p).onFrame(func(frame []byte) {
		if isFromPicot(frame) {
			count.Add(1)
		}
	})
	return &count
}

func isFromPicot(frame []byte) bool {
	var l packet.Layout
	var m arpnd.Message
	marked := false
	if packet.Parse(frame, &l) && arpnd.Parse(frame, &l, &m) == arpnd.OK {
		_, marked = arpnd.TrailOf(frame, &l, &m)
	}
	return marked || packet.MAC(frame[6:]) == model.ReservedMAC()
}

// A guest adds addresses and sends nothing. Clients reach it on picot as they do on a Linux bridge.
func TestGuestThatNeverAnnouncedItsAddressIsFound(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{}, kubelab.NoRoutineProbes...)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/16", "fd00:10::/64"},
		"portSecurity: MACAndIP\ngrants: [{namespaces: [default], podLabels: {kind: guest}, portSecurity: MAC}]"))
	guest := c.NewPod(c.N2, "c", func(o *lab.PodOptions) { o.Labels = map[string]string{"kind": "guest"} })
	far := c.NewPod(c.N1, "a")
	scanner := c.NewPod(c.N1, "d")
	near := c.NewPod(c.N2, "b")
	c.StartAgents(2)
	c.Reaches(far, guest)
	c.Reaches(scanner, near)
	strict := countProbes(c, near)
	probes := countProbes(c, guest)

	plain, err := lab.New(context.Background(), lab.Options{})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, plain.Close()) })
	bridge, err := plain.AddSwitch()
	testkit.Must(t, err)
	bridgeGuest, err := bridge.AddHost("guest", guest.MAC, guest.IP4().String(), guest.IP6().String())
	testkit.Must(t, err)
	bridgeClient, err := bridge.AddHost("client", far.MAC, far.IP4().String(), far.IP6().String())
	testkit.Must(t, err)
	for _, p := range []*lab.Pod{guest, bridgeGuest} {
		c.Sh(p.Host, "sysctl -w net.ipv4.conf.all.rp_filter=1")
		changeAddresses(c, p, "add", slices.Concat(pair(100), pair(101), pair(102), pair(103))...)
	}
	waitAnswers(c, "on a bridge", bridgeClient, pair(100)...)
	waitAnswers(c, "from another node", far, pair(100)...)
	waitAnswers(c, "from the same node", near, pair(101)...)

	// One request is enough, so the client need not repeat it.
	w := newWire(c, far)
	w.send(senderOf(t, far).ARP(t, far.IP4(), pair(102)[0]))
	w.send(senderOf(t, far).NS(t, pair(102)[1]))
	waitBound(c, guest.MAC, pair(102)...)

	// The client has asked before the guest has the address.
	before := probes.Load()
	w.send(senderOf(t, far).ARP(t, far.IP4(), pair(104)[0]))
	testkit.Until(t, "the guest gets a probe", func() bool { return probes.Load() > before })
	changeAddresses(c, guest, "add", pair(104)[0])
	waitAnswers(c, "after a search in vain", far, pair(104)[0])

	// Another pod on the client's node scans the prefix.
	var scan [][]byte
	for i := range 1 << 15 {
		scan = append(scan, senderOf(t, scanner).ARP(t, scanner.IP4(), netip.AddrFrom4([4]byte{10, 0, byte(1 + i>>8), byte(i)})))
	}
	written := len(apiWrites(c))
	before = probes.Load()
	stop := newWire(c, scanner).repeat(time.Millisecond, scan...)
	testkit.Until(t, "the guest gets the probes of the scan", func() bool { return probes.Load() > before+200 })
	for _, x := range apiWrites(c)[written:] {
		if x.Resource == "fdbentries" || x.Resource == "neighbors" {
			t.Errorf("the scan has caused the write %+v", x)
		}
	}
	waitAnswers(c, "during a scan", far, pair(103)...)
	stop()
	if n := strict.Load(); n > 0 {
		t.Errorf("a pod with port security MACAndIP has got %d probes", n)
	}
}

// picot also searches for a client that uses the gateway or is behind the external port. It finds a guest whose MAC
// it does not know, on a node that has no binding yet.
func TestUnannouncedGuestIsFoundFromTheOutsideAndThroughTheGateway(t *testing.T) {
	t.Parallel()
	for name, addClient := range map[string]func(*kubelab.Cluster) *lab.Pod{
		"from the outside": func(c *kubelab.Cluster) *lab.Pod { return newOutsideLab(c, "portSecurity: None").host(201) },
		"through the gateway": func(c *kubelab.Cluster) *lab.Pod {
			testkit.Must(c.T, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"},
				"portSecurity: None\ngateway: {addresses: [10.0.0.1, 'fd00:10::1']}"))
			c.NewPod(c.N1, "a")
			client := c.NewPod(c.N2, "b")
			c.Sh(client.Host, "ip route add 10.0.0.100 via 10.0.0.1; ip route add fd00:10::100 via fd00:10::1")
			return client
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := kubelab.NewWith(t, apitest.Options{}, kubelab.NoRoutineProbes...)
			third := c.NewNode(lab.NodeOptions{Args: kubelab.NoRoutineProbes})
			client := addClient(c)
			guest := c.NewPod(third, "c", func(o *lab.PodOptions) {
				o.MAC = ""
				o.Addresses = nil
			})
			c.StartAgents(1)
			changeAddresses(c, guest, "add", pair(100)...)
			c.Sh(guest.Host, "ip route add 10.0.0.0/24 dev eth0; ip route add fd00:10::/64 dev eth0")
			waitAnswers(c, name, client, pair(100)...)
		})
	}
}

// The router of the LAN has a route for a service address to a guest, as it would learn by BGP. The service answers the
// member directly.
func TestMemberReachesAServiceAddressOnAnotherThroughARouterOutside(t *testing.T) {
	t.Parallel()
	l := newOutsideLab(kubelab.New(t), "portSecurity: MAC")
	router := l.host(254)
	l.Sh(router.Host, "sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
	l.begin()
	for i, pods := range [][2]*lab.Pod{{l.near, l.far}, {l.far, l.near}} {
		client, server := pods[0], pods[1]
		l.Sh(client.Host, "sysctl -w net.ipv4.conf.all.accept_redirects=0 net.ipv4.conf.eth0.accept_redirects=0 net.ipv6.conf.eth0.accept_redirects=0")
		for family, text := range []string{fmt.Sprint("192.0.2.", i+1), fmt.Sprint("2001:db8:77::", i+1)} {
			service := netip.MustParseAddr(text)
			changeAddresses(l.Cluster, server, "add", service)
			l.Sh(router.Host, fmt.Sprint("ip route add ", service, " via ", server.Addresses[family]))
			l.Sh(client.Host, fmt.Sprint("ip route add ", service, " via ", router.Addresses[family]))
			waitAnswers(l.Cluster, "through the router", client, service)
			testkit.Must(t, lab.Upload(client, server, service, 1<<20))
		}
	}
	if n := l.dropped(l.N1, "external_inside_source"); n > 0 {
		t.Errorf("%d returning packets were dropped", n)
	}
}

// A Linux guest has two cards in one Network. Its route leads through the first, so it sends from the second card's
// addresses there.
func TestGuestWithTwoCardsInOneNetworkAnswersOnBoth(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: MACAndIP\nportDriver: AFPacket"))
	ofGuest := func(o *lab.PodOptions) { o.Spec = "instanceID: vm" }
	first := c.NewPod(c.N1, "a", ofGuest)
	second := c.NewPod(c.N1, "c", ofGuest)
	clients := []*lab.Pod{c.NewPod(c.N2, "b"), c.NewPod(c.N2, "d")}
	c.Sh(second.Host, "ip link set eth0 down; ip link set eth0 name eth1 netns "+first.Netns())
	c.Sh(first.Host, "ip link set eth1 up", fmt.Sprintf("ip address add %s/24 dev eth1 metric 2000; ip address add %s/64 dev eth1 metric 2000 nodad", second.IP4(), second.IP6()))
	c.StartAgents(2)
	for i, a := range slices.Concat(second.Addresses, first.Addresses) {
		waitAnswers(c, "two cards", clients[i/2], a)
		testkit.Must(t, lab.Upload(clients[i/2], first, a, 1<<20))
	}
	l := outsideLab{Cluster: c}
	if n := l.dropped(c.N1, "spoofed_"); n > 0 {
		t.Errorf("port security has dropped %d frames", n)
	}
}

// A guest that checks its address gives it up if another host asks for it from 0.0.0.0 (RFC 5227 section 2.1.1).
func TestABootingGuestSeesNoConflictWhileAMemberAsksForIt(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{}, kubelab.NoRoutineProbes...)
	testkit.Must(t, c.AddNetwork("red", 100, kubelab.HopPrefixes, "portSecurity: MAC"))
	member := c.NewPod(c.N1, "a")
	guest := c.NewPod(c.N2, "b")
	c.StartAgents(1)
	c.Reaches(member, guest)
	c.Sh(guest.Host, "sysctl -w net.ipv4.conf.all.rp_filter=1")
	address := pair(100)[0]
	var requests, conflicts atomic.Int64
	newWire(c, guest).onFrame(func(frame []byte) {
		var l packet.Layout
		var m arpnd.Message
		if !packet.Parse(frame, &l) || arpnd.Parse(frame, &l, &m) != arpnd.OK || !isFromPicot(frame) {
			return
		}
		requests.Add(1)
		if m.Probe {
			conflicts.Add(1)
		}
	})
	stop := newWire(c, member).repeat(300*time.Millisecond, senderOf(t, member).ARP(t, member.IP4(), address))
	defer stop()
	for range 2 { // picot searches at the first boot, and probes the owner at the second
		before := requests.Load()
		testkit.Until(t, "picot to ask the guest", func() bool { return requests.Load() > before+2 })
		changeAddresses(c, guest, "add", address)
		c.WaitAllowed(member, []netip.Addr{address}, 80)
		changeAddresses(c, guest, "del", address)
	}
	if n := conflicts.Load(); n > 0 {
		t.Errorf("the guest has got %d requests from 0.0.0.0", n)
	}
}
