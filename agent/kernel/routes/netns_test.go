// SPDX-License-Identifier: Apache-2.0

package routes_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/nodeaddrs"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

const patience = testkit.Patience

// lab is two nodes joined by a router, the first one over two links; IPv6 only:
//
//	node1 eth0 fd00:a::1 ---- fd00:a::fe ra  router  rc fd00:c::fe ---- fd00:c::2 eth0 node2
//	node1 eth1 fd00:b::1 ---- fd00:b::fe rb
type lab struct {
	node1, router, node2 *testnet.NS
	kernel               *routes.Netlink // the netlink handle of node1
}

func newLab(t *testing.T) *lab {
	t.Helper()
	l := &lab{node1: testnet.New(t, "node1"), router: testnet.New(t, "router"), node2: testnet.New(t, "node2")}
	testnet.Veth(t,
		testnet.End{NS: l.node1, Name: "eth0", MAC: "02:00:00:00:01:00", MTU: 1600, Addrs: []string{"fd00:a::1/64"}},
		testnet.End{NS: l.router, Name: "ra", MAC: "02:00:00:00:00:0a", MTU: 1600, Addrs: []string{"fd00:a::fe/64"}})
	testnet.Veth(t,
		testnet.End{NS: l.node1, Name: "eth1", MAC: "02:00:00:00:01:01", Addrs: []string{"fd00:b::1/64"}},
		testnet.End{NS: l.router, Name: "rb", MAC: "02:00:00:00:00:0b", Addrs: []string{"fd00:b::fe/64"}})
	testnet.Veth(t,
		testnet.End{NS: l.router, Name: "rc", Addrs: []string{"fd00:c::fe/64"}},
		testnet.End{NS: l.node2, Name: "eth0", Addrs: []string{"fd00:c::2/64"}})
	l.router.Sysctl(t, "net.ipv6.conf.all.forwarding", "1")
	l.node2.IP(t, "-6 route add default via fd00:c::fe")
	ns := netns.NsHandle(l.node1.FD())
	var err error
	l.kernel, err = routes.Open(&ns)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.kernel.Close)
	return l
}

func (l *lab) index(t *testing.T, name string) int {
	t.Helper()
	return l.node1.Link(t, name).Attrs().Index
}

// resolved polls the resolver until the SRv6 address sid2 has n next hops.
func (l *lab) resolved(t *testing.T, r *routes.Resolver, n int) []routes.NextHop {
	t.Helper()
	var res routes.Result
	testkit.Eventually(t, fmt.Sprintf("%d next hops", n), func() error {
		res = resolve(t, r, time.Now(), sid2)[sid2]
		if len(res.NextHops) != n {
			return fmt.Errorf("%d next hops, %d missing, error %w", len(res.NextHops), res.Missing, res.Err)
		}
		return nil
	})
	return res.NextHops
}

func TestKernelECMPResolvesAndFollows(t *testing.T) {
	l := newLab(t)
	l.node1.IP(t, "-6 route add 2001:db8:0:2::/64 mtu 1450 nexthop via fd00:a::fe dev eth0 weight 1 nexthop via fd00:b::fe dev eth1 weight 2")
	r := routes.NewResolver(l.kernel, owner)
	got := l.resolved(t, r, 2)
	a := routes.NextHop{LinkIndex: l.index(t, "eth0"), Gateway: gwA, DstMAC: packet.MAC{2, 0, 0, 0, 0, 0x0a}, SrcMAC: packet.MAC{2, 0, 0, 0, 1, 0}, MTU: 1450, Weight: 1}
	b := routes.NextHop{LinkIndex: l.index(t, "eth1"), Gateway: gwB, DstMAC: packet.MAC{2, 0, 0, 0, 0, 0x0b}, SrcMAC: packet.MAC{2, 0, 0, 0, 1, 1}, MTU: 1450, Weight: 2}
	for _, want := range []routes.NextHop{a, b} {
		if got[0] != want && got[1] != want {
			t.Errorf("the next hop %+v is missing from %+v", want, got)
		}
	}
	if show := l.node1.IP(t, "neigh show"); strings.Count(show, "managed") != 2 {
		t.Errorf("want both gateways managed:\n%s", show)
	}

	// When the router's link goes down, eth1 loses its carrier, and the kernel stops using that next hop.
	l.router.Down(t, "rb")
	if got := l.resolved(t, r, 1); got[0] != a {
		t.Errorf("after eth1 lost its carrier, want only the next hop on eth0, got %+v", got)
	}
	l.router.Up(t, "rb")
	l.router.Addr(t, "rb", "fd00:b::fe/64") // the kernel removed this address when the link went down
	l.node1.IP(t, "-6 route replace 2001:db8:0:2::/64 mtu 1450 nexthop via fd00:a::fe dev eth0 weight 1 nexthop via fd00:b::fe dev eth1 weight 2")
	l.resolved(t, r, 2)

	// If another process deletes a neighbour entry, the resolver recreates it.
	l.node1.IP(t, "neigh del fd00:a::fe dev eth0")
	l.resolved(t, r, 2)
	if show := l.node1.IP(t, "neigh show"); strings.Count(show, "managed") != 2 {
		t.Errorf("want both gateways managed again:\n%s", show)
	}
	if _, err := r.Resolve(time.Now(), nil); err != nil || len(r.Failures()) > 0 {
		t.Fatal(err, r.Failures())
	}
	if show := l.node1.IP(t, "neigh show"); strings.Contains(show, "managed") {
		t.Errorf("neighbour entries are still managed:\n%s", show)
	}
}

// A next hop that does not answer is unresolved. It becomes resolved as soon as it answers, even if no traffic uses it.
func TestKernelNeighborGoesAndComes(t *testing.T) {
	l := newLab(t)
	for name, ms := range map[string]string{"base_reachable_time_ms": "500", "retrans_time_ms": "100", "interval_probe_time_ms": "200"} {
		l.node1.Sysctl(t, "net.ipv6.neigh.eth0."+name, ms)
		l.node1.Sysctl(t, "net.ipv6.neigh.eth1."+name, ms)
	}
	l.node1.Sysctl(t, "net.ipv6.neigh.eth0.delay_first_probe_time", "1")
	l.router.IP(t, "addr del fd00:a::fe/64 dev ra")
	l.node1.IP(t, "-6 route add 2001:db8:0:2::/64 via fd00:a::fe dev eth0")
	r := routes.NewResolver(l.kernel, owner)
	res := resolve(t, r, time.Now(), sid2)[sid2]
	if !errors.Is(res.Err, routes.ErrUnresolved) {
		t.Fatalf("the gateway does not answer, so want ErrUnresolved, got %+v", res)
	}
	l.router.Addr(t, "ra", "fd00:a::fe/64")
	l.resolved(t, r, 1)

	// The router silently changes its MACs. The kernel's own probes must find the new MAC of the managed neighbour.
	// For comparison, an unmanaged neighbour must keep its old MAC.
	l.node1.Exec(t, "ping", "-c1", "-W240", "fd00:b::fe")
	l.router.IP(t, "link set rb address 02:00:00:00:00:78")
	l.router.IP(t, "link set ra address 02:00:00:00:00:77")
	testkit.Eventually(t, "new MAC", func() error {
		hops := resolve(t, r, time.Now(), sid2)[sid2].NextHops
		if len(hops) != 1 || hops[0].DstMAC != (packet.MAC{2, 0, 0, 0, 0, 0x77}) {
			return fmt.Errorf("%+v", hops)
		}
		return nil
	})
	if show := l.node1.IP(t, "neigh show fd00:b::fe"); strings.Contains(show, "02:00:00:00:00:78") {
		t.Errorf("the kernel also found the new MAC of the unmanaged neighbour, so the test proves nothing: %s", show)
	}
	// A target on the local link is its own next hop.
	onLink := netip.MustParseAddr("fd00:a::fe")
	if hops := resolve(t, r, time.Now(), sid2, onLink)[onLink].NextHops; len(hops) != 1 || hops[0].Gateway != onLink {
		t.Errorf("for a target on the link, want itself as the next hop, got %+v", hops)
	}
	// The resolver uses a permanent neighbour entry, and does not change the entry.
	l.node1.IP(t, "neigh replace fd00:b::9 dev eth1 lladdr 02:00:00:00:00:99 nud permanent")
	static := netip.MustParseAddr("fd00:b::9")
	if hops := resolve(t, r, time.Now(), sid2, static)[static].NextHops; len(hops) != 1 {
		t.Errorf("for a permanent neighbour, want one next hop, got %+v", hops)
	}
	if show := l.node1.IP(t, "neigh show fd00:b::9"); !strings.Contains(show, "PERMANENT") || strings.Contains(show, "managed") {
		t.Errorf("the permanent entry became: %s", show)
	}
}

func TestKernelRouteErrorsAreNamed(t *testing.T) {
	l := newLab(t)
	r := routes.NewResolver(l.kernel, owner)
	for _, setup := range []string{"", "-6 route add unreachable 2001:db8:0:2::/64", "-6 route replace blackhole 2001:db8:0:2::/64"} {
		if setup != "" {
			l.node1.IP(t, setup)
		}
		if res := resolve(t, r, time.Now(), sid2)[sid2]; res.Err == nil || errors.Is(res.Err, routes.ErrUnresolved) || len(res.NextHops) != 0 {
			t.Errorf("after %q, want a routing error and no next hop, got %+v", setup, res)
		}
	}
	local := netip.MustParseAddr("fd00:a::1")
	if res := resolve(t, r, time.Now(), local)[local]; res.Err == nil {
		t.Errorf("for the node's own address, want an error, got %+v", res)
	}
}

// addPod adds a pod whose traffic node1 routes.
func (l *lab) addPod(t *testing.T) *testnet.NS {
	t.Helper()
	pod := testnet.New(t, "pod")
	testnet.Veth(t,
		testnet.End{NS: l.node1, Name: "cali0", Addrs: []string{"fd00:dd::1/64"}},
		testnet.End{NS: pod, Name: "eth0", Addrs: []string{"fd00:dd::2/64"}})
	pod.IP(t, "-6 route add default via fd00:dd::1")
	l.node1.Sysctl(t, "net.ipv6.conf.all.forwarding", "1")
	l.router.IP(t, "-6 route add fd00:dd::/64 via fd00:a::1")
	return pod
}

// send sends a UDP packet with the given fwmark from namespace n to dst, and returns the kernel's error.
func send(t *testing.T, n *testnet.NS, dst netip.Addr, mark uint32) error {
	t.Helper()
	return n.Do(func() error {
		fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, int(mark)); err != nil {
			return err
		}
		return unix.Sendto(fd, []byte("x"), 0, &unix.SockaddrInet6{Port: 9, Addr: dst.As16()})
	})
}

func TestKernelGuardAndLocatorRoutes(t *testing.T) {
	l := newLab(t)
	frr := netip.MustParseAddr("2001:db8:30::1") // this address is inside the /44 prefix of wanted()
	l.node1.IP(t, "-6 route add 2001:db8:30::/44 via fd00:b::fe dev eth1")
	l.node1.IP(t, "-6 route add 2001:db8:0:2::/64 via fd00:a::fe dev eth0")
	l.router.IP(t, "-6 route add 2001:db8::/32 via fd00:c::2")
	l.node2.Addr(t, "lo", sid2.String()+"/128", frr.String()+"/128")
	// Add a route and a rule of another owner. Both must survive all steps below.
	l.node1.IP(t, "-6 route add 2001:db8:f::/64 via fd00:a::fe dev eth0 table 28777")
	l.node1.IP(t, "-6 rule add pref 70 to 2001:db8:f::/64 lookup 28777")
	foreign := func() string {
		return l.node1.IP(t, "-6 route show table 28777 2001:db8:f::/64") + l.node1.IP(t, "-6 rule show pref 70 to 2001:db8:f::/64")
	}
	before := foreign()

	want := wanted()
	want.Nodes[0].NextHop = gwA
	pod := l.addPod(t)
	// First prove that the host and a pod can reach the locators before picot has installed its blocking (guard)
	// routes.
	for _, n := range []*testnet.NS{l.node1, pod} {
		for _, dst := range []netip.Addr{sid2, frr} {
			n.Exec(t, "ping", "-c1", "-W240", dst.String())
		}
	}
	d := routes.NewDriver(l.kernel, owner)
	mustSet(t, d, want)
	if r := apply(t, d, time.Now()); r.Mutations != fromNothing || r.Failed != 0 {
		t.Fatalf("the first Apply returned %+v with the failures %v, want all entries written", r, d.Failures())
	}

	t.Run("same state is no mutation", func(t *testing.T) {
		fresh := routes.NewDriver(l.kernel, owner)
		mustSet(t, fresh, want)
		if r := apply(t, fresh, time.Now()); r != (routes.Report{}) {
			t.Errorf("after a restart, want no change, got %+v\n%s%s", r, l.node1.IP(t, "-6 route show table all"), l.node1.IP(t, "-6 rule"))
		}
	})
	t.Run("who may send where", func(t *testing.T) {
		own := netip.MustParseAddr("2001:db8:0:1:d20::")
		for _, c := range []struct {
			what string
			dst  netip.Addr
			mark uint32
			ok   bool
		}{
			{"host to a node with a next hop", sid2, 0, false},
			{"host to a node with a route from FRR", frr, 0, false},
			{"host to its own locator", own, 0, false},
			{"host with another mark", sid2, owner.Mark + 1, false},
			{"picot to a node with a next hop", sid2, owner.Mark, true},
			{"picot to a node with a route from FRR", frr, owner.Mark, true},
			{"picot to its own locator", own, owner.Mark, false},
			{"host to another address", gwA, 0, true},
			{"picot to another address", gwA, owner.Mark, true},
		} {
			if err := send(t, l.node1, c.dst, c.mark); (err == nil) != c.ok {
				t.Errorf("%s: wrong result of sending: %v", c.what, err)
			} else if !c.ok && !errors.Is(err, unix.EHOSTUNREACH) && !errors.Is(err, unix.ENETUNREACH) {
				t.Errorf("%s: %v, want unreachable", c.what, err)
			}
		}
	})
	t.Run("a routed pod may not either", func(t *testing.T) {
		for _, dst := range []netip.Addr{sid2, frr, netip.MustParseAddr("2001:db8:0:1:d20::")} {
			if out, err := pod.Try("ping", "-c1", "-W240", dst.String()); err == nil || !strings.Contains(out, "nreachable") {
				t.Errorf("ping %s from a pod: got %v, want unreachable: %s", dst, err, out)
			}
		}
	})
	t.Run("the resolver follows our own route", func(t *testing.T) {
		r := routes.NewResolver(l.kernel, owner)
		if hops := l.resolved(t, r, 1); hops[0].Gateway != gwA || hops[0].LinkIndex != l.index(t, "eth0") {
			t.Errorf("the next hops are %+v, want the gateway on eth0", hops)
		}
		if _, err := r.Resolve(time.Now(), nil); err != nil || len(r.Failures()) > 0 {
			t.Error(err, r.Failures())
		}
	})
	t.Run("removed behind our back", func(t *testing.T) {
		l.node1.IP(t, "-6 route del 2001:db8:0:2::/64 table 28777")
		l.node1.IP(t, "-6 rule del pref 70 not fwmark 0x7069636f/0xffffffff lookup 28778")
		d.Resync()
		if r := apply(t, d, time.Now()); r.Mutations != 2 || r.Failed != 0 {
			t.Errorf("Apply returned %+v with the failures %v, want two changes", r, d.Failures())
		}
	})
	t.Run("another next hop, and a node gone", func(t *testing.T) {
		want.Nodes = want.Nodes[:1]
		want.Nodes[0].NextHop = gwB
		mustSet(t, d, want)
		if r := apply(t, d, time.Now()); r.Mutations != 2 || r.Failed != 0 {
			t.Errorf("Apply returned %+v with the failures %v, want two changes", r, d.Failures())
		}
		if show := l.node1.IP(t, "-6 route show table 28777 2001:db8:0:2::/64"); strings.Count(show, "via") != 1 || !strings.Contains(show, "fd00:b::fe") {
			t.Errorf("want only the new next hop, got the route:\n%s", show)
		}
	})
	t.Run("an unusable next hop stops nothing else", func(t *testing.T) {
		bad := want
		bad.Nodes = append([]routes.NodeRoute{{
			Locator: netip.MustParsePrefix("2001:db8:0:8::/64"), NextHop: netip.MustParseAddr("fd99::1"), Uplink: 9999,
		}}, want.Nodes...)
		mustSet(t, d, bad)
		// The new node's next-hop route fails. The only successful change is that node's blocking (guard) route.
		if r := apply(t, d, time.Now()); r.Mutations != 1 || r.Failed != 1 || len(d.Failures()) != 1 {
			t.Errorf("Apply returned %+v with the failures %v, want one change and one failure", r, d.Failures())
		}
	})
	d.Clear()
	if r := apply(t, d, time.Now().Add(time.Hour)); r.Failed != 0 || !d.InSync() {
		t.Errorf("after Clear, Apply returned %+v with the failures %v, want none", r, d.Failures())
	}
	if left := l.node1.IP(t, "-6 route show table all proto 112"); left != "" {
		t.Errorf("routes left behind:\n%s", left)
	}
	rules, err := l.kernel.Rules()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rules {
		if r.Protocol == owner.Protocol {
			t.Errorf("rule left behind: %+v", r)
		}
	}
	if after := foreign(); after != before || before == "" {
		t.Errorf("foreign entries were\n%snow\n%s", before, after)
	}
}

func TestWatchSignals(t *testing.T) {
	l := newLab(t)
	ns := netns.NsHandle(l.node1.FD())
	ctx, cancel := context.WithCancel(context.Background())
	changed := make(chan struct{}, 1)
	ended := make(chan error, 1)
	only := netip.MustParseAddr("fd00:a::77")
	go func() {
		ended <- routes.Watch(ctx, &ns, routes.Interest{
			Owner:    routes.DefaultOwner(),
			Neighbor: func(k routes.NeighborKey) bool { return k.IP == only },
			Prefix: func(p netip.Prefix) bool {
				return p.Overlaps(netip.MustParsePrefix("2001:db8:0:5::/64")) || p.Contains(netip.MustParseAddr("192.0.2.2"))
			},
		}, changed)
	}()
	signalled := func(what string) {
		t.Helper()
		select {
		case <-changed:
		case <-time.After(patience):
			t.Fatalf("%s: Watch did not signal the change", what)
		}
	}
	signalled("start")
	quiet := func() { // quiet waits until the setup causes no more change notifications
		for {
			select {
			case <-changed:
			case <-time.After(300 * time.Millisecond):
				return
			}
		}
	}
	quiet()
	// These changes do not concern picot. They include every change that another CNI plugin makes for a pod.
	for _, change := range []string{
		"neigh replace fd00:a::78 dev eth0 lladdr 02:00:00:00:00:78 nud permanent",
		"link add pod0 up type veth peer name pod1",
		"link set pod1 up",
		"addr add fd00:99::1/64 dev pod0 nodad",
		"-6 route add fd00:98::7/128 dev pod0",
		"-6 rule add pref 512 to fd00:98::7 lookup main",
		"-6 rule add pref 1536 from fd00:98::7 lookup 2",
		"route add 10.244.0.7/32 dev pod0",
		"rule add pref 512 to 10.244.0.7 lookup main",
		"rule add pref 1536 from 10.244.0.7 lookup 2",
		"link del pod0",
	} {
		l.node1.IP(t, change)
		select {
		case <-changed:
			t.Errorf("%s: Watch signalled an irrelevant change", change)
		case <-time.After(100 * time.Millisecond):
		}
	}
	for _, change := range []string{
		"neigh replace fd00:a::77 dev eth0 lladdr 02:00:00:00:00:77 nud permanent",
		"-6 route add 2001:db8:0:5::/64 via fd00:a::fe dev eth0",
		"-6 rule add pref 99 lookup 99",
		"-6 route add 2001:db8::/32 via fd00:a::fe dev eth0",
		"-6 route add default via fd00:a::fe dev eth0",
		"-6 route add unreachable fd00:97::/64 table 28778",
		"addr add 2001:db8:0:5::1/128 dev eth1 nodad",
		"route add 192.0.2.0/24 dev eth0",
		"rule add pref 99 not fwmark 51820 lookup 99",
		"xfrm policy add dst 192.0.2.0/24 dir out tmpl proto esp",
		"xfrm policy flush",
	} {
		l.node1.IP(t, change)
		signalled(change)
		quiet()
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("Watch returned %v, want context.Canceled", err)
	}
}

// CheckUplink refuses unsuitable kinds of real devices. If the kernel lacks the module for a kind, the test uses the
// data that netlink would report for such a device.
func TestCheckUplinkOnRealDevices(t *testing.T) {
	l := newLab(t)
	if err := routes.CheckUplink(l.node1.Link(t, "eth0"), nil); err != nil {
		t.Errorf("CheckUplink refused a veth: %v", err)
	}
	if err := routes.CheckUplink(l.node1.Link(t, "lo"), nil); !errors.Is(err, routes.ErrUplink) {
		t.Errorf("for lo: got %v, want ErrUplink", err)
	}
	up0 := netlink.LinkAttrs{Name: "up0", EncapType: "ether"}
	for _, c := range []struct {
		add  string
		told netlink.Link
	}{
		{"link add link eth0 name up0 type vlan id 7", &netlink.Vlan{LinkAttrs: up0, VlanId: 7}},
		{"link add up0 type bond", &netlink.Bond{LinkAttrs: up0}},
		{"link add up0 type bridge", nil},
		{"link add link eth0 name up0 type macvlan", nil},
	} {
		t.Run(c.add, func(t *testing.T) {
			device := c.told
			out, err := l.node1.Try("ip", strings.Fields(c.add)...)
			switch {
			case err == nil:
				defer l.node1.IP(t, "link del up0")
				device = l.node1.Link(t, "up0")
			case c.told == nil || !strings.Contains(out, "Unknown device type"):
				t.Fatalf("cannot create the device: %v: %s", err, out)
			}
			if err := routes.CheckUplink(device, nil); !errors.Is(err, routes.ErrUplink) {
				t.Errorf("got %v, want ErrUplink", err)
			}
		})
	}
}

// A locator (a node's SRv6 prefix) must not contain the node's addresses, routers, on-link prefixes or TCP peers. A
// locator may overlap a prefix that the node reaches through a router.
func TestAddressesInUse(t *testing.T) {
	l := newLab(t)
	for _, change := range []string{
		"addr add fd00:1::1/128 dev lo",
		"-6 route add default via fd00:2::fe dev eth0 onlink",
		"-6 route add fd00:3::/64 dev eth0 proto ra",
		"-6 route add fd00:4::7/128 dev eth1",
		"-6 route add fd00:5::/64 via fd00:a::fe",
		"-6 route add blackhole fd00:6::/64",
		"-6 route add fd00:9::/64 via fd00:7::1 dev eth0 onlink proto 112 table 28777",
		"-6 route add fd00:c::/64 via fd00:a::fe",
	} {
		l.node1.IP(t, change)
	}
	l.node2.Run(t, func() {
		server, err := net.Listen("tcp", "[::]:6443")
		testkit.Must(t, err)
		t.Cleanup(func() { _ = server.Close() })
	})
	uses, err := l.kernel.Addresses(112)
	testkit.Must(t, err)
	l.node1.Run(t, func() {
		conn, err := net.DialTimeout("tcp", "[fd00:c::2]:6443", patience)
		testkit.Must(t, err)
		defer conn.Close()
		connections, err := l.kernel.Connections()
		testkit.Must(t, err)
		uses = append(uses, connections...)
	})
	for locator, want := range map[string]string{
		"fd00:1::/64": "the node's address fd00:1::1",
		"fd00:a::/48": "the node's address fd00:a::1",
		"fd00:2::/64": "the router fd00:2::fe",
		"fd00:3::/64": "the on-link prefix fd00:3::/64",
		"fd00:4::/64": "the on-link prefix fd00:4::7/128",
		"fd00:c::/64": "the node's TCP peer fd00:c::2",
		"fd00:5::/64": "", "fd00:6::/64": "", "fd00:7::/64": "",
	} {
		if got := nodeaddrs.Covered(uses, netip.MustParsePrefix(locator)); got != want {
			t.Errorf("%s covers %q, want %q", locator, got, want)
		}
	}
}
