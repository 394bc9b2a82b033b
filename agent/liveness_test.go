// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/resolve"
)

// leaseIsStale marks the Lease of node2 as stale.
func leaseIsStale(c *resolve.Candidates) {
	for i := range c.Nodes {
		c.Nodes[i].Dead = c.Nodes[i].Name == "node2"
	}
}

// loseProbes makes the underlay drop each probe for which match returns true, and answer all other probes.
func (w *world) loseProbes(match func(frame []byte) bool) {
	w.fault(func(frame []byte) *srv6.EchoAnswer {
		if match(frame) {
			return &srv6.EchoAnswer{}
		}
		return nil
	})
}

func everyProbe([]byte) bool { return true }
func noProbe([]byte) bool    { return false }

// answersForNode2 reports whether the workers answer ARP and NDP requests for the addresses of node2's workloads.
func (w *world) answersForNode2() (alive bool) {
	w.ask(func() {
		for _, n := range w.agent.node.Snapshot().Nodes {
			alive = alive || (n.Name == "node2" && n.Alive)
		}
	})
	return alive
}

// keepsAnswering checks ten times per second, for the duration d, that the workers still answer ARP and NDP requests
// for node2's addresses.
func (w *world) keepsAnswering(d time.Duration) {
	w.t.Helper()
	for since := time.Duration(0); since < d; since += 100 * time.Millisecond {
		w.pass(100 * time.Millisecond)
		if !w.answersForNode2() {
			w.t.Fatalf("no answers for node2 after %v", since)
		}
	}
}

func TestNodeWithAStaleLeaseIsAnsweredForWhileItForwards(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.pass(time.Minute)
		w.say(model.Diff(good(), changed(leaseIsStale)))
		w.keepsAnswering(2 * time.Minute)

		w.loseProbes(everyProbe)
		w.pass(25 * time.Second)
		if s := w.node2(); w.answersForNode2() || s.Alive {
			t.Errorf("the agent answers for a node that is down: %+v", s)
		}
		for where, texts := range w.told() {
			if len(texts) != 1 || !strings.Contains(texts[0], "Node node2: it is down") {
				t.Errorf("%s: got %q, want that node2 is down", where, texts)
			}
		}
		w.probes("a node is down", good200, good200)

		w.loseProbes(noProbe) // node2 has restarted from its checkpoint and answers probes again
		w.pass(6 * time.Second)
		w.keepsAnswering(time.Minute)
		if texts := w.told()["status"]; len(texts) > 0 {
			t.Errorf("node2 is back, but the agent still reports %q", texts)
		}
	})
}

// The agent keeps answering ARP and NDP for the addresses of a node that renews its Lease, even if all probes to that
// node are lost. The probes may have used the only broken path among many.
func TestNodeThatRenewsItsLeaseIsAnsweredFor(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.loseProbes(everyProbe)
		w.keepsAnswering(time.Minute)
	})
}

func TestOneGoodPathProvesThatANodeForwards(t *testing.T) {
	second := netip.MustParseAddr("fd00::fd")
	mac := packet.MAC{2, 0, 0, 0, 9, 8}
	for name, lost := range map[string]func([]byte) bool{
		"one next hop loses all packets": func(b []byte) bool { return packet.MAC(b[:6]) == mac },
		"long packets are lost":          func(b []byte) bool { return len(b) > 1414 },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				w.routes.SetNeighbor(routes.Neighbor{Link: uplinkIndex, IP: second, MAC: mac, Usable: true})
				w.toNode2(routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1},
					routes.Hop{Link: uplinkIndex, Gateway: second, Weight: 1})
				w.pass(time.Minute)
				w.say(model.Diff(good(), changed(leaseIsStale)))
				w.loseProbes(lost)
				w.keepsAnswering(3 * time.Minute)
			})
		})
	}
}

// In a cluster of 2,000 nodes, a starting agent needs 40 s to probe all nodes. So the agent first probes the nodes
// whose Lease is stale.
func TestNodeWithAStaleLeaseIsProbedFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		many := changed(func(c *resolve.Candidates) {
			leaseIsStale(c)
			for i := range 2000 {
				n := model.Node{Name: fmt.Sprintf("far%d", i), Locator: netip.MustParsePrefix(fmt.Sprintf("2001:db8:1:%x::/64", i))}
				c.Nodes = append(c.Nodes, n)
				l, err := srv6.LocatorFrom(n.Locator)
				if err != nil {
					t.Fatal(err)
				}
				w.routes.SetHops(srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr(), routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1})
			}
		})
		w.start()
		w.listLinks()
		w.say(all(many))
		w.pass(3 * time.Second)
		w.keepsAnswering(15 * time.Second)
		w.loseProbes(everyProbe)
		w.pass(25 * time.Second)
		if w.answersForNode2() {
			t.Error("the agent answers for a node that is down")
		}
	})
}

// The agent stays ready when another node is switched off. That node answers no Neighbor Solicitation, and a routing
// protocol withdraws the routes to it. The node's Lease becomes stale only later, or never if no controller runs.
func TestDeadPeerMakesNoNodeUnready(t *testing.T) {
	for name, hops := range map[string][]routes.Hop{
		"it is its own next hop": {{Link: uplinkIndex, Gateway: netip.MustParseAddr("fe80::2"), Weight: 1}},
		"its route is withdrawn": nil,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				w.toNode2(hops...)
				want := func(text string) {
					t.Helper()
					w.pass(time.Minute)
					w.probes(text, good200, good200)
					if texts := w.told()["status"]; len(texts) != 1 || !strings.Contains(texts[0], text) {
						t.Errorf("got %q, want %q", texts, text)
					}
				}
				want("Node node2: it is unreachable")
				w.say(model.Diff(good(), changed(leaseIsStale)))
				want("Node node2: it is down")
			})
		})
	}
}
