// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/learning"
)

func macOf(n int) packet.MAC { return packet.MACFromUint64(0x020000000000 + uint64(n)) }

func ipOf(n int) packet.IP { return packet.IPFrom4(10<<24 | uint32(n)) }

// TestLearnedPath tests learning on two nodes with a real API server.
func TestLearnedPath(t *testing.T) {
	t.Parallel()
	r := &rig{s: server(t)}
	r.c = r.s.Client(t)
	t.Run("moves", r.moves)
	t.Run("preconditions", r.preconditions)
	t.Run("clocks", r.clocks)
	t.Run("budget", r.budget)
}

// moves checks the FDBEntry of a learned MAC. The entry is created, moves to another node at once together with the
// host's IP address, and is deleted only by the node that manages it. Learning must not change a static entry.
func (r *rig) moves(t *testing.T) {
	net := r.network(t, "10.0.0.0/8")
	a := startLearningNode(t, r.s, "node-a", net, learning.Options{}, config{})
	b := startLearningNode(t, r.s, "node-b", net, learning.Options{}, config{})
	a.observe(macOf(1), ipOf(1), arpnd.Strong)
	e := r.holds(t, net, mac(1), "node-a")
	if e.Spec.Source != v1alpha1.SourceLearned || e.Status.LastObserved == nil || e.Status.Segment != 7 || len(e.OwnerReferences) != 1 {
		t.Errorf("the learned FDBEntry was created with wrong fields: %+v %+v", e.ObjectMeta, e.Status)
	}
	testkit.Eventually(t, "its address", func() error {
		if n := r.neighbor(t, net, ipOf(1).String()); n == nil || n.Status.ManagingNode != "node-a" {
			return errNotYet
		}
		return nil
	})
	b.observe(macOf(1), packet.IP{}, arpnd.Weak) // a frame that is not an announcement is only weak evidence of the host's location
	b.observe(macOf(1), packet.IP{}, arpnd.Strong)
	e = r.holds(t, net, mac(1), "node-b")
	if e.Status.Moves != 1 || e.Status.Endpoint.Name != "port-node-b-"+net {
		t.Errorf("after the move the FDBEntry has the wrong status %+v", e.Status)
	}
	testkit.Eventually(t, "the IP address to move with its MAC", func() error {
		if n := r.neighbor(t, net, ipOf(1).String()); n == nil || n.Status.ManagingNode != "node-b" || string(n.Status.MAC) != mac(1) {
			return fmt.Errorf("%+v", n)
		}
		return nil
	})
	static := endpoint(unique("ep"), net, "node-a", mac(2), "10.0.0.2")
	testkit.Must(t, create(r.c, static))
	r.untilReady(t, static)
	before := r.fdb(t, net, mac(2))
	for range 20 {
		b.observe(macOf(2), ipOf(2), arpnd.Strong)
	}
	// When this MAC is stored, the node has also processed the earlier frames.
	b.observe(macOf(3), ipOf(3), arpnd.Strong)
	r.holds(t, net, mac(3), "node-b")
	if after := r.fdb(t, net, mac(2)); after.ResourceVersion != before.ResourceVersion {
		t.Errorf("a static entry was written: %+v, then %+v", before.Status, after.Status)
	}
	// An endpoint that lists a MAC turns the MAC's learned FDBEntry into a static entry, whichever node learned the
	// MAC. The entry stays static even if that node sees the MAC again.
	claim := endpoint(unique("ep"), net, "node-a", mac(3), "10.0.0.3")
	testkit.Must(t, create(r.c, claim))
	r.untilReady(t, claim)
	b.observe(macOf(3), ipOf(3), arpnd.Strong)
	b.tell(func() { b.core.PortGone(1, b.now()) })
	testkit.Eventually(t, "the learned entry of a removed port to be deleted", func() error {
		if e := r.fdb(t, net, mac(1)); e != nil {
			return errNotYet
		}
		return nil
	})
	if e := r.fdb(t, net, mac(3)); e == nil || e.Spec.Source != v1alpha1.SourceStatic || e.Status.ManagingNode != "node-a" {
		t.Errorf("the endpoint's FDBEntry is %+v, want it static on node-a", e)
	}
}

// heard replaces the agent's learning logic, and only records the results of the API writes.
type heard struct {
	results chan model.Result
}

func (h heard) feedback(f model.Feedback) {
	if f.Kind == model.WriteDone {
		h.results <- f.Result
	}
}

// preconditions checks that a request to delete or take over a binding changes nothing if the request has an outdated
// resource version. The result of the failed write must contain the current binding.
func (r *rig) preconditions(t *testing.T) {
	net := r.network(t, "10.0.0.0/8")
	h := heard{results: make(chan model.Result, 1)}
	ep := endpoint(unique("ep"), net, "node-a", "")
	testkit.Must(t, create(r.c, ep))
	n := startNode(t, r.s, "node-a", config{feedback: h.feedback})
	key := model.MACKey(net, macOf(1))
	own := model.Binding{Node: "node-a", Endpoint: model.EndpointRef{
		EndpointKey: model.EndpointKey{Namespace: "default", Name: ep.Name}, UID: string(ep.UID)}, LastObserved: 1000}
	seq := uint64(0)
	do := func(w model.Write) model.Result {
		t.Helper()
		seq++
		w.Seq, w.Key = seq, key
		n.learned.Write(w)
		select {
		case res := <-h.results:
			return res
		case <-time.After(time.Minute):
			t.Fatal("the write got no result within a minute")
			return model.Result{}
		}
	}
	made := do(model.Write{Op: model.OpCreate, New: own})
	if made.Outcome != model.Stored || made.Version.UID == "" {
		t.Fatalf("the create has the result %+v, want Stored with a UID", made)
	}
	own.LastObserved = 2000
	if res := do(model.Write{Op: model.OpRefresh, New: own, From: made.Version}); res.Outcome != model.Stored {
		t.Fatalf("the refresh has the result %+v, want Stored", res)
	}
	for _, verb := range []model.Op{model.OpDelete, model.OpUpdate, model.OpCreate} {
		w := model.Write{Op: verb, New: own, From: made.Version} // this is the version from before the refresh
		if verb == model.OpCreate {
			w.From = model.Version{}
		}
		res := do(w)
		if res.Outcome != model.Conflict || !res.Known || res.Current == nil || res.Current.LastObserved != 2000 {
			t.Errorf("operation %d with an outdated version has the result %+v, want a conflict", verb, res)
		}
	}
	e := r.fdb(t, net, mac(1))
	if e == nil || e.Status.LastObserved.UnixMicro() != 2000 {
		t.Fatalf("the refreshed FDBEntry was changed or deleted: %+v", e)
	}
	now := model.Version{UID: string(e.UID), ResourceVersion: e.ResourceVersion}
	if res := do(model.Write{Op: model.OpDelete, From: now}); res.Outcome != model.Stored {
		t.Errorf("the delete has the result %+v, want Stored", res)
	}
	if res := do(model.Write{Op: model.OpUpdate, New: own, From: now}); res.Outcome != model.Conflict || !res.Known || res.Current != nil {
		t.Errorf("the update of a deleted entry has the result %+v, want a conflict without a binding", res)
	}
}

// clocks runs two nodes, one with a clock that is 30 s ahead and one with a clock that is 30 s behind. Then the test
// sets one clock back by an hour. The nodes must keep active hosts, write lastObserved once per interval, and expire
// silent hosts.
func (r *rig) clocks(t *testing.T) {
	net := r.network(t, "10.0.0.0/8")
	o := learning.Options{ReReport: 200 * time.Millisecond, Refresh: 500 * time.Millisecond, Probe: 800 * time.Millisecond, Expiry: 3 * time.Second,
		ProbeEvery: 200 * time.Millisecond, BackoffMax: time.Second, ClockSkew: 500 * time.Millisecond, AskTimeout: time.Second}
	a := startLearningNode(t, r.s, "node-a", net, o, config{})
	b := startLearningNode(t, r.s, "node-b", net, o, config{})
	a.wall.Store(30e6)
	b.wall.Store(-30e6)
	a.isPresent(macOf(1), true)
	b.isPresent(macOf(2), true)
	began := time.Now()
	// Continue the loop below until both nodes have refreshed an entry, because a busy API server can delay the first
	// refresh.
	refreshed := func() bool { return a.count(model.OpRefresh) > 0 && b.count(model.OpRefresh) > 0 }
	for i := 0; i < int(2*o.Expiry/o.ReReport) || (!refreshed() && time.Since(began) < testkit.Patience); i++ {
		a.observe(macOf(1), ipOf(1), arpnd.Strong)
		b.observe(macOf(2), ipOf(2), arpnd.Strong)
		if i == 8 {
			a.wall.Add(-3600e6)
		}
		time.Sleep(o.ReReport)
	}
	for _, x := range []*learningNode{a, b} {
		most := 2 * (int(time.Since(began)/o.Refresh) + 1) // the maximum number of refreshes for two bindings
		if d, n := x.count(model.OpDelete), x.count(model.OpRefresh); d != 0 || n == 0 || n > most {
			t.Errorf("%s: got %d deletes and %d refreshes, want no delete and 1 to %d refreshes", x.name, d, n, most)
		}
	}
	r.holds(t, net, mac(1), "node-a")
	r.holds(t, net, mac(2), "node-b")
	a.isPresent(macOf(1), false)
	testkit.Eventually(t, "the binding of a silent host to expire", func() error {
		if r.fdb(t, net, mac(1)) != nil {
			return errNotYet
		}
		return nil
	})
}

// eachNode is the number of learned bindings (FDBEntries and Neighbors) per node. The default is small enough for every
// test run, but these bindings still need far more refreshes than the rate limit allows. Use -bindings=5000 for a
// full-size run.
var eachNode = flag.Int("bindings", testkit.Size(200, 1000), "how many bindings each of two nodes refreshes")

// budget checks that two nodes with many bindings (see eachNode) keep their refreshes within the cluster's rate limit.
// It also checks that a long queue of refreshes delays no other write.
func (r *rig) budget(t *testing.T) {
	net := r.network(t, "10.0.0.0/8")
	each := *eachNode
	perSecond := float64(min(each/10, 100))
	o := learning.Options{ReReport: time.Minute, Refresh: time.Second, Probe: 2 * time.Minute, Expiry: time.Hour, RefreshBudget: perSecond, MaxMACs: 2 * each}
	a := startLearningNode(t, r.s, "node-a", net, o, config{})
	b := startLearningNode(t, r.s, "node-b", net, o, config{})
	for i := range each {
		a.observe(macOf(0x10000+i), packet.IP{}, arpnd.Strong)
		b.observe(macOf(0x20000+i), packet.IP{}, arpnd.Strong)
	}
	// Count the bindings, and not the successful creates. A node replaces its connection to a server that stalls, and so
	// loses the answers to creates that the server still stores.
	testkit.EventuallyWithin(t, 5*time.Minute, "the bindings", func() error {
		for i := range each {
			_, _, atA := a.source.Stored(model.MACKey(net, macOf(0x10000+i)))
			_, _, atB := b.source.Stored(model.MACKey(net, macOf(0x20000+i)))
			if !atA || !atB {
				return fmt.Errorf("host %d is stored for node-a: %t, and for node-b: %t", i, atA, atB)
			}
		}
		return nil
	})
	for i := range each { // every host sends a frame again
		a.observe(macOf(0x10000+i), packet.IP{}, arpnd.Strong)
		b.observe(macOf(0x20000+i), packet.IP{}, arpnd.Strong)
	}
	began := time.Now()
	before := a.issued(model.OpRefresh) + b.issued(model.OpRefresh)
	time.Sleep(3 * time.Second)
	testkit.Until(t, "a refresh", func() bool { return a.issued(model.OpRefresh)+b.issued(model.OpRefresh) > before })
	done := a.issued(model.OpRefresh) + b.issued(model.OpRefresh) - before
	took := time.Since(began)
	// Allow two extra bursts per node. After a pause a node sends up to 9 refreshes at once, and the count may include
	// a burst from just before the measurement.
	most := int(1.1*took.Seconds()*perSecond) + 2*2*10
	if done > most {
		t.Errorf("%d refreshes in %v, want at most %d", done, took, most)
	}
	t.Logf("%d refreshes of %d bindings in %v", done, 2*each, took)

	// Queue far more refreshes than the rate limit allows. A create must still be among the next writes.
	a.tell(func() { a.core.Gate(false, a.now()) })
	seen := &order{}
	c := startNode(t, r.s, "node-a", config{feedback: seen.feedback, rate: perSecond})
	for i := range each {
		key := model.MACKey(net, macOf(0x10000+i))
		e, _, ok := a.source.Stored(key)
		if !ok {
			t.Fatal("a binding is missing from the cache")
		}
		e.LastObserved++
		c.learned.Write(model.Write{Seq: uint64(i + 2), Op: model.OpRefresh, From: e.Version, New: e, Key: key})
	}
	ref := model.EndpointRef{Namespace: "default", Name: "x", UID: "x"}
	asked := seen.len()
	c.learned.Write(model.Write{Seq: 1, Op: model.OpCreate,
		Key: model.AddrKey(net, netip.MustParseAddr("10.7.7.7")),
		New: model.Binding{MAC: macOf(1), Node: "node-a", Endpoint: ref}})
	testkit.Eventually(t, "the create", func() error {
		if seen.place(1) < 0 {
			return fmt.Errorf("not among the first %d of %d", seen.len(), each+1)
		}
		return nil
	})
	at := seen.place(1)
	t.Logf("%d refreshes were written before a create was asked for, %d before it was written, %d after", asked, at, each-at)
	if at-asked > 100 {
		t.Errorf("the create waited behind %d refreshes", at-asked)
	}
}

// order replaces the agent's learning logic, and records the order in which the API writes complete.
type order struct {
	mu   sync.Mutex
	seqs []uint64
}

func (o *order) feedback(f model.Feedback) {
	if f.Kind != model.WriteDone {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.seqs = append(o.seqs, f.Seq)
}

func (o *order) len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.seqs)
}

func (o *order) place(seq uint64) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Index(o.seqs, seq)
}
