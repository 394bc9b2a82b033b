// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/agent/node/peers"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
)

// editRed applies a change to the Network red on all nodes.
func (s *hopSite) editRed(edit func(*model.Network)) {
	red := *s.state.Networks["red"]
	edit(&red)
	s.apply(model.Delta{Networks: map[string]*model.Network{"red": &red}})
}

// newNATSite returns three nodes, whose hosts 1 and 2 are routers of spec.nat that have not started.
func newNATSite(t *testing.T, routes ...model.NetworkRoute) *hopSite {
	s := newSiteOf(t, []int{0, 1, 2}, routes...)
	s.freezeRouters(true)
	s.editRed(func(n *model.Network) {
		n.NAT.Addresses = []netip.Addr{hopAddress(1), hopAddress(2)}
		n.SetNATNamespace("routers")
	})
	return s
}

func (s *hopSite) freezeRouters(frozen bool) {
	s.nodes[1].frozen, s.nodes[2].frozen = frozen, frozen
}

// takeAddress gives the address of host i to a workload that is no router.
func (s *hopSite) takeAddress(i int) {
	var d model.Delta
	b := model.Binding{Static: true, Node: hopName(i), Endpoint: model.EndpointRef{Namespace: "shop", Name: "web"}}
	d.SetBinding(model.MACKey("red", hopMAC(i)), new(b))
	b.MAC = hopMAC(i)
	d.SetBinding(model.AddrKey("red", hopAddress(i)), &b)
	s.apply(d)
}

// wantFindings lets the checks settle, and compares the codes and severities of node 0's findings.
func (s *hopSite) wantFindings(want string) {
	s.t.Helper()
	for range 4 * startGrace / peers.QueryEvery {
		s.round()
	}
	var got []string
	for _, f := range s.nodes[0].networks["red"].findings {
		got = append(got, fmt.Sprint(f.Code, "/", f.Severity))
		if strings.Contains(f.Remedy, "spec.routes") || strings.Contains(f.Remedy, "spec.grants") {
			s.t.Errorf("the remedy is not about spec.nat: %s", f)
		}
	}
	if strings.Join(got, " ") != want {
		s.t.Errorf("got %v, want %q", s.nodes[0].networks["red"].findings, want)
	}
}

func TestRouteOfNATIsAProblemOnlyAfterARouterHasWorked(t *testing.T) {
	// Each edit restarts the routers, which work until then.
	for name, edit := range map[string]func(*model.Network){
		"MTU":     func(n *model.Network) { n.MTU = 1400 },
		"gateway": func(n *model.Network) { n.Gateway.Addresses = []netip.Addr{hopAddress(100)} },
		"prefix":  func(n *model.Network) { n.Prefixes = []netip.Prefix{netip.PrefixFrom(hopAddress(1), 9).Masked()} },
	} {
		t.Run(name, func(t *testing.T) {
			s := newNATSite(t)
			s.wantFindings("NoNextHop/workload")
			s.freezeRouters(false)
			s.wantFindings("")
			s.freezeRouters(true)
			s.wantFindings("NoNextHop/problem")
			s.freezeRouters(false)

			s.editRed(edit)
			s.wantFindings("")
			s.freezeRouters(true)
			s.wantFindings("NoNextHop/workload")
		})
	}
}

func TestUndoneEditStillExcusesTheRoutersOfNAT(t *testing.T) {
	s := newNATSite(t)
	s.freezeRouters(false)
	s.wantFindings("")
	mtu := s.state.Networks["red"].MTU
	s.editRed(func(n *model.Network) { n.MTU = 1300 })
	s.editRed(func(n *model.Network) { n.MTU = mtu })
	s.freezeRouters(true)
	s.wantFindings("NoNextHop/workload")
}

func TestEditWithoutARestartDoesNotExcuseTheRoutersOfNAT(t *testing.T) {
	s := newNATSite(t)
	s.freezeRouters(false)
	s.wantFindings("")
	s.editRed(func(n *model.Network) { n.NAT.Addresses = []netip.Addr{hopAddress(2), hopAddress(1)} })
	s.freezeRouters(true)
	s.wantFindings("NoNextHop/problem")
}

func TestTenantThatHoldsAnAddressOfNATCausesNoProblem(t *testing.T) {
	s := newNATSite(t)
	s.takeAddress(1)
	s.wantFindings("NextHopRefused/workload NoNextHop/workload")
	s.freezeRouters(false)
	s.wantFindings("NextHopRefused/workload")
	s.takeAddress(2)
	s.wantFindings("NextHopRefused/workload")
}

func TestRouteOfNATHidesNoProblemOfAnotherRoute(t *testing.T) {
	s := newNATSite(t, walktest.SpreadRoute("10.8.0.0/16", hopAddress(1)), walktest.SpreadRoute("10.9.0.0/16", hopAddress(3)))
	s.wantFindings("NoNextHop/problem")
}
