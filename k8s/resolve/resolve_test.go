// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func mac(n int) packet.MAC { return packet.MACFromUint64(0x020000000000 + uint64(n)) }

func addr(s string) netip.Addr { return netip.MustParseAddr(s) }

// families holds, for each address family, a function that returns address number n as text. The address is inside
// 10.0.0.0/24 or fd00::/64 for a small n, and outside if n has more than 16 bits.
var families = map[string]func(n int) string{
	"v4": func(n int) string { return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)}).String() },
	"v6": func(n int) string {
		return netip.AddrFrom16([16]byte{0: 0xfd, 7: byte(n >> 16), 14: byte(n >> 8), 15: byte(n)}).String()
	},
}

func network(name string, id uint32, prefixes ...string) model.Network {
	n := model.Network{Name: name, ID: id, PortSecurity: model.SecurityNone, Learning: model.Learning{Enabled: true}}
	for _, p := range prefixes {
		n.Prefixes = append(n.Prefixes, netip.MustParsePrefix(p))
	}
	return n
}

func endpoint(name, net, node string, m int, ips ...string) model.Endpoint {
	e := model.Endpoint{Network: net, Node: node, Interface: "veth-" + name, Profile: ";",
		EndpointKey: model.EndpointKey{Namespace: "default", Name: name}}
	if m != 0 {
		e.MAC = mac(m)
	}
	for _, ip := range ips {
		e.Addresses = append(e.Addresses, addr(ip))
	}
	return e
}

// wantProblems checks that list has exactly the wanted problems, in order. want identifies each problem by its object
// and its field.
func wantProblems(t *testing.T, list []model.Problem, want ...string) {
	t.Helper()
	var got []string
	for _, p := range list {
		got = append(got, p.Object.String()+" "+p.Field)
		if p.Cause == "" || p.Is == nil {
			t.Errorf("a problem without reason or sentinel: %+v", p)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("problems:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		for _, p := range list {
			t.Log(p.Error())
		}
	}
}

func TestDuplicateNetworkID(t *testing.T) {
	a := network("a", 1)
	b := network("b", 1)
	c := network("c", 2)
	var r Standalone
	s, list := r.Resolve(Candidates{Networks: []model.Network{a, b, c}})
	wantProblems(t, list, "Network b spec.id")
	if len(s.Networks) != 2 || s.Networks["a"].ID != 1 || !errors.Is(&list[0], model.ErrDuplicate) {
		t.Errorf("got the networks %v, want a with ID 1, one other, and a duplicate error", s.Networks)
	}
	// The Network that already has the ID keeps it, regardless of the order of the input.
	s2, list := r.Resolve(Candidates{Networks: []model.Network{b, a, c}})
	wantProblems(t, list, "Network b spec.id")
	if _, ok := s2.Networks["a"]; !ok {
		t.Error("Network a lost its ID")
	}
	// The refused Network gets the ID when the Network that had the ID is deleted.
	s3, list := r.Resolve(Candidates{Networks: []model.Network{b, c}})
	wantProblems(t, list)
	if _, ok := s3.Networks["b"]; !ok {
		t.Error("Network b was not accepted after a was deleted")
	}
}

func TestOverlappingLocators(t *testing.T) {
	node := func(name, locator string) model.Node {
		return model.Node{Name: name, Locator: netip.MustParsePrefix(locator)}
	}
	for _, c := range []struct {
		name  string
		nodes []model.Node
		want  []string
	}{
		{"equal", []model.Node{node("a", "2001:db8:0:1::/64"), node("b", "2001:db8:0:1::/64")}, []string{"SRv6Node b spec.locator"}},
		{"longer inside", []model.Node{node("a", "2001:db8::/48"), node("b", "2001:db8:0:1::/64")}, []string{"SRv6Node b spec.locator"}},
		{"shorter around", []model.Node{node("a", "2001:db8:0:1::/64"), node("b", "2001:db8::/32")}, []string{"SRv6Node b spec.locator"}},
		{"alongside", []model.Node{node("a", "2001:db8:0:1::/64"), node("b", "2001:db8:0:2::/63"), node("c", "2001:db8:0:4::/62")}, nil},
		{"a refused locator blocks no other", []model.Node{node("a", "2001:db8:0:1::/64"), node("b", "2001:db8::/48"), node("c", "2001:db8:0:2::/64")}, []string{"SRv6Node b spec.locator"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, list := new(Standalone).Resolve(Candidates{Nodes: c.nodes})
			wantProblems(t, list, c.want...)
		})
	}
}

func TestNodesInManifestsSwapLocators(t *testing.T) {
	one := netip.MustParsePrefix("2001:db8:0:1::/64")
	two := netip.MustParsePrefix("2001:db8:0:2::/64")
	var r Standalone
	r.Resolve(Candidates{Nodes: []model.Node{{Name: "a", Locator: one}, {Name: "b", Locator: two}}})
	s, list := r.Resolve(Candidates{Nodes: []model.Node{{Name: "a", Locator: two}, {Name: "b", Locator: one}}})
	wantProblems(t, list)
	if s.Nodes["a"].Locator != two || s.Nodes["b"].Locator != one {
		t.Errorf("the nodes have not swapped their locators: %v", s.Nodes)
	}
}

// The resolver's search for overlapping locators gives the same result as a simple comparison of all pairs.
func TestLocatorsAgainstAllPairs(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		var in []model.Node
		for i := range 40 {
			a := addr("2001:db8::").As16()
			a[4] = byte(r.IntN(2))
			a[6] = byte(r.IntN(2))
			a[7] = byte(r.IntN(256))
			p := netip.PrefixFrom(netip.AddrFrom16(a), 32+r.IntN(33)).Masked()
			if r.IntN(3) > 0 {
				p = netip.PrefixFrom(netip.AddrFrom16(a), 60+r.IntN(5)).Masked()
			}
			in = append(in, model.Node{Name: fmt.Sprint("n", i), Locator: p})
		}
		want := map[string]model.Node{}
		for _, n := range in {
			free := true
			for _, h := range want {
				free = free && !h.Locator.Overlaps(n.Locator)
			}
			if free {
				want[n.Name] = n
			}
		}
		s, _ := new(Standalone).Resolve(Candidates{Nodes: in})
		if got := s.Nodes; !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v\nwant %v\nof %v", got, want, in)
		}
	}
}

func TestEndpointClaims(t *testing.T) {
	red := network("red", 1, "10.0.0.0/24", "fd00::/64")
	red.Gateway = model.Gateway{Addresses: []netip.Addr{addr("10.0.0.1"), addr("fd00::1")}, MAC: mac(0xfe)}
	blue := network("blue", 2, "10.0.0.0/24")
	green := network("green", 3, "fd00::/64")
	pairs := network("pairs", 4, "10.1.0.0/31", "fd01::/127")
	device := func(e model.Endpoint, name string) model.Endpoint {
		e.Interface = name
		return e
	}
	for _, c := range []struct {
		name      string
		endpoints []model.Endpoint
		want      []string
		kept      int
	}{
		{"same keys in two networks, v4", []model.Endpoint{endpoint("a", "red", "n1", 1, "10.0.0.5"), endpoint("b", "blue", "n1", 1, "10.0.0.5")}, nil, 2},
		{"same keys in two networks, v6", []model.Endpoint{endpoint("a", "red", "n1", 1, "fd00::5"), endpoint("b", "green", "n1", 1, "fd00::5")}, nil, 2},
		{"unknown network", []model.Endpoint{endpoint("a", "grey", "n1", 1)}, []string{"NetworkEndpoint default/a spec.network"}, 0},
		{"duplicate MAC", []model.Endpoint{endpoint("a", "red", "n1", 1), endpoint("b", "red", "n2", 1, "10.0.0.6")}, []string{"NetworkEndpoint default/b spec.mac"}, 1},
		{"duplicate v4", []model.Endpoint{endpoint("a", "red", "n1", 1, "10.0.0.5"), endpoint("b", "red", "n2", 2, "10.0.0.6", "10.0.0.5")}, []string{"NetworkEndpoint default/b spec.addresses[1]"}, 2},
		{"duplicate v6", []model.Endpoint{endpoint("a", "red", "n1", 1, "fd00::5"), endpoint("b", "red", "n2", 2, "fd00::6", "fd00::5")}, []string{"NetworkEndpoint default/b spec.addresses[1]"}, 2},
		{"v4 outside the prefixes", []model.Endpoint{endpoint("a", "red", "n1", 1, "10.0.1.5", "fd00::5")}, []string{"NetworkEndpoint default/a spec.addresses[0]"}, 1},
		{"v6 outside the prefixes", []model.Endpoint{endpoint("a", "red", "n1", 1, "10.0.0.5", "fd00:1::5")}, []string{"NetworkEndpoint default/a spec.addresses[1]"}, 1},
		{"v4 in a network of v6", []model.Endpoint{endpoint("a", "green", "n1", 1, "10.0.0.5")}, []string{"NetworkEndpoint default/a spec.addresses[0]"}, 1},
		{"v6 in a network of v4", []model.Endpoint{endpoint("a", "blue", "n1", 1, "fd00::5")}, []string{"NetworkEndpoint default/a spec.addresses[0]"}, 1},
		{"network and broadcast address", []model.Endpoint{endpoint("a", "blue", "n1", 1, "10.0.0.0", "10.0.0.255", "10.0.0.254")},
			[]string{"NetworkEndpoint default/a spec.addresses[0]", "NetworkEndpoint default/a spec.addresses[1]"}, 1},
		{"the routers' anycast address", []model.Endpoint{endpoint("a", "green", "n1", 1, "fd00::", "fd00::ffff:ffff:ffff:ffff")},
			[]string{"NetworkEndpoint default/a spec.addresses[0]"}, 1},
		{"prefixes of two addresses", []model.Endpoint{endpoint("a", "pairs", "n1", 1, "10.1.0.0", "10.1.0.1", "fd01::", "fd01::1")}, nil, 1},
		{"link-local without IPv6", []model.Endpoint{endpoint("a", "blue", "n1", 1, "fe80::1")}, nil, 1},
		{"link-local", []model.Endpoint{endpoint("a", "red", "n1", 1, "fe80::1")}, nil, 1},
		{"gateway's", []model.Endpoint{endpoint("a", "red", "n1", 0xfe), endpoint("b", "red", "n1", 2, "10.0.0.1", "fd00::1")},
			[]string{"NetworkEndpoint default/a spec.mac", "NetworkEndpoint default/b spec.addresses[0]", "NetworkEndpoint default/b spec.addresses[1]"}, 1},
		{"one device twice", []model.Endpoint{device(endpoint("a", "red", "n1", 1), "tap0"), device(endpoint("b", "blue", "n1", 2), "tap0")}, []string{"NetworkEndpoint default/b spec.interface"}, 1},
		{"one device name on two nodes", []model.Endpoint{device(endpoint("a", "red", "n1", 1), "tap0"), device(endpoint("b", "red", "n2", 2), "tap0")}, nil, 2},
		{"no device named", []model.Endpoint{device(endpoint("a", "red", "n1", 1), ""), device(endpoint("b", "red", "n1", 2), "")}, nil, 2},
		{"no MAC", []model.Endpoint{endpoint("a", "red", "n1", 0), endpoint("b", "red", "n1", 0)}, nil, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, list := new(Standalone).Resolve(Candidates{Networks: []model.Network{red, blue, green, pairs}, Endpoints: c.endpoints})
			wantProblems(t, list, c.want...)
			if len(s.Endpoints) != c.kept {
				t.Errorf("%d endpoints kept, want %d", len(s.Endpoints), c.kept)
			}
		})
	}
}

func TestHolderKeepsItsAddress(t *testing.T) {
	for family, ip := range families {
		t.Run(family, func(t *testing.T) {
			red := network("red", 1, "10.0.0.0/24", "fd00::/64")
			b := endpoint("b", "red", "n1", 2, ip(20))
			var r Standalone
			r.Resolve(Candidates{Networks: []model.Network{red}, Endpoints: []model.Endpoint{endpoint("a", "red", "n1", 1), b}})
			// Endpoint a, which comes first in the input, now asks for b's address too.
			s, list := r.Resolve(Candidates{Networks: []model.Network{red}, Endpoints: []model.Endpoint{endpoint("a", "red", "n1", 1, ip(20)), b}})
			wantProblems(t, list, "NetworkEndpoint default/a spec.addresses[0]")
			if h := s.Neighbors[model.AddrKey("red", addr(ip(20)))]; h.MAC != mac(2) {
				t.Errorf("%s is bound to %v, want the MAC of endpoint b", ip(20), h.MAC)
			}
		})
	}
}

func TestBindingsFollowFromEndpoints(t *testing.T) {
	red := network("red", 1, "10.0.0.0/24", "fd00::/64")
	red.PortSecurity = model.SecurityMAC
	e := endpoint("a", "red", "n1", 0xa, "10.0.0.5", "fd00::5")
	e.Profile = "app=db;"
	s, list := new(Standalone).Resolve(Candidates{Networks: []model.Network{red}, Endpoints: []model.Endpoint{e}})
	wantProblems(t, list)
	wantFDB := map[model.Key]*model.Binding{{Network: "red", MAC: mac(0xa)}: {Static: true, Node: "n1", Endpoint: e.EndpointRef, Profile: e.Profile,
		Segment: s.Endpoints[e.EndpointKey].Segment}}
	if !reflect.DeepEqual(s.FDB, wantFDB) {
		t.Errorf("wrong FDB: %v", s.FDB)
	}
	want := map[model.Key]*model.Binding{}
	for _, ip := range []string{"10.0.0.5", "fd00::5", "fe80::ff:fe00:a"} {
		k := model.AddrKey("red", addr(ip))
		want[k] = &model.Binding{Static: true, Node: "n1", Endpoint: e.EndpointRef, MAC: mac(0xa), Derived: ip[:4] == "fe80"}
	}
	if !reflect.DeepEqual(s.Neighbors, want) {
		t.Errorf("neighbors %v\nwant %v", s.Neighbors, want)
	}
	if got := s.Endpoints[e.EndpointKey].PortSecurity; got != model.SecurityMAC {
		t.Errorf("port security %v, want the network's", got)
	}
}

func TestLinkLocalAddressesNeedNoIPv6Prefix(t *testing.T) {
	s, _ := new(Standalone).Resolve(Candidates{
		Networks:  []model.Network{network("red", 1, "10.0.0.0/24"), network("blue", 2, "10.0.0.0/24")},
		Endpoints: []model.Endpoint{endpoint("a", "red", "n1", 1, "10.0.0.5")},
	})
	for name, want := range map[string]bool{"red": true, "blue": false} {
		_, got := s.Neighbors[model.IPKey(name, mac(1).LinkLocal())]
		if got != want {
			t.Errorf("network %s resolves the link-local address: %t, want %t", name, got, want)
		}
	}
}

func TestExplicitBindings(t *testing.T) {
	for family, ip := range families {
		t.Run(family, func(t *testing.T) { explicitBindings(t, ip) })
	}
}

func explicitBindings(t *testing.T, ip func(int) string) {
	red := network("red", 1, "10.0.0.0/24", "fd00::/64")
	e := endpoint("a", "red", "n1", 1, ip(5))
	fdb := func(m int, node string, static bool) Explicit {
		return Explicit{Key: model.MACKey("red", mac(m)), Binding: model.Binding{Static: static, Node: node}}
	}
	neigh := func(ip string, m int, node string, static bool) Explicit {
		return Explicit{Key: model.AddrKey("red", addr(ip)), Binding: model.Binding{Static: static, Node: node, MAC: mac(m)}}
	}
	router := neigh(ip(5), 1, "n1", true)
	router.Binding.Router = model.RouterYes
	s, list := new(Standalone).Resolve(Candidates{
		Networks: []model.Network{red}, Endpoints: []model.Endpoint{e},
		Bindings: []Explicit{
			fdb(1, "n1", true), fdb(2, "n2", true), fdb(1, "n3", false),
			router, neigh(ip(6), 2, "n2", true), neigh(ip(0x10006), 2, "n2", true),
		},
	})
	wantProblems(t, list, "Neighbor "+model.AddrKey("red", addr(ip(0x10006))).Name()+" spec.ip")
	if len(s.FDB) != 2 || s.FDB[model.MACKey("red", mac(1))].Node != "n1" || s.FDB[model.MACKey("red", mac(2))].Node != "n2" {
		t.Errorf("got the FDB %v, want MAC 1 on n1 and MAC 2 on n2", s.FDB)
	}
	if len(s.Neighbors) != 4 || s.Neighbors[router.Key].Router != model.RouterYes {
		t.Errorf("got the neighbors %v, want a router, a host and their link-local addresses", s.Neighbors)
	}
	_, list = new(Standalone).Resolve(Candidates{
		Networks: []model.Network{red}, Endpoints: []model.Endpoint{e},
		Bindings: []Explicit{fdb(1, "n2", true), neigh(ip(5), 9, "n1", true)},
	})
	wantProblems(t, list, "FDBEntry red.02-00-00-00-00-01 status.managingNode", "Neighbor "+router.Key.Name()+" status.mac")
}

// Resolve always returns the same state for the same input, and Diff and Apply reproduce that state.
func TestResolveIsDeterministic(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for range 200 {
		c := randomCandidates(r)
		var first Standalone
		s, list := first.Resolve(c)
		for range 3 {
			s2, list2 := new(Standalone).Resolve(c)
			if !reflect.DeepEqual(s, s2) || !reflect.DeepEqual(list, list2) {
				t.Fatal("the same input gave two different results")
			}
		}
		// Resolving the same objects in another order must not change the owner of any ID, locator or address.
		p := c
		p.Networks = shuffled(r, c.Networks)
		p.Nodes = shuffled(r, c.Nodes)
		p.Endpoints = shuffled(r, c.Endpoints)
		s3, _ := first.Resolve(p)
		if d := model.Diff(s, s3); d.Len() != 0 {
			t.Fatalf("another order of the input changed the state: %+v", d)
		}
		other, _ := new(Standalone).Resolve(randomCandidates(r))
		d := model.Diff(s, other)
		s.Apply(d)
		if d := model.Diff(s, other); d.Len() != 0 {
			t.Fatalf("the state differs after Apply: %+v", d)
		}
	}
}

func shuffled[T any](r *rand.Rand, in []T) []T {
	out := append([]T(nil), in...)
	r.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

func randomCandidates(r *rand.Rand) Candidates {
	var c Candidates
	for i := range 4 {
		c.Networks = append(c.Networks, network(fmt.Sprint("net", i), uint32(1+r.IntN(4)), "10.0.0.0/24", "fd00::/64"))
		c.Nodes = append(c.Nodes, model.Node{Name: fmt.Sprint("n", i), Locator: netip.MustParsePrefix(fmt.Sprintf("2001:db8:0:%d::/64", r.IntN(4)))})
	}
	for i := range 20 {
		e := endpoint(fmt.Sprint("e", i), fmt.Sprint("net", r.IntN(5)), fmt.Sprint("n", r.IntN(4)), r.IntN(12),
			families["v4"](r.IntN(12)), families["v6"](r.IntN(12)))
		e.Interface = fmt.Sprint("tap", r.IntN(10))
		if e.MAC.IsZero() {
			e.Addresses = nil
		}
		c.Endpoints = append(c.Endpoints, e)
	}
	return c
}

func TestMergeIsLatestWins(t *testing.T) {
	a, b := network("a", 1), network("a", 2)
	var d model.Delta
	d.Merge(model.Delta{Networks: map[string]*model.Network{"a": &a, "b": nil}})
	d.Merge(model.Delta{Networks: map[string]*model.Network{"a": &b}})
	if d.Len() != 2 || d.Networks["a"].ID != 2 || d.Networks["b"] != nil {
		t.Errorf("the merged delta is %+v, want the latest change of each network", d)
	}
}

func TestParseRefusals(t *testing.T) {
	meta := metav1.ObjectMeta{Name: "a", Namespace: "default"}
	ep := func(f func(*v1alpha1.NetworkEndpointSpec)) []model.Problem {
		o := &v1alpha1.NetworkEndpoint{ObjectMeta: meta, Spec: v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1", MAC: "02:00:00:00:00:0a", Interface: "tap0"}}
		f(&o.Spec)
		_, p := ParseEndpoint(o)
		return p
	}
	net := func(f func(*v1alpha1.NetworkSpec)) []model.Problem {
		o := &v1alpha1.Network{ObjectMeta: meta, Spec: v1alpha1.NetworkSpec{ID: 1, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24", "fd00::/64"}}}
		f(&o.Spec)
		_, p := ParseNetwork(o)
		return p
	}
	node := func(f func(*v1alpha1.SRv6NodeSpec)) []model.Problem {
		o := &v1alpha1.SRv6Node{ObjectMeta: meta, Spec: v1alpha1.SRv6NodeSpec{Locator: "2001:db8::/64"}}
		f(&o.Spec)
		_, p := ParseNode(o)
		return p
	}
	fdb := func(f func(*v1alpha1.FDBEntry)) []model.Problem {
		o := &v1alpha1.FDBEntry{Name: "red.02-00-00-00-00-0a",
			Spec:   v1alpha1.FDBEntrySpec{Network: "red", MAC: "02:00:00:00:00:0a", Source: "static"},
			Status: &v1alpha1.FDBEntryStatus{ManagingNode: "n1"}}
		f(o)
		_, _, _, p := ParseFDB(o)
		return p
	}
	neigh := func(f func(*v1alpha1.Neighbor)) []model.Problem {
		o := &v1alpha1.Neighbor{Name: "red.fd00-0000-0000-0000-0000-0000-0000-0005",
			Spec:   v1alpha1.NeighborSpec{Network: "red", IP: "fd00::5", Source: "static"},
			Status: &v1alpha1.NeighborStatus{ManagingNode: "n1", MAC: "02:00:00:00:00:0a"}}
		f(o)
		_, _, _, p := ParseNeighbor(o)
		return p
	}
	type es = v1alpha1.NetworkEndpointSpec
	type ns = v1alpha1.NetworkSpec
	type ss = v1alpha1.SRv6NodeSpec
	for _, c := range []struct {
		name   string
		got    []model.Problem
		field  string // the field with the problem; empty if the object is valid
		remedy string
	}{
		{"endpoint", ep(func(*es) {}), "", ""},
		{"upper-case MAC", ep(func(s *es) { s.MAC = "02:00:00:00:00:0A" }), "spec.mac", "write 02:00:00:00:00:0a"},
		{"wrong MAC", ep(func(s *es) { s.MAC = "02-00-00-00-00-0a" }), "spec.mac", "six pairs"},
		{"group MAC", ep(func(s *es) { s.MAC = "03:00:00:00:00:0a" }), "spec.mac", "unicast"},
		{"broadcast MAC", ep(func(s *es) { s.MAC = "ff:ff:ff:ff:ff:ff" }), "spec.mac", "unicast"},
		{"zero MAC", ep(func(s *es) { s.MAC = "00:00:00:00:00:00" }), "spec.mac", ""},
		{"addresses without a MAC", ep(func(s *es) {
			s.MAC = ""
			s.Addresses = []v1alpha1.IPAddress{"10.0.0.5"}
		}), "spec.mac", ""},
		{"IPv4-mapped", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"::ffff:10.0.0.5"} }), "spec.addresses[0]", "write 10.0.0.5"},
		{"zone", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"fe80::1%eth0"} }), "spec.addresses[0]", "write fe80::1"},
		{"multicast v4", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"10.0.0.5", "224.0.0.1"} }), "spec.addresses[1]", ""},
		{"multicast v6", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"fd00::5", "ff02::1"} }), "spec.addresses[1]", ""},
		{"unspecified v4", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"0.0.0.0"} }), "spec.addresses[0]", ""},
		{"unspecified v6", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"::"} }), "spec.addresses[0]", ""},
		{"loopback v4", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"127.0.0.1"} }), "spec.addresses[0]", ""},
		{"loopback v6", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"::1"} }), "spec.addresses[0]", ""},
		{"prefix for a v4", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"10.0.0.5/24"} }), "spec.addresses[0]", "without a prefix length"},
		{"prefix for a v6", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"fd00::5/64"} }), "spec.addresses[0]", "without a prefix length"},
		{"v4 twice", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"10.0.0.5", "10.0.0.5"} }), "spec.addresses[1]", "once"},
		{"v6 twice", ep(func(s *es) { s.Addresses = []v1alpha1.IPAddress{"fd00::5", "fd00:0::5"} }), "spec.addresses[1]", "once"},
		{"long device", ep(func(s *es) { s.Interface = "a23456789012345x" }), "spec.interface", "15 bytes"},
		{"device with a slash", ep(func(s *es) { s.Interface = "../eth0" }), "spec.interface", ""},
		{"named port", ep(func(s *es) { s.Ports = []v1alpha1.NamedPort{{Name: "sql", Port: 1<<16 + 22}} }), "spec.ports[0]", ""},
		{"picot's own MAC", ep(func(s *es) { s.MAC = "02:70:69:63:6f:74" }), "spec.mac", "another MAC"},
		{"network name", ep(func(s *es) { s.Network = "Red" }), "spec.network", ""},
		{"node name", ep(func(s *es) { s.NodeName = "" }), "spec.nodeName", ""},

		{"network", net(func(*ns) {}), "", ""},
		{"id 0", net(func(s *ns) { s.ID = 0 }), "spec.id", ""},
		{"id too large", net(func(s *ns) { s.ID = 1 << 24 }), "spec.id", ""},
		{"host bits, v4", net(func(s *ns) { s.Prefixes[0] = "10.0.0.5/24" }), "spec.prefixes[0]", "write 10.0.0.0/24"},
		{"host bits, v6", net(func(s *ns) { s.Prefixes[1] = "fd00::5/64" }), "spec.prefixes[1]", "write fd00::/64"},
		{"mapped prefix", net(func(s *ns) { s.Prefixes[0] = "::ffff:10.0.0.0/120" }), "spec.prefixes[0]", "IPv4"},
		{"v4 prefix twice", net(func(s *ns) { s.Prefixes[1] = "10.0.0.0/24" }), "spec.prefixes[1]", "once"},
		{"v6 prefix twice", net(func(s *ns) { s.Prefixes[0] = "fd00:0::/64" }), "spec.prefixes[1]", "once"},
		{"mtu", net(func(s *ns) { s.MTU = 1000 }), "spec.mtu", "1280"},
		{"mtu above the data path's", net(func(s *ns) { s.MTU = 32001 }), "spec.mtu", ""},
		{"v4 gateway outside", net(func(s *ns) {
			s.Gateway = &v1alpha1.Gateway{MAC: "02:00:00:00:00:fe", Addresses: []v1alpha1.IPAddress{"10.9.0.1"}}
		}), "spec.gateway.addresses[0]", ""},
		{"v6 gateway outside", net(func(s *ns) {
			s.Gateway = &v1alpha1.Gateway{MAC: "02:00:00:00:00:fe", Addresses: []v1alpha1.IPAddress{"fd00:9::1"}}
		}), "spec.gateway.addresses[0]", ""},
		{"gateway without address", net(func(s *ns) { s.Gateway = &v1alpha1.Gateway{MAC: "02:00:00:00:00:fe"} }), "spec.gateway.addresses", ""},
		{"isolation without a list", net(func(s *ns) { s.Isolation = &v1alpha1.Isolation{} }), "spec.isolation", "allow or deny"},
		{"isolation peer", net(func(s *ns) {
			s.Isolation = &v1alpha1.Isolation{Allow: []v1alpha1.IsolationRule{{From: []v1alpha1.IsolationPeer{{Outside: true}}, To: []v1alpha1.IsolationPeer{{SameNamespace: true}, {}}}}}
		}), "spec.isolation.allow[0].to[1]", ""},

		{"node", node(func(*ss) {}), "", ""},
		{"locator malformed", node(func(s *ss) { s.Locator = "2001:db8::" }), "spec.locator", "32 to 64"},
		{"locator too long", node(func(s *ss) { s.Locator = "2001:db8::/65" }), "spec.locator", "32 to 64"},
		{"locator host bits", node(func(s *ss) { s.Locator = "2001:db8::1/64" }), "spec.locator", "write 2001:db8::/64"},
		{"locator IPv4", node(func(s *ss) { s.Locator = "10.0.0.0/32" }), "spec.locator", ""},
		{"via IPv4", node(func(s *ss) { s.Via = []v1alpha1.IPv6Address{"10.0.0.1"} }), "spec.via[0]", "SID"},
		{"odd lengths", node(func(s *ss) { s.Locator = "2001:db8:10::/44" }), "", ""},

		{"fdb", fdb(func(*v1alpha1.FDBEntry) {}), "", ""},
		{"fdb name", fdb(func(o *v1alpha1.FDBEntry) { o.Name = "red.x" }), "metadata.name", "write red.02-00-00-00-00-0a"},
		{"fdb source", fdb(func(o *v1alpha1.FDBEntry) { o.Spec.Source = "" }), "spec.source", ""},
		{"neighbor", neigh(func(*v1alpha1.Neighbor) {}), "", ""},
		{"neighbor text", neigh(func(o *v1alpha1.Neighbor) { o.Spec.IP = "fd00:0::5" }), "spec.ip", "write fd00::5"},
		{"neighbor mac", neigh(func(o *v1alpha1.Neighbor) { o.Status.MAC = "x" }), "status.mac", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.field == "" {
				if len(c.got) > 0 {
					t.Errorf("a valid object was refused: %v", c.got[0].Error())
				}
				return
			}
			if len(c.got) != 1 || c.got[0].Field != c.field || !strings.Contains(c.got[0].Remedy, c.remedy) || !errors.Is(&c.got[0], model.ErrInvalid) {
				t.Errorf("got %+v, want one problem of %s whose remedy says %q", c.got, c.field, c.remedy)
			}
		})
	}
}

func TestBindingWithoutOwnerBindsNothing(t *testing.T) {
	o := &v1alpha1.FDBEntry{Name: "red.02-00-00-00-00-0a",
		Spec: v1alpha1.FDBEntrySpec{Network: "red", MAC: "02:00:00:00:00:0a", Source: "learned"}}
	if _, _, ok, p := ParseFDB(o); ok || len(p) > 0 {
		t.Errorf("got ok %v and the problems %v, want false and none", ok, p)
	}
}
