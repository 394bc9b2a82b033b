// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
)

// withNetworkRoutes adds routes to the Network. Its arguments are pairs of a destination and a next hop.
func withNetworkRoutes(pairs ...string) func(*fixture) {
	return func(f *fixture) {
		routes := f.network.Routes
		for i := 0; i < len(pairs); i += 2 {
			routes = append(routes, model.NetworkRoute{To: prefix(pairs[i]), Via: []netip.Addr{addr(pairs[i+1])}})
		}
		f.network.SetRoutes(routes)
	}
}

func TestGuestsReachTheNetworksRoutesThroughTheGateway(t *testing.T) {
	type changes = []func(*fixture)
	specific := withNetworkRoutes("192.168.0.0/16", "10.0.0.2", "fd09::/48", "fd00::2")
	isNextHop := func(f *fixture) { f.port.Virtual = []netip.Addr{addr("10.0.0.3"), addr("fd00::3")} }
	const route6 = " route:fd09::/48:30"
	notDefault := strings.Replace(viaGateway, "router:30", "router:0", 1)
	for name, c := range map[string]struct {
		changes      changes
		want4, want6 string
	}{
		"default routes":                                  {nil, "[10.0.0.1]", viaGateway + onLink},
		"specific routes":                                 {changes{specific}, "[10.0.0.1] 0.0.0.0/0>10.0.0.1 192.168.0.0/16>10.0.0.1", viaGateway + onLink + route6},
		"no routes":                                       {changes{noRoutes}, "[]", notDefault + onLink},
		"no default routes":                               {changes{noRoutes, specific}, "[] 192.168.0.0/16>10.0.0.1", notDefault + onLink + route6},
		"a default route for IPv4 only":                   {changes{noRoutes, withNetworkRoutes("0.0.0.0/0", "10.0.0.2")}, "[10.0.0.1]", notDefault + onLink},
		"a default route for IPv6 only":                   {changes{noRoutes, withNetworkRoutes("::/0", "fd00::2")}, "[]", viaGateway + onLink},
		"the endpoint asks for default routes to nowhere": {changes{noRoutes, withRoutes("0.0.0.0/0", "", "::/0", "fd00::1")}, "[]", notDefault + onLink},
		"the endpoint asks for default routes": {changes{noRoutes, specific, withRoutes("0.0.0.0/0", "", "::/0", "")},
			"[10.0.0.1] 0.0.0.0/0>10.0.0.1 192.168.0.0/16>10.0.0.1", viaGateway + onLink + route6},
		"the endpoint has a router of its own": {changes{noRoutes, withRoutes("0.0.0.0/0", "10.0.0.9")}, "[10.0.0.9]", notDefault + onLink},
		"the endpoint has the same destinations": {changes{specific, withRoutes("192.168.0.0/16", "10.0.0.9", "fd09::/48", "")},
			"[10.0.0.1] 0.0.0.0/0>10.0.0.1 192.168.0.0/16>10.0.0.9", viaGateway + onLink + route6},
		"the next hop of the default routes": {changes{noRoutes, specific, isNextHop, withNetworkRoutes("0.0.0.0/0", "10.0.0.3", "::/0", "fd00::3")},
			"[] 192.168.0.0/16>10.0.0.1", notDefault + onLink + route6},
		"the next hop of specific routes": {changes{isNextHop, withNetworkRoutes("192.168.0.0/16", "10.0.0.3", "fd09::/48", "fd00::3")},
			"[10.0.0.1]", viaGateway + onLink},
	} {
		f := newFixture(c.changes...)
		r, _ := f.ask4(t, message4(t, dhcpv4.MessageTypeDiscover))
		got := fmt.Sprint(r.Router())
		for _, route := range r.ClasslessStaticRoute() {
			got += fmt.Sprint(" ", route.Dest, ">", route.Router)
		}
		if got != c.want4 {
			t.Errorf("%s: DHCP gives %q, want %q", name, got, c.want4)
		}
		frame := client{&f.port, &f.network}.advertisement().frames()[0]
		if got := describeRA(t, frame); got != c.want6+names {
			t.Errorf("%s: advertised %q, want %q", name, got, c.want6+names)
		}
	}
}

func TestTooManyRoutesOfTheNetworkDisplaceNoOtherSetting(t *testing.T) {
	var pairs []string
	for i := range 5000 {
		pairs = append(pairs, fmt.Sprintf("172.%d.%d.0/24", 16+i/256, i%256), "10.0.0.2", fmt.Sprintf("fd09:%x::/48", i+1), "fd00::2")
	}
	for _, limit := range []uint16{576, 1400} {
		f := newFixture(withNetworkRoutes(pairs...), withRoutes("10.9.0.0/16", "10.0.0.9"))
		r, p := f.ask4(t, message4(t, dhcpv4.MessageTypeDiscover, dhcpv4.WithOption(dhcpv4.OptMaxMessageSize(limit)),
			dhcpv4.WithGeneric(dhcpv4.OptionParameterRequestList, []byte{121, 249})))
		routes := r.ClasslessStaticRoute()
		tooLong := len(p.LinkLayer().LayerPayload()) > int(limit) || len(r.Options[121]) > 255
		if tooLong || len(routes) < 25 || r.DomainSearch() == nil ||
			fmt.Sprint(routes[0].Dest, routes[1].Dest, routes[2].Dest) != "0.0.0.0/0 10.9.0.0/16 172.16.0.0/24" {
			t.Errorf("with a size limit of %d, the reply is too long or lacks options: %s", limit, r.Summary())
		}
		if log := f.log.String(); !strings.Contains(log, "first routes of the Network") || strings.Contains(log, "incomplete") {
			t.Errorf("with a size limit of %d, want a log line only about the omitted routes, got %s", limit, log)
		}
		if all := f.solicit(t); len(all) != 1 || strings.Count(all[0], "route:") != hostroutes.MaxRoutes6 || !strings.Contains(all[0], "route:fd09:1::/48") {
			t.Errorf("want one advertisement with the maximum number of routes, got %q", all)
		}
	}
}
