// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/device/devicetest"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

const uplinkIndex, uplinkName = 10, "up0"

// size holds the numbers of objects in a cluster.
type size struct{ networks, nodes, macs int }

func (s size) times(n int) size { return size{s.networks * n, s.nodes * n, s.macs * n} }

func bigName(kind string, i int) string { return fmt.Sprintf("%s-%d", kind, i) }

func bigNetwork(i int) *model.Network {
	return &model.Network{Name: bigName("network", i), ID: uint32(i + 1),
		Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("fd00::/64")}}
}

func bigNode(i int) *model.Node {
	a := netip.MustParseAddr("2001:db8::").As16()
	a[4] = byte(i >> 24)
	a[5] = byte(i >> 16)
	a[6] = byte(i >> 8)
	a[7] = byte(i)
	return &model.Node{Name: bigName("node", i), Locator: netip.PrefixFrom(netip.AddrFrom16(a), 64), NextHop: netip.MustParseAddr("fd00::fe")}
}

// bind adds to the delta d the bindings of MAC number i and of that MAC's addresses, on the given network and node.
func bind(d *model.Delta, network, node string, i int) {
	mac := packet.MACFromUint64(0x020000000000 + uint64(i))
	k := model.MACKey(network, mac)
	d.FDB[k] = &model.Binding{Node: node}
	for _, ip := range []netip.Addr{
		netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}),
		netip.AddrFrom16([16]byte{0: 0xfd, 13: byte(i >> 16), 14: byte(i >> 8), 15: byte(i)}),
	} {
		k := model.AddrKey(network, ip)
		d.Neighbors[k] = &model.Binding{Node: node, MAC: mac}
	}
}

func emptyDelta() model.Delta {
	return model.Delta{
		Networks: map[string]*model.Network{}, Endpoints: map[model.EndpointKey]*model.Endpoint{}, Nodes: map[string]*model.Node{},
		FDB: map[model.Key]*model.Binding{}, Neighbors: map[model.Key]*model.Binding{},
		Namespaces: map[string]*model.Namespace{}, Policies: map[model.PolicyKey]*model.Policy{},
	}
}

// addTenant adds to the delta d a namespace with a policy for the Network number i.
func addTenant(d *model.Delta, i int, label string) {
	key := model.PolicyKey{Namespace: bigName("tenant", i), Name: "policy"}
	d.Namespaces[key.Namespace] = &model.Namespace{Labels: map[string]string{"tenant": label}}
	d.Policies[key] = &model.Policy{PolicyKey: key, Networks: []string{bigName("network", i)}}
}

// cluster returns an agent with an in-memory kernel, and a delta with all objects of a cluster of size s. The agent
// has not received the delta yet.
func cluster(t testing.TB, s size) (*Node, *routestest.Kernel, model.Delta) {
	t.Helper()
	devices, kernel := devicetest.New(), routestest.New()
	kernel.SetLink(uplinkIndex, routes.Link{Name: uplinkName, MAC: packet.MAC{2, 0, 0, 0, 1, 0}, MTU: 1600})
	kernel.SetLinkAddresses(uplinkIndex, netip.MustParseAddr("fe80::1"))
	kernel.SetNeighbor(routes.Neighbor{Link: uplinkIndex, IP: netip.MustParseAddr("fd00::fe"),
		MAC: packet.MAC{2, 0, 0, 0, 9, 9}, Usable: true})
	a := New(manager.Config{
		Transport: model.Native,
		NodeName:  bigName("node", 0), Uplinks: []string{uplinkName}, RunDir: t.TempDir(), PinDir: t.TempDir(),
		MaxMTU: fastpath.MaxMTU, Function: srv6.DefaultFunction, Owner: routes.DefaultOwner(), Devices: devices, Routes: kernel,
		Log: slog.New(slog.DiscardHandler), Alive: func() {}, Published: func() {}, ChangeTook: func(float64) {},
	}, keys.Identity{})
	engine, err := fastpath.New(optiontest.Override(fastpath.DefaultConfig(), fastpath.Config{Workers: 1, MaxPorts: 16, Uplinks: 1}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := engine.Stop(); err != nil {
			t.Error(err)
		}
	})
	a.SetDataPath(manager.DataPath{Engine: engine, Sockets: devices})
	devices.AddDevice(uplinkIndex, uplinkName, 1)
	a.OnLinks([]linkmon.Event{{Kind: linkmon.Added, Link: linkmon.Link{
		Index: uplinkIndex, Name: uplinkName, MTU: 1600, Admin: true, Carrier: true, Up: true,
	}}})
	a.OnListed()
	d := emptyDelta()
	for i := range s.networks {
		d.Networks[bigName("network", i)] = bigNetwork(i)
		addTenant(&d, i, "first")
	}
	for i := range s.nodes {
		reachable(t, kernel, bigNode(i))
		d.Nodes[bigName("node", i)] = bigNode(i)
	}
	for i := range s.macs {
		bind(&d, bigName("network", i%s.networks), bigName("node", 1+i%(s.nodes-1)), i)
	}
	return a, kernel, d
}

func reachable(t testing.TB, k *routestest.Kernel, n *model.Node) {
	l, err := srv6.LocatorFrom(n.Locator)
	if err != nil {
		t.Fatal(err)
	}
	k.SetHops(srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr(), routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1})
}

// syncOnce sends the agent a change and applies it.
func syncOnce(a *Node, d model.Delta) {
	a.OnDesired(d)
	a.Apply(time.Now())
}

// oneMore lists changes of a single object in a cluster of size s. The argument "round" makes each call's change
// different.
var oneMore = []struct {
	name string
	make func(t testing.TB, k *routestest.Kernel, s size, round int) model.Delta
}{
	{"a binding", func(_ testing.TB, _ *routestest.Kernel, s size, round int) model.Delta {
		d := emptyDelta()
		bind(&d, bigName("network", s.networks/2), bigName("node", 1+round%2), s.macs+1)
		return d
	}},
	{"a Network", func(_ testing.TB, _ *routestest.Kernel, s size, round int) model.Delta {
		d := emptyDelta()
		d.Networks[bigName("network", s.networks+round)] = bigNetwork(s.networks + round)
		return d
	}},
	{"the ID of a Network", func(_ testing.TB, _ *routestest.Kernel, s size, round int) model.Delta {
		d, n := emptyDelta(), bigNetwork(s.networks/2)
		n.ID = uint32(2*s.networks + round)
		d.Networks[n.Name] = n
		return d
	}},
	{"a namespace and its policy", func(_ testing.TB, _ *routestest.Kernel, s size, round int) model.Delta {
		d := emptyDelta()
		addTenant(&d, s.networks/4, bigName("label", round))
		return d
	}},
	{"an SRv6Node", func(t testing.TB, k *routestest.Kernel, s size, round int) model.Delta {
		d, n := emptyDelta(), bigNode(s.nodes+round)
		reachable(t, k, n)
		d.Nodes[n.Name] = n
		return d
	}},
	{"nothing", func(testing.TB, *routestest.Kernel, size, int) model.Delta { return model.Delta{} }},
}

// A change of a binding or a Network causes no route lookup in the kernel. A change of an SRv6Node causes one lookup,
// for the changed node.
func TestOneMoreChangeAsksTheKernelOnlyOfItsNode(t *testing.T) {
	s := size{networks: 20, nodes: 50, macs: 100}
	want := map[string]int{"an SRv6Node": 1}
	for _, c := range oneMore {
		a, kernel, all := cluster(t, s)
		syncOnce(a, all)
		if n := kernel.Count(routestest.Lookup); n != s.nodes-1 {
			t.Fatalf("%d lookups for %d nodes, want one for each other node", n, s.nodes)
		}
		d := c.make(t, kernel, s, 0)
		syncOnce(a, d)
		if n := kernel.Count(routestest.Lookup) - (s.nodes - 1); n != want[c.name] {
			t.Errorf("%s: %d lookups, want %d", c.name, n, want[c.name])
		}
		for name := range d.Nodes {
			if len(a.tables.Path(name).NextHops) != 1 {
				t.Errorf("%s has no next hop", name)
			}
		}
	}
}

// A single change costs the same work in a small and in a large cluster. The cost of loading all objects is
// proportional to the number of objects.
func TestTablesCostTheSameInALargeCluster(t *testing.T) {
	testkit.SkipInCore(t, "thousands of objects")
	const factor = 64
	small := size{networks: 250, nodes: 250, macs: 500}
	large := small.times(factor)
	fill := func(s size) (ts *tables.Tables, allocated int) {
		_, _, all := cluster(t, s)
		ts = tables.New(tables.Config{NodeName: bigName("node", 0), Function: srv6.DefaultFunction})
		return ts, testkit.BytesAllocated(func() { ts.Apply(all) })
	}
	testkit.InOwnProcess(t, func() {
		smallTables, smallBytes := fill(small)
		largeTables, largeBytes := fill(large)
		if largeBytes > 2*factor*smallBytes {
			t.Errorf("all objects allocate %d bytes, and %d times as many allocate %d", smallBytes, factor, largeBytes)
		}
		for _, c := range oneMore {
			pages := func(ts *tables.Tables, s size) int {
				return testkit.PagesVisited(t, func(round int) { ts.Apply(c.make(t, routestest.New(), s, round)) })
			}
			few := pages(smallTables, small)
			many := pages(largeTables, large)
			t.Logf("%s: %d pages of memory, and %d in the large cluster", c.name, few, many)
			if many > few*3/2 {
				t.Errorf("%s: the work grows with the cluster", c.name)
			}
		}
	})
}

// foreignVeth sends the agent the link events of another CNI plugin's veth (added, up, removed). The agent applies each
// event.
func foreignVeth(a *Node) {
	for _, kind := range []linkmon.Kind{linkmon.Added, linkmon.Up, linkmon.Removed} {
		a.OnLinks([]linkmon.Event{{Kind: kind, Link: linkmon.Link{Index: 77, Name: "veth77", Type: "veth", Up: kind == linkmon.Up}}})
		syncOnce(a, a.Admit(model.Delta{}))
	}
}

// A device of another program causes no route lookup. A change of the uplink causes one lookup for each node.
func TestForeignDeviceCausesNoLookup(t *testing.T) {
	s := size{nodes: 50}
	a, kernel, all := cluster(t, s)
	syncOnce(a, a.Admit(all))
	reads := func() int {
		return kernel.Count(routestest.Lookup) + kernel.Count(routestest.Routes) + kernel.Count(routestest.Neighbors) + kernel.Count(routestest.Addresses)
	}
	before := reads()
	foreignVeth(a)
	if n := reads() - before; n != 0 {
		t.Errorf("%d kernel reads for a foreign veth, want none", n)
	}
	before = kernel.Count(routestest.Lookup)
	a.OnLinks([]linkmon.Event{{Kind: linkmon.MTUChanged, Link: linkmon.Link{Index: uplinkIndex, Name: uplinkName, MTU: 1500, Up: true}}})
	syncOnce(a, model.Delta{})
	if n := kernel.Count(routestest.Lookup) - before; n != s.nodes-1 {
		t.Errorf("%d lookups for the uplink, want %d", n, s.nodes-1)
	}
}
