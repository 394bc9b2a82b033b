// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"testing"
	"time"

	"picot.dev/picot/agent/node/peers"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// secondAddress returns the address that host 1 or 2 has as the next hop of a second route. Host 1 has the lower
// address for the first route, but the higher address for the second route. Real IPv4 and IPv6 addresses can be in such
// opposite orders.
func secondAddress(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(30 - i)}) }

// newStandbySite returns a simulated cluster of the given nodes, in which host 2 is the active next hop. Host 1 has the
// lower address and MAC. So host 1 would become active if a node ignored which host was active before.
func newStandbySite(t *testing.T, nodes ...int) *hopSite {
	s := newSiteOf(t, nodes, walktest.Route("0.0.0.0/0", hopAddress(1), hopAddress(2)), walktest.Route("198.51.100.0/24", secondAddress(2), secondAddress(1)))
	var d model.Delta
	for _, i := range []int{1, 2} {
		d.SetBinding(model.AddrKey("red", secondAddress(i)), s.state.Neighbors[model.AddrKey("red", hopAddress(i))])
	}
	s.apply(d)
	s.nodes[1].frozen = true
	s.pass(3 * time.Second)
	s.nodes[1].frozen = false
	s.pass(2 * startGrace)
	s.hold(0, "2")
	return s
}

func (s *hopSite) pass(d time.Duration) {
	for range d / peers.QueryEvery {
		s.round()
	}
}

// addMembers adds count more hosts of the network to a node.
func (s *hopSite) addMembers(node, count int) {
	var d model.Delta
	for i := range count {
		d.SetBinding(model.MACKey("red", packet.MAC{2, 1, 0, 0, byte(node), byte(i)}), &model.Binding{Static: true, Node: hopName(node)})
	}
	s.apply(d)
}

// disagreement returns an error unless the given nodes (by default all) use the given host for both routes. If
// mayWait is true, a node may also use no host.
func (s *hopSite) disagreement(host string, mayWait bool, nodes ...int) error {
	if nodes == nil {
		nodes = []int{0, 1, 2, 3}
	}
	for _, i := range nodes {
		for _, to := range []string{"192.0.2.1", "198.51.100.1"} {
			if n := s.nodes[i]; n != nil && !n.stopped {
				if got := n.used(to); got != host && (got != "" || !mayWait) {
					return fmt.Errorf("node %d sends the flows to %s through %q, want %q: %+v", i, to, got, host, n.rows())
				}
			}
		}
	}
	return nil
}

// hold advances the time by d, and fails the test unless the nodes use the given host in every round.
func (s *hopSite) hold(d time.Duration, host string, nodes ...int) {
	s.t.Helper()
	for began := s.now; ; s.round() {
		if err := s.disagreement(host, false, nodes...); err != nil {
			s.t.Fatalf("after %v: %v", s.now.Sub(began), err)
		}
		if s.now.Sub(began) >= d {
			return
		}
	}
}

// settle fails the test unless the nodes switch to the given host within the given time, and then keep using it.
func (s *hopSite) settle(within time.Duration, host string, nodes ...int) {
	s.t.Helper()
	for began := s.now; s.disagreement(host, false, nodes...) != nil && s.now.Sub(began) < within; {
		s.round()
	}
	s.hold(10*time.Second, host, nodes...)
}

// restart replaces a node's agent with a new agent that has the host's port immediately, as in an upgrade.
func (s *hopSite) restart(i int) { s.start(i).plug(false) }

func TestActiveNextHopStaysUntilItFails(t *testing.T) {
	stop := func(d time.Duration, pings, restart bool) func(*hopSite, int) {
		return func(s *hopSite, i int) {
			s.nodes[i].stopped = true
			s.noPings = !pings
			s.hold(d, "2")
			s.nodes[i].stopped = false
			if restart {
				s.restart(i)
			}
		}
	}
	for name, event := range map[string]func(s *hopSite, node int){
		"is upgraded":                         (*hopSite).restart,
		"stops for 4 s behind a firewall":     stop(4*time.Second, false, false),
		"is killed for 4 s behind a firewall": stop(4*time.Second, false, true),
		"hangs for 18 s until it is replaced": stop(18*time.Second, true, true),
		"restarts while the pod is unready": func(s *hopSite, i int) {
			s.restart(i)
			s.nodes[i].unready = true
		},
		"restarts and attaches its port in 4 s": func(s *hopSite, i int) {
			n := s.start(i)
			s.hold(4*time.Second, "2", 0, 1, 2, 3)
			n.plug(false)
		},
		"restarts and reaches no node for 8 s": func(s *hopSite, i int) {
			s.restart(i)
			s.part(i)
			s.hold(8*time.Second, "2")
			s.part()
		},
		"loses the other nodes for 4 s, no ping": func(s *hopSite, i int) {
			s.noPings = true
			s.part(i)
			s.hold(4*time.Second, "2")
			s.part()
		},
	} {
		for node := range 3 {
			if node == 2 && name == "restarts and reaches no node for 8 s" {
				continue // skip this case: the other nodes would rightly consider node 2 dead
			}
			t.Run(fmt.Sprintf("the agent of node %d %s", node, name), func(t *testing.T) {
				s := newStandbySite(t, 0, 1, 2)
				event(s, node)
				s.hold(30*time.Second, "2")
			})
		}
	}
}

func TestFaultElsewhereLeavesTheActiveNextHop(t *testing.T) {
	for name, fault := range map[string]func(s *hopSite){
		"the standby's node is cut off": func(s *hopSite) {
			s.part(1)
			s.hold(19*time.Second, "2")
			s.hold(time.Minute, "2", 0, 2)
			s.part()
			s.settle(time.Second, "2", 1)
		},
		"the standby's node loses its uplink, but not the API server": func(s *hopSite) {
			s.addMembers(1, 1)
			s.addMembers(2, 1)
			s.nodes[1].config.ReachesAPI = func() bool { return true }
			s.part(1)
			s.hold(time.Minute, "2", 0, 2)
			s.part()
			s.settle(time.Second, "2", 1)
		},
		"the client's node is cut off": func(s *hopSite) {
			s.part(0)
			s.hold(time.Minute, "2")
			s.part()
		},
		"the routers' nodes lose each other": func(s *hopSite) {
			s.broken = [2]int{1, 2}
			s.hold(time.Minute, "2")
			s.broken = [2]int{}
		},
		"the client's node loses the active router": func(s *hopSite) {
			s.broken = [2]int{0, 2}
			s.hold(time.Minute, "2")
			s.broken = [2]int{}
		},
		"the standby's node loses its saved state": func(s *hopSite) {
			s.forget(1)
			s.restart(1)
			s.pass(time.Second)
		},
		"the standby's clock is a year behind": func(s *hopSite) {
			s.skew[1] = -365 * 24 * time.Hour
			s.forget(1)
			s.restart(1)
			s.hold(time.Second, "2", 0, 2)
		},
		"both routers pause, and the standby returns first": func(s *hopSite) {
			s.nodes[1].frozen = true
			s.round()
			s.nodes[2].frozen = true
			s.hold(10*time.Second, "2")
			s.nodes[1].frozen = false
			s.hold(time.Second, "2")
			s.nodes[2].frozen = false
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStandbySite(t, 0, 1, 2)
			fault(s)
			s.hold(30*time.Second, "2")
		})
	}
}

func (s *hopSite) forget(i int) { testkit.Must(s.t, os.Remove(QueuePath(s.nodes[i].config.RunDir))) }

func TestStandbyTakesOverAndIsNotPreempted(t *testing.T) {
	for name, c := range map[string]struct {
		fail   func(s *hopSite, failed bool)
		within time.Duration
	}{
		"link down":                   {func(s *hopSite, failed bool) { s.nodes[2].plug(failed) }, 750 * time.Millisecond},
		"frozen guest":                {func(s *hopSite, failed bool) { s.nodes[2].frozen = failed }, 2250 * time.Millisecond},
		"one address does not answer": {func(s *hopSite, failed bool) { s.nodes[2].mute = map[bool]netip.Addr{true: secondAddress(2)}[failed] }, 2250 * time.Millisecond},
		"partition":                   {func(s *hopSite, failed bool) { s.side[2] = failed }, 5750 * time.Millisecond},
		"partition, no API": {func(s *hopSite, failed bool) {
			s.side[2] = failed
			s.noAPI = true
		}, 5750 * time.Millisecond},
		"the agent stays dead": {func(s *hopSite, failed bool) {
			s.restart(2)
			s.nodes[2].stopped = failed
		}, 20750 * time.Millisecond},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", restarts ", restarts), func(t *testing.T) {
				s := newStandbySite(t, 0, 1, 2)
				c.fail(s, true)
				s.settle(c.within, "1", 0, 1)
				if restarts {
					s.restart(0)
					s.restart(1)
					s.hold(time.Second, "1", 0, 1)
				}
				c.fail(s, false)
				s.hold(time.Second, "1", 0, 1)
				s.hold(30*time.Second, "1")
				s.nodes[1].plug(true)
				s.settle(750*time.Millisecond, "2")
			})
		}
	}
}

// The new sandbox of a router's pod gets the address of the old one, on the same node.
func TestNewHostDoesNotInheritThePlaceOfItsAddress(t *testing.T) {
	for gap := range 4 {
		t.Run(fmt.Sprintf("%d rounds after the deletion", gap), func(t *testing.T) {
			s := newStandbySite(t, 0, 1, 2)
			var gone, back model.Delta
			for _, a := range []netip.Addr{hopAddress(2), secondAddress(2)} {
				key := model.AddrKey("red", a)
				gone.SetBinding(key, nil)
				back.SetBinding(key, s.state.Neighbors[key])
			}
			s.apply(gone)
			s.hold(time.Duration(gap)*peers.QueryEvery, "1")
			s.apply(back)
			s.hold(10*time.Second, "1")
		})
	}
}

// When a cluster of only two nodes is partitioned, neither node can ask a third node which side is cut off.
func TestAfterAPartitionOfTwoNodes(t *testing.T) {
	for _, c := range []struct {
		name            string
		cutOff          int // the node that does not reach the API server
		noAPI           bool
		standby, active int // the number of extra hosts on the standby router's node, and on the active router's node
		want            string
	}{
		{"the active's node was cut off", 2, false, 1, 3, "1"},
		{"the standby's node was cut off", 1, false, 1, 1, "2"},
		{"no workload has used the standby", 2, false, 0, 1, "2"},
		{"no API, most members are with the standby", 2, true, 2, 1, "1"},
		{"no API, most members are with the active", 1, true, 1, 2, "2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStandbySite(t, 1, 2)
			s.addMembers(1, c.standby)
			s.addMembers(2, c.active)
			s.noAPI = c.noAPI
			s.part(c.cutOff)
			s.settle(5250*time.Millisecond, "1", 1)
			s.hold(0, "2", 2)
			s.part()
			s.settle(time.Second, c.want)
		})
	}
}

func TestJoiningNodeUsesNoOtherThanTheActiveNextHop(t *testing.T) {
	for name, c := range map[string]struct {
		before func(s *hopSite)
		want   string
		within time.Duration
	}{
		"all is well": {func(*hopSite) {}, "2", 500 * time.Millisecond},
		"the standby's node is dead": {func(s *hopSite) {
			s.part(1)
			s.pass(time.Minute)
		}, "2", 500 * time.Millisecond},
		"the active's node is dead": {func(s *hopSite) {
			s.part(2)
			s.pass(time.Minute)
		}, "1", 500 * time.Millisecond},
		"the active's agent is down": {func(s *hopSite) { s.nodes[2].stopped = true }, "2", 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStandbySite(t, 0, 1, 2)
			c.before(s)
			s.join(3)
			for range c.within / peers.QueryEvery {
				testkit.Must(t, s.disagreement(c.want, true, 3))
				s.round()
			}
			s.hold(10*time.Second, c.want, 3)
		})
	}
}

func (s *hopSite) join(i int) {
	d := model.Delta{Nodes: map[string]*model.Node{hopName(i): hopSRv6Node(i)}}
	hopBindings(&d, i)
	s.apply(d)
	for _, n := range s.nodes {
		if n != nil {
			n.connect(i)
		}
	}
	s.restart(i)
}

// Routers that start together must agree on the active router before any traffic flows. Otherwise a connection could
// start through a router that then becomes the standby.
func TestRoutersThatStartTogetherAgreeBeforeTheFirstPacket(t *testing.T) {
	for delay := range 8 {
		s := newSiteOf(t, []int{0, 1, 2}, walktest.Route("0.0.0.0/0", hopAddress(1), hopAddress(2)))
		first := ""
		for round := range 40 {
			s.nodes[1].unready = round < 12+delay
			s.nodes[2].unready = round < 12
			s.round()
			for _, n := range s.nodes[:3] {
				if got := n.used("192.0.2.1"); round < 14 || got == "" {
					continue
				} else if first == "" {
					first = got
				} else if got != first {
					t.Fatalf("delay %d, round %d: node %d uses host %s after host %s was used", delay, round, n.index, got, first)
				}
			}
		}
		if first == "" {
			t.Errorf("delay %d: no host is used", delay)
		}
	}
}

func TestFirstRouterStaysWhenItsRouteGetsASecond(t *testing.T) {
	s := newSiteOf(t, []int{0, 1, 2}, walktest.Route("0.0.0.0/0", hopAddress(2)))
	s.run(2*startGrace, "2")
	red := *s.state.Networks["red"]
	red.SetRoutes([]model.NetworkRoute{walktest.Route("0.0.0.0/0", hopAddress(1), hopAddress(2))})
	s.apply(model.Delta{Networks: map[string]*model.Network{"red": &red}})
	s.run(30*time.Second, "2")
}

func TestAllNodesAgreeAfterRandomFaults(t *testing.T) {
	for seed := range uint64(testkit.CoreSize(8, testkit.Size(40, 2000))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newStandbySite(t, 0, 1, 2, 3)
			r := rand.New(rand.NewPCG(seed, 0))
			for range 8 {
				s.disturb(r, r.IntN(len(s.nodes)))
			}
			s.heal()
			if host := s.used("192.0.2.1"); host == "" {
				t.Fatalf("no host is used: %+v", s.nodes[0].rows())
			} else {
				s.hold(10*time.Second, host)
			}
		})
	}
}

func TestDamagedFileOfPlacesIsIgnored(t *testing.T) {
	s := newStandbySite(t, 0, 1, 2)
	testkit.Must(t, os.WriteFile(QueuePath(s.nodes[0].config.RunDir), []byte(`{"red`), 0o600))
	s.restart(0)
	s.settle(500*time.Millisecond, "2")
}

func TestPingTellsWhetherAKernelAnswers(t *testing.T) {
	node, other := testnet.New(t, "node"), testnet.New(t, "other")
	testnet.Veth(t, testnet.End{NS: node, Name: "a", Addrs: []string{"10.0.0.1/24", "fd00::1/64"}},
		testnet.End{NS: other, Name: "b", Addrs: []string{"10.0.0.2/24", "fd00::2/64"}})
	answers := func(address string) (ok bool) {
		node.Run(t, func() { ok = ping(netip.MustParseAddr(address)) })
		return ok
	}
	for _, address := range []string{"10.0.0.2", "fd00::2"} {
		testkit.Until(t, address+" to answer", func() bool { return answers(address) })
	}
	for _, address := range []string{"10.0.0.3", "2001:db8::1"} {
		if answers(address) {
			t.Errorf("%s answers, although no host has that address", address)
		}
	}
}
