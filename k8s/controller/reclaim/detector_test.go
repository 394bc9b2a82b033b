// SPDX-License-Identifier: Apache-2.0

package reclaim

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/k8s/clusterwide"
)

const second = int64(time.Second)

// ward is a Detector with simulated nodes that renew their Leases.
type ward struct {
	t      *testing.T
	r      *Detector
	now    int64
	silent map[string]bool
	state  map[string]Node
	beat   int
}

func newWard(t *testing.T, nodes int) *ward {
	t.Helper()
	r, err := New(DefaultOptions())
	if err != nil {
		t.Fatal(err)
	}
	w := &ward{t: t, r: r, now: 5 * second, silent: map[string]bool{}, state: map[string]Node{}}
	for i := range nodes {
		name := fmt.Sprintf("n%02d", i)
		w.state[name] = Node{Name: name, Exists: true, Lease: "0"}
		r.Set(w.state[name], true, w.now)
	}
	r.Watching(true, w.now)
	return w
}

// pass advances the time by d. Each node renews its Lease every 10 s, except the nodes in w.silent.
func (w *ward) pass(d time.Duration) {
	for range int(d / (10 * time.Second)) {
		w.now += 10 * second
		w.beat++
		for name, s := range w.state {
			if !w.silent[name] {
				s.Lease = fmt.Sprint(w.beat)
				w.state[name] = s
				w.r.Set(s, true, w.now)
			}
		}
	}
}

func (w *ward) set(name string, change func(*Node)) {
	s := w.state[name]
	change(&s)
	w.state[name] = s
	w.r.Set(s, true, w.now)
}

// want checks whether a node counts as alive, and which of its objects may be deleted. It also checks that all nodes
// that renew their Leases are alive and keep their objects.
func (w *ward) want(name string, alive bool, goes Scope) {
	w.t.Helper()
	for _, j := range w.r.Verdicts(w.now) {
		if j.Node == name && (j.Alive != alive || j.Delete != goes) {
			w.t.Errorf("%s: alive %v, reclaim %v (%s), want %v, %v", name, j.Alive, j.Delete, j.Why, alive, goes)
		}
		if j.Node != name && !w.silent[j.Node] && (!j.Alive || j.Delete != Nothing) {
			w.t.Errorf("%s renews its Lease: alive %v, reclaim %v", j.Node, j.Alive, j.Delete)
		}
	}
}

func TestDeadNode(t *testing.T) {
	w := newWard(t, 3)
	w.silent["n01"] = true
	w.pass(40 * time.Second)
	w.want("n01", true, Nothing)
	w.pass(10 * time.Second)
	w.want("n01", false, Nothing)
	w.pass(59 * time.Minute)
	w.want("n01", false, Nothing)
	w.pass(2 * time.Minute)
	w.want("n01", false, Learned)
	w.silent["n01"] = false
	w.pass(10 * time.Second)
	w.want("n01", true, Nothing)
}

func TestGoneAndOutOfService(t *testing.T) {
	w := newWard(t, 5)
	w.set("n02", func(s *Node) { s.OutOfService = true })
	w.want("n02", false, Learned)
	w.set("n02", func(s *Node) { s.OutOfService = false })
	w.pass(10 * time.Second)
	w.want("n02", true, Nothing)
	// A node whose Node object is deleted stays alive while its agent renews the Lease.
	w.set("n02", func(s *Node) { s.Exists = false })
	w.pass(time.Hour)
	w.want("n02", true, Nothing)
	w.silent["n02"] = true
	w.pass(50 * time.Second)
	w.want("n02", false, All)
	w.set("n03", func(s *Node) { s.Exists, s.Lease = false, "" })
	w.silent["n03"] = true
	// The node still counts as alive, because its agent may be about to create the Lease again.
	w.want("n03", true, Nothing)
	w.pass(50 * time.Second)
	w.want("n03", false, All)
	w.set("n03", func(s *Node) { s.Exists, s.Lease = true, "0" })
	w.silent["n03"] = false
	w.pass(10 * time.Second)
	w.want("n03", true, Nothing)
	w.r.Forget("n02")
	if got := len(w.r.Verdicts(w.now)); got != 4 {
		t.Errorf("got %d verdicts, want 4", got)
	}
}

// Nodes that stop renewing their Leases at the same time count as dead. But the controller never deletes their bindings
// after a timeout. These nodes may be on the same side of a network partition, and may still reach each other.
func TestNothingGoesOfNodesThatMayReachEachOther(t *testing.T) {
	w := newWard(t, 10)
	w.silent["n09"] = true
	w.pass(10 * time.Minute)
	for i := range 3 {
		w.silent[fmt.Sprintf("n%02d", i)] = true
		w.pass(10 * time.Second)
	}
	w.pass(3 * time.Hour)
	for i := range 3 {
		w.want(fmt.Sprintf("n%02d", i), false, Nothing)
	}
	w.want("n09", false, Learned)
	w.set("n00", func(s *Node) { s.OutOfService = true })
	w.want("n00", false, Learned)
	w.want("n01", false, Nothing)
	w.silent["n02"] = false
	w.pass(10 * time.Second)
	w.want("n01", false, Learned)
}

// The controller deletes a dead node's learned bindings after an hour. That hour starts again when the watch of the
// Leases breaks.
func TestWatchBreaks(t *testing.T) {
	w := newWard(t, 10)
	w.silent["n01"] = true
	w.pass(50 * time.Minute)
	w.want("n01", false, Nothing)
	w.r.Watching(false, w.now)
	if got := w.r.Verdicts(w.now); got != nil {
		t.Errorf("got the verdicts %v without a watch, want none", got)
	}
	w.pass(5 * time.Minute)
	w.r.Watching(true, w.now)
	w.want("n01", false, Nothing)
	w.pass(50 * time.Minute)
	w.want("n01", false, Nothing)
	w.pass(11 * time.Minute)
	w.want("n01", false, Learned)
}

// If the watch of the Leases is down for hours, no node counts as dead when the watch resumes.
func TestStalledWatch(t *testing.T) {
	w := newWard(t, 3)
	w.r.Watching(false, w.now)
	w.now += 7200 * second
	w.r.Watching(true, w.now)
	for i := range 3 {
		w.want(fmt.Sprintf("n%02d", i), true, Nothing)
	}
}

func TestOptions(t *testing.T) {
	for _, o := range []Options{{Stale: time.Hour, Forget: time.Minute}, {Stale: -1}} {
		if _, err := New(optiontest.Override(DefaultOptions(), o)); !errors.Is(err, clusterwide.ErrTimes) {
			t.Errorf("%+v: got the error %v, want clusterwide.ErrTimes", o, err)
		}
	}
}

// A node that never had a Lease, such as a router without an agent, never counts as dead.
func TestNodesWithoutLeases(t *testing.T) {
	w := newWard(t, 5)
	for i := range 8 {
		w.r.Set(Node{Name: fmt.Sprintf("x%02d", i), Exists: true}, true, w.now)
		w.silent[fmt.Sprintf("x%02d", i)] = true
	}
	w.silent["n01"] = true
	w.pass(2 * time.Hour)
	w.want("n01", false, Learned)
	for i := range 8 {
		w.want(fmt.Sprintf("x%02d", i), true, Nothing)
	}
}

func TestAnyNumberOfNodesMayBeDead(t *testing.T) {
	for _, nodes := range []int{2, 3, 10, 50} {
		for silent := 1; silent < nodes; silent++ {
			w := newWard(t, nodes)
			for i := range silent {
				w.silent[fmt.Sprintf("n%02d", i)] = true
			}
			w.pass(50 * time.Second)
			w.want("n00", false, Nothing)
		}
	}
}

// The Detector's verdict about a node changes exactly when a time limit has passed. At every check, the active replica
// tells the Detector that the watch of the Leases works. These calls must not restart the timers.
func TestVerdictAtTheLimits(t *testing.T) {
	const stale, forget = 40 * second, 3600 * second
	leased := Node{Exists: true, Lease: "1"}
	for _, c := range []struct {
		node          Node
		stored, alive bool
		after         int64
		goes          Scope
		why           string
	}{
		{leased, true, true, stale, Nothing, "is renewed"},
		{leased, false, false, 0, Nothing, "not been renewed"},
		{leased, true, false, stale + 1, Nothing, "is stale"},
		{leased, true, false, forget, Nothing, "is stale"},
		{leased, true, false, forget + 1, Learned, "--lease-forget"},
		{Node{Lease: "1"}, true, true, stale, Nothing, "gone, but"},
		{Node{Lease: "1"}, true, false, stale + 1, All, "gone and"},
		{Node{Exists: true}, true, true, forget, Nothing, "never"},
		// Nothing is deleted shortly after a watch has started, because etcd may just have been restored.
		{Node{}, true, true, stale, Nothing, "never"},
		{Node{}, true, true, stale + 1, All, "neither"},
		// A dead node still counts as dead after its Lease is deleted.
		{Node{Exists: true, HadLease: true}, true, false, stale + 1, Nothing, "is stale"},
	} {
		d, _ := New(DefaultOptions())
		d.Set(c.node, c.stored, 0)
		if d.Verdicts(0) != nil {
			t.Error("got a verdict before the watch started, want none")
		}
		d.Watching(true, 0)
		d.Watching(true, c.after)
		d.Set(c.node, c.stored, c.after)
		if v := d.Verdicts(c.after)[0]; v.Alive != c.alive || v.Delete != c.goes || !strings.Contains(v.Why, c.why) {
			t.Errorf("%+v: got the wrong verdict %+v", c, v)
		}
	}
}

// The controller deletes no binding of a node that has only lost its connection to the API server, unless an operator
// confirms that the node is off.
func TestNothingGoesWhileANodeMayForward(t *testing.T) {
	for name, c := range map[string]struct {
		change           func(*Node)
		forwarding, down Scope
	}{
		"Lease stale for hours":  {func(*Node) {}, Nothing, Learned},
		"Lease deleted":          {func(s *Node) { s.Lease = "" }, Nothing, Learned},
		"no Node":                {func(s *Node) { s.Exists = false }, Nothing, All},
		"neither Node nor Lease": {func(s *Node) { s.Exists, s.Lease = false, "" }, Nothing, All},
		"out of service":         {func(s *Node) { s.OutOfService = true }, Learned, Learned},
	} {
		t.Run(name, func(t *testing.T) {
			w, forwards := newWard(t, 3), true
			w.r.opt.MayForward = func(string) bool { return forwards }
			w.silent["n01"] = true
			w.set("n01", c.change)
			w.pass(2 * time.Hour)
			w.want("n01", false, c.forwarding)
			forwards = false
			w.want("n01", false, c.down)
		})
	}
}
