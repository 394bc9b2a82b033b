// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/peers"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// hopSite simulates up to four nodes with real tables and packet processing, in simulated time. Node i has one host
// with the address 10.0.0.(10+i). Hosts 1 and 2 are the next hops of the default route, and the others are clients.
type hopSite struct {
	t     *testing.T
	now   time.Time
	nodes [4]*hopNode
	dirs  [4]string
	state model.Delta

	side           [4]bool // true for the nodes that are cut off together from the other nodes and the API server
	broken         [2]int  // two nodes that cannot reach each other
	skew           [4]time.Duration
	noAPI, noPings bool
}

// part cuts the given nodes off from the rest, and reconnects all other nodes.
func (s *hopSite) part(nodes ...int) {
	for i := range s.side {
		s.side[i] = slices.Contains(nodes, i)
	}
}

func (s *hopSite) connects(a, b int) bool {
	return !s.nodes[a].off &&
		!s.nodes[b].off &&
		s.side[a] == s.side[b] &&
		s.broken != [2]int{a, b} &&
		s.broken != [2]int{b, a}
}

// hopNode is one node's agent. It also simulates the node's workers and its host.
type hopNode struct {
	*Manager
	site    *hopSite
	index   int
	walk    *walk.Walk
	echoes  *outbox.Reader[walk.EchoAnswer]
	queries int // the number of queries sent

	off, frozen, unready bool
	stalled              bool       // true if the workers run, but the event loop does not
	stopped              bool       // true if the agent and its workers have stopped, but the kernel still runs
	mute                 netip.Addr // an address for which the host does not answer ARP
}

func hopName(i int) string        { return fmt.Sprintf("n%d", i) }
func hopAddress(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(10 + i)}) }
func hopMAC(i int) packet.MAC     { return packet.MAC{2, 0, 0, 0, 0, byte(10 + i)} }
func hopLocator(i int) srv6.Locator {
	return srv6.Locator{Hi: 0x20010db8_00000001 + uint64(i), Bits: 64}
}
func hopKey(i int) model.EndpointKey {
	return model.EndpointKey{Namespace: "routers", Name: hopName(i)}
}

func hopBindings(d *model.Delta, i int) {
	b := model.Binding{Static: true, Node: hopName(i), Endpoint: model.EndpointRef{EndpointKey: hopKey(i)}, Roles: model.RoleRouter}
	d.SetBinding(model.MACKey("red", hopMAC(i)), new(b))
	b.MAC = hopMAC(i)
	d.SetBinding(model.AddrKey("red", hopAddress(i)), &b)
}

func hopSRv6Node(i int) *model.Node {
	return &model.Node{Name: hopName(i), Locator: hopLocator(i).Prefix(), Addresses: []netip.Addr{netip.AddrFrom4([4]byte{172, 30, 0, byte(i)})}}
}

// newHopSite returns a simulated cluster of three nodes. The network's default route spreads flows over hosts 1 and 2.
func newHopSite(t *testing.T) *hopSite {
	s := newSiteOf(t, []int{0, 1, 2}, walktest.SpreadRoute("0.0.0.0/0", hopAddress(1), hopAddress(2)))
	s.run(2*startGrace, "1 2")
	return s
}

func newSiteOf(t *testing.T, nodes []int, routes ...model.NetworkRoute) *hopSite {
	red := &model.Network{
		Name: "red", ID: 100, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")},
		Grants:  []model.Grant{{Namespaces: []string{"routers"}, Roles: model.RoleRouter}},
		Gateway: model.Gateway{Addresses: []netip.Addr{walktest.GatewayIP}, MAC: walktest.GatewayMAC},
	}
	red.SetRoutes(routes)
	s := &hopSite{t: t, now: time.Now(), state: model.Delta{Networks: map[string]*model.Network{"red": red}, Nodes: map[string]*model.Node{}}}
	for _, i := range nodes {
		s.state.Nodes[hopName(i)] = hopSRv6Node(i)
		hopBindings(&s.state, i)
	}
	for _, i := range nodes {
		s.start(i).plug(false)
	}
	return s
}

func hopTo(t *testing.T, from, to int) []table.NextHop {
	e, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: hopMAC(from), DstMAC: hopMAC(to), Source: hopLocator(from), Dest: hopLocator(to), Function: srv6.DefaultFunction})
	testkit.Must(t, err)
	return []table.NextHop{{Encap: e, MTU: 1500}}
}

// start replaces the agent of node i with one that has no port yet.
func (s *hopSite) start(i int) *hopNode {
	n := &hopNode{site: s, index: i, walk: walk.New(4, walk.DefaultLimits()), echoes: outbox.NewReader[walk.EchoAnswer]()}
	n.echoes.Add(n.walk.Echoes)
	if s.dirs[i] == "" {
		s.dirs[i] = s.t.TempDir()
	}
	c := manager.Config{
		RunDir: s.dirs[i], ReachesAPI: func() bool { return !s.noAPI && !s.side[i] },
		NodeName: hopName(i), Function: srv6.DefaultFunction, Learns: true, Log: slog.New(slog.DiscardHandler),
		Unready: func(model.EndpointKey) bool { return n.unready },
	}
	ts := tables.New(tables.Config{NodeName: c.NodeName, Function: c.Function, Learns: true})
	n.Manager = New(c, ts, peers.New(c, ts, fixedPaths{tables: ts}, func(time.Time, string) {}))
	n.background = func(f func()) { f() }
	n.ping = func(to []netip.Addr) bool { return !s.noPings && s.connects(i, int(to[0].As4()[3])) }
	n.update(manager.Update{DataPath: &manager.DataPath{Sender: n, Prober: n}, Desired: s.state})
	for j := range s.nodes {
		if j != i && s.state.Nodes[hopName(j)] != nil {
			n.connect(j)
		}
	}
	n.Restore()
	n.tables.Compile()
	s.nodes[i] = n
	return n
}

func (n *hopNode) connect(to int) {
	n.tables.SetPath(hopName(to), tables.Path{NextHops: hopTo(n.site.t, n.index, to)})
}

func (n *hopNode) clock() time.Time { return n.site.now.Add(n.site.skew[n.index]) }

func (n *hopNode) update(u manager.Update) {
	u.Now = n.clock()
	n.tables.Apply(u.Desired)
	n.peers.OnUpdate(&u)
	n.OnUpdate(&u)
}

// fixedPaths is a fake underlay with the paths that the test has put into the tables. It implements only the methods
// that queries need.
type fixedPaths struct {
	peers.Underlay
	tables *tables.Tables
}

func (f fixedPaths) Path(node string) tables.Path { return f.tables.Path(node) }

func (n *hopNode) plug(down bool) {
	p, ok := n.tables.Port(hopKey(n.index))
	if !ok {
		id, err := n.tables.NewPortID()
		testkit.Must(n.site.t, err)
		p = table.Port{ID: id, Name: "v", Network: 100, MAC: hopMAC(n.index), MTU: 1500}
	}
	p.Down = down
	n.tables.SetPort(hopKey(n.index), p)
	n.tables.Compile()
}

func walkFrame(b []byte) []walk.Frame {
	return []walk.Frame{{Buf: slices.Concat(make([]byte, walk.Headroom), b, make([]byte, 256)), Off: walk.Headroom, Len: len(b)}}
}

func (n *hopNode) Echoes() *outbox.Reader[walk.EchoAnswer] { return n.echoes }

// SendUplink lets the destination node's data path process a query, and this node's data path process the reply.
func (n *hopNode) SendUplink(_ int, _ uint64, frame []byte) (*atomic.Int64, error) {
	n.queries++
	to, f := n.site.nodes[frame[5]-10], walkFrame(frame)
	to.walk.FromUplink(to.tables.Last(), 0, f)
	if n.site.connects(n.index, to.index) && !to.stopped && f[0].Verdict == walk.Answered {
		n.walk.FromUplink(n.tables.Last(), 0, walkFrame(f[0].Bytes()))
	}
	return new(atomic.Int64), nil
}

func (n *hopNode) SendAsData(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	return n.SendUplink(uplink, flow, frame)
}

func (*hopNode) TakeArrivals(string) int { return 0 }

// Send receives the agent's ARP request, and passes the host's reply to the node's data path.
func (n *hopNode) Send(port int, request []byte) error {
	s := n.tables.Last()
	host := packet.MAC(request)
	address := netip.AddrFrom4([4]byte(request[38:]))
	if !n.frozen && address != n.mute {
		n.walk.FromPort(s, &s.Ports[port], walkFrame(walktest.ARPFrame(n.site.t, walktest.GatewayMAC, host, 2, address, walktest.GatewayIP)))
	}
	return nil
}

func (s *hopSite) apply(d model.Delta) {
	s.state.Merge(d)
	for _, n := range s.nodes {
		if n != nil {
			n.learn(d)
		}
	}
}

func (n *hopNode) learn(d model.Delta) {
	n.update(manager.Update{Desired: d})
	n.tables.Compile()
}

// round runs one query round on all nodes. The client's node runs first, so that this node learns of each change as
// late as possible.
func (s *hopSite) round() {
	s.now = s.now.Add(peers.QueryEvery)
	for _, n := range s.nodes {
		if n != nil && !n.stalled && !n.stopped {
			n.walk.Now += int64(peers.QueryEvery)
			n.peers.Apply(n.clock())
			n.tables.Compile()
		}
	}
}

// used returns the numbers of the next-hop hosts to which the client's node sends flows for ip, such as "1 2".
func (s *hopSite) used(ip string) string { return s.nodes[0].used(ip) }

func (n *hopNode) used(ip string) string {
	snap := n.tables.Last()
	net, _ := snap.NetworkByID(100)
	route, _ := snap.Networks[net].Route(packet.IPFromAddr(netip.MustParseAddr(ip)))
	var hosts []string
	for flow := range uint64(64) {
		if r, _ := snap.Networks[net].Choose(route, flow); r != nil && r.Address.As4()[3] < 20 {
			hosts = append(hosts, strconv.Itoa(int(r.Address.As4()[3]-10)))
		} else if r != nil {
			hosts = append(hosts, strconv.Itoa(int(r.MAC[5]-10)))
		}
	}
	slices.Sort(hosts)
	return strings.Join(slices.Compact(hosts), " ")
}

// run advances the time by d, and fails the test unless exactly the given hosts get flows during all that time.
func (s *hopSite) run(d time.Duration, hosts string) {
	s.t.Helper()
	for began := s.now; ; s.round() {
		if got := s.used("192.0.2.1"); got != hosts {
			s.t.Fatalf("after %v the hosts %q get flows, want %q: %+v", s.now.Sub(began), got, hosts, s.nodes[0].rows())
		}
		if s.now.Sub(began) >= d {
			return
		}
	}
}

// change fails the test unless the flows move to the hosts in "to" within the given time, without using other hosts in
// between.
func (s *hopSite) change(within time.Duration, to string) {
	s.t.Helper()
	for began, from := s.now, s.used("192.0.2.1"); s.used("192.0.2.1") == from && s.now.Sub(began) < within; {
		s.round()
	}
	s.run(5*time.Second, to)
}

func (s *hopSite) wantReason(host int, reason string) {
	s.t.Helper()
	if got := s.nodes[0].rows()[host-1]; !strings.Contains(got.Reason, reason) {
		s.t.Errorf("the status is %+v, want the reason %q", got, reason)
	}
}

func TestNodeWithoutAPortCallsNoNextHopAlive(t *testing.T) {
	s := newHopSite(t)
	snap := s.start(0).tables.Last()
	net, _ := snap.NetworkByID(100)
	router := snap.Networks[net].Router(hopAddress(1))
	if got := router.State(); got != "unchecked" {
		t.Errorf("the next hop is %s, want unchecked", got)
	}
}

func TestFailedNextHopLosesItsFlowsAndGetsThemBack(t *testing.T) {
	for name, c := range map[string]struct {
		fail   func(n *hopNode, failed bool)
		within time.Duration
		reason string
	}{
		"link down": {func(n *hopNode, failed bool) { n.plug(failed) }, 750 * time.Millisecond, "port is down"},
		"deleted pod, without the API": {func(n *hopNode, failed bool) {
			n.plug(false)
			if failed {
				n.tables.DeletePort(hopKey(2))
				n.tables.Compile()
			}
		}, 750 * time.Millisecond, "port is down"},
		"frozen guest": {func(n *hopNode, failed bool) { n.frozen = failed }, 2250 * time.Millisecond, "does not answer ARP"},
		"power loss":   {func(n *hopNode, failed bool) { n.off = failed }, 2250 * time.Millisecond, "node n2 does not answer"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newHopSite(t)
			c.fail(s.nodes[2], true)
			s.change(c.within, "1")
			s.wantReason(2, c.reason)
			if p := s.nodes[0].Findings().Strings(); len(p) != 0 {
				t.Errorf("problems although one next hop is left: %q", p)
			}
			c.fail(s.nodes[2], false)
			s.change(3*time.Second, "1 2")
		})
	}
}

func TestNoFlowMovesWithoutNeed(t *testing.T) {
	pause := func(s *hopSite, flag *bool, d time.Duration) {
		*flag = true
		s.run(d, "1 2")
		*flag = false
	}
	for name, event := range map[string]func(s *hopSite){
		"the client's agent restarts":   func(s *hopSite) { s.start(0).plug(false) },
		"a next hop's agent restarts":   func(s *hopSite) { s.start(2).plug(false) },
		"a guest pauses for a second":   func(s *hopSite) { pause(s, &s.nodes[2].frozen, time.Second) },
		"queries are lost for a second": func(s *hopSite) { pause(s, &s.nodes[2].off, time.Second) },
		"a next hop's agent is busy":    func(s *hopSite) { pause(s, &s.nodes[2].stalled, time.Minute) },
		"the client's agent is busy":    func(s *hopSite) { pause(s, &s.nodes[0].stalled, time.Minute) },
		"a pod is no longer ready":      func(s *hopSite) { s.nodes[2].unready = true },
		"a restarted agent attaches the port late": func(s *hopSite) {
			n := s.start(2)
			s.run(time.Second, "1 2")
			n.plug(false)
		},
		"a restarted agent reaches one node late": func(s *hopSite) {
			s.start(0).plug(false)
			pause(s, &s.nodes[2].off, 4*time.Second)
		},
		"a virtual address moves": func(s *hopSite) {
			var d model.Delta
			d.SetBinding(model.AddrKey("red", hopAddress(2)), &model.Binding{Static: true, Node: "n1", MAC: hopMAC(1), Virtual: true})
			s.apply(d)
			s.run(time.Second, "1 2")
			hopBindings(&d, 2)
			s.apply(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newHopSite(t)
			event(s)
			s.run(10*time.Second, "1 2")
			s.wantReason(2, "it answers")
		})
	}
}

func TestNewNextHopGetsFlowsOnlyWhenItWorks(t *testing.T) {
	s := newHopSite(t)
	var d model.Delta
	d.SetBinding(model.AddrKey("red", hopAddress(2)), nil)
	s.apply(d)
	s.run(time.Second, "1")
	s.wantReason(2, "no host has the address")
	hopBindings(&d, 2)
	s.apply(d)
	for range 5 {
		s.run(1500*time.Millisecond, "1")
		s.nodes[2].plug(true)
		s.run(peers.QueryEvery, "1")
		s.nodes[2].plug(false)
	}
	s.nodes[2].unready = true
	s.run(time.Minute, "1")
	s.wantReason(2, "pod is not ready")
	s.nodes[2].unready = false
	s.change(time.Second, "1 2")
}

func TestRouteWithoutALivingNextHopUsesThoseWithAPort(t *testing.T) {
	s := newHopSite(t)
	red := *s.state.Networks["red"]
	red.SetRoutes(append(red.Routes, walktest.Route("198.51.100.0/24", hopAddress(2))))
	s.apply(model.Delta{Networks: map[string]*model.Network{"red": &red}})
	wantProblem := func(text string) {
		t.Helper()
		if got := strings.Join(s.nodes[0].Findings().Strings(), "\n"); !strings.Contains(got, text) || (got == "") != (text == "") {
			t.Errorf("the problems are %q, want %q", got, text)
		}
	}
	s.nodes[2].frozen = true
	s.change(3*time.Second, "1")
	if s.used("198.51.100.1") != "2" {
		t.Error("a route does not use its only next hop")
	}
	wantProblem("no next hop of the route to 198.51.100.0/24 is alive (10.0.0.12: it does not answer ARP requests)")
	s.nodes[1].off = true
	s.change(3*time.Second, "1 2")
	wantProblem("no next hop of 2 routes is alive")
	s.nodes[2].plug(true)
	s.change(time.Second, "1")
	if s.used("198.51.100.1") != "" {
		t.Error("a route uses a next hop whose port is down")
	}
	s.nodes[2].frozen = false
	s.nodes[2].plug(false)
	s.change(time.Second, "2") // host 2 gets flows without the usual waiting time, because no other next hop is alive
	wantProblem("")
}

func TestWhoCountsAsANextHop(t *testing.T) {
	of := func(namespace string) model.EndpointRef {
		return model.EndpointRef{Namespace: namespace, Name: "x"}
	}
	tenant := model.Binding{Static: true, Endpoint: of("tenant")}
	withRole := model.Binding{Static: true, Endpoint: of("tenant"), Roles: model.RoleRouter}
	for name, c := range map[string]struct {
		neighbor, fdb     model.Binding
		manifests, counts bool
	}{
		"tenant":                           {neighbor: tenant, fdb: tenant},
		"learned from a tenant":            {neighbor: model.Binding{Endpoint: of("tenant")}, fdb: model.Binding{Endpoint: of("tenant")}},
		"tenant with a static entry's MAC": {neighbor: model.Binding{Static: true}, fdb: tenant},
		"tenant that names a router's MAC": {neighbor: model.Binding{Endpoint: of("other")}, fdb: withRole},
		"DHCP server":                      {neighbor: tenant, fdb: model.Binding{Static: true, Endpoint: of("tenant"), Roles: model.RoleDHCPServer}},
		"no role in a router's namespace":  {neighbor: model.Binding{Static: true, Endpoint: of("routers")}, fdb: model.Binding{Static: true, Endpoint: of("routers")}},
		"manifests":                        {neighbor: tenant, fdb: tenant, manifests: true, counts: true},
		"role Router":                      {neighbor: tenant, fdb: withRole, counts: true},
		"learned from the role Router":     {neighbor: model.Binding{Endpoint: of("tenant")}, fdb: withRole, counts: true},
		"learned in a router namespace":    {neighbor: model.Binding{Endpoint: of("routers")}, fdb: model.Binding{Endpoint: of("routers")}, counts: true},
		"static entries without endpoint":  {neighbor: model.Binding{Static: true}, fdb: model.Binding{Static: true}, counts: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newHopSite(t)
			n := s.nodes[0]
			n.config.Learns = !c.manifests
			var d model.Delta
			c.neighbor.MAC = hopMAC(2)
			c.neighbor.Node = "n2"
			c.fdb.Node = "n2"
			d.SetBinding(model.AddrKey("red", hopAddress(2)), &c.neighbor)
			s.apply(d)
			d = model.Delta{}
			d.SetBinding(model.MACKey("red", hopMAC(2)), &c.fdb)
			s.apply(d)
			net, _ := n.tables.Last().NetworkByID(100)
			if r := n.tables.Last().Networks[net].Router(hopAddress(2)); r.MAC.IsZero() == c.counts || (len(n.Findings().Strings()) == 0) != c.counts {
				t.Errorf("the next hop was wrongly accepted or refused: %+v with the problems %q", r, n.Findings().Strings())
			}
		})
	}
}

func TestNodeWithoutPortsOrRoutesAsksNothing(t *testing.T) {
	s := newHopSite(t)
	s.nodes[0].tables.DeletePort(hopKey(0))
	s.nodes[0].tables.Compile()
	before := s.nodes[0].queries
	s.round()
	if s.nodes[0].queries != before {
		t.Error("a node without a port in the network sent queries")
	}
	red := *s.state.Networks["red"]
	red.SetRoutes(nil)
	s.apply(model.Delta{Networks: map[string]*model.Network{"red": &red}})
	s.round()
	if n := s.nodes[1]; !n.peers.Apply(s.now).Next.IsZero() || len(n.tables.Last().Answers) != 0 {
		t.Errorf("without routes the next round is at %v, and the answers are %v", n.peers.Apply(s.now).Next, n.tables.Last().Answers)
	}
}
