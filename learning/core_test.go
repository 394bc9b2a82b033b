// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// lab returns a simulated cluster with one network, in which each node has one port named "vm".
func lab(t testing.TB, o Options, nodes ...string) *sim {
	s := newSim(t, o, nodes...)
	s.setNetwork(model.Network{Name: modelNet, Prefixes: modelPrefixes, Learning: model.Learning{Enabled: true}})
	for _, n := range s.nodes {
		addPort(s, n, "vm")
	}
	return s
}

func addPort(s *sim, n *simNode, name string) {
	s.setEndpoint(n, model.Endpoint{Namespace: "default", Name: name, Network: modelNet})
	s.setPort(n, name, true)
}

func macN(i int) packet.MAC { return packet.MACFromUint64(0x020000000000 + uint64(i)) }
func ipN(i int) packet.IP   { return packet.IPFrom4(10<<24 + uint32(i&0xff)) }

func TestLimitsOfAPort(t *testing.T) {
	s := lab(t, Options{MaxMACs: 10, MaxAddresses: 3}, "A")
	a := s.nodes[0]
	for i := range 1000 {
		s.observe(a, "vm", macN(i+1), packet.IP{}, arpnd.Strong, 0)
	}
	if len(s.store) != 10 || len(a.core.entries) != 10 {
		t.Errorf("%d bindings, %d entries in memory, want 10", len(s.store), len(a.core.entries))
	}
	if got := a.core.Stats().MACLimit; got != 990 || s.events[EventMACLimit] != 1 {
		t.Errorf("%d refused with %d events, want 990 with 1", got, s.events[EventMACLimit])
	}
	for i := range 100 {
		s.hosts[host{"A", "vm", macN(1), ipN(i + 1)}] = true
		s.observe(a, "vm", macN(1), ipN(i+1), arpnd.Strong, 0)
	}
	s.advance(roomWait + time.Second)
	if got := a.core.Stats().AddressLimit; got != 97 || s.events[EventAddressLimit] != 1 || len(s.store) != 13 {
		t.Errorf("%d addresses refused with %d events, %d bindings, want 97 with 1, 13", got, s.events[EventAddressLimit], len(s.store))
	}
	// The limits apply to each port separately.
	addPort(s, a, "other")
	s.observe(a, "other", macN(5000), ipN(200), arpnd.Strong, 0)
	if len(s.store) != 15 {
		t.Errorf("the other port learned nothing")
	}
	// Taking the port down deletes its bindings. When the port reaches the limit again, the Core reports a second
	// event.
	s.setPort(a, "vm", false)
	s.setPort(a, "vm", true)
	for i := range 20 {
		s.observe(a, "vm", macN(100+i), packet.IP{}, arpnd.Strong, 0)
	}
	s.advance(roomWait + time.Second)
	if s.events[EventMACLimit] != 2 {
		t.Errorf("%d events after the port had room again, want 2", s.events[EventMACLimit])
	}
	id := a.ports["vm"]
	for range 5 {
		a.core.ObservationsDropped(id, 1000, s.now(a))
		s.pump()
	}
	if s.events[EventRateLimit] != 1 {
		t.Errorf("%d events for the observation limit, want 1", s.events[EventRateLimit])
	}
}

// The nodes share one rate limit (the budget) for refreshing bindings. A node that does not yet know the number of
// nodes uses the whole budget, but no more.
func TestBudgetBeforeOtherNodesAreKnown(t *testing.T) {
	c, err := NewCore("A", optiontest.Override(DefaultOptions(), Options{RefreshBudget: 50}))
	if err != nil {
		t.Fatal(err)
	}
	if c.budget.interval != int64(second/50) {
		t.Errorf("a refresh every %d ns, want 50 a second", c.budget.interval)
	}
}

// With 10,000 bindings on two nodes, the refreshes of both nodes together stay within the budget of 100 per second.
// Each binding is refreshed less often, but none expires. Creates and moves do not wait behind refreshes.
func TestRefreshBudget(t *testing.T) {
	testkit.SkipInCore(t, "thousands of bindings")
	s := lab(t, Options{MaxMACs: 10_000}, "A", "B")
	const each = 5000
	speak := func() {
		for i := range each {
			for k, n := range s.nodes {
				n.core.Observe(snoop.Observation{Port: n.ports["vm"], MAC: macN(1 + 2*i + k), Class: arpnd.Strong, Time: s.mono}, s.now(n))
			}
		}
		s.pump()
	}
	speak()
	if s.ops[model.OpCreate] != 2*each {
		t.Fatalf("%d creates at once, want %d", s.ops[model.OpCreate], 2*each)
	}
	for round := range 20 { // 600 s in total, and each host sends a frame every 30 s
		before := s.ops[model.OpRefresh]
		s.advance(15 * time.Second)
		if round > 4 {
			created, moved := s.ops[model.OpCreate], s.ops[model.OpMove]
			s.observe(s.nodes[0], "vm", macN(100_000+round), packet.IP{}, arpnd.Strong, 0)
			s.observe(s.nodes[0], "vm", macN(2+2*round), packet.IP{}, arpnd.Strong, 0)
			if s.ops[model.OpCreate] != created+1 || s.ops[model.OpMove] != moved+1 {
				t.Fatalf("a create or a move waits behind %d refreshes", s.nodes[0].core.Stats().RefreshesQueue)
			}
		}
		s.advance(15 * time.Second)
		if got := s.ops[model.OpRefresh] - before; got > 30*100+2*9 {
			t.Errorf("%d refreshes in 30 s, the budget is 3000", got)
		}
		speak()
	}
	if got := s.ops[model.OpRefresh]; got < 50_000 {
		t.Errorf("%d refreshes in 600 s, the budget of 60,000 is not used", got)
	}
	for i := range 2 * each {
		if _, ok := s.store[model.MACKey(modelNet, macN(1+i))]; !ok {
			t.Fatalf("host %d is gone", i)
		}
	}
}

// A silent host sends a frame, and its binding is refreshed, just after the node decided to delete the binding. The
// delete must fail, and the node must not repeat it.
func TestSweepOfAnEntryRefreshedMeanwhile(t *testing.T) {
	s := lab(t, Options{}, "A")
	a := s.nodes[0]
	k := model.MACKey(modelNet, macN(1))
	s.observe(a, "vm", macN(1), packet.IP{}, arpnd.Strong, 0)
	s.fail = func(_ *simNode, w model.Write) model.Outcome {
		if w.Op == model.OpDelete {
			s.fail = nil
			b := s.store[k]
			b.LastObserved++
			s.put(k, b)
			a.core.Observe(snoop.Observation{Port: a.ports["vm"], MAC: macN(1), Class: arpnd.Strong, Time: s.mono}, s.now(a))
		}
		return model.Stored
	}
	s.advance(301 * time.Second)
	if s.ops[model.OpDelete] != 1 {
		t.Fatalf("%d deletes tried, want 1", s.ops[model.OpDelete])
	}
	s.advance(200 * time.Second)
	if _, ok := s.store[k]; !ok || s.ops[model.OpDelete] != 1 {
		t.Errorf("the binding exists: %v, after %d deletes; want true and 1", ok, s.ops[model.OpDelete])
	}
}

// Before the Core deletes a binding, it asks the data path for the time of the host's last frame. The data path may
// have seen frames without reporting them, because the ring that carries its reports was full.
func TestSweepAsksTheDataPlane(t *testing.T) {
	s := lab(t, Options{}, "A")
	a := s.nodes[0]
	s.observe(a, "vm", macN(1), ipN(1), arpnd.Strong, 0)
	supp := a.supp[a.ports["vm"]]
	s.verbose = testing.Verbose()
	s.advance(200 * time.Second)
	if !supp.Quiet(macN(1).Uint64(), ipN(1), arpnd.Strong, 0, 1, s.mono) && supp.Due(true, 1, s.mono) {
		supp.Arm(s.mono) // the data path records the frame, but the Core gets no observation
	}
	s.advance(299 * time.Second)
	if s.ops[model.OpDelete] != 0 || len(s.store) != 2 {
		t.Fatalf("before the expiry: %d deletes and %d bindings, want 0 and 2", s.ops[model.OpDelete], len(s.store))
	}
	s.advance(2 * time.Second)
	if s.ops[model.OpDelete] != 2 || len(s.store) != 0 {
		t.Errorf("after the expiry: %d deletes and %d bindings, want 2 and 0", s.ops[model.OpDelete], len(s.store))
	}
}

func TestNoDeleteWithoutAnAnswer(t *testing.T) {
	c, _ := NewCore("A", DefaultOptions())
	now := Now{Mono: second, Wall: simWall}
	c.SetNetwork(model.Network{Name: modelNet, Learning: model.Learning{Enabled: true}}, now)
	ref := model.EndpointRef{Namespace: "default", Name: "vm", UID: "u"}
	c.SetEndpoint(model.Endpoint{EndpointRef: ref, Network: modelNet}, now)
	c.SetPort(Port{ID: 7, Endpoint: ref.EndpointKey, Up: true}, now)
	k := model.MACKey(modelNet, macN(1))
	c.onStored(k, &model.Binding{Node: "A", Endpoint: ref, Version: model.Version{UID: "x", ResourceVersion: "1"}}, now)
	c.Gate(true, now)
	asks := 0
	for range 700 {
		now.Mono += second
		c.Tick(now)
		out := c.Take()
		asks += len(out.Asks)
		if len(out.Writes) != 0 {
			t.Fatalf("at %d s the Core wrote %+v without an answer from the data path", now.Mono/second, out.Writes)
		}
	}
	if asks < 300 {
		t.Errorf("the Core asked the data path %d times in 400 s, want at least 300", asks)
	}
	c.LastSeen(k, 0, false, now)
	if out := c.Take(); len(out.Writes) != 1 || out.Writes[0].Op != model.OpDelete || out.Writes[0].From != (model.Version{UID: "x", ResourceVersion: "1"}) {
		t.Errorf("after the data path's answer: got %+v, want one delete", out)
	}
}

// The Core writes nothing and sends no probes until Gate(true) is called. The agent makes that call once it knows the
// cluster's state.
func TestShutGate(t *testing.T) {
	c, _ := NewCore("A", DefaultOptions())
	now := Now{Mono: second, Wall: simWall}
	ref := model.EndpointRef{Namespace: "default", Name: "gone", UID: "u"}
	c.onStored(model.MACKey(modelNet, macN(1)), &model.Binding{Node: "A", Endpoint: ref, Version: model.Version{UID: "x", ResourceVersion: "1"}}, now)
	c.onStored(model.MACKey(modelNet, macN(2)), &model.Binding{Static: true, Node: "A", Endpoint: ref, Version: model.Version{UID: "y", ResourceVersion: "2"}}, now)
	now.Mono += 1000 * second
	c.Tick(now)
	if out := c.Take(); len(out.Writes)+len(out.Asks)+len(out.Probes) > 0 || c.Next() != 0 {
		t.Fatalf("with the gate closed: got %+v and a timer at %d, want neither", out, c.Next())
	}
	c.Gate(true, now)
	if out := c.Take(); len(out.Writes) != 1 || out.Writes[0].Op != model.OpDelete || out.Writes[0].Key != model.MACKey(modelNet, macN(1)) {
		t.Errorf("when the gate opens: %+v, want the learned orphan deleted", out.Writes)
	}
}

func TestGatewayIsNotLearned(t *testing.T) {
	s := newSim(t, Options{}, "A")
	gw, gwMAC := ipN(254), macN(0xfe)
	s.setNetwork(model.Network{Name: modelNet, Prefixes: modelPrefixes, Learning: model.Learning{Enabled: true}, Gateway: model.Gateway{Addresses: addrs(gw), MAC: gwMAC}})
	a := s.nodes[0]
	addPort(s, a, "vm")
	s.observe(a, "vm", gwMAC, ipN(1), arpnd.Strong, 0)
	s.observe(a, "vm", model.ReservedMAC(), ipN(2), arpnd.Strong, 0)
	s.observe(a, "vm", packet.Broadcast, ipN(3), arpnd.Strong, 0)
	s.observe(a, "vm", packet.MAC{}, ipN(3), arpnd.Strong, 0)
	if len(s.store) != 0 {
		t.Fatalf("learned %v, want nothing", s.store)
	}
	s.observe(a, "vm", macN(1), gw, arpnd.Strong, 0)
	if _, ok := s.store[model.IPKey(modelNet, gw)]; ok || len(s.store) != 1 {
		t.Errorf("learned %v, want the host's MAC alone", s.store)
	}
}

func TestRefreshDirtiesNothing(t *testing.T) {
	a := model.Binding{Node: "A", MAC: macN(1), Segment: 3}
	b := a
	b.LastObserved = 1
	b.Moves = 2
	b.Version = model.Version{UID: "u", ResourceVersion: "9"}
	if !a.Same(b) {
		t.Error("Same treats a change of timestamps, move counts or versions as a difference")
	}
	for _, c := range []model.Binding{{}, {Node: "B", MAC: a.MAC, Segment: 3}, {Node: "A", MAC: a.MAC}, {Node: "A", Segment: 3}} {
		if a.Same(c) {
			t.Errorf("Same overlooks the difference to %+v", c)
		}
	}
}

func TestBackoffIsBounded(t *testing.T) {
	s := lab(t, Options{}, "A")
	a := s.nodes[0]
	tried := []int64{}
	s.fail = func(_ *simNode, w model.Write) model.Outcome {
		tried = append(tried, s.mono)
		return model.Failed
	}
	a.cut = true
	for range 300 {
		s.observe(a, "vm", macN(1), packet.IP{}, arpnd.Strong, 0)
		s.advance(time.Second)
	}
	if n := s.ops[model.OpCreate]; n < 180 || n > 200 {
		t.Errorf("%d tries in 300 s, want one every 1.6 s", n)
	}
}

func TestMovesAreRemembered(t *testing.T) {
	s := lab(t, Options{}, "A", "B")
	for i := range 300 {
		s.observe(s.nodes[i&1], "vm", macN(i/4+1), packet.IP{}, arpnd.Strong, 0)
	}
	moves := s.nodes[0].core.Moves()
	if len(moves) != 225 || moves[0].Key != model.MACKey(modelNet, macN(75)) || moves[0].From.Node != "A" || moves[0].To.Node != "B" {
		t.Errorf("got %d moves, the newest being %+v; want 225, the newest from A to B", len(moves), moves[0])
	}
}

// Hosts move at random while watches are late, writes fail or conflict, nodes lose the API server and clocks jump.
// Once the faults end, every binding must point to its host's node and stop changing. The simulation also checks each
// write.
func TestChaosConverges(t *testing.T) {
	seeds := min(*modelSeeds/4, 500)
	if testing.Short() {
		seeds = min(seeds, 50)
	}
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(uint64(seed), 2))
		s := lab(t, Options{}, "A", "B", "C")
		s.unknown = rnd.IntN(2) == 0
		s.skewed = true
		for _, n := range s.nodes {
			n.delay, n.lag = rnd.Int64N(500_000_000), rnd.Int64N(300_000_000)
			n.skew = rnd.Int64N(60_000_000) - 30_000_000
		}
		s.fail = func(*simNode, model.Write) model.Outcome {
			return []model.Outcome{model.Stored, model.Stored, model.Stored, model.Stored, model.Stored, model.Failed, model.Conflict}[rnd.IntN(7)]
		}
		at := map[int]*simNode{}
		for range 300 {
			i, n := 1+rnd.IntN(3), s.nodes[rnd.IntN(3)]
			switch r := rnd.IntN(40); {
			case r == 0:
				n.cut = !n.cut
			case r == 1:
				n.skew -= 3_600_000_000
			case r == 2:
				s.setPort(n, "vm", rnd.IntN(3) != 0)
			default:
				at[i] = n
				s.frame(n, "vm", macN(i), ipN(i), arpnd.Strong, snoop.Flags(rnd.IntN(2))&snoop.Announce)
			}
			s.advance(time.Duration(rnd.Int64N(400)) * time.Millisecond)
		}
		// The faults end, and each host keeps sending frames from its last port.
		s.fail = nil
		for _, n := range s.nodes {
			n.cut = false
			s.setPort(n, "vm", true)
		}
		for range 100 {
			for i, n := range at {
				s.frame(n, "vm", macN(i), ipN(i), arpnd.Strong, 0)
			}
			s.advance(time.Second)
		}
		deletes, moves := s.ops[model.OpDelete], s.ops[model.OpMove]
		for range 100 {
			for i, n := range at {
				s.frame(n, "vm", macN(i), ipN(i), arpnd.Strong, 0)
			}
			s.advance(time.Second)
		}
		for i, n := range at {
			f := s.store[model.MACKey(modelNet, macN(i))]
			nb := s.store[model.IPKey(modelNet, ipN(i))]
			if f.Node != n.name || nb.Node != n.name || nb.MAC != macN(i) {
				t.Fatalf("seed %d: host %d is at %s, its entry at %q, its neighbor at %q %v", seed, i, n.name, f.Node, nb.Node, nb.MAC)
			}
		}
		if s.ops[model.OpDelete] != deletes || s.ops[model.OpMove] != moves {
			t.Fatalf("seed %d: %d deletes and %d moves although no host moved", seed, s.ops[model.OpDelete]-deletes, s.ops[model.OpMove]-moves)
		}
	}
}

func addrs(ips ...packet.IP) (out []netip.Addr) {
	for _, ip := range ips {
		out = append(out, ip.Addr())
	}
	return out
}
