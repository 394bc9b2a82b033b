// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

var (
	firstSeed = flag.Int("seed", 0, "seed of the first cluster of TestSimulation")
	clusters  = flag.Int("clusters", 1, "number of clusters of TestSimulation")
)

const (
	simNodes, simNetworks = 50, 10

	// These bounds are from test/campaigns.md.
	settlesWithin  = 3 * time.Minute
	writesPerEvent = 25
)

// simulation generates random events and faults for a cluster.
type simulation struct {
	*simCluster
	random *rand.Rand
	pods   int // the number of pods created so far
	story  []string
}

// simTotals sums up the statistics of all schedules. A schedule is one random sequence of events and faults.
type simTotals struct {
	schedules, events, writes int
	mostWrites                float64 // the highest number of writes per event in any schedule
	slowest, simulated        time.Duration
}

// Fifty agents agree on one owner for each binding, quickly and with few writes. The agents never forget a host that is
// present but silent. The seed determines the events and their times, but not the agents' jitter.
func TestSimulation(t *testing.T) {
	var sum simTotals
	for seed := *firstSeed; seed < *firstSeed+*clusters; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			simulate(t, seed, simNodes, func(s *simulation) {
				for range testkit.CoreSize(3, testkit.Size(20, 50)) {
					s.schedule(&sum)
				}
				sum.simulated += time.Since(s.began)
			})
		})
	}
	t.Logf("%d schedules in %v: %d events, %d writes, at most %.1f per event; settled after at most %v",
		sum.schedules, sum.simulated.Round(time.Minute), sum.events, sum.writes, sum.mostWrites, sum.slowest)
}

// budgetAmong500 returns the setting with which each of the nodes refreshes as rarely as a node among 500 does.
func budgetAmong500(nodes int) float64 {
	return DefaultConfig().Learning.RefreshBudget * float64(nodes*max(nodes, 10)) / (500 * 500)
}

// simulate runs a test on an idle cluster that has one silent host on each node. With an even seed, the nodes have the
// budget of a node among 500.
func simulate(t *testing.T, seed, nodes int, test func(*simulation)) {
	apisim.Test(t, func(t *testing.T) {
		s := &simulation{simCluster: newSimCluster(t, simNetworks), random: rand.New(rand.NewPCG(uint64(seed), 0))}
		defer s.close()
		if seed%2 == 0 {
			s.refreshBudget = budgetAmong500(nodes)
		}
		defer func() {
			if t.Failed() {
				t.Log("the last events:\n" + strings.Join(s.story[max(0, len(s.story)-25):], "\n"))
			}
		}()
		for i := range nodes {
			n := s.addNode(simNetwork(i % simNetworks))
			s.locked(func() {
				s.hosts = append(s.hosts, &simHost{mac: simMAC(1000 + i), ip: simIP(1000 + i), node: n, talks: true})
			})
		}
		s.settle()
		s.takeWrites()
		test(s)
	})
}

func (c *simCluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (s *simulation) note(words ...any) {
	s.story = append(s.story, fmt.Sprint(time.Since(s.began).Round(time.Millisecond), " ", words))
}

// pass advances the time by d. Each host that is not silent sends a frame every second.
func (c *simCluster) pass(d time.Duration) {
	for ; d > 0; d -= time.Second {
		c.locked(func() {
			for _, h := range c.hosts {
				if h.talks {
					h.speak()
				}
			}
		})
		time.Sleep(min(d, time.Second))
	}
}

// duration returns a random duration. Most durations are short, so that events race. A few exceed the lifetime of a
// Lease or a binding.
func (s *simulation) duration() time.Duration {
	most := 10 * time.Millisecond
	switch x := s.random.IntN(1000); {
	case x < 1:
		most = 10 * time.Minute
	case x < 12:
		most = 2 * time.Minute
	case x < 400:
		most = 3 * time.Second
	}
	return time.Duration(s.random.Int64N(int64(most)))
}

// schedule runs overlapping events and faults on the nodes of one network. It then ends the faults and checks the
// cluster.
func (s *simulation) schedule(sum *simTotals) {
	network := s.random.IntN(simNetworks)
	events := 3 + s.random.IntN(5)
	broken := map[string]bool{}
	var undos []func()
	for range events {
		n := s.nodes[network+simNetworks*s.random.IntN(simNodes/simNetworks)]
		if all := s.faults(n); s.random.IntN(5) >= 2 {
			s.event(n)
		} else if f := s.weighted(all); !broken[f.of] {
			s.note(f.name, f.of)
			broken[f.of] = true
			undo := f.do()
			undos = append(undos, func() {
				s.note("end of", f.name, f.of)
				undo()
			})
		}
		s.pass(s.duration())
	}
	for _, i := range rand.New(rand.NewPCG(s.random.Uint64(), 0)).Perm(len(undos)) {
		undos[i]()
	}
	took, writes := s.settle(), s.takeWrites()
	if s.t.Failed() || writes > writesPerEvent*events {
		s.t.Fatalf("%d writes for %d events: too many, or an earlier check failed", writes, events)
	}
	sum.schedules = sum.schedules + 1
	sum.events = sum.events + events
	sum.writes = sum.writes + writes
	sum.slowest = max(sum.slowest, took)
	sum.mostWrites = max(sum.mostWrites, float64(writes)/float64(events))
}

// event simulates a random action of a workload. Pods share a few MACs and addresses, so that they often conflict.
func (s *simulation) event(n *simNode) {
	what, which := s.random.IntN(7), s.random.IntN(1<<20)
	switch {
	case what < 2:
		s.addPod(n, n.network, which%4, which/4%3)
	case what < 3: // add a pod in a random network; the node then has to watch that network
		s.addPod(n, simNetwork(which/12%simNetworks), which%4, which/4%3)
	case what < 5:
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](s.server) {
			if e.Spec.NodeName == n.name && e.Name != n.name {
				s.note("delete", e.Name)
				s.server.Delete(e)
			}
		}
	default:
		hosts := slices.DeleteFunc(slices.Clone(s.hosts), func(h *simHost) bool { return h.node.network != n.network })
		s.move(hosts[which%len(hosts)], n)
	}
}

func (s *simulation) move(h *simHost, to *simNode) {
	s.note("move", h.mac, h.ip, "from", h.node.name, "to", to.name)
	s.locked(func() {
		h.node = to
		h.talks = true
	})
}

func (s *simulation) addPod(n *simNode, network string, mac, ip int) *v1alpha1.NetworkEndpoint {
	s.pods++
	e := simEndpoint(fmt.Sprint("pod", s.pods), n.name, network)
	e.Spec.MAC = v1alpha1.MACAddress(simMAC(mac).String())
	e.Spec.Addresses = []v1alpha1.IPAddress{v1alpha1.IPAddress(simIP(ip).String())}
	s.note("create", e.Name, n.name, network, e.Spec.MAC, e.Spec.Addresses)
	s.server.Put(e)
	return e
}

type simFault struct {
	weight   int
	name, of string // "of" names the affected component; faults of one component never overlap
	do       func() (undo func())
}

func (s *simulation) weighted(all []simFault) simFault {
	for {
		if f := all[s.random.IntN(len(all))]; s.random.IntN(20) < f.weight {
			return f
		}
	}
}

func (s *simulation) faults(n *simNode) []simFault {
	var leader *simReplica
	s.locked(func() { leader = cmp.Or(cmp.Or(s.leaders...), s.replicas[0]) })
	link := func(l *apisim.Link, f apisim.Faults) func() func() {
		return func() func() {
			l.Set(f)
			return func() { l.Set(apisim.Faults{}) }
		}
	}
	share := s.random.Float64()
	lag := time.Duration(share * share * float64(20*time.Second))
	step := int64((2*share - 1) * float64(48*time.Hour))
	return []simFault{
		{20, "kill", n.name, func() func() {
			n.kill()
			return n.start
		}},
		{10, "stop", n.name, func() func() {
			n.stop()
			return n.start
		}},
		{20, "partition", n.name, link(n.link, apisim.Faults{Cut: true})},
		{20, "loss", n.name, link(n.link, apisim.Faults{Loss: share})},
		{20, "slow requests", n.name, link(n.link, apisim.Faults{Delay: lag / 4})},
		{20, "lagging watches", n.name, link(n.link, apisim.Faults{WatchLag: lag})},
		{10, "step", "clock of " + n.name, func() func() {
			n.skew.Store(step)
			return func() { n.skew.Store(0) }
		}},
		{4, "kill of the leader", leader.name, func() func() {
			leader.kill()
			return leader.start
		}},
		{4, "partition of the leader", leader.name, link(leader.link, apisim.Faults{Cut: true})},
		{2, "loss at the leader", leader.name, link(leader.link, apisim.Faults{Loss: share})},
		{2, "slow requests of the leader", leader.name, link(leader.link, apisim.Faults{Delay: lag / 4})},
		{2, "lagging watches of the leader", leader.name, link(leader.link, apisim.Faults{WatchLag: lag})},
		{1, "restart", "API server", s.server.Stop},
		{1, "backup and restore", "API server", func() func() {
			restore := s.server.Backup()
			return func() {
				restore()
			}
		}},
	}
}

// takeWrites counts the writes of picot's objects since the last call. It includes conflicts and excludes refreshes.
func (s *simulation) takeWrites() (writes int) {
	links := []*apisim.Link{s.replicas[0].link, s.replicas[1].link}
	for _, n := range s.nodes {
		links = append(links, n.link)
	}
	for _, link := range links {
		for cause, cost := range link.TakeCosts() {
			if slices.Contains([]string{"create", "patch", "delete"}, cause.Verb) && cause.Resource != "events" {
				writes += cost.Requests
			}
		}
	}
	return writes
}

// settle waits until the function "check" succeeds twice in a row, and then makes all hosts silent. settle returns how
// long it waited.
func (s *simulation) settle() time.Duration {
	began := time.Now()
	for good := 0; good < 2; {
		s.pass(time.Second)
		good++
		if err := s.check(); err != nil {
			good = 0
			if time.Since(began) > settlesWithin {
				s.t.Fatalf("not settled after %v: %v", settlesWithin, err)
			}
		}
	}
	s.note("settled")
	s.locked(func() {
		for _, h := range s.hosts {
			h.talks = false
		}
	})
	return time.Since(began)
}

// Three endpoints claim the same MAC or address. Each time the owning endpoint is deleted, another endpoint becomes the
// owner, and any remaining endpoint reports the conflict.
func TestThreeStaticClaims(t *testing.T) {
	for _, c := range []struct {
		name        string
		nodes, macs int
	}{{"one MAC on one node", 1, 1}, {"one MAC on three nodes", 3, 1}, {"one address on one node", 1, 3}, {"one address on two nodes", 2, 3}, {"one address on three nodes", 3, 3}} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, 0, 3, func(s *simulation) {
				for i := range 3 {
					s.addPod(s.nodes[i%c.nodes], "net0", i%c.macs, 0)
				}
				for range 3 {
					s.settle()
					s.server.Delete(simEndpoint(s.owners()[simKey{"net0", simIP(0).String()}].endpoint, "", ""))
				}
				s.settle()
			})
		})
	}
}

// A restore of the API server from a backup can undo a write before any watch has delivered that write. The agent then
// repeats the write.
func TestWriteUndoneUnseen(t *testing.T) {
	simulate(t, 0, simNetworks+1, func(s *simulation) {
		to, restore := s.nodes[simNetworks], s.server.Backup()
		to.link.Set(apisim.Faults{WatchLag: time.Minute})
		s.move(s.hosts[0], to)
		s.pass(time.Second)
		restore()
		to.link.Set(apisim.Faults{})
		s.settle()
	})
}

// The agent stops immediately even if the API server is down. It must not wait for the backoff of a retry. Seed 54
// of TestSimulation also covers this.
func TestAgentStopsAtOnceWithoutTheServer(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 1)
		defer c.close()
		c.server.Stop()
		n := c.addNode("net0")
		time.Sleep(time.Minute)
		n.stop()
		if time.Since(c.began) > time.Minute+time.Second {
			t.Errorf("stopping the agent took %v, want at most a second", time.Since(c.began)-time.Minute)
		}
	})
}

// Besides renewing its Lease, an idle agent only reopens each watch every five to ten minutes.
func TestIdleAgentSendsFewRequests(t *testing.T) {
	testkit.SkipInCore(t, "a simulated hour")
	const maxPerHour = 170
	for _, oldEtcd := range []bool{false, true} {
		apisim.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 1)
			defer c.close()
			n := c.addNode("net0")
			n.link.Set(apisim.Faults{OldEtcd: oldEtcd})
			time.Sleep(time.Minute)
			n.link.TakeCosts()
			time.Sleep(time.Hour)
			costs := n.link.TakeCosts()
			delete(costs, apisim.Cause{Verb: "update", Resource: "leases/" + v1alpha1.NodesNamespace})
			requests := 0
			for _, cost := range costs {
				requests += cost.Requests
			}
			if requests > maxPerHour {
				t.Errorf("old etcd %t: %d requests in an hour, want at most %d: %v", oldEtcd, requests, maxPerHour, costs)
			}
		})
	}
}
