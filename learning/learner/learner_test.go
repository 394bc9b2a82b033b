// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/panics"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/learning"
)

// recorder stores the writes, events and migrations that a Learner reports.
type recorder struct {
	writes []model.Write
	events []learning.Event
	// migrated lists the endpoints at which the Learner saw a migrating VM arrive.
	migrated []model.EndpointRef
}

func (r *recorder) Write(w model.Write)                  { r.writes = append(r.writes, w) }
func (r *recorder) Event(e learning.Event)               { r.events = append(r.events, e) }
func (r *recorder) Migrated(e model.EndpointRef, _ bool) { r.migrated = append(r.migrated, e) }

// learnBench is a Learner that the test runs step by step. It uses the network "red", with the endpoint "vm" on port
// 1. All its hosts use the same IP family.
type learnBench struct {
	*Learner
	t    *testing.T
	sink *recorder
	of   func(n int) netip.Addr // returns the IP address of host number n
}

const benchPort = table.PortID(1<<16 | 1)

var benchEndpoint = model.EndpointKey{Namespace: "default", Name: "vm"}

// learnInBoth runs a test twice: with IPv4 hosts and with IPv6 hosts.
func learnInBoth(t *testing.T, test func(*testing.T, func() *learnBench)) {
	for name, format := range map[string]string{"v4": "10.0.0.%d", "v6": "fd00:10::%d"} {
		t.Run(name, func(t *testing.T) {
			test(t, func() *learnBench {
				b := newLearnBench(t)
				b.of = func(n int) netip.Addr { return netip.MustParseAddr(fmt.Sprintf(format, 10+n)) }
				return b
			})
		})
	}
}

func newLearnBench(t *testing.T) *learnBench {
	t.Helper()
	c := DefaultConfig()
	r := &recorder{}
	l, err := New(Options{Node: "node1", Config: c, Feed: NewFeed(), Write: r.Write, Event: r.Event, Migrated: r.Migrated, Wall: time.Now, Log: slog.Default()})
	if err != nil {
		t.Fatal(err)
	}
	e, err := fastpath.New(optiontest.Override(fastpath.DefaultConfig(), fastpath.Config{Workers: 1, MaxPorts: 2}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Stop(); err != nil {
			t.Error(err)
		}
	})
	l.source = e.Observations()
	l.skew = l.mono() - l.source.Now()
	return &learnBench{Learner: l, t: t, sink: r}
}

// all runs the Learner until it has no more input to process.
func (b *learnBench) all() {
	for b.step() {
	}
}

func (b *learnBench) red(listed bool) {
	n := model.Network{Name: "red", ID: 1, Learning: model.Learning{Enabled: true},
		Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00:10::/64")}}
	hosted := map[string]bool{}
	if listed {
		hosted["red"] = true
	}
	b.OnDesired(model.Delta{Networks: map[string]*model.Network{"red": &n}}, hosted, true)
}

func (b *learnBench) endpoint() {
	e := model.Endpoint{Network: "red", Node: "node1",
		EndpointKey: benchEndpoint}
	b.OnDesired(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{benchEndpoint: &e}}, map[string]bool{"red": true}, true)
}

func (b *learnBench) port(id table.PortID, up bool) {
	b.onPorts(map[table.PortID]learning.Port{id: {ID: id, Endpoint: benchEndpoint, Up: up}}, true)
}

// frame passes the Learner an observation of a frame from host number n, as a worker would.
func (b *learnBench) frame(n int) {
	b.post(func() {
		b.observe(snoop.Observation{
			IP: packet.IPFromAddr(b.of(n)), MAC: packet.MACFromUint64(2<<40 | uint64(n)), Time: b.source.Now(), Port: benchPort, Class: arpnd.Strong,
		})
	})
}

// both returns the expected writes of the operation op for the MAC and the IP address of host number n.
func (b *learnBench) both(op string, n int) []string {
	return []string{fmt.Sprintf("%s red %v", op, packet.MACFromUint64(2<<40|uint64(n))), fmt.Sprintf("%s red %v", op, b.of(n))}
}

// wrote processes all pending input. It returns, as text, the writes that were made since the last call.
func (b *learnBench) wrote() (all []string) {
	b.all()
	for _, w := range b.sink.writes {
		all = append(all, w.Op.String()+" "+w.Key.String())
	}
	b.sink.writes = nil
	return all
}

func (b *learnBench) want(what string, want ...string) {
	b.t.Helper()
	got := b.wrote()
	if len(got) != len(want) {
		b.t.Fatalf("%s: wrote %q, want %q", what, got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			b.t.Fatalf("%s: wrote %q, want %q", what, got, want)
		}
	}
}

// The Learner writes nothing until it knows the desired state, knows its ports and is allowed to write. These three
// conditions may come true in any order. The Learner then writes the bindings of the hosts that it has seen so far.
func TestNothingIsWrittenBeforeTheGates(t *testing.T) {
	steps := []func(*learnBench){
		func(b *learnBench) {
			b.red(true)
			b.endpoint()
		},
		func(b *learnBench) { b.port(benchPort, true) },
		func(b *learnBench) { b.MayWrite(true) },
	}
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		for last := range steps {
			b := bench()
			for i, f := range steps {
				if i != last {
					f(b)
				}
			}
			b.frame(7)
			b.want("before the last condition holds")
			steps[last](b)
			b.want("after all conditions hold", b.both("create", 7)...)
		}
	})
}

// A host may send its only frame before the Learner knows that the host's port is up, or before the network's bindings
// are listed. The host is still learned.
func TestFirstFramesOfAPortAreKept(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) { firstFrames(t, bench()) })
}

func firstFrames(t *testing.T, b *learnBench) {
	b.MayWrite(true)
	b.red(false)
	b.port(benchPort, false)
	b.frame(7)
	b.want("port down, network not listed")
	b.red(true)
	b.endpoint()
	b.want("port down")
	b.port(benchPort, true)
	b.want("port up", b.both("create", 7)...)
	for i := range uint64(2 * maxEarly) {
		b.post(func() {
			b.observe(snoop.Observation{Port: benchPort + 1, MAC: packet.MACFromUint64(i), Class: arpnd.Strong})
		})
	}
	b.all()
	if len(b.early) != maxEarly {
		t.Errorf("kept %d observations of an unknown port, want maxEarly", len(b.early))
	}
	b.post(func() {
		b.now.Mono += earlyFor + b.skew
		b.replay()
	})
	b.all()
	if len(b.early) != 0 {
		t.Errorf("%d early observations never expired", len(b.early))
	}
}

func (b *learnBench) Set(k model.Key, x model.Binding) {
	b.opts.Feed.Add(model.Feedback{Kind: model.BindingStored, Key: k, Binding: &x})
}

func (b *learnBench) Gone(k model.Key, uid string) {
	b.opts.Feed.Add(model.Feedback{Kind: model.BindingGone, Key: k, Binding: &model.Binding{Version: model.Version{UID: uid}}})
}

// store simulates a successful write: it sends the Learner the watch event and the write's result. It returns the
// stored binding.
func (b *learnBench) store(w model.Write) model.Binding {
	w.New.Version = model.Version{UID: w.Key.String(), ResourceVersion: "5"}
	b.Set(w.Key, w.New)
	b.opts.Feed.Add(model.Feedback{Kind: model.WriteDone, Key: w.Key, Seq: w.Seq, Result: model.Result{Version: w.New.Version}})
	return w.New
}

// oneHost meets all the conditions under which the Learner may write, and then reports one frame of host 7.
func (b *learnBench) oneHost() {
	b.red(true)
	b.endpoint()
	b.port(benchPort, true)
	b.MayWrite(true)
	b.frame(7)
	b.all()
}

// When a port's sockets are re-created, the port gets a new ID but keeps its learned bindings. When the port is
// removed, its bindings are deleted.
func TestRecreatedPortKeepsItsBindings(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		b := bench()
		b.oneHost()
		for _, w := range b.sink.writes {
			b.store(w)
		}
		b.wrote()
		b.port(benchPort+1<<16, true)
		b.want("after the port was re-created")
		b.onPorts(nil, true)
		b.want("gone", b.both("delete", 7)...)
	})
}

// A dormant endpoint waits for a migrating VM. The VM's first frame there shows that the VM has arrived, unless the
// frame has the class Weak. In neither case does the frame create a learned binding.
func TestStandbyEndpointMigrates(t *testing.T) {
	b := newLearnBench(t)
	own := packet.MAC{2, 0, 0, 0, 0, 9}
	e := model.Endpoint{Network: "red", Node: "node1", MAC: own, Standby: true,
		EndpointKey: benchEndpoint,
		UID:         "target"}
	b.red(true)
	b.OnDesired(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{benchEndpoint: &e}}, map[string]bool{"red": true}, true)
	b.port(benchPort, true)
	b.MayWrite(true)
	for _, class := range []arpnd.Class{arpnd.Weak, arpnd.Packet, arpnd.Strong} {
		b.post(func() {
			b.observe(snoop.Observation{MAC: own, Time: b.source.Now(), Port: benchPort, Class: class})
		})
		b.want("the workload's own frames")
		if migrated := len(b.sink.migrated) == 1 && b.sink.migrated[0] == e.EndpointRef; migrated != (class > arpnd.Weak) {
			t.Errorf("after a frame of class %v these migrated: %v", class, b.sink.migrated)
		}
		b.sink.migrated = nil
	}
}

// When one object changes many times while the Learner is busy, the Learner's queue does not grow. The Learner ends up
// with the object's latest state.
func TestInboxKeepsTheLatest(t *testing.T) {
	b := newLearnBench(t)
	b.red(true)
	b.endpoint()
	b.port(benchPort, true)
	b.all()
	k := model.MACKey("red", packet.MAC{2, 0, 0, 0, 0, 7})
	state := func(n int) model.Binding {
		return model.Binding{Node: "node2", Segment: uint32(n), Version: model.Version{UID: fmt.Sprint(n / 100), ResourceVersion: fmt.Sprint(n + 1)}}
	}
	for n := range 1000 {
		if n%100 == 0 && n > 0 {
			b.Gone(k, fmt.Sprint(n/100-1))
		}
		b.Set(k, state(n))
		b.red(true)
		b.endpoint()
		b.port(benchPort, n%2 == 1)
	}
	if n := len(b.inbox.calls) + len(b.opts.Feed.messages); n != 1 {
		t.Errorf("%d messages wait after 1000 changes of one binding, want 1", n)
	}
	b.all()
	if got, _ := b.core.Holds(k); got.Segment != 999 {
		t.Errorf("the learner has %+v, want the latest, segment 999", got)
	}
	b.Set(k, state(1000))
	b.Gone(k, "10")
	b.all()
	if got, ok := b.core.Holds(k); ok {
		t.Errorf("the learner has %+v after the last was deleted", got)
	}
}

// A learned host and its move to another node appear in the status counters and in the list of moves.
func TestLearningStatusCounts(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		synctest.Test(t, func(t *testing.T) { learningStatusCounts(t, bench()) })
	})
}

func learningStatusCounts(t *testing.T, b *learnBench) {
	b.oneHost()
	for i, w := range b.sink.writes {
		moved := b.store(w)
		moved.Node = "node2"
		moved.Endpoint = model.EndpointRef{}
		moved.Moves = int32(i + 1)
		moved.Version.ResourceVersion = "6"
		b.Set(w.Key, moved)
	}
	b.all()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.run(ctx)
	}()
	defer func() {
		stop()
		<-done
	}()
	s := b.Status(ctx)
	if s == nil {
		t.Fatal("no status")
	}
	rightActions := s.Writes["create"] == 2 && s.Writes["takeover"] == 0 && s.Events["lost"] == 2
	if !s.Open || s.Entries != 2 || s.Observations != 1 || !rightActions {
		t.Errorf("unexpected counters in the status: status %+v", s)
	}
	moves, err := b.Moves(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, m := range moves {
		lines = append(lines, fmt.Sprint(m.Network, " ", m.Key, " ", m.MAC, " from ", m.FromNode, " ", m.FromEndpoint, " to ", m.Node, m.Endpoint, " ", m.Moves))
	}
	want := []string{fmt.Sprintf("red %v 02:00:00:00:00:07 from node1 default/vm to node2 2", b.of(7)), "red 02:00:00:00:00:07  from node1 default/vm to node2 1"}
	if !slices.Equal(lines, want) {
		t.Errorf("moves %q, want %q", lines, want)
	}
}

func TestNothingIsLearnedOnceAConditionEnds(t *testing.T) {
	setEndpoint := func(e *model.Endpoint) func(*learnBench) {
		return func(b *learnBench) {
			b.OnDesired(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{benchEndpoint: e}}, map[string]bool{"red": true}, true)
		}
	}
	for name, end := range map[string]func(*learnBench){
		"the endpoint is deleted":         setEndpoint(nil),
		"the endpoint is on another node": setEndpoint(&model.Endpoint{EndpointKey: benchEndpoint, Network: "red", Node: "node2"}),
		"the network is not listed":       func(b *learnBench) { b.red(false) },
		"the node may not write":          func(b *learnBench) { b.MayWrite(false) },
	} {
		b := newLearnBench(t)
		b.of = func(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}) }
		b.oneHost()
		b.want("at first", b.both("create", 7)...)
		end(b)
		b.all()
		b.frame(8)
		b.want(name)
	}
}

// The Feed (the Learner's input queue) replaces a queued state of a binding with a newer state. The Feed must keep both
// states if one of these messages is queued between them: the result of a write to that binding, or a restore of the
// API server.
func TestFeedKeepsStatesBehindAnswersAndRestores(t *testing.T) {
	k := model.MACKey("red", packet.MAC{2, 0, 0, 0, 0, 7})
	for _, between := range []model.Feedback{
		{Kind: model.WriteDone, Key: k}, {Kind: model.ServerRestored}, {Kind: model.BindingStored, Key: model.MACKey("blue", k.MAC)},
	} {
		f, want := NewFeed(), 3
		if between.Kind == model.BindingStored {
			want = 2 // the two states are merged, and the other network's message remains
		}
		f.Add(model.Feedback{Kind: model.BindingStored, Key: k})
		f.Add(between)
		f.Add(model.Feedback{Kind: model.BindingStored, Key: k})
		if got := len(f.take()); got != want {
			t.Errorf("%+v between two states: %d messages, want %d", between, got, want)
		}
	}
}

func TestLearningContinuesAfterAPanic(t *testing.T) {
	b := newLearnBench(t)
	b.opts.Guard = panics.NewGuard(slog.New(slog.DiscardHandler))
	b.post(func() { b.core.Apply(nil, b.now) })
	ctx, stop := context.WithCancel(t.Context())
	defer b.Start(ctx, b.source)()
	defer stop()
	testkit.Until(t, "a finding", func() bool { return len(b.opts.Guard.Findings("node1")) == 1 })
	testkit.Until(t, "the learner to answer", func() bool { return b.Status(ctx) != nil })
}

// A panic while the Learner handles one input must not lose the inputs that are queued behind it. No input is sent
// twice, so a lost input would be missing until the agent restarts.
func TestPanicCostsOnlyItsOwnInput(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		b := bench()
		b.opts.Guard = panics.NewGuard(slog.New(slog.DiscardHandler))
		b.post(func() { b.core.Apply(nil, b.now) })
		b.red(true)
		b.endpoint()
		b.port(benchPort, true)
		b.MayWrite(true)
		b.guarded(b.all)
		b.frame(7)
		b.want("after the panic", b.both("create", 7)...)
	})
}
