// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"net/netip"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A network keeps its table entries when its ID changes and changes back, or when the network is deleted and recreated.
// The test recreates the port meanwhile. A stale entry under the old ID must not prevent the new port from getting its
// MAC.
func TestNetworkChangesItsID(t *testing.T) {
	red := func(id uint32) model.Delta {
		return model.Delta{Networks: map[string]*model.Network{"red": {Name: "red", ID: id, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00::/64")}}}}
	}
	away := model.Delta{Networks: map[string]*model.Network{"red": nil}}
	for name, tt := range map[string]struct{ out, back model.Delta }{
		"another ID": {red(101), red(100)},
		"away":       {away, red(100)},
	} {
		t.Run(name, func(t *testing.T) {
			mac := packet.MAC{2, 0, 0, 0, 0, 1}
			key := model.EndpointKey{Namespace: "default", Name: "p"}
			owner := model.Binding{Static: true, Node: "n", Endpoint: model.EndpointRef{EndpointKey: key}}
			ips := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
			d := red(100)
			d.Endpoints = map[model.EndpointKey]*model.Endpoint{key: {EndpointRef: owner.Endpoint, Node: "n", Network: "red", MAC: mac, Addresses: ips}}
			d.FDB = map[model.Key]*model.Binding{{Network: "red", MAC: mac}: &owner}
			d.Neighbors = map[model.Key]*model.Binding{}
			for _, ip := range ips {
				k := model.AddrKey("red", ip)
				d.Neighbors[k] = &model.Binding{Static: true, Node: "n", Endpoint: owner.Endpoint, MAC: mac}
			}
			ts := New(Config{NodeName: "n", Function: 0xd200})
			ts.Apply(d)
			plug := func() {
				id, err := ts.NewPortID()
				if err != nil {
					t.Fatal(err)
				}
				ts.SetPort(key, table.Port{ID: id, Name: "v", MAC: mac, Network: 100})
			}
			plug()
			ts.Apply(tt.out)
			ts.DeletePort(key)
			ts.Compile()
			plug()
			ts.Apply(tt.back)
			for _, f := range ts.Findings() {
				t.Error(f)
			}
			s := ts.Compile()
			net, ok := s.NetworkByID(100)
			if !ok {
				t.Fatal("the snapshot lacks the network")
			}
			if at := s.FDB(net, mac.Uint64()); at.Kind() != table.KindLocal || s.Ports[at.Index()].Name != "v" {
				t.Errorf("the MAC is at %v, want the local port v", at)
			}
			for _, ip := range ips {
				if n, ok := s.Neighbor(net, packet.IPFromAddr(ip)); !ok || n.MAC48() != mac.Uint64() {
					t.Errorf("%s has no neighbor entry with the right MAC", ip)
				}
			}
			// After all objects are deleted, no entry remains under the network's earlier ID.
			ts.Apply(model.Diff(ts.state, model.NewState()))
			ts.DeletePort(key)
			ts.Apply(red(100))
			s = ts.Compile()
			for p := range s.AllFDB() {
				t.Errorf("stale FDB entry: %+v", p)
			}
			for p := range s.AllNeighbors() {
				t.Errorf("stale neighbor entry: %+v", p)
			}
		})
	}
}

func TestNewNodeInheritsNoLivenessFromItsNamesake(t *testing.T) {
	ts := New(Config{NodeName: "n"})
	node := &model.Node{Name: "other", Locator: netip.MustParsePrefix("2001:db8::/64"), Dead: true}
	ts.Apply(model.Delta{Nodes: map[string]*model.Node{"other": node}})
	ts.SetLiveness("other", Liveness{Forwarding: true})
	ts.Apply(model.Delta{Nodes: map[string]*model.Node{"other": nil}})
	ts.Apply(model.Delta{Nodes: map[string]*model.Node{"other": node}})
	if ts.Alive("other") {
		t.Error("the new node is alive because the deleted one answered")
	}
}
