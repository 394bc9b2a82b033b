// SPDX-License-Identifier: Apache-2.0

package election

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/external"
)

// takeoverWithin is the time allowed for electing a new node for the external port. picot promises a failover within
// ten seconds. The other three seconds are reserved for the API server and for opening the port.
const takeoverWithin = 7 * time.Second

// inClusters runs a test in stable clusters of several sizes, with at least "least" nodes. The node h holds the
// Lease.
func inClusters(t *testing.T, least int, test func(t *testing.T, c *cluster, h *node)) {
	for _, size := range []int{1, 2, 3, 10} {
		for _, network := range []string{"red", "blue"} {
			if size >= least {
				t.Run(fmt.Sprintf("%d nodes, %s", size, network), func(t *testing.T) {
					c := newCluster(t, network, size)
					test(t, c, c.holder())
				})
			}
		}
	}
}

func TestAWorkingHolderCausesNoWrite(t *testing.T) {
	inClusters(t, 1, func(t *testing.T, c *cluster, h *node) {
		c.quiet(h)
		if c.mostActive != 1 || h.announcements != 1 {
			t.Errorf("%d nodes were active at once, and the holder announced %d times; want 1 and 1", c.mostActive, h.announcements)
		}
	})
}

func TestAnotherNodeTakesOver(t *testing.T) {
	for _, x := range []struct {
		name   string
		fault  func(c *cluster, h *node)
		within time.Duration
	}{
		{"power loss", func(c *cluster, h *node) { c.kill(h) }, takeoverWithin},
		{"lost carrier", func(_ *cluster, h *node) { h.fault = "no carrier" }, 4 * time.Second},
		{"lost carrier without the API server", func(_ *cluster, h *node) {
			h.fault = "no carrier"
			h.noAPI = true
		}, takeoverWithin},
		{"changed labels", func(_ *cluster, h *node) { h.selected = false }, 3 * time.Second},
		{"SIGTERM", func(c *cluster, h *node) {
			c.store(external.Lease{Holder: model.Holder{Term: c.kill(h).Term + 1}})
		}, 2 * time.Second},
		{"power loss and a deleted Lease", func(c *cluster, h *node) {
			c.kill(h)
			c.lease = external.Lease{}
		}, takeoverWithin},
	} {
		t.Run(x.name, func(t *testing.T) {
			inClusters(t, 2, func(t *testing.T, c *cluster, h *node) {
				term := c.lease.Term
				x.fault(c, h)
				c.settles(x.within, h)
				next := c.holder()
				c.quiet(next)
				if c.lease.Term <= term || c.mostActive != 1 || next.announcements == 0 {
					t.Errorf("term %d after %d, %d nodes active at once, %d announcements", c.lease.Term, term, c.mostActive, next.announcements)
				}
				// The repaired node does not take the port back.
				h.fault = ""
				h.noAPI = false
				h.selected = true
				c.start(h, model.Holder{Node: h.name, Term: term})
				c.quiet(next)
				if h.opens != 1 {
					t.Errorf("the former holder opened the port again")
				}
			})
		})
	}
}

func TestTheHolderStays(t *testing.T) {
	for name, event := range map[string]func(c *cluster, h *node){
		"the API server is down":         func(c *cluster, _ *node) { c.setAPI(false) },
		"it loses the API server":        func(_ *cluster, h *node) { h.noAPI = true },
		"another node loses power":       func(c *cluster, _ *node) { c.kill(c.other()) },
		"another node forgets its state": func(c *cluster, _ *node) { c.start(c.other(), model.Holder{}) },
		"its carrier is lost briefly": func(c *cluster, h *node) {
			h.fault = "no carrier"
			c.run(time.Second / 2)
			h.fault = ""
			c.step()
		},
		"its agent restarts": func(c *cluster, h *node) {
			saved := c.kill(h)
			c.run(3 * time.Second)
			c.start(h, saved)
			c.step()
		},
		"its agent restarts while the API server is down": func(c *cluster, h *node) {
			c.setAPI(false)
			c.start(h, c.kill(h))
			c.run(2 * time.Second)
		},
		"its agent is upgraded before it has read the Lease": func(c *cluster, h *node) {
			h.election = New(c.network, h.name, model.Holder{})
			h.listed = false
			h.noAPI = true
			h.election.Inherit(c.lease.Holder)
			c.step()
			if h.opens != 1 || !h.open {
				c.t.Error("the upgrade closed the port")
			}
		},
		"the Lease is deleted": func(c *cluster, _ *node) { c.lease = external.Lease{} },
		"the Lease is deleted while it has no API server": func(c *cluster, h *node) {
			c.lease = external.Lease{}
			h.noAPI = true
			c.start(c.nodes[(1+int(h.name[len(h.name)-1]-'0'))%len(c.nodes)], model.Holder{})
		},
		"the Lease is restored from a backup": func(c *cluster, _ *node) { c.store(external.Lease{Holder: model.Holder{Node: c.other().name}}) },
	} {
		t.Run(name, func(t *testing.T) {
			inClusters(t, 2, func(t *testing.T, c *cluster, h *node) {
				want := c.lease.Holder
				event(c, h)
				c.quiet(h)
				c.setAPI(true)
				c.settles(time.Second)
				if c.lease.Holder != want || c.mostActive != 1 {
					t.Errorf("the Lease is %+v and %d nodes were active at once, want %+v and 1", c.lease, c.mostActive, want)
				}
			})
		})
	}
}

func TestACandidateThatIsCutOffDoesNotTakeThePort(t *testing.T) {
	inClusters(t, 3, func(_ *testing.T, c *cluster, h *node) {
		// Node h holds the Lease but cannot reach the API server. So h could not defend the Lease if the cut-off node
		// tried to take it.
		cut := c.other()
		cut.island, h.noAPI = 1, true
		c.quiet(h)
		cut.island = 0
		c.quiet(h)
	})
}

func TestASplitUnderlayMovesNothing(t *testing.T) {
	inClusters(t, 2, func(t *testing.T, c *cluster, h *node) {
		for i, n := range c.nodes {
			n.island = i % 2
		}
		if len(c.nodes) == 3 && h == c.nodes[1] {
			// Isolate a node that does not hold the Lease. The next test isolates the node that holds the Lease.
			c.nodes[0].island = 1
		}
		// If a node cannot reach the Lease's holder, that node challenges the holder by writing the Lease. Each
		// challenge costs at most one write per challenging node, and one write by the holder.
		if writes, most := c.stays(h), 4*len(c.nodes); writes > most {
			t.Errorf("%d writes in half a minute, want at most %d", writes, most)
		}
	})
}

func TestAHolderThatIsCutOffGivesWay(t *testing.T) {
	inClusters(t, 3, func(_ *testing.T, c *cluster, h *node) {
		h.island = 1
		c.settles(takeoverWithin, h)
		c.quiet(c.holder())
		c.settles(Round)
	})
}

func TestASecondHolderEndsWhenItIsReachedAgain(t *testing.T) {
	inClusters(t, 2, func(t *testing.T, c *cluster, h *node) {
		h.island, h.noAPI = 1, true
		c.settles(takeoverWithin, h)
		next := c.holder()
		c.quiet(next)
		if !h.open {
			t.Fatal("the holder stopped although it could not know that it was replaced")
		}
		before := next.announcements
		c.setAPI(false)
		h.island = 0
		c.settles(2 * time.Second)
		c.quiet(next)
		if next.announcements != before+1 {
			t.Errorf("the holder announced %d times after the second holder had ended, want once", next.announcements-before)
		}
	})
}

func TestANodeWithoutTheAPIServerFollowsATakeover(t *testing.T) {
	inClusters(t, 3, func(_ *testing.T, c *cluster, h *node) {
		c.other().noAPI = true
		c.kill(h)
		c.settles(takeoverWithin + time.Second)
	})
}

func TestATakeoverWaitsForTheAPIServer(t *testing.T) {
	inClusters(t, 2, func(t *testing.T, c *cluster, h *node) {
		c.setAPI(false)
		c.kill(h)
		c.run(time.Minute)
		if n := c.other(); len(c.active()) > 0 || !n.election.Silent() {
			t.Fatalf("%d nodes are active, and %s reports a silent holder: %t", len(c.active()), n.name, n.election.Silent())
		}
		c.setAPI(true)
		c.settles(4 * time.Second)
	})
}

func TestAStaleHolderAsksBeforeItOpensThePort(t *testing.T) {
	inClusters(t, 2, func(t *testing.T, c *cluster, h *node) {
		saved := c.kill(h)
		c.settles(takeoverWithin)
		c.setAPI(false)
		c.start(h, saved)
		c.quiet(c.holder())
		c.settles(Round)
		if h.opens != 1 {
			t.Error("the former holder opened the port again")
		}
	})
}

func TestAStaleHolderThatIsCutOffAnnouncesNothing(t *testing.T) {
	inClusters(t, 3, func(t *testing.T, c *cluster, h *node) {
		saved := c.kill(h)
		c.settles(takeoverWithin)
		h.island = 1
		h.noAPI = true
		h.announcements = 0
		c.start(h, saved)
		c.quiet(c.holder())
		if h.announcements > 0 {
			t.Error("the former holder announced the inside MACs on its port")
		}
	})
}

func TestAHighTermOfAnEarlierLeaseDoesNotBlockANode(t *testing.T) {
	inClusters(t, 3, func(_ *testing.T, c *cluster, _ *node) {
		stale, gone := c.other(), c.nodes[len(c.nodes)-1]
		if gone == c.holder() {
			gone = c.nodes[1]
		}
		c.kill(gone)
		stale.selected = false
		c.start(stale, model.Holder{Node: gone.name, Term: 70})
		c.run(20 * time.Second)
		c.settles(takeoverWithin)
		c.quiet(c.holder())
	})
}

func TestTheFreeLeaseSaysWhyNoNodeTakesIt(t *testing.T) {
	inClusters(t, 1, func(t *testing.T, c *cluster, h *node) {
		for _, x := range []struct {
			fault, want string
			selected    bool
		}{
			{"no carrier", "node " + h.name + ": no carrier", true},
			{"no device", "node " + h.name + ": no device", true},
			{"", "", false},
		} {
			for _, n := range c.nodes {
				n.fault = x.fault
				n.selected = x.selected
			}
			c.run(5 * time.Second)
			writes := c.writes
			c.run(time.Minute)
			if c.lease.Node != "" || c.lease.Reason != x.want || c.writes != writes || len(c.active()) > 0 {
				t.Fatalf("the Lease is %+v after %d further writes, want the reason %q and no write", c.lease, c.writes-writes, x.want)
			}
		}
		c.nodes[0].selected = true
		c.settles(3 * time.Second)
	})
}

func TestTheNodesAgreeAfterRandomFaults(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			c := newCluster(t, fmt.Sprint("net", seed), 2+r.IntN(6))
			saved := map[*node]model.Holder{}
			for range 30 {
				n := c.nodes[r.IntN(len(c.nodes))]
				switch fault := r.IntN(7); {
				case fault == 0:
					n.noAPI = !n.noAPI
				case fault == 1:
					n.island = r.IntN(3)
				case fault == 2:
					n.selected = !n.selected
				case fault == 3:
					n.fault = []string{"", "no carrier"}[r.IntN(2)]
				case fault == 4:
					c.lease = external.Lease{}
				case n.election != nil:
					saved[n] = c.kill(n)
				default:
					c.start(n, []model.Holder{{}, saved[n]}[r.IntN(2)])
				}
				c.run(time.Duration(r.IntN(40)) * Round)
			}
			for _, n := range c.nodes {
				n.noAPI = false
				n.island = 0
				n.selected = true
				n.fault = ""
				if n.election == nil {
					c.start(n, saved[n])
				}
			}
			c.run(10 * time.Second)
			c.settles(Round)
			c.quiet(c.holder())
		})
	}
}

func TestDecodeIgnoresNumbersOfDifferentAnswers(t *testing.T) {
	nodes := []string{"a", "b"}
	older := Answer{Holder: model.Holder{Node: "a", Term: 3}}
	newer := Answer{Holder: model.Holder{Node: "b", Term: 4}, Active: true}
	_, olderHolder := older.Encode()
	state, holder := newer.Encode()
	if got := Decode(state, holder, nodes); got != newer {
		t.Errorf("got %+v, want %+v", got, newer)
	}
	for name, got := range map[string]Answer{
		"mixed": Decode(state, olderHolder, nodes), "unknown holder": Decode(state, holder, nodes[:1]), "no answer": Decode(0, 0, nodes),
	} {
		if got != (Answer{}) {
			t.Errorf("%s: got %+v, want no holder", name, got)
		}
	}
}
