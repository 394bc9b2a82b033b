// SPDX-License-Identifier: Apache-2.0

package mirror

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const (
	maxAge    = 300 * time.Second
	period    = maxAge * 3 / 16
	sweep     = 10 * time.Second
	neighbour = "10.0.0.1"
	seeds     = 16 // the number of simulated runs of each scenario
)

// node simulates OVN 26.03 with three routers and one neighbour, by the rules at the top of aging.go.
type node struct {
	*fake
	mirror     *Mirror // nil in a simulation without picot
	rng        *rand.Rand
	now, visit time.Time
	next       time.Time            // when the reconciler runs again
	mac        string               // the neighbour's MAC address; empty if the neighbour is dead
	sent       map[string]time.Time // for each row, when it was inserted or last used to send a packet
	received   map[string]time.Time // for each row, when the last packet came from its IP address and MAC
	sources    []Row                // the rows of router "src" at the last run of the reconciler

	// probes counts OVN's ARP probes. misses counts the packets for which router f1 had no MAC binding.
	probes, misses int
}

// traffic is what router f1 exchanges with the neighbour. The other routers are idle.
type traffic int

const (
	idle     traffic = iota
	sendOnly         // f1 only sends, as to a next-hop router, whose packets have other source IP addresses
	bothWays
)

func routers() []string { return []string{"src", "f1", "f2"} }

func newNode(picot bool, seed uint64) *node {
	n := &node{fake: newFake(), rng: rand.New(rand.NewPCG(seed, 1)), now: t0, mac: macA, sent: map[string]time.Time{}, received: map[string]time.Time{}}
	n.visit = t0.Add(time.Duration(n.rng.Int64N(int64(period))))
	if picot {
		n.mirror, _ = fresh("f1", "f2")
	}
	n.answer()
	return n
}

// answer delivers the neighbour's ARP reply. Without picot all routers get the reply, and with picot only the router
// "src" gets it.
func (n *node) answer() {
	for _, port := range routers() {
		if n.mac == "" || (n.mirror != nil && port != "src") {
			continue
		}
		r, ok := n.get(port, neighbour)
		if ok && r.MAC == n.mac {
			n.received[r.UUID] = n.now
			continue
		}
		if !ok {
			n.fake.next++
			r = Row{UUID: fmt.Sprint("learned", n.fake.next), Port: port, IP: neighbour, Datapath: "dp-" + port}
		}
		r.MAC, r.Timestamp = n.mac, n.now.UnixMilli()
		n.rows[r.UUID] = r
	}
}

// age deletes expired rows as northd does. Once per period it also refreshes or probes the rows as ovn-controller
// does.
func (n *node) age() {
	visit, probes := !n.now.Before(n.visit), n.probes
	// ovn-controller's timer is not exact, so it often finds a timestamp that is slightly less than one period old.
	at := n.visit.Add(-time.Duration(n.rng.IntN(20)) * time.Millisecond)
	for id, r := range n.rows {
		if n.sent[id].IsZero() {
			n.sent[id] = n.now
		}
		switch stamp := time.UnixMilli(r.Timestamp); {
		case n.now.Sub(stamp) >= maxAge:
			delete(n.rows, id)
		case !visit || at.Sub(stamp) < period:
		case at.Sub(n.received[id]) < maxAge:
			r.Timestamp = at.UnixMilli()
			n.rows[id] = r
		case at.Sub(n.sent[id]) <= maxAge:
			n.probes++
		}
	}
	if visit {
		n.visit = n.visit.Add(period)
	}
	if n.probes > probes {
		n.answer()
	}
}

// reconcile runs the Mirror only when the controller would: after the source router's rows have changed, at the time
// that the Mirror asked for, and at each periodic sweep.
func (n *node) reconcile() {
	in := input(n.now, []Group{{Source: "src", Followers: routers()[1:], MaxAge: maxAge}})
	if r, ok := n.get("src", neighbour); ok {
		in.Sources = []Row{r}
	}
	if slices.Equal(in.Sources, n.sources) && (n.next.IsZero() || n.now.Before(n.next)) && n.now.Sub(t0)%sweep != 0 {
		return
	}
	n.check(n.mirror, n.mirror.Expiring(in)...)
	n.fake.run(n.mirror, n.now, n.mirror.Renew(in))
	for range 3 {
		n.fake.run(n.mirror, n.now, n.mirror.Plan(in))
	}
	n.sources, n.next = in.Sources, n.mirror.Totals().Next
}

// runUntil advances the simulation until done returns true or limit has passed, and returns the elapsed time. done may
// be nil.
func (n *node) runUntil(limit time.Duration, tr traffic, done func() bool) time.Duration {
	start := n.now
	for ; n.now.Sub(start) < limit && (done == nil || !done()); n.now = n.now.Add(time.Second) {
		n.age()
		if n.mirror != nil {
			n.reconcile()
		}
		switch r, ok := n.get("f1", neighbour); {
		case tr == idle:
		case !ok:
			n.misses++
			n.answer()
		case tr == bothWays && r.MAC == n.mac:
			n.sent[r.UUID] = n.now
			n.received[r.UUID] = n.now
		default:
			n.sent[r.UUID] = n.now
		}
	}
	return n.now.Sub(start)
}

// compare runs a scenario once for each seed. The seed shifts ovn-controller's timer. compare returns the sum and the
// maximum of the results. Index 0 holds the value without picot, and index 1 the value with picot.
func compare(scenario func(*node) float64) (sum, most [2]float64) {
	for seed := range uint64(seeds) {
		for i, picot := range []bool{false, true} {
			v := scenario(newNode(picot, seed))
			sum[i] = sum[i] + v
			most[i] = max(most[i], v)
		}
	}
	return sum, most
}

func TestSteadyTrafficNeverLosesItsRowOrTheSources(t *testing.T) {
	for _, tr := range []traffic{sendOnly, bothWays} {
		for seed := range uint64(seeds) {
			n := newNode(true, seed)
			n.runUntil(10*maxAge, tr, func() bool {
				_, ok := n.get("src", neighbour)
				return !ok
			})
			if d := n.now.Sub(t0); d < 10*maxAge || n.misses > 0 {
				t.Fatalf("traffic %d, seed %d: the source had its row for %v, and %d packets found no row", tr, seed, d, n.misses)
			}
		}
	}
}

func TestRowsExpireNoLaterThanWithoutPicot(t *testing.T) {
	// With macA the neighbour becomes idle. With "" the neighbour dies while a router still sends to it.
	for _, mac := range []string{macA, ""} {
		_, most := compare(func(n *node) float64 {
			n.runUntil(3*maxAge, bothWays, nil)
			n.mac = mac
			return n.runUntil(10*maxAge, map[string]traffic{macA: idle, "": sendOnly}[mac], func() bool { return len(n.rows) == 0 }).Seconds()
		})
		if most[1] > most[0]+1 || most[1] > (3*maxAge).Seconds() {
			t.Errorf("neighbour %q: rows stay for up to %v s, without picot for %v s", mac, most[1], most[0])
		}
	}
}

func TestSilentChangeOfAMACIsFoundNoLaterThanWithoutPicot(t *testing.T) {
	for _, tr := range []traffic{sendOnly, bothWays} {
		_, most := compare(func(n *node) (longest float64) {
			for _, mac := range []string{macB, macA, macB, macA} {
				n.runUntil(time.Duration(n.rng.Int64N(int64(3*maxAge))), tr, nil)
				n.mac = mac
				longest = max(longest, n.runUntil(10*maxAge, tr, func() bool {
					r, _ := n.get("f1", neighbour)
					return r.MAC == mac
				}).Seconds())
			}
			return longest
		})
		if most[1] > most[0]+1 {
			t.Errorf("traffic %d: found after up to %v s, without picot after %v s", tr, most[1], most[0])
		}
	}
}

// Copied bindings cause a bounded number of ARP probes. OVN checks the bindings periodically, and a router with a copy
// probes once per check. The router probes only while it sends to the neighbour, or while the copy is younger than the
// age threshold.
func TestProbesOfCopiesAreBounded(t *testing.T) {
	const ages = 10
	perAge := float64(maxAge) / float64(period)
	for tr, most := range map[traffic]float64{idle: 3 * perAge, sendOnly: (ages + 2) * perAge, bothWays: 3 * perAge} {
		sum, _ := compare(func(n *node) float64 {
			n.runUntil(ages*maxAge, tr, nil)
			return float64(n.probes)
		})
		t.Logf("traffic %d: %.1f probes, without picot %.1f", tr, sum[1]/seeds, sum[0]/seeds)
		if sum[1]/seeds > most {
			t.Errorf("traffic %d: more than %.1f probes", tr, most)
		}
	}
}

// A neighbour changes its MAC without an announcement. A router has a copy of the old binding, but has never used the
// copy. That router finds the new MAC within two periods. OVN checks the bindings once per period, and probes the
// bindings that are older than one period.
func TestFirstContactFindsANewMACWithinTwoPeriods(t *testing.T) {
	var longest time.Duration
	for seed := range uint64(seeds) {
		for after := 5 * time.Second; after < 2*maxAge; after += 17 * time.Second {
			n := newNode(true, seed)
			n.runUntil(after, idle, nil)
			n.mac = macB
			longest = max(longest, n.runUntil(10*maxAge, sendOnly, func() bool {
				r, _ := n.get("f1", neighbour)
				return r.MAC == macB
			}))
		}
	}
	if longest > 2*period+2*time.Second {
		t.Errorf("found after up to %v, want at most %v", longest, 2*period)
	}
}
