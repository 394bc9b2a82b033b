// SPDX-License-Identifier: Apache-2.0

// Package learner runs the learning core, and connects it to the workers and to the Kubernetes side.
//
// A learned address travels to the API server on one path, and returns to the core on one path:
//
//	          observation            model.Write
//	worker ───────────────► Learner ─────────────► bindings.Learned ───► writer ───► API server
//	  ▲                     (Core)                        │                              │
//	  │                        ▲                          │ result of the write          │ watch
//	  │                        │      model.Feedback      ▼                              ▼
//	  │                        └──────────────────────── Feed ◄─────────────────────── source
//	  │                                                           stored bindings        │
//	  └──────────────── forwarding tables ◄──────────── agent's loop ◄───────────────────┘
//
// Only the core decides what to write and when to retry: bindings.Learned and the writer send each
// write once. The forwarding tables of all nodes, including this one, get learned bindings from the watch alone.
//
// The agent's loop passes the node's networks, endpoints and ports to the Learner, and sends the
// core's probes, notices and last-seen queries to the workers (workers.go).
//
// A Learner has its own goroutine, so that a port which floods it with new hosts does not delay the
// agent's loop, and a slow loop does not delay the move of a host. Any goroutine may call its methods,
// except those in workers.go, which only the agent's loop may call.
package learner

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/panics"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/learning"
)

// Options connects a Learner to the rest of the agent. All fields but ClaimsFile are required. The Learner
// calls the functions from its own goroutine, so they must not block.
type Options struct {
	Node   string
	Config Config
	// LeaseStale is the time after which a Lease is stale. A node without an SRv6Node counts as down after that time.
	LeaseStale time.Duration
	// ClaimsFile keeps the claims that are not stored yet for the next agent; see [ClaimsPath].
	ClaimsFile string
	// Write sends the write of a learned binding to the API server. The write's result must be added to Feed.
	Write func(model.Write)
	Feed  *Feed
	// Event is called to notify users, for example when a host has moved or a port has reached a limit.
	Event func(learning.Event)
	// Migrated is called when an endpoint that waits for a live migration sends a frame from its own MAC. The
	// argument "announced" is true for a RARP, a gratuitous ARP or a Neighbor Advertisement.
	Migrated func(e model.EndpointRef, announced bool)
	// Moved is called for each notice in which another node reports that a VM has migrated to it.
	Moved func(model.Move)
	// Announced is called when the workload of an endpoint announces one of its virtual addresses, or answers
	// for one whose holder is silent. The argument router is the Router flag of a Neighbor Advertisement.
	Announced func(e model.EndpointRef, address model.Key, router bool)
	// Wall returns the wall clock time for the timestamps in bindings.
	Wall  func() time.Time
	Log   *slog.Logger
	Guard *panics.Guard
}

// Observations is the source of the workers' observations. The data path implements it.
type Observations interface {
	Drain(most int, f func(snoop.Observation)) int
	Wait() <-chan struct{}
	Now() int64
	Counts() (reported, full uint64)
	Signals() *outbox.Reader[snoop.Signal]
}

// Learner runs the learning core in its own goroutine. Create one with [New].
type Learner struct {
	opts   Options
	log    *slog.Logger
	start  time.Time
	source Observations
	skew   int64 // nanoseconds to add to a time on the workers' clock to get the time on the learner's clock
	wake   chan struct{}

	inbox    inbox
	findings finding.Latest

	mu sync.Mutex
	// The following fields queue the learner's requests to the workers, and are guarded by mu. Only the
	// agent's main loop may call the workers, so the requests wait until that loop calls RunRequests.
	asks     []learning.Ask
	probes   []learning.Probe
	notices  []learning.Notice
	checks   []snoop.Signal // those that the tables must answer; see signal
	defences []learning.Defence
	counts   bool // true if RunRequests should read how many frames exceeded each port's observation limit
	requests chan struct{}

	// Only the agent's main loop uses the next three fields. They remember what the loop last told the
	// learner about the ports.
	portNetworks map[table.PortID]*model.Network
	knownPorts   map[table.PortID]learning.Port
	knowsAll     bool

	// Only the learner's goroutine uses the remaining fields.
	core      *learning.Core
	now       learning.Now
	networks  map[string]model.Network // all networks in the desired state
	hosted    map[string]bool          // the networks whose bindings are fully loaded, and which were therefore passed to the Core
	endpoints map[model.EndpointKey]model.Endpoint
	nodes     map[string]bool
	ports     map[table.PortID]learning.Port
	early     []snoop.Observation // the workers' observations that wait because their port or network is not known yet
	gate      struct{ source, ports, writes bool }
	limited   map[table.PortID]uint64
	// The workers count the frames that exceed each port's rate limit for learning. The field "counted" is
	// the monotonic time at which the learner last requested these counts.
	counted int64
	events  map[learning.EventKind]uint64
	// checked is the monotonic time at which the findings were last updated.
	checked int64
	// inherited holds the previous agent's claims until their ports are known, and saved the contents of the file.
	// The claims were last compared with it at savedAt, and are again at saveAt, unless that is 0.
	inherited, saved []savedClaim
	savedAt, saveAt  int64
	saver            *atomicfile.Saver
}

// An observation can arrive before the learner knows that its port is up. The learner keeps such
// observations, because the host may send nothing else for a long time. maxEarly limits their number, and
// earlyFor their age, unless they wait only for the API server.
const (
	maxEarly = 1024
	earlyFor = 5 * int64(time.Second)
)

// drainBatch is the maximum number of observations that the learner processes between two checks of its
// inbox.
const drainBatch = 256

// New returns the Learner of a node. It processes nothing until Start is called.
func New(o Options) (*Learner, error) {
	core, err := learning.NewCore(o.Node, o.Config.Options)
	if err != nil {
		return nil, err
	}
	core.SetLeaseStale(o.LeaseStale)
	log := o.Log.With("part", "learning")
	return &Learner{
		opts: o, log: log, core: core, saver: newSaver(log),
		// Start the learner's monotonic clock at one second, because learning.Core treats a time of 0 as
		// unset.
		start: time.Now().Add(-time.Second),
		wake:  make(chan struct{}, 1), requests: make(chan struct{}, 1),
		networks: map[string]model.Network{}, hosted: map[string]bool{}, nodes: map[string]bool{},
		endpoints: map[model.EndpointKey]model.Endpoint{}, ports: map[table.PortID]learning.Port{},
		limited: map[table.PortID]uint64{}, events: map[learning.EventKind]uint64{},
	}, nil
}

// post queues f to run in the learner's goroutine. Any goroutine may call it.
func (l *Learner) post(f func()) {
	l.inbox.call(f)
	poke(l.wake)
}

// call runs f in the learner's goroutine, and waits until f returns or ctx ends.
func (l *Learner) call(ctx context.Context, f func()) error {
	done := make(chan struct{})
	l.post(func() {
		f()
		close(done)
	})
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Start starts the learner's goroutine, which runs until ctx ends. The returned function waits until it has
// stopped.
func (l *Learner) Start(ctx context.Context, from Observations) (wait func()) {
	l.source = from
	l.skew = l.mono() - l.source.Now()
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.run(ctx)
	}()
	return func() { <-done }
}

func (l *Learner) mono() int64 { return int64(time.Since(l.start)) }

func (l *Learner) tick() {
	l.now = learning.Now{Mono: l.mono(), Wall: l.opts.Wall().UnixMicro()}
}

func (l *Learner) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	l.tick()
	l.guarded(l.load)
	defer l.saver.Close()
	defer l.guarded(l.saveLast)
	for ctx.Err() == nil {
		token := l.source.Wait()
		more, wait := true, time.Duration(0)
		if !l.guarded(func() { more, wait = l.step(), l.updateFindings() }) {
			retry.Sleep(ctx, time.Second) // the next step may panic again
		}
		l.guarded(l.saveSoon)
		if more {
			continue
		}
		for _, next := range []int64{l.core.Next(), l.saveAt} {
			if next != 0 {
				wait = min(wait, max(time.Duration(next-l.mono()), 0))
			}
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
		case <-l.wake:
		case <-l.opts.Feed.ready:
		case <-token:
		case <-l.source.Signals().Wait():
		case <-timer.C:
		}
	}
}

// guarded calls f, and reports whether it has returned without a panic.
func (l *Learner) guarded(f func()) bool { return l.opts.Guard.Run("learning", f) }

// step processes the queued messages and one batch of observations. It reports whether more work may be
// waiting. Each input has its own guard, because no input is sent twice and a panic must not lose the others.
func (l *Learner) step() (more bool) {
	l.tick()
	// Read the inbox before the Feed, but process the Feed's messages first. The inbox may announce that a
	// network's bindings are fully loaded. This order ensures that the Core has all of those bindings before
	// it starts learning in that network.
	in := l.inbox.take()
	feedback := l.opts.Feed.take()
	for _, f := range feedback {
		l.guarded(func() { l.core.Apply(f, l.now) })
	}
	for _, f := range in.calls {
		l.guarded(f)
	}
	if in.desired != nil {
		l.guarded(func() { l.setDesired(in.desired) })
	}
	if in.ports != nil {
		l.guarded(func() { l.setPorts(in.ports) })
	}
	n := l.readObservations(drainBatch)
	if n > 0 {
		l.requestCounts()
	}
	l.source.Signals().Drain(drainBatch, func(s snoop.Signal) { l.guarded(func() { l.signal(s) }) })
	l.core.Tick(l.now)
	l.dispatch(l.core.Take())
	hadInput := len(feedback) > 0 || len(in.calls) > 0 || in.desired != nil || in.ports != nil
	return n == drainBatch || hadInput
}

// readObservations processes up to "limit" observations, and returns their number. The latest claim to an address
// wins, and each worker has its own queue. So it sorts them by the times of their frames.
func (l *Learner) readObservations(limit int) int {
	var batch []snoop.Observation
	l.source.Drain(limit, func(o snoop.Observation) { batch = append(batch, o) })
	slices.SortStableFunc(batch, func(a, b snoop.Observation) int { return cmp.Compare(a.Time, b.Time) })
	for _, o := range batch {
		l.guarded(func() { l.observe(o) })
	}
	return len(batch)
}

// observe converts an observation's time to the learner's clock and passes it on to the Core. If the
// observation's port is not known yet, it keeps the observation for later.
func (l *Learner) observe(o snoop.Observation) {
	o.Time += l.skew
	if !l.portKnown(o.Port) {
		l.early = slices.DeleteFunc(l.early, func(earlier snoop.Observation) bool {
			earlier.Time = o.Time
			return earlier == o
		})
		if len(l.early) < maxEarly {
			l.early = append(l.early, o)
		}
		return
	}
	l.deliver(o)
}

// deliver passes an observation to the Core, with one exception. If an endpoint waits for a live
// migration, a frame from its MAC can show that the VM has arrived. Such a frame is reported to
// Options.Migrated instead, unless it is only weak evidence.
func (l *Learner) deliver(o snoop.Observation) {
	if e := l.endpoints[l.ports[o.Port].Endpoint]; e.Standby && o.MAC == e.MAC {
		if o.Class > arpnd.Weak {
			l.opts.Migrated(e.EndpointRef, o.Flags&snoop.Announce != 0)
		}
		return
	}
	if o.Flags&snoop.Virtual != 0 {
		l.core.Announce(o, l.now)
		return
	}
	l.core.Observe(o, l.now)
}

// portKnown reports whether a port is up and the learning.Core knows the port's endpoint and network.
func (l *Learner) portKnown(id table.PortID) bool {
	p, ok := l.ports[id]
	if !ok || !p.Up {
		return false
	}
	e, ok := l.endpoints[p.Endpoint]
	return ok && l.hosted[e.Network]
}

// replay goes through the observations that arrived before their port was known. It delivers those whose port
// is now known, and discards those that are too old.
func (l *Learner) replay() {
	l.restore()
	var rest []snoop.Observation
	for _, o := range l.early {
		switch {
		case l.portKnown(o.Port):
			l.guarded(func() { l.deliver(o) })
		case l.now.Mono-o.Time < earlyFor, l.ports[o.Port].Up:
			rest = append(rest, o)
		}
	}
	l.early = rest
}

// Each port has a rate limit for reporting source addresses to the learner. requestCounts asks the agent's
// main loop how many frames exceeded that limit on each port. It asks at most once per second.
func (l *Learner) requestCounts() {
	if l.now.Mono-l.counted < int64(time.Second) {
		return
	}
	l.counted = l.now.Mono
	l.mu.Lock()
	l.counts = true
	l.mu.Unlock()
	poke(l.requests)
}

func (l *Learner) dispatch(in learning.Intents) {
	for _, w := range in.Writes {
		l.opts.Write(w)
	}
	for _, e := range in.Events {
		l.events[e.Kind]++
		l.opts.Event(e)
	}
	for _, t := range in.Takes {
		l.opts.Announced(t.Endpoint, t.Key, t.Router)
	}
	if len(in.Asks)+len(in.Probes)+len(in.Notices)+len(in.Defences) == 0 {
		return
	}
	l.mu.Lock()
	l.asks = append(l.asks, in.Asks...)
	l.probes = append(l.probes, in.Probes...)
	l.notices = append(l.notices, in.Notices...)
	l.defences = append(l.defences, in.Defences...)
	l.mu.Unlock()
	poke(l.requests)
}

// MayWrite sets whether this agent may write to the API server. Learning writes bindings only while may is
// true, and only after the cluster's objects and the node's ports have been loaded.
func (l *Learner) MayWrite(may bool) {
	l.post(func() {
		l.gate.writes = may
		l.setGate()
	})
}

func (l *Learner) setGate() {
	l.core.Gate(l.gate.source && l.gate.ports && l.gate.writes, l.now)
}
