// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/model"
)

// meshIndex is the index of a device that cannot be an uplink, such as a WireGuard device.
const meshIndex = 77

var (
	self4         = netip.MustParseAddr("192.0.2.1")
	peer4, peer6  = netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("fd00:a::2")
	peerLinkLocal = netip.MustParseAddr("fe80::2")
	router        = netip.MustParseAddr("fd00::fe")

	onLink       = routes.Path{Link: uplinkIndex, MTU: 1500, OnLink: true}
	behindRouter = routes.Path{Link: uplinkIndex, MTU: 1500}
	overMesh     = routes.Path{Link: meshIndex, MTU: 1420, OnLink: true}
)

// pair is an agent and one other node with the same transport. The other node has an IPv4 address on the uplink's link.
// The kernel has a resolved route to the other node's locator (its SRv6 prefix).
type pair struct {
	*rig
	kernel     *routestest.Kernel
	self, peer *model.Node
	now        time.Time
}

func newPair(t *testing.T, transport model.Transport, changes ...func(*manager.Config)) *pair {
	t.Helper()
	setTransport := func(c *manager.Config) {
		c.Transport = transport
		c.PublicKey = model.PublicKey{1}
	}
	r, kernel, _ := cluster(t, 1, append(changes, setTransport)...)
	p := &pair{rig: r, kernel: kernel, self: bigNode(0), peer: bigNode(1), now: time.Now()}
	p.self.Addresses = []netip.Addr{self4}
	p.self.PublicKey = r.config.PublicKey
	p.peer.NextHop = netip.Addr{}
	p.peer.Addresses = []netip.Addr{peer4}
	p.peer.PublicKey = model.PublicKey{2}
	p.peer.Receives = &model.Receives{Transport: transport, Addresses: []netip.Addr{peer4}, UDPPort: 4000, LinkLocal: peerLinkLocal}
	kernel.SetPath(peer4, onLink)
	reachable(t, kernel, p.peer)
	return p
}

// lookUp sends both SRv6Nodes to the agent, and returns the path that the agent finds to the other node.
func (p *pair) lookUp() tables.Path {
	p.onDesired(p.Admit(model.Delta{Nodes: map[string]*model.Node{p.self.Name: p.self, p.peer.Name: p.peer}}))
	return p.after(0)
}

// after returns the path to the other node when the time d has passed.
func (p *pair) after(d time.Duration) tables.Path {
	p.now = p.now.Add(d)
	p.apply(p.now)
	return p.Path(p.peer.Name)
}

// ownRoute returns picot's route to the other node's locator, or the zero value.
func (p *pair) ownRoute() routes.Route {
	list, _ := p.kernel.Routes(p.config.Owner.Table)
	for _, r := range list {
		if r.Prefix == p.peer.Locator {
			return r
		}
	}
	return routes.Route{}
}

// publish sets the addresses that the other node has published.
func (p *pair) publish(addresses ...netip.Addr) { p.peer.Receives.Addresses = addresses }

func (p *pair) plantMainRoute(prefix string, unreachable bool) {
	p.kernel.PlantRoute(routes.Route{Table: unix.RT_TABLE_MAIN, Prefix: netip.MustParsePrefix(prefix), Unreachable: unreachable})
}

func TestUDPGoesToTheFirstUsableAddress(t *testing.T) {
	via := func(p *pair) { p.peer.Via = []netip.Addr{netip.MustParseAddr("2001:db8:ff::1")} }
	for _, c := range []struct {
		name   string
		change func(*pair)
		to     string
		mtu    int
		why    string
	}{
		{name: "published address", change: func(*pair) {}, to: "192.0.2.2:4000", mtu: 1434},
		{name: "nothing published", change: func(p *pair) { p.peer.Receives = nil }, to: "192.0.2.2:4754", mtu: 1434},
		{name: "IPv6 preferred", change: func(p *pair) {
			p.publish(peer6, peer4)
			p.kernel.SetPath(peer6, onLink)
		}, to: "[fd00:a::2]:4000", mtu: 1414},
		{name: "no IPv6 route", change: func(p *pair) { p.publish(peer6, peer4) }, to: "192.0.2.2:4000", mtu: 1434},
		{name: "over a mesh", change: func(p *pair) { p.kernel.SetPath(peer4, overMesh) }, to: "192.0.2.2:4000", mtu: 1354},
		{name: "via", change: via, to: "192.0.2.2:4000", mtu: 1434},
		{name: "no key in the manifest", change: func(p *pair) {
			p.peer.Receives = nil
			p.peer.PublicKey = model.PublicKey{}
		}, why: "picot key"},
		{name: "no address", change: func(p *pair) {
			p.peer.Receives = nil
			p.peer.Addresses = nil
		}, why: "no spec.addresses"},
		{name: "no route", change: func(p *pair) { p.kernel.SetPath(peer4, routes.Path{}) }, why: "route to 192.0.2.2"},
		{name: "own address", change: func(p *pair) { p.self.Addresses = []netip.Addr{peer4} }, why: "belongs to this node"},
		{name: "own address by a typo", to: "192.0.2.2:4000", mtu: 1434, change: func(p *pair) {
			p.self.Addresses = []netip.Addr{peer4}
			p.self.Receives = &model.Receives{Addresses: []netip.Addr{self4}}
		}},
		{name: "tiny MTU", change: func(p *pair) { p.kernel.SetPath(peer4, routes.Path{Link: uplinkIndex, MTU: 68}) }, why: "MTU of only 68"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPair(t, model.UDP)
			c.change(p)
			got := p.lookUp()
			if c.why != "" {
				if len(got.NextHops) > 0 || got.UDP.IsValid() || !strings.Contains(p.problems(), c.why) {
					t.Errorf("got %+v, want no UDP because of %q", got, c.why)
				}
				return
			}
			if len(got.NextHops) != 1 || got.UDP.String() != c.to || p.problems() != "" {
				t.Fatalf("got %+v, want UDP to %s", got, c.to)
			}
			if h := got.NextHops[0]; h.MTU != c.mtu || h.Uplink != 1 || h.Encap.Overhead() != model.SRv6Overhead {
				t.Errorf("got MTU %d, uplink %d, overhead %d; want MTU %d", h.MTU, h.Uplink, h.Encap.Overhead(), c.mtu)
			}
		})
	}
}

func TestRouteToALocatorIsChosenForEachNode(t *testing.T) {
	other := netip.MustParseAddr("fe80::9")
	for _, c := range []struct {
		name   string
		change func(*pair)
		// gateway is the expected next hop of picot's own route to the locator. The field is zero if picot must add no
		// such route.
		gateway netip.Addr
		link    int
	}{
		{"on the link", func(*pair) {}, peerLinkLocal, uplinkIndex},
		{"on the link, nothing published", func(p *pair) {
			p.peer.Receives = nil
			p.peer.Addresses = []netip.Addr{peer4, peer6}
			p.kernel.SetPath(peer6, onLink)
		}, peer6, uplinkIndex},
		{"on the link, only IPv4 known", func(p *pair) { p.peer.Receives = nil }, netip.Addr{}, 0},
		{"behind a router", func(p *pair) { p.kernel.SetPath(peer4, behindRouter) }, netip.Addr{}, 0},
		{"route of the user", func(p *pair) { p.plantMainRoute("2001:db8::/48", false) }, netip.Addr{}, 0},
		{"default routes", func(p *pair) {
			p.plantMainRoute("::/0", false)
			p.plantMainRoute("2000::/3", false)
		}, peerLinkLocal, uplinkIndex},
		{"blackhole for the pool", func(p *pair) { p.plantMainRoute("2001:db8::/48", true) }, peerLinkLocal, uplinkIndex},
		{"next hop", func(p *pair) {
			p.peer.NextHop = router
			p.kernel.SetPath(router, onLink)
		}, router, 0},
		{"next hop behind a router", func(p *pair) {
			p.peer.NextHop = router
			p.kernel.SetPath(router, behindRouter)
		}, netip.Addr{}, 0},
		{"next hop without a route", func(p *pair) { p.peer.NextHop = peer6 }, netip.Addr{}, 0},
		{"link-local next hop", func(p *pair) { p.peer.NextHop = other }, other, uplinkIndex},
		{"link-local next hop, no address", func(p *pair) {
			p.peer.NextHop = other
			p.peer.Receives = nil
			p.peer.Addresses = nil
		}, other, uplinkIndex},
		{"link-local next hop behind a router", func(p *pair) {
			p.peer.NextHop = other
			p.kernel.SetPath(peer4, behindRouter)
		}, netip.Addr{}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPair(t, model.Native)
			c.change(p)
			got := p.lookUp()
			if r := p.ownRoute(); r.Gateway != c.gateway || r.Link != c.link {
				t.Errorf("picot's route is %+v, want the gateway %s on link %d", r, c.gateway, c.link)
			}
			if len(got.NextHops) != 1 || got.UDP.IsValid() || p.problems() != "" {
				t.Errorf("got %+v and %q, want a native next hop", got, p.problems())
			}
		})
	}
}

func TestUDPMTUFollowsTheKernel(t *testing.T) {
	p := newPair(t, model.UDP)
	p.lookUp()
	for _, step := range []struct {
		what         string
		kernel, want int
		event        func()
	}{
		{"the route's MTU changes", 1373, 1306, p.onRoutes},
		{"it changes without an event", 1420, 1354, func() { p.OnUpdate(&manager.Update{Refresh: true}) }},
		{"the device's MTU changes", 1374, 1306, func() {
			p.OnUpdate(&manager.Update{Links: []linkmon.Event{{Kind: linkmon.MTUChanged, Link: linkmon.Link{Index: meshIndex, Name: "wg0"}}}})
		}},
	} {
		p.kernel.SetPath(peer4, routes.Path{Link: meshIndex, MTU: step.kernel})
		step.event()
		if got := p.after(0); got.NextHops[0].MTU != step.want {
			t.Errorf("%s: got %+v, want the MTU %d", step.what, got, step.want)
		}
	}
	if !p.watched.overlaps(netip.MustParsePrefix("192.0.2.0/24")) || p.watched.overlaps(netip.MustParsePrefix("10.244.0.7/32")) {
		t.Error("the agent must watch the route to the node's address, and no route to a pod")
	}
}

func TestAgentWaitsBrieflyForASourceAddress(t *testing.T) {
	p := newPair(t, model.UDP)
	p.kernel.SetPath(peer4, routes.Path{Err: routes.ErrNoSource})
	p.lookUp()
	p.kernel.SetPath(peer4, onLink)
	if got := p.after(500 * time.Millisecond); len(got.NextHops) != 1 {
		t.Errorf("after duplicate address detection, want one next hop, got %+v", got)
	}
	p.kernel.SetPath(peer4, routes.Path{Err: routes.ErrNoSource})
	p.lookUp()
	p.after(10 * time.Second)
	if !p.lookUpAt.IsZero() {
		t.Error("the agent keeps asking for a source address that does not come")
	}
}

func TestUDPSkipsAnIPv6AddressOnAKernelWithoutIPv6(t *testing.T) {
	p := newPair(t, model.UDP)
	p.lookUp()
	p.devices.UDPSockets()[0].IPv6 = false
	p.publish(peer6)
	p.kernel.SetPath(peer6, onLink)
	if got := p.lookUp(); len(got.NextHops) > 0 || !strings.Contains(p.problems(), "no IPv6") {
		t.Errorf("got %+v and %q, want no next hop and a problem about IPv6", got, p.problems())
	}
}

func TestAddressOfTheUplinkIsNoSourceOnAnotherDevice(t *testing.T) {
	a, kernel, all := cluster(t, 2)
	address := netip.MustParseAddr("fd00::1")
	kernel.SetLinkAddresses(uplinkIndex, address)
	a.syncOnce(all)
	for index, want := range map[int]bool{uplinkIndex: true, uplinkIndex + 1: false} {
		if got := a.uplinks.MaySendFrom(address, index); got != want {
			t.Errorf("device %d may send from the uplink's address: %t", index, got)
		}
	}
}
