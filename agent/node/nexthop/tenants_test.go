// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
)

func TestFindingsOfANetworkNameARefusedWorkloadOnlyInPrivate(t *testing.T) {
	refused := &nextHop{address: netip.MustParseAddr("10.0.0.1"), state: hopRefused, owner: model.EndpointKey{Namespace: "bank", Name: "db"}}
	silent := &nextHop{address: netip.MustParseAddr("10.0.0.2"), state: hopNoAnswer}
	x := &networkHops{all: []*nextHop{refused, silent}, watched: true}
	x.setFindings("red", []*model.NetworkRoute{{Via: []netip.Addr{refused.address, silent.address}}})
	if len(x.findings) != 2 || !strings.Contains(x.findings[0].Private, "bank/db") {
		t.Fatalf("got %v, want a refusal of bank/db and a dead route", x.findings)
	}
	for _, f := range x.findings {
		if text := f.Public().Text(); strings.Contains(text, "bank") {
			t.Errorf("tenants can read %q", text)
		}
	}
}

// addBlue adds a Network with the same routes as red. Its only host is on node 1, and has no port.
func (s *hopSite) addBlue() {
	blue := *s.state.Networks["red"]
	blue.Name = "blue"
	blue.ID = 200
	d := model.Delta{Networks: map[string]*model.Network{"blue": &blue}}
	owner := model.EndpointRef{Namespace: "routers", Name: "blue"}
	b := model.Binding{Static: true, Node: hopName(1), Endpoint: owner, Roles: model.RoleRouter}
	d.SetBinding(model.MACKey("blue", hopMAC(9)), new(b))
	b.MAC = hopMAC(9)
	d.SetBinding(model.AddrKey("blue", hopAddress(1)), &b)
	s.apply(d)
}

func TestDeadNextHopLeavesItsAddressAliveInAnotherNetwork(t *testing.T) {
	s := newHopSite(t)
	s.addBlue()
	s.run(20*time.Second, "1 2")
	if s.nodes[0].networks["blue"].watched {
		t.Error("a node without a port in blue checks its next hops")
	}
	if got := s.nodes[1].networks["blue"].find(hopAddress(1)).state; got != hopPortDown {
		t.Errorf("blue's next hop has the state %d, want port down", got)
	}
}

func TestOnlyMembersOfTheNetworkVoteOnASilentNode(t *testing.T) {
	s := newHopSite(t)
	s.addBlue()
	r := &round{Manager: s.nodes[0].Manager, network: *s.state.Networks["red"]}
	var votes silence
	r.findWitnesses(r.networks["red"], &votes, hopName(2))
	if want := map[string]int{hopName(0): 1}; !maps.Equal(votes.members, want) {
		t.Errorf("got the votes %v, want %v", votes.members, want)
	}
}
