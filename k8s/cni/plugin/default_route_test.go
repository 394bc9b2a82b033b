// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/plugins/pkg/ip"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// forEachRequest runs a test for each way in which a pod gets its default routes through net1. inMain is false if Multus
// leaves none in the main table.
func forEachRequest(t *testing.T, test func(t *testing.T, p *routedPod, inMain bool)) {
	for name, x := range map[string]struct {
		multus multus
		listed bool
	}{
		"without Multus":             {noMultus, false},
		"Multus keeps, empty list":   {keepingMultus, false},
		"Multus keeps, gateways":     {keepingMultus, true},
		"Multus deletes, empty list": {deletingMultus, false},
		"Multus deletes, gateways":   {deletingMultus, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newRoutedPod(t, x.multus)
			a := attachment(1)
			a.MultusDefaultRoute = x.multus != noMultus
			a.DefaultRoute = !x.listed
			if x.listed {
				for _, g := range a.Gateways {
					a.Routes = append(a.Routes, cniapi.Route{Dst: netip.PrefixFrom(g, 0).Masked(), GW: g})
				}
			}
			p.add(1, a)
			test(t, p, x.multus != deletingMultus || x.listed)
		})
	}
}

func TestTunnelInThePodTakesAllTraffic(t *testing.T) {
	t.Parallel()
	forEachRequest(t, func(t *testing.T, p *routedPod, _ bool) {
		for _, to := range remotes {
			p.WantTunnelOver(t, to, "net1")
		}
	})
}

func TestRequestedDefaultRouteIsTheFirst(t *testing.T) {
	t.Parallel()
	forEachRequest(t, func(t *testing.T, p *routedPod, inMain bool) {
		want := ""
		if inMain {
			want = "net1"
		}
		for _, to := range remotes {
			p.WantFirstDefaultRoute(t, to, want)
		}
		p.wantDefault(1)
		p.wantReplies(0, 1)
	})
}

func TestDefaultRouteLearnsThePathsMTU(t *testing.T) {
	t.Parallel()
	forEachRequest(t, func(_ *testing.T, p *routedPod, _ bool) { p.wantPathMTULearned(1) })
}

// Each of the pod's other routes has a source table too, and must not hide the MTU of the path that the remotes take.
func TestSourceTablesDoNotHideThePathsMTU(t *testing.T) {
	t.Parallel()
	withRoutes := func(n int, prefixes ...string) *cniapi.Attachment {
		a := attachment(n)
		a.Routes = routesTo(prefixes...)
		return a
	}
	for name, attach := range map[string]func(p *routedPod) (way int){
		"eth0 beside a static route": func(p *routedPod) int {
			p.add(1, withRoutes(1, "10.9.0.0/16", "fd09::/64"))
			return 0
		},
		"a static route": func(p *routedPod) int {
			p.add(1, withRoutes(1, "192.0.0.0/8", "2001::/16"))
			p.wantReplies(0, 1)
			return 1
		},
		"a route of eth0 within a static route": func(p *routedPod) int {
			p.IP(p.t, "route add 192.0.2.0/24 via 10.0.0.1")
			p.IP(p.t, "route add 2001:db8::/64 via fd00::1")
			p.add(1, withRoutes(1, "192.0.0.0/8", "2001::/16"))
			p.wantReplies(0, 1)
			return 0
		},
		"eth0 after the deletion of a static route": func(p *routedPod) int {
			p.add(1, withRoutes(1, "192.0.0.0/8", "2001::/16"))
			p.add(2, withRoutes(2, "10.9.0.0/16", "fd09::/64"))
			p.del(1)
			return 0
		},
		"eth0 after the deletion of the default route": func(p *routedPod) int {
			p.add(1, p.other(1))
			p.add(2, withRoutes(2, "10.9.0.0/16", "fd09::/64"))
			p.del(1)
			return 0
		},
		"a router between two networks": func(p *routedPod) int {
			first, second := p.other(1), attachment(2)
			first.Router = true
			second.Router = true
			p.add(1, first)
			p.add(2, second)
			p.wantReplies(0, 1, 2)
			p.Sysctl(p.t, "net.ipv4.ip_forward", "1")
			p.Sysctl(p.t, "net.ipv6.conf.all.forwarding", "1")
			p.WantPath(p.t, "192.0.2.2 from 10.0.0.9 iif eth0", "dev net1")
			p.WantPath(p.t, "2001:db8::2 from fd00::9 iif eth0", "dev net1")
			return 1
		},
		"the same addresses on two interfaces": func(p *routedPod) int {
			twin := withRoutes(1, "192.0.0.0/8", "2001::/16")
			p.add(1, twin)
			twin.Interface = "net2"
			p.add(2, twin)
			p.wantReplies(0, 1)
			return 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newRoutedPod(t, noMultus)
			p.wantPathMTULearned(attach(p))
		})
	}
}

func TestEth0GetsItsDefaultRouteBack(t *testing.T) {
	t.Parallel()
	forEachRequest(t, func(t *testing.T, p *routedPod, _ bool) {
		p.IP(t, "link del net1")
		p.wantDefault(0) // even without DEL
		testkit.Must(t, deleteTables(p.Path()), deleteTables(p.Path()))
		want := newRoutedPod(t, p.multus)
		if p.multus == deletingMultus {
			want.IP(t, "route add default via 10.0.0.1 proto 113 metric 2048")
			want.IP(t, "route add default via fd00::1 proto 113 metric 2048")
		}
		if got, want := p.Routing(t), want.Routing(t); got != want {
			t.Errorf("after DEL:\n%s\nwant:\n%s", got, want)
		}
	})
}

func TestEarlierInterfaceKeepsTheDefaultRoute(t *testing.T) {
	t.Parallel()
	forEachRequest(t, func(_ *testing.T, p *routedPod, _ bool) {
		p.add(2, p.other(2))
		p.add(3, p.other(3))
		p.wantDefault(1)
		p.wantReplies(0, 1, 2, 3)
		p.del(3)
		p.wantDefault(1)
		p.wantReplies(0, 1, 2)
		p.wantPathMTULearned(1)
		p.del(1)
		p.wantReplies(0, 2)
		if p.multus != deletingMultus {
			p.wantDefault(2)
		}
		p.del(2)
		p.wantDefault(0)
	})
}

func TestRepliesOutliveTheDefaultRouteThatMultusDeletes(t *testing.T) {
	t.Parallel()
	p := newRoutedPod(t, deletingMultus)
	p.add(1, p.other(1))
	p.wantReplies(1) // another plugin may make the next interface
	a := attachment(2)
	a.DefaultRoute = true
	a.MultusDefaultRoute = true
	p.add(2, a)
	p.wantDefault(2)
	p.wantReplies(0, 1, 2)
}

// Multus does not delete a route with several next hops, so that route is no evidence of its version.
func TestDefaultRouteOverridesOneWithSeveralNextHops(t *testing.T) {
	t.Parallel()
	for _, m := range []multus{noMultus, deletingMultus} {
		p := newRoutedPod(t, m)
		p.IP(t, "route replace default nexthop via 10.0.0.1 nexthop via 10.0.0.2")
		p.IP(t, "-6 route replace default nexthop via fd00::1 nexthop via fd00::2")
		before := p.Routing(t)
		a := attachment(1)
		a.DefaultRoute = true
		a.MultusDefaultRoute = m != noMultus
		p.add(1, a)
		p.wantDefault(1)
		p.del(1)
		if after := p.Routing(t); after != before {
			t.Errorf("after DEL:\n%s\nbefore ADD:\n%s", after, before)
		}
	}
}

func TestEth0KeepsItsRepliesIfThePodAddsTheDefaultRoute(t *testing.T) {
	t.Parallel()
	for _, m := range []multus{keepingMultus, deletingMultus} {
		p := newRoutedPod(t, m)
		p.add(1, &cniapi.Attachment{Interface: "net1", Dormant: true, MAC: "02:00:00:00:00:01", DefaultRoute: true, MultusDefaultRoute: true})
		p.Addr(t, "net1", hostsOf(1, 5)...)
		p.IP(t, "route replace default via 10.1.0.1")
		p.IP(t, "route replace default via fd01::1")
		p.wantDefault(1)
		p.wantReplies(0, 1)
	}
}

// Calico gives a pod single addresses. Its IPv6 gateway is the link-local address of the node's end.
func TestCalicosGatewaysAreRestored(t *testing.T) {
	t.Parallel()
	p := newRoutedPod(t, deletingMultus)
	p.IP(t, "address flush dev eth0 scope global")
	p.Addr(t, "eth0", "10.0.0.5/32", "fd00::5/128")
	p.IP(t, "route add 169.254.1.1 dev eth0")
	node := p.gateways[0]
	node.IP(t, "link set pod down")
	node.IP(t, "link set pod addrgenmode none up")
	node.Addr(t, "pod", "fe80::ecee:eeff:feee:eeee/64")
	a := attachment(1)
	a.DefaultRoute = true
	a.MultusDefaultRoute = true
	p.add(1, a)
	p.wantDefault(1)
	p.WantPath(t, "192.0.2.2 from 10.0.0.5", "via 169.254.1.1 dev eth0")
	p.WantPath(t, "2001:db8::2 from fd00::5", "via fe80::ecee:eeff:feee:eeee dev eth0")
}

// Each route that the plugin writes delays the pod's start.
func TestSourceTablesLeaveOutRoutesWithoutEffect(t *testing.T) {
	t.Parallel()
	const count = 200
	for _, isDefault := range []bool{false, true} {
		p := newRoutedPod(t, noMultus)
		a := attachment(1)
		a.DefaultRoute = isDefault
		for i := range count {
			a.Routes = append(a.Routes, routesTo(fmt.Sprintf("10.9.%d.0/24", i))...)
		}
		p.add(1, a)
		want := 2 * count // in the main table, and in that of eth0
		if isDefault {
			want = count
		}
		if got := strings.Count(p.Routing(t), "10.9."); got != want {
			t.Errorf("default route %t: the pod has %d routes to the %d destinations, want %d", isDefault, got, count, want)
		}
		p.WantPath(t, "10.9.7.1 from 10.0.0.5", "dev eth0")
		p.WantPath(t, "10.9.7.1 from 10.1.0.5", "dev net1")
	}
}

// Multus 4.1 deletes the IPv6 default route of eth0, but still passes it to the primary plugin's CHECK.
func TestPrimaryPluginStillFindsItsIPv6DefaultRoute(t *testing.T) {
	t.Parallel()
	p := newRoutedPod(t, deletingMultus)
	a := attachment(1)
	a.DefaultRoute = true
	a.MultusDefaultRoute = true
	p.add(1, a)
	all := ipNet(netip.MustParsePrefix("::/0"))
	check := func() error {
		return ip.ValidateExpectedRoute([]*types.Route{{Dst: all}, {Dst: all, GW: net.ParseIP("fd00::1")}})
	}
	testkit.Must(t, p.Do(check))
	p.wantDefault(1)
	p.wantReplies(0, 1)

	p.del(1)
	testkit.Must(t, p.Do(check))
	p.wantDefault(0)
	if routing := p.Routing(t); strings.Contains(routing, "throw") {
		t.Errorf("DEL left a placeholder:\n%s", routing)
	}
}

// The kubelet's probes come from the node's address, which may be on the LAN.
func TestRepliesIgnoreAPrefixThatIsAdvertisedLater(t *testing.T) {
	t.Parallel()
	p := newRoutedPod(t, noMultus)
	a := attachment(1)
	a.Addresses = a.Addresses[:1]
	a.Gateways = a.Gateways[:1]
	a.External = true
	a.SLAAC = true
	p.add(1, a)
	p.IP(t, "link set net1 up")
	p.IP(t, "-6 route add 2001:db8::/64 dev net1 proto ra")
	p.wantReplies(0)
}
