// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// truth is one binding in the reference model.
//
// The model is a slow and simple version of the learning rules, and shares no code with the Core. It has one table for
// the whole cluster, without messages or caches.

type truth struct {
	static    bool
	node, ep  string
	mac       packet.MAC
	segment   uint32
	router    model.Router
	seen      int64 // when the host was last seen, in seconds
	moves     int
	busyUntil int64 // each move adds a second to this time
	since     int64 // when the binding got its current node and MAC, in seconds
}

type modelEndpoint struct {
	node, name string
	mac        packet.MAC
	ips        []packet.IP
	segment    uint32
	up         bool
}

type slowModel struct {
	now       int64 // the current time, in seconds
	learning  bool
	maxMACs   int
	maxIPs    int
	nodes     []string
	endpoints []*modelEndpoint // in the order of their creation
	truth     map[model.Key]*truth
	restarted map[string]int64 // when each node's agent last restarted
	dead      map[string]bool  // the nodes that the other nodes consider dead
}

// busy reports whether a binding is close to its limit of moves. The model has no such limit, so the walk then waits.
func (m *slowModel) busy() bool {
	for _, t := range m.truth {
		if t.busyUntil-m.now >= 8 {
			return true
		}
	}
	return false
}

const modelNet = "red"

var modelPrefixes = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00:10::/64")}

func (m *slowModel) endpoint(node, name string) *modelEndpoint {
	for _, e := range m.endpoints {
		if e.node == node && e.name == name {
			return e
		}
	}
	return nil
}

// belongs reports whether ip is in one of the network's prefixes, or is IPv6 link-local.
func belongs(ip packet.IP) bool {
	a := ip.Addr()
	for _, p := range modelPrefixes {
		if p.Contains(a) {
			return true
		}
	}
	return a.Is6() && a.IsLinkLocalUnicast()
}

func (m *slowModel) observe(node, name string, mac packet.MAC, ip packet.IP, class arpnd.Class, router model.Router) {
	ep, strong := m.endpoint(node, name), class != arpnd.Weak
	if ep == nil || !ep.up || !m.learning {
		return
	}
	at := func(t *truth) bool { return t.node == node && t.ep == name }
	f := m.truth[model.MACKey(modelNet, mac)]
	switch {
	case f != nil && f.static:
		if !at(f) {
			return // ignore a frame from a MAC that is static at another endpoint
		}
	case f != nil && at(f):
		f.seen = m.now
	default:
		if f != nil && !strong {
			return // a frame of the class Weak moves no binding
		}
		learned := 0
		for k, t := range m.truth {
			if !k.IsNeighbor() && !t.static && at(t) {
				learned++
			}
		}
		if learned >= m.maxMACs {
			return
		}
		m.give(model.MACKey(modelNet, mac), node, name, packet.MAC{}, model.RouterUnknown)
		m.truth[model.MACKey(modelNet, mac)].segment = ep.segment
		if strong {
			for k, t := range m.truth { // the MAC's IP addresses move with it
				learnedForMAC := k.IsNeighbor() && !t.static && t.mac == mac
				if learnedForMAC && !at(t) {
					m.give(k, node, name, mac, t.router)
				}
			}
		}
	}
	if ip == (packet.IP{}) || !belongs(ip) {
		return
	}
	k := model.IPKey(modelNet, ip)
	n := m.truth[k]
	hasLiveOwner := n != nil && n.mac != mac && (n.node == node || !m.dead[n.node])
	switch {
	case n != nil && n.static, m.derived(ip):
		return
	case n != nil && at(n) && n.mac == mac:
		n.seen = m.now
		if router != model.RouterUnknown {
			n.router = router
		}
		return
	case !strong:
		return
	case class == arpnd.Packet && hasLiveOwner:
		// A data packet moves an existing address only if its sender answers a probe. The hosts in this test never
		// answer probes.
		return
	}
	if m.full(ep, mac) {
		return
	}
	if router == model.RouterUnknown && n != nil && n.mac == mac {
		router = n.router
	}
	m.give(k, node, name, mac, router)
}

// derived reports whether ip is the EUI-64 link-local address of a static MAC.
func (m *slowModel) derived(ip packet.IP) bool {
	for k, t := range m.truth {
		if t.static && !k.IsNeighbor() && ip.Addr() == slowEUI64(k.MAC) {
			return true
		}
	}
	return false
}

// dropDerived forgets the learned addresses that are now derived from a static MAC.
func (m *slowModel) dropDerived() {
	for k, t := range m.truth {
		if !t.static && k.IsNeighbor() && m.derived(k.IP) {
			delete(m.truth, k)
		}
	}
}

// full reports whether the MAC has reached its limit of learned addresses at the endpoint.
func (m *slowModel) full(ep *modelEndpoint, mac packet.MAC) bool {
	learned := 0
	for k, t := range m.truth {
		atEndpoint := t.node == ep.node && t.ep == ep.name
		if k.IsNeighbor() && !t.static && atEndpoint && t.mac == mac {
			learned++
		}
	}
	return learned >= m.maxIPs
}

// give creates a learned binding, or moves it to the given endpoint. A new MAC at the same endpoint does not count as
// a move.
func (m *slowModel) give(k model.Key, node, ep string, mac packet.MAC, router model.Router) {
	t := &truth{node: node, ep: ep, mac: mac, router: router, seen: m.now}
	if old := m.truth[k]; old != nil && old.node == node && old.ep == ep {
		t.moves = old.moves
		t.busyUntil = old.busyUntil
	} else if old != nil {
		t.moves = old.moves + 1
		t.busyUntil = max(old.busyUntil, m.now) + 1
	}
	t.since = m.now
	if old := m.truth[k]; old != nil && old.node == node && old.mac == mac {
		t.since = old.since
	}
	m.truth[k] = t
}

// adopt moves a learned IP address to the node that has the address's MAC. It does so once the address and the MAC have
// been on different nodes for 30 s.
func (m *slowModel) adopt() {
	for k, t := range m.truth {
		f := m.truth[model.MACKey(modelNet, t.mac)]
		bothLearned := k.IsNeighbor() && !t.static && f != nil && !f.static
		if !bothLearned || f.node == t.node || m.now < max(t.since, f.since, m.restarted[f.node])+30 {
			continue
		}
		seen := max(f.seen, m.restarted[f.node])
		m.give(k, f.node, f.ep, t.mac, t.router)
		m.truth[k].seen = seen
	}
}

func slowEUI64(mac packet.MAC) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("fe80::%02x%02x:%02xff:fe%02x:%02x%02x", mac[0]^2, mac[1], mac[2], mac[3], mac[4], mac[5]))
}

// second advances the model by one second, which expires bindings.
func (m *slowModel) second() {
	m.now++
	for k, t := range m.truth {
		if t.static {
			continue
		}
		if k.IsNeighbor() && k.IP.Addr().IsLinkLocalUnicast() && k.IP.Addr().Is6() {
			if f := m.truth[model.MACKey(modelNet, t.mac)]; f != nil && f.static && f.node == t.node && f.ep == t.ep {
				continue // a link-local address of a static MAC does not expire
			}
		}
		if m.now-t.seen >= 300 {
			delete(m.truth, k)
		}
	}
	m.adopt()
}

func (m *slowModel) flush(node, ep string) {
	for k, t := range m.truth {
		if !t.static && t.node == node && t.ep == ep {
			delete(m.truth, k)
		}
	}
}

func (m *slowModel) claims(e *modelEndpoint) []model.Key {
	if e.mac.IsZero() {
		return nil
	}
	keys := []model.Key{model.MACKey(modelNet, e.mac)}
	for _, ip := range e.ips {
		keys = append(keys, model.IPKey(modelNet, ip))
	}
	return keys
}

func (m *slowModel) add(e *modelEndpoint) {
	m.endpoints = append(m.endpoints, e)
	for _, k := range m.claims(e) {
		m.claim(e, k)
	}
}

func (m *slowModel) claim(e *modelEndpoint, k model.Key) {
	if t := m.truth[k]; t != nil && t.static {
		return // the endpoint that has the static binding keeps it
	}
	t := &truth{static: true, node: e.node, ep: e.name}
	if k.IsNeighbor() {
		t.mac = e.mac
	} else {
		t.segment = e.segment
	}
	m.truth[k] = t
	m.dropDerived()
}

func (m *slowModel) remove(e *modelEndpoint) {
	m.flush(e.node, e.name)
	m.endpoints = slices.DeleteFunc(m.endpoints, func(o *modelEndpoint) bool { return o == e })
	for _, k := range m.claims(e) {
		if t := m.truth[k]; t.static && t.node == e.node && t.ep == e.name {
			m.free(k, e.node)
		}
	}
}

// free deletes a static binding, and gives it to another endpoint that claims it. Like the simulation, free searches
// the node "first", and then the following nodes in order.
func (m *slowModel) free(k model.Key, first string) {
	delete(m.truth, k)
	at := slices.Index(m.nodes, first)
	for _, node := range slices.Concat(m.nodes[at:], m.nodes[:at]) {
		for _, e := range m.endpoints {
			if e.node == node && slices.Contains(m.claims(e), k) {
				m.claim(e, k)
				return
			}
		}
	}
}

// walk applies the same random events to the simulated cluster and to the reference model.
type walk struct {
	t    *testing.T
	rnd  *rand.Rand
	sim  *sim
	m    *slowModel
	macs []packet.MAC
	ips  []packet.IP
	log  []string
	op   map[model.Key]bool // the static bindings that an operator has added
}

func newWalk(t *testing.T, seed uint64) *walk {
	w := &walk{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), op: map[model.Key]bool{}}
	names := []string{"A", "B", "C"}
	w.sim = newSim(t, Options{}, names...)
	w.m = &slowModel{now: w.sim.mono / second, learning: true, maxMACs: 2, maxIPs: 2, nodes: names, truth: map[model.Key]*truth{}, restarted: map[string]int64{}, dead: map[string]bool{}}
	w.sim.setNetwork(w.network())
	for i := range 4 {
		mac := packet.MAC{2, 0, 0, 0, 0, byte(i + 1)}
		w.macs = append(w.macs, mac)
		w.ips = append(w.ips, packet.IPFrom4(10<<24|uint32(i+1)))
	}
	w.ips = append(w.ips, packet.IP{}, mustIP(t, "192.0.2.1"), mustIP(t, "fd00:10::1"), mustIP(t, "fe80::77"),
		w.macs[0].LinkLocal(), w.macs[1].LinkLocal())
	for _, node := range names {
		for _, ep := range []string{"p", "q"} {
			w.attach(node, node+ep)
		}
	}
	return w
}

func (w *walk) network() model.Network {
	return model.Network{Name: modelNet, Prefixes: modelPrefixes, Learning: model.Learning{Enabled: w.m.learning, MACs: w.m.maxMACs, AddressesPerMAC: w.m.maxIPs}}
}

func (w *walk) attach(node, name string) {
	e := &modelEndpoint{node: node, name: name, up: true, segment: uint32(w.rnd.IntN(3))}
	if w.rnd.IntN(4) == 0 {
		e.mac = w.mac()
		for range w.rnd.IntN(3) {
			if ip := w.ip(); belongs(ip) && !slices.Contains(e.ips, ip) {
				e.ips = append(e.ips, ip)
			}
		}
	}
	w.note("attach %s/%s %v %v", node, name, e.mac, e.ips)
	w.m.add(e)
	w.sim.setEndpoint(w.sim.node(node), model.Endpoint{
		Namespace: "default", Name: name,
		Network: modelNet, MAC: e.mac, Addresses: addrs(e.ips...), Segment: e.segment,
	})
	w.sim.setPort(w.sim.node(node), name, true)
}

func (w *walk) mac() packet.MAC { return w.macs[w.rnd.IntN(len(w.macs))] }
func (w *walk) ip() packet.IP   { return w.ips[w.rnd.IntN(len(w.ips))] }

func (w *walk) note(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%d ", w.m.now)+fmt.Sprintf(format, args...))
}

func (w *walk) step() {
	node := w.sim.nodes[w.rnd.IntN(3)]
	name := node.name + []string{"p", "q"}[w.rnd.IntN(2)]
	ep := w.m.endpoint(node.name, name)
	switch n := w.rnd.IntN(100); {
	case n < 60:
		w.observe(node, name)
	case n < 80:
		w.pass(node)
	case n < 84:
		if ep != nil {
			ep.up = !ep.up
			w.note("port %s/%s up %v", node.name, name, ep.up)
			if !ep.up {
				w.m.flush(node.name, name)
			}
			w.sim.setPort(node, name, ep.up)
		}
	case n < 89:
		w.replace(node, name, ep)
	case n < 91:
		if ep != nil {
			w.segment(node, ep)
		}
	case n < 94:
		w.observe(node, name)
	case n < 95:
		dead := !w.m.dead[node.name] && w.rnd.IntN(2) == 0
		w.note("%s found dead %v", node.name, dead)
		w.m.dead[node.name] = dead
		w.sim.setAlive(node.name, !dead)
	case n < 96:
		w.note("restart %s", node.name)
		w.m.restarted[node.name] = w.m.now
		for _, t := range w.m.truth {
			if t.node == node.name {
				t.seen = w.m.now
			}
		}
		w.sim.start(node)
	case n < 98:
		w.operator()
	default:
		w.m.learning = !w.m.learning || w.rnd.IntN(4) != 0
		w.note("learning %v", w.m.learning)
		for k, t := range w.m.truth {
			if !w.m.learning && !t.static {
				delete(w.m.truth, k)
			}
		}
		for _, node := range w.sim.nodes {
			node.nets = []model.Network{w.network()}
			node.core.SetNetwork(w.network(), w.sim.now(node))
		}
		w.sim.pump()
	}
}

func (w *walk) observe(node *simNode, name string) {
	mac := w.mac()
	ip := w.ip()
	class := arpnd.Strong
	switch w.rnd.IntN(4) {
	case 0:
		class = arpnd.Weak
	case 1:
		class = arpnd.Packet
	}
	router, flags := model.RouterUnknown, snoop.Flags(0)
	switch w.rnd.IntN(6) {
	case 0:
		router, flags = model.RouterNo, snoop.Advert|snoop.Announce
	case 1:
		router = model.RouterYes
		flags = snoop.Advert | snoop.AdvertRouter | snoop.Announce
	}
	for w.m.busy() {
		w.m.second()
		w.sim.advance(time.Second)
	}
	if t := w.m.truth[model.IPKey(modelNet, ip)]; t != nil && t.ep == name && t.mac != mac && t.since == w.m.now {
		w.m.second() // wait a second, because the Core limits how often an address changes its MAC and the model does not
		w.sim.advance(time.Second)
	}
	w.note("%s %s/%s %v %v router %d", class, node.name, name, mac, ip, router)
	w.m.observe(node.name, name, mac, ip, class, router)
	if _, ok := node.ports[name]; ok {
		w.sim.observe(node, name, mac, ip, class, flags)
		clear(node.core.shortages) // the model has no probes, so no host waits for room; room_test.go covers that
	}
}

func (w *walk) pass(*simNode) {
	s := 1 + w.rnd.IntN(30)
	switch w.rnd.IntN(12) {
	case 0:
		s = w.rnd.IntN(330)
	case 1:
		s = 600
	}
	for range s {
		w.m.second()
	}
	w.sim.advance(time.Duration(s) * time.Second)
	w.note("+%d s", s)
}

func (w *walk) replace(node *simNode, name string, ep *modelEndpoint) {
	if ep == nil {
		w.attach(node.name, name)
		return
	}
	w.note("gone %s/%s", node.name, name)
	w.m.remove(ep)
	if w.rnd.IntN(2) == 0 {
		w.sim.portGone(node, name)
		w.sim.endpointGone(node, name)
		return
	}
	w.sim.endpointGone(node, name)
	w.sim.portGone(node, name)
}

func (w *walk) segment(node *simNode, ep *modelEndpoint) {
	ep.segment++
	w.note("segment %s/%s %d", node.name, ep.name, ep.segment)
	for k, t := range w.m.truth {
		if !k.IsNeighbor() && t.node == ep.node && t.ep == ep.name {
			t.segment = ep.segment
		}
	}
	e := node.eps[ep.name]
	e.Segment = ep.segment
	w.sim.setEndpoint(node, e)
}

// operator adds a static FDB entry for an unused MAC, as an operator would, or removes one that it added before.
func (w *walk) operator() {
	k := model.MACKey(modelNet, w.mac())
	if w.op[k] && w.m.truth[k] != nil && w.m.truth[k].ep == "" {
		w.note("operator removes %v", k)
		delete(w.op, k)
		w.m.free(k, w.m.nodes[0])
		w.sim.remove(k)
		return
	}
	if w.m.truth[k] == nil {
		w.note("operator adds %v", k)
		w.op[k] = true
		w.m.truth[k] = &truth{static: true, node: "A"}
		w.m.dropDerived()
		w.sim.put(k, model.Binding{Static: true, Node: "A"})
	}
}

func (w *walk) compare() bool {
	w.t.Helper()
	ok := true
	bad := func(format string, args ...any) {
		ok = false
		w.t.Errorf(format, args...)
	}
	for k, t := range w.m.truth {
		b, there := w.sim.store[k]
		if !there {
			bad("%v: missing, want %+v", k, *t)
			continue
		}
		got := truth{
			static: b.Static, node: b.Node, ep: b.Endpoint.Name, mac: b.MAC, segment: b.Segment, router: b.Router,
			moves: int(b.Moves), busyUntil: t.busyUntil, seen: t.seen, since: t.since,
		}
		if got != *t {
			bad("%v:\n got %+v\nwant %+v", k, got, *t)
		}
		if ep := w.m.endpoint(t.node, t.ep); ep != nil && b.Endpoint.UID != w.sim.node(t.node).eps[t.ep].UID {
			bad("%v: refers to an earlier endpoint named %s/%s", k, t.node, t.ep)
		}
	}
	for k, b := range w.sim.store {
		if w.m.truth[k] == nil {
			bad("%v: %+v, want none", k, b)
		}
	}
	for _, n := range w.sim.nodes {
		if len(n.held) > 0 {
			bad("%s has writes that were not answered", n.name)
		}
		checkCounts(bad, n.core)
	}
	return ok
}

// checkCounts recounts each port's MACs and addresses. It calls bad if the Core's own counts differ, or if the Core
// keeps state that is no longer needed.
func checkCounts(bad func(string, ...any), c *Core) {
	macs, addresses := map[*port]int{}, map[*port]int{}
	for k, e := range c.entries {
		if !e.have && len(c.staticClaims[k]) == 0 && e.tentative.port == 0 {
			bad("%s keeps an unused entry for %v", c.node, k)
		}
		if e.have && !e.b.Static && e.b.Node == c.node {
			p := c.portOf[e.b.Endpoint.EndpointKey]
			if k.IsNeighbor() {
				addresses[p]++
			} else {
				macs[p]++
			}
		}
	}
	for _, p := range c.ports {
		sum := 0
		for _, n := range p.addresses {
			sum += n
		}
		if p.macs != macs[p] || sum != addresses[p] {
			bad("%s port %v counts %d MACs and %d addresses, there are %d and %d", c.node, p.Endpoint, p.macs, sum, macs[p], addresses[p])
		}
	}
	if len(c.wanted) != 0 {
		bad("%s still has the pending claims %v", c.node, c.wanted)
	}
}

var modelSeeds = flag.Int("seeds", testkit.CoreSize(80, testkit.Size(400, 2000)), "random walks of the model tests")

// After each of many random events, the simulated cluster has the same bindings as the reference model.
func TestModel(t *testing.T) {
	seeds := *modelSeeds
	if testing.Short() {
		seeds = min(seeds, 200)
	}
	moves := 0
	for seed := range seeds + 1 {
		if seed == seeds {
			seed = 3510 // the last round uses a seed that reaches a rare case which the others miss
		}
		w := newWalk(t, uint64(seed))
		for range 150 {
			w.step()
			w.m.adopt()
			if !w.compare() {
				for _, l := range w.log[max(0, len(w.log)-25):] {
					t.Log(l)
				}
				t.Fatalf("seed %d", seed)
			}
		}
		moves += w.sim.ops[model.OpMove]
	}
	t.Logf("%d seeds: %d moves", seeds, moves)
	if moves < seeds {
		t.Errorf("only %d moves: the random events exercise that rule too rarely", moves)
	}
}
