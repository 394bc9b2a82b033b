// SPDX-License-Identifier: Apache-2.0

package table

import (
	"fmt"
	"net/netip"
	"testing"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func TestWhichAddressesCountForLabelsAndBlocks(t *testing.T) {
	addr, prefix := netip.MustParseAddr, netip.MustParsePrefix
	b, id := NewBuilder(), NewPortID(1, 1)
	network := model.Network{ID: 1, Name: "a", Prefixes: []netip.Prefix{prefix("10.0.0.0/24"), prefix("fd00::/64")}}
	network.SetRoutes([]model.NetworkRoute{
		{To: prefix("192.168.0.0/16"), Via: []netip.Addr{addr("10.0.0.4")}}, {To: prefix("fe80::a9fe/128"), Via: []netip.Addr{addr("10.0.0.4")}},
	})
	member := rules.Member{Namespace: "x", Profile: model.NewProfile(nil, nil)}
	router, otherTenant := member, member
	router.Router = true
	otherTenant.Namespace = "y"
	testkit.Must(t, b.SetNetwork(network), b.SetPort(Port{ID: id, Network: 1, Segment: 1, Member: member}))
	b.SetRouters(1, []Router{{Address: addr("10.0.0.4"), MAC: testMAC(4)}})
	for i, m := range []rules.Member{member, member, router, member, otherTenant} {
		n := i + 1
		testkit.Must(t, b.SetMember(1, "n1", Segment(n), m), b.SetFDB(1, FDBEntry{MAC: testMAC(n), Node: "n1", Segment: Segment(n)}),
			b.SetNeighbor(1, NeighborEntry{IP: netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}), MAC: testMAC(n)}))
	}
	byLabel := model.PolicyRule{Peers: []model.Peer{{}}, Ports: []model.PolicyPort{{Protocol: 6, First: 1, Last: 1}}}
	byBlock := model.PolicyRule{Peers: []model.Peer{{Block: prefix("0.0.0.0/0")}, {Block: prefix("::/0")}}, Ports: []model.PolicyPort{{Protocol: 6, First: 2, Last: 2}}}
	testkit.Must(t, b.SetNeighbor(1, NeighborEntry{IP: addr("10.0.0.100"), MAC: testMAC(2), Static: true, Virtual: true}),
		b.SetPolicy(1, &model.Policy{Namespace: "x", Name: "p", Ingress: model.Direction{Isolates: true, Rules: []model.PolicyRule{byLabel, byBlock}}}))
	s := b.Snapshot()
	p := s.PortByID(id)
	node := NodeIndex(s.FDB(1, testMAC(1).Uint64()).Index())
	for name, c := range map[string]struct {
		host          Target
		address       string
		labels, block bool
	}{
		"own address":                                 {RemoteSender(node, 1), "10.0.0.1", true, true},
		"link-local address":                          {RemoteSender(node, 1), "fe80::1", true, true},
		"another member's address":                    {RemoteSender(node, 1), "10.0.0.2", true, false},
		"a local port with a remote member's address": {p.Target(), "10.0.0.1", true, false},
		"broadcast address":                           {RemoteSender(node, 1), "10.0.0.255", true, false},
		"virtual address":                             {RemoteSender(node, 1), "10.0.0.100", true, true},
		"virtual address of another namespace":        {RemoteSender(node, 5), "10.0.0.100", true, false},
		"routed address":                              {RemoteSender(node, 1), "192.168.0.1", false, false},
		"next hop, routed address":                    {RemoteSender(node, 4), "192.168.0.1", false, true},
		"next hop, routed link-local":                 {RemoteSender(node, 4), "fe80::a9fe", false, true},
		"next hop, address not routed":                {RemoteSender(node, 4), "172.16.0.1", false, false},
		"router, own address":                         {RemoteSender(node, 3), "10.0.0.3", true, true},
		"router, a member's address":                  {RemoteSender(node, 3), "10.0.0.1", false, true},
		"router, address not routed":                  {RemoteSender(node, 3), "2001:db8::1", false, true},
		"outside, a member's address":                 {(&Port{External: true}).Target(), "10.0.0.1", false, false},
		"unknown segment":                             {RemoteSender(node, 9), "10.0.0.1", false, false},
		"known segment of another node":               {RemoteSender(node+1, 1), "10.0.0.1", false, false},
	} {
		for port, want := range map[uint16]bool{1: c.labels, 2: c.block} {
			q := rules.Query{Service: rules.PortService(6, port), Address: packet.IPFromAddr(addr(c.address))}
			if got, e := s.Permits(p, c.host, q), s.Explain(p, c.host, q); got != want || e.Allowed != want || (want && e.Rule != int(port)-1) {
				t.Errorf("%s, port %d: %v, want %v: %+v", name, port, got, want, e)
			}
			if n := testing.AllocsPerRun(20, func() { s.Permits(p, c.host, q) }); n != 0 {
				t.Errorf("%s, port %d: %v allocations, want 0", name, port, n)
			}
		}
	}
}

func TestOnlyTheRoleRouterKeepsLabelsFromForwardedPackets(t *testing.T) {
	// These are each host's segment, and the last byte of its MAC and address.
	const (
		guest  = 1
		router = 2
		client = 3
	)
	address := func(host byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, host}) }
	for _, prefixes := range [][]netip.Prefix{nil, {netip.MustParsePrefix("10.0.0.0/24")}} {
		b := NewBuilder()
		id := NewPortID(1, 1)
		member := rules.Member{Namespace: "x", Profile: model.NewProfile(nil, nil)}
		testkit.Must(t, b.SetNetwork(model.Network{ID: 1, Name: "a", Prefixes: prefixes, Learning: model.Learning{Enabled: true}}))
		testkit.Must(t, b.SetPort(Port{ID: id, Network: 1, Segment: 1, Member: member}))
		for _, host := range []int{guest, router, client} {
			member.Router = host == router
			testkit.Must(t, b.SetMember(1, "n1", Segment(host), member))
			testkit.Must(t, b.SetFDB(1, FDBEntry{MAC: testMAC(host), Node: "n1", Segment: Segment(host)}))
			testkit.Must(t, b.SetNeighbor(1, NeighborEntry{IP: address(byte(host)), MAC: testMAC(host)}))
		}
		byLabel := model.Direction{Isolates: true, Rules: []model.PolicyRule{{Peers: []model.Peer{{}}}}}
		testkit.Must(t, b.SetPolicy(1, &model.Policy{Namespace: "x", Name: "p", Ingress: byLabel}))
		s := b.Snapshot()
		node := NodeIndex(s.FDB(1, testMAC(guest).Uint64()).Index())
		for name, c := range map[string]struct {
			sender Segment
			source byte
			want   bool
		}{
			"a guest forwards for a member":     {guest, client, true},
			"a router forwards for a member":    {router, client, false},
			"a router uses its own address":     {router, router, true},
			"a guest forwards for another host": {guest, 99, true},
			// With prefixes, a free address may be the router's own.
			"a router forwards for another host": {router, 99, prefixes != nil},
		} {
			q := rules.Query{Service: rules.PortService(6, 1), Address: packet.IPFromAddr(address(c.source))}
			if got := s.Permits(s.PortByID(id), RemoteSender(node, c.sender), q); got != c.want {
				t.Errorf("with the prefixes %v, %s: the sender's labels count: %t, want %t", prefixes, name, got, c.want)
			}
		}
	}
}

func TestAnIsolationRuleAffectsOnlyWhatItNames(t *testing.T) {
	in := func(namespace string) []model.IsolationPeer {
		return []model.IsolationPeer{{Namespaces: model.NamespaceNamed(namespace)}}
	}
	b := NewBuilder()
	for i, namespace := range []string{"a", "b", "c"} {
		testkit.Must(t, b.SetMember(1, "n1", Segment(i+1), rules.Member{Namespace: namespace, Profile: model.NewProfile(nil, nil)}))
	}
	const (
		a       = 1
		other   = 2
		unnamed = 3
		unknown = 4
	)
	for _, c := range []struct {
		from, to        Segment
		byAllow, byDeny bool
	}{
		{a, other, false, true}, {other, a, true, false}, {unnamed, other, true, false},
		{unknown, other, false, false}, {a, unknown, false, false}, {unknown, unnamed, true, false}, {unnamed, unknown, true, false},
	} {
		for deny, want := range map[bool]bool{false: c.byAllow, true: c.byDeny} {
			isolation := model.Isolation{DefaultDeny: deny, Rules: []model.IsolationRule{{From: in("a"), To: in("b")}}}
			testkit.Must(t, b.SetNetwork(model.Network{ID: 1, Name: "a", Isolation: isolation}))
			if s := b.Snapshot(); s.Allows(s.Networks[1], RemoteSender(1, c.from), RemoteSender(1, c.to)) != want {
				t.Errorf("default deny %v, from %d to %d: want %v", deny, c.from, c.to, want)
			}
		}
	}
}

// A new endpoint with the same namespace and labels as a known endpoint changes no policy rules. So building the next
// snapshot must not read the other networks.
func TestKnownMemberCostsTheSameAmongManyNetworks(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		member := rules.Member{Namespace: "shop", Profile: model.NewProfile(nil, nil)}
		pages := func(networks int) int {
			b := NewBuilder()
			for id := 1; id <= networks; id++ {
				testkit.Must(t, b.SetNetwork(model.Network{ID: uint32(id), Name: fmt.Sprint("net", id)}))
			}
			testkit.Must(t, b.SetMember(1, "n1", 1, member))
			b.Snapshot()
			return testkit.PagesVisited(t, func(round int) {
				testkit.Must(t, b.SetMember(1, "n1", Segment(2+round), member))
				b.Snapshot()
			})
		}
		few := pages(200)
		many := pages(30_000)
		if many > few*3/2 {
			t.Errorf("a new member visits %d pages of memory among few networks, and %d among many", few, many)
		}
	})
}

// A snapshot must copy the list of networks after a change of one, but not their contents.
func TestEditOfANetworkCopiesNoOtherNetwork(t *testing.T) {
	const networks = 5000
	b := NewBuilder()
	for id := 1; id <= networks; id++ {
		testkit.Must(t, b.SetNetwork(model.Network{ID: uint32(id), Name: fmt.Sprint("net", id)}))
	}
	b.Snapshot()
	bytes := testkit.BytesAllocated(func() {
		testkit.Must(t, b.SetNetwork(model.Network{ID: 1, Name: "net1", MTU: 1400}))
		b.Snapshot()
	})
	if bytes > 64*networks {
		t.Errorf("an edit of one of %d networks allocates %d bytes", networks, bytes)
	}
}

func TestNewLabelsOfANamespaceReachEachOfItsNetworks(t *testing.T) {
	const networks = 3
	trusted := []model.IsolationPeer{{Namespaces: model.Selector{{Key: "trusted", Operator: model.OpExists}}}}
	isolation := model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{{From: trusted, To: trusted}}}
	member := rules.Member{Namespace: "shop", Profile: model.NewProfile(nil, nil)}
	b := NewBuilder()
	for id := NetworkID(1); id <= networks; id++ {
		testkit.Must(t, b.SetNetwork(model.Network{ID: uint32(id), Name: fmt.Sprint("net", id), Isolation: isolation}))
		testkit.Must(t, b.SetMember(id, "n1", 1, member))
	}
	// The namespace leaves one network for good, and returns to another.
	b.DeleteMember(3, "n1", 1)
	b.DeleteMember(2, "n1", 1)
	testkit.Must(t, b.SetMember(2, "n1", 1, member))
	for _, labels := range []map[string]string{nil, {"trusted": "yes"}, nil} {
		b.SetNamespace("shop", &model.Namespace{Labels: labels})
		s := b.Snapshot()
		for _, n := range s.Networks[1:networks] {
			if got := s.Allows(n, RemoteSender(1, 1), RemoteSender(1, 1)); got != (labels != nil) {
				t.Errorf("%s with the labels %v: allowed is %v", n.Name, labels, got)
			}
		}
	}
}
