// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/testnet"
)

// remotes are the addresses of a host that a routedPod reaches through each of its interfaces.
var remotes = []netip.Addr{netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("2001:db8::2")}

// multus describes how a version of Multus edits the routes of a pod that has default-route in its annotation.
type multus int

const (
	noMultus       multus = iota
	keepingMultus         // such as 4.2.3
	deletingMultus        // such as 4.1.4
)

// routedPod is a pod whose interfaces are numbered from 0, for eth0. Interface N has the addresses 10.N.0.5 and fd0N::5,
// and its gateway has those that end in 1.
type routedPod struct {
	*testnet.NS
	t        *testing.T
	multus   multus
	gateways map[int]*testnet.NS
}

func newRoutedPod(t *testing.T, m multus) *routedPod {
	testkit.RequireRoot(t)
	p := &routedPod{NS: testnet.New(t, "pod"), t: t, multus: m, gateways: map[int]*testnet.NS{}}
	p.plug(0)
	p.Addr(t, "eth0", hostsOf(0, 5)...)
	if m != deletingMultus {
		p.IP(t, "route add default via 10.0.0.1 mtu 1500")
		p.IP(t, "route add default via fd00::1")
	}
	return p
}

func hostsOf(n, host int) []string {
	return []string{fmt.Sprintf("10.%d.0.%d/24", n, host), fmt.Sprintf("fd0%d::%d/64", n, host)}
}

func nameOf(n int) string {
	if n == 0 {
		return "eth0"
	}
	return fmt.Sprint("net", n)
}

func (p *routedPod) plug(n int) {
	p.gateways[n] = testnet.New(p.t, "gateway")
	testnet.Veth(p.t, testnet.End{NS: p.NS, Name: nameOf(n)}, testnet.End{NS: p.gateways[n], Name: "pod", Addrs: hostsOf(n, 1)})
}

// attachment returns the attachment of interface n, which asks for no routes.
func attachment(n int) *cniapi.Attachment {
	a := &cniapi.Attachment{Interface: nameOf(n), Dormant: true}
	for i, own := range hostsOf(n, 5) {
		a.Addresses = append(a.Addresses, netip.MustParsePrefix(own))
		a.Gateways = append(a.Gateways, netip.MustParsePrefix(hostsOf(n, 1)[i]).Addr())
	}
	return a
}

func routesTo(prefixes ...string) (routes []cniapi.Route) {
	for _, to := range prefixes {
		routes = append(routes, cniapi.Route{Dst: netip.MustParsePrefix(to)})
	}
	return routes
}

// add runs the steps of ADD that concern routes for interface n, and then those of Multus.
func (p *routedPod) add(n int, a *cniapi.Attachment) {
	p.t.Helper()
	p.plug(n)
	netns, err := ns.GetNS(p.Path())
	testkit.Must(p.t, err)
	defer netns.Close()
	s := &setup{call: new(call), netns: netns, attachments: []cniapi.Attachment{*a}}
	testkit.Must(p.t, p.gateways[0].Do(s.restoreDefaultRoutes), s.configureInterfaces())
	index := p.Link(p.t, a.Interface).Attrs().Index
	if p.multus == deletingMultus {
		routes, err := p.Netlink().RouteList(p.Link(p.t, a.Interface), netlink.FAMILY_ALL)
		testkit.Must(p.t, err)
		for _, r := range routes {
			if isDefault(r) {
				r.Flags = 0
				testkit.Must(p.t, p.Netlink().RouteDel(&r))
			}
		}
	}
	for _, r := range a.Routes {
		if a.MultusDefaultRoute && r.Dst.Bits() == 0 {
			err := p.Netlink().RouteAdd(&netlink.Route{LinkIndex: index, Gw: r.GW.AsSlice()})
			if p.multus == deletingMultus { // the later versions accept a route that exists
				testkit.Must(p.t, err)
			}
		}
	}
}

// del deletes interface n, as DEL does.
func (p *routedPod) del(n int) {
	p.t.Helper()
	p.IP(p.t, "link del "+nameOf(n))
	testkit.Must(p.t, deleteTables(p.Path()))
}

// wantDefault checks that new connections use interface n.
func (p *routedPod) wantDefault(n int) {
	p.t.Helper()
	for _, to := range remotes {
		p.WantPath(p.t, to.String(), "dev "+nameOf(n))
	}
}

// wantReplies checks that the packets from the addresses of each interface go to that interface's gateway.
func (p *routedPod) wantReplies(interfaces ...int) {
	p.t.Helper()
	for _, n := range interfaces {
		a := attachment(n)
		for i, to := range remotes {
			p.WantPath(p.t, fmt.Sprint(to, " from ", a.Addresses[i].Addr()), fmt.Sprint("via ", a.Gateways[i], " dev ", a.Interface))
		}
	}
}

// wantPathMTULearned puts the remotes behind a narrow link of the gateway of interface n, and sends long datagrams there.
func (p *routedPod) wantPathMTULearned(n int) {
	p.t.Helper()
	remote, gateway := testnet.New(p.t, "remote"), p.gateways[n]
	testnet.Veth(p.t, testnet.End{NS: remote, Name: "eth0", MTU: 1450, Addrs: []string{"192.0.2.2/24", "2001:db8::2/64"}},
		testnet.End{NS: gateway, Name: "narrow", MTU: 1450, Addrs: []string{"192.0.2.1/24", "2001:db8::1/64"}})
	gateway.Sysctl(p.t, "net.ipv4.ip_forward", "1")
	gateway.Sysctl(p.t, "net.ipv6.conf.all.forwarding", "1")
	for _, to := range remotes {
		p.WantPathMTULearned(p.t, remote, to, 1440)
	}
}

// other returns an attachment that has a default route of its own, in a pod that has asked for those of another interface.
func (p *routedPod) other(n int) *cniapi.Attachment {
	a := attachment(n)
	a.DefaultRoute = true
	a.MultusOtherDefaultRoute = p.multus != noMultus
	return a
}
