// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
)

// rivals are two simulated hosts that want the same key.
type rivals struct {
	*sim
	hosts   [2]host
	key     model.Key
	virtual bool
}

// forAllRivals runs a test for each kind of binding, on one node and on two. The function "start" returns new rivals.
func forAllRivals(t *testing.T, test func(t *testing.T, start func() *rivals)) {
	for _, kind := range []string{"address", "virtual address", "MAC", "MAC with two addresses"} {
		for _, addresses := range [][2]string{{"10.0.0.1", "10.0.0.2"}, {"fd00:10::1", "fd00:10::2"}} {
			for _, other := range []string{"A", "B"} {
				t.Run(fmt.Sprint(kind, ", ", addresses[0], ", A and ", other), func(t *testing.T) {
					test(t, func() *rivals { return newRivals(t, kind, addresses, other) })
				})
			}
		}
	}
}

func newRivals(t *testing.T, kind string, addresses [2]string, other string) *rivals {
	ip := mustIP(t, addresses[0])
	r := &rivals{sim: lab(t, Options{}, "A", "B"), key: model.IPKey(modelNet, ip), virtual: kind == "virtual address"}
	r.hosts = [2]host{{"A", "x", macN(1), ip}, {other, "y", macN(2), ip}}
	switch kind {
	case "MAC with two addresses":
		r.hosts[1].ip = mustIP(t, addresses[1])
		fallthrough
	case "MAC":
		r.hosts[1].mac = macN(1)
		r.key = macKey(1)
	}
	for _, h := range r.hosts {
		n := r.node(h.node)
		n.delay = (20 * time.Millisecond).Nanoseconds()
		n.lag = (10 * time.Millisecond).Nanoseconds()
		addPort(r.sim, n, h.ep)
		if r.virtual {
			ep := n.eps[h.ep]
			ep.MAC = h.mac
			ep.VirtualAddresses = []netip.Addr{ip.Addr()}
			r.setEndpoint(n, ep)
		}
	}
	r.advance(time.Second)
	return r
}

// announce makes host i take the key and announce it.
func (r *rivals) announce(i int) {
	h := r.hosts[i]
	n := r.node(h.node)
	r.sim.hosts[h] = true
	if r.virtual {
		n.core.Announce(snoop.Observation{Port: n.ports[h.ep], MAC: h.mac, IP: h.ip}, r.now(n))
		r.pump()
		return
	}
	r.frame(n, h.ep, h.mac, h.ip, arpnd.Strong, snoop.Announce)
}

// compete makes the two hosts announce in turn.
func (r *rivals) compete(every, span time.Duration) {
	for i := range int(span / every) {
		r.announce(i % 2)
		r.advance(every)
	}
}

func (r *rivals) giveUp(i int) { delete(r.sim.hosts, r.hosts[i]) }

func (r *rivals) wantOwner(i int, when string) {
	r.t.Helper()
	if got := r.store[r.key].Endpoint.Name; got != r.hosts[i].ep {
		r.t.Errorf("%s: %v is at %q, want %q", when, r.key, got, r.hosts[i].ep)
	}
}

func (r *rivals) reported() bool {
	for _, n := range r.nodes {
		if all := n.core.Findings(r.now(n)); len(all) > 0 {
			return all[0].Code == "DuplicateAddress" && all[0].Severity == "workload"
		}
	}
	return false
}

// One of the hosts gives up, and the other sends nothing but answers from then on. No client asks.
func TestBindingFollowsWhenAConflictEnds(t *testing.T) {
	forAllRivals(t, func(t *testing.T, start func() *rivals) {
		for _, every := range []time.Duration{100 * time.Millisecond, 450 * time.Millisecond, 1500 * time.Millisecond} {
			for _, pause := range []time.Duration{0, 700 * time.Millisecond, 2 * time.Minute} {
				for quitter := range 2 {
					r := start()
					r.compete(every, 15*time.Second)
					r.advance(pause)
					r.giveUp(quitter)
					r.advance(5 * time.Second)
					when := fmt.Sprintf("announcements every %v, host %d gives up %v later", every, quitter, pause)
					r.wantOwner(1-quitter, when)
					r.advance(conflictFor)
					r.wantOwner(1-quitter, when)
					if r.reported() {
						t.Errorf("%s: the conflict is still reported", when)
					}
				}
			}
		}
	})
}

func TestBindingFollowsEachNewLeaderAtOnce(t *testing.T) {
	forAllRivals(t, func(t *testing.T, start func() *rivals) {
		r := start()
		for i := range 60 {
			r.announce(i % 2)
			r.advance(200 * time.Millisecond)
			r.wantOwner(i%2, fmt.Sprint("leader ", i))
			r.giveUp(1 - i%2)
			r.advance(10 * time.Second)
			if r.reported() {
				t.Fatalf("leader %d is reported as a duplicate", i)
			}
		}
	})
}

// The hosts answer no probes, so their frames are all that the nodes know.
func TestLastAnnouncementOfAConflictIsNotLost(t *testing.T) {
	forAllRivals(t, func(_ *testing.T, start func() *rivals) {
		for last := range 2 {
			r := start()
			r.compete(100*time.Millisecond, 15*time.Second)
			for range 20 {
				r.announce(1 - last)
				r.giveUp(0)
				r.giveUp(1)
				r.advance(100 * time.Millisecond)
			}
			r.announce(last)
			r.giveUp(last)
			r.advance(moveEvery + 100*time.Millisecond)
			r.wantOwner(last, "after one announcement")
		}
	})
}

func TestDuplicateIsReportedAndCausesBoundedWrites(t *testing.T) {
	forAllRivals(t, func(t *testing.T, start func() *rivals) {
		for _, every := range []time.Duration{50 * time.Millisecond, 20 * time.Second} {
			const seconds, keys = 120, 3 // at most a MAC and two addresses move
			r := start()
			r.compete(every, seconds*time.Second)
			if !r.reported() {
				t.Errorf("announcements every %v: no node reports the duplicate", every)
			}
			if got := r.ops[model.OpMove]; got > keys*(moveBurst+seconds+1) {
				t.Errorf("announcements every %v: %d moves in %d s", every, got, seconds)
			}
			r.advance(time.Minute)
			moves := r.ops[model.OpMove]
			r.advance(10 * time.Minute)
			if more := r.ops[model.OpMove] - moves; more != 0 || !r.reported() {
				t.Errorf("the hosts only answer probes: %d moves, want 0; reported: %t, want true", more, r.reported())
			}
		}
	})
}

// A tenant with two ports moves many MACs back and forth, each of which takes its addresses along.
func TestAddressesThatFollowTheirMACCountAsChanges(t *testing.T) {
	const macs, seconds = 8, 120
	s := lab(t, Options{}, "A", "B")
	for i := range 250 {
		s.observe(s.nodes[0], "vm", macN(1+i%macs), ipN(1+i), arpnd.Strong, 0)
	}
	for round := range seconds {
		for i := range macs {
			s.observe(s.nodes[round%2], "vm", macN(1+i), ipN(1+i), arpnd.Strong, 0)
		}
		s.advance(time.Second)
	}
	const perPort = changesPerMAC*defaultMaxMACs + seconds*second/changeEvery + 250
	if got := s.ops[model.OpMove]; got > 2*perPort {
		t.Errorf("%d moves in %d s, want at most %d", got, seconds, 2*perPort)
	}
}

func TestCardsOfOneWorkloadShareNamespaceAndPod(t *testing.T) {
	for name, c := range map[string]struct {
		namespace       string
		owner, answerer int
		want            bool
	}{
		"one pod":                    {"shop", 1, 2, true},
		"equally named pods":         {"bank", 1, 2, false},
		"the owner is a nested host": {"shop", 3, 2, false},
		"a nested host answers":      {"shop", 1, 3, false},
	} {
		x := newTenantNode(t)
		first := podIn("red", "shop", "web.net1")
		first.MAC = macN(1)
		x.plug(1, first)
		other := podIn("red", c.namespace, "web.net2")
		other.MAC = macN(2)
		x.plug(2, other)
		x.storeHost("A", first, c.owner)
		if got := x.isOtherCard(x.entries[redIP(c.owner)], x.ports[2], macN(c.answerer)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestRecreatedEndpointInheritsNoAnnouncement(t *testing.T) {
	for uid, want := range map[string]int{"old": 1, "new": 0} {
		x := newTenantNode(t)
		ep := podIn("red", "shop", "a")
		ep.UID = "old"
		x.plug(1, ep)
		x.onStored(redIP(9), &model.Binding{Static: true, Virtual: true, Node: "B", MAC: macN(9)}, x.now)
		for range moveBurst {
			x.countMove(x.entries[redIP(9)]) // makes the announcement wait
		}
		x.Announce(snoop.Observation{Port: 1, IP: ipN(9)}, x.now)
		ep.UID = uid
		x.SetEndpoint(ep, x.now)
		x.pass(moveEvery)
		if got := x.Take().Takes; len(got) != want {
			t.Errorf("%s endpoint: got the moves %+v, want %d", uid, got, want)
		}
	}
}
