// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"net/netip"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestRejectedManifestNeverDisplacesAnObjectInEffect(t *testing.T) {
	node := func(name, locator string) model.Node {
		return model.Node{Name: name, Locator: netip.MustParsePrefix(locator)}
	}
	endpoint := func(name, network string) (e model.Endpoint) {
		e.Namespace = "default"
		e.Name = name
		e.Network = network
		e.Node = "node1"
		e.Interface = "tap0"
		e.MAC = mac(1)
		e.Profile = ";"
		return e
	}
	first := node("first", "2001:db8:0:1::/64")
	typo := node("typo", "2001:db8::/48")
	works := node("works", "2001:db8:0:2::/64")
	red := model.Network{Name: "red", ID: 1}
	endpoints := []model.Endpoint{endpoint("typo", "blue"), endpoint("works", "red")}
	for _, c := range []struct {
		name          string
		before, after Candidates
	}{
		{"the node that blocked a wide locator is deleted",
			Candidates{Nodes: []model.Node{first, typo, works}},
			Candidates{Nodes: []model.Node{typo, works}}},
		{"the missing network of an endpoint is created",
			Candidates{Networks: []model.Network{red}, Endpoints: endpoints},
			Candidates{Networks: []model.Network{red, {Name: "blue", ID: 2}}, Endpoints: endpoints}},
		{"the missing network of an endpoint is created with an id in use",
			Candidates{Networks: []model.Network{red}, Endpoints: endpoints},
			Candidates{Networks: []model.Network{red, {Name: "blue", ID: 1}}, Endpoints: endpoints}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var s Standalone
			for i, candidates := range []Candidates{c.before, c.after, c.after} {
				state, problems := s.Resolve(candidates)
				_, hasNode := state.Nodes["works"]
				_, hasEndpoint := state.Endpoints[endpoints[1].EndpointKey]
				if !hasNode && !hasEndpoint {
					t.Fatalf("read %d rejects the object that worked: %v", i+1, problems)
				}
			}
		})
	}
}

func TestManifestsShareAVirtualAddressWithinANamespace(t *testing.T) {
	ip := netip.MustParseAddr("10.0.0.1")
	c := Candidates{Networks: []model.Network{{Name: "red", ID: 1, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}}}
	for i, k := range []model.EndpointKey{{Namespace: "default", Name: "a"}, {Namespace: "default", Name: "b"}, {Namespace: "other", Name: "c"}} {
		e := model.Endpoint{Network: "red", Node: "node1", Profile: ";", MAC: [6]byte{2, 5: byte(i)}, VirtualAddresses: []netip.Addr{ip},
			EndpointKey: k}
		c.Endpoints = append(c.Endpoints, e)
	}
	state, problems := new(Standalone).Resolve(c)
	if holder := state.Neighbors[model.AddrKey("red", ip)]; holder == nil || holder.Endpoint.Name != "a" {
		t.Errorf("the address is bound to %+v, want the oldest endpoint", holder)
	}
	if len(state.Endpoints[c.Endpoints[1].EndpointKey].VirtualAddresses) != 1 || len(problems) != 1 || problems[0].Object.Name != "c" {
		t.Errorf("endpoints %+v, problems %v; want only c refused", state.Endpoints, problems)
	}
}
