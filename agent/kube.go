// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"picot.dev/picot/agent/metrics"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/bindings"
	"picot.dev/picot/k8s/client"
	cniserver "picot.dev/picot/k8s/cni/server"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/k8s/history"
	"picot.dev/picot/k8s/lease"
	"picot.dev/picot/k8s/nodelabels"
	"picot.dev/picot/k8s/notices"
	"picot.dev/picot/k8s/podcheck"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
	"picot.dev/picot/learning/learner"
)

// kube is the agent's Kubernetes side. It reads the desired state from the API server and writes this
// node's bindings.
type kube struct {
	nat          bool            // the setting nat
	loopFindings *finding.Latest // the findings of the agent's event loop
	summary      func() string   // returns the status for the node's Lease

	api      *client.Client
	node     *lease.Node
	source   *source.Source
	static   *bindings.Static
	writer   *writer.Writer[source.Object]
	events   *events.Recorder
	history  *history.Log
	journal  *bindings.Journal
	learned  *bindings.Learned
	learner  *learner.Learner
	underlay *nodeStatus
	labels   *nodelabels.Labels
	notices  *notices.Sender
	// cni answers the requests of the CNI plugin. It is nil if the agent runs with --cni=false.
	cni *cniserver.Server
	// pods checks the interfaces of the running pods. It is nil if cni is.
	pods       *podcheck.Checker
	portStates *portStates
	writes     *writes
	namespace  string // the namespace in which picot is installed
	log        *slog.Logger
	// mayWrite signals that this process may start writing to the API server, because it has taken over as
	// the node's agent. It receives a single value. True means that the previous agent has certainly stopped
	// writing, and false that this is not known.
	mayWrite chan bool
}

func newKube(c *Config, took metrics.Timings) (*kube, error) {
	config, err := client.Config(c.Kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("--kubeconfig %s: %w", c.Kubeconfig, err)
	}
	return connect(config, c, took, time.Now)
}

// connect creates the Kubernetes client and the parts of the agent that use it. It sends no request. The
// function wall is the clock for the timestamps in learned bindings.
func connect(config *rest.Config, c *Config, took metrics.Timings, wall func() time.Time) (*kube, error) {
	api, err := client.New(config)
	if err != nil {
		return nil, fmt.Errorf("API server: %w", err)
	}
	k := &kube{api: api, portStates: newPortStates(), underlay: &nodeStatus{node: c.NodeName}, writes: newWrites(), log: c.Log, mayWrite: make(chan bool, 1)}
	k.namespace, err = client.Namespace(c.Namespace, c.InCluster)
	if err != nil {
		return nil, err
	}
	k.node, err = lease.NewNode(lease.NodeOptions{
		Client: api, Namespace: v1alpha1.NodesNamespace, Node: c.NodeName, Instance: rand.Text(),
		Every: c.Leases.Interval, Duration: c.Leases.Stale, Summary: func() string { return k.summary() }, Log: c.Log,
	})
	if err != nil {
		return nil, err
	}
	k.events = events.New(api, "picot-agent", c.NodeName, c.Log)
	if err := k.connectBindings(c, took, wall); err != nil {
		return nil, err
	}
	k.labels = nodelabels.New(api, c.NodeName, c.RunDir, c.Log)
	if c.CNI {
		k.cni, k.pods = newCNI(c, k)
	}
	return k, nil
}

// connectBindings creates the components that read and write bindings in the API server, in the order of
// their dependencies. The package comment of learning/learner shows how data flows between them.
func (k *kube) connectBindings(c *Config, took metrics.Timings, wall func() time.Time) (err error) {
	feed := learner.NewFeed()
	k.writer = writer.New[source.Object](writer.Options{API: k.api, Observe: k.writes.observe, Log: c.Log})
	// With native SRv6, any host on the underlay could forge the notice of a live migration.
	authenticated := c.Transport == model.UDP
	k.nat = c.NAT
	k.source = source.New(source.Options{Client: k.api, Node: c.NodeName, Feedback: feed.Add, Notices: authenticated, NAT: c.NAT, Log: c.Log})
	k.notices = notices.NewSender(notices.Options{
		Moves: k.source.OwnMoves, Nodes: k.source.NodeCount, Send: func(m model.Move) { k.learner.SendMove(m) },
	})
	k.history = history.NewLog(c.Log)
	k.journal = bindings.NewJournal(k.source, k.recordChange)
	k.static = bindings.NewStatic(bindings.StaticOptions{
		Source: k.source, Queue: k.writer, Node: c.NodeName, Port: k.portStates.port, Closed: k.portStates.closed, Journal: k.journal,
		Announce: k.notices.Announce,
	})
	k.learned = bindings.NewLearned(bindings.LearnedOptions{
		API: k.api, Source: k.source, Queue: k.writer, Feedback: feed.Add, Took: took.Learn.Observe, Journal: k.journal,
	})
	k.learner, err = learner.New(learner.Options{
		Node: c.NodeName, Config: c.Learning, LeaseStale: c.Leases.Stale, ClaimsFile: learner.ClaimsPath(c.RunDir),
		Write: k.learned.Write, Feed: feed, Migrated: k.static.Migrated, Moved: k.source.ReceiveMove, Announced: k.static.Announced,
		Event: k.recordMove, Wall: wall, Log: c.Log, Guard: c.guard,
	})
	return err
}

// run watches the API server and passes each change to send, until ctx ends. It starts writing only after all
// objects have been listed once.
func (k *kube) run(ctx context.Context, send func(update)) {
	defer k.history.Flush()
	var group sync.WaitGroup
	defer group.Wait()
	if k.cni != nil {
		k.cni.Load()
	}
	group.Go(func() { k.source.Run(ctx) })
	group.Go(func() { k.notices.Run(ctx) })
	group.Go(func() { k.events.Run(ctx) })
	group.Go(func() { k.labels.Run(ctx) })
	opened := false
	relists := uint64(0)
	// here holds the network of each endpoint on this node. It is needed only at startup, to tell
	// when the bindings of all these networks have been listed.
	here := map[model.EndpointKey]string{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.source.Changes():
		}
		delta, gates := k.source.Take()
		opening := false
		if !opened {
			opening = allListed(here, &delta, &gates)
			opened = opening
		}
		u := update{delta: delta, synced: opened, hosted: gates.Hosted, explicitDeletes: explicitDeletes(&delta, k.source)}
		if n := k.source.Relists(); n != relists {
			relists, u.relisted = n, true
		}
		u.findings = k.source.WatchFindings(opened)
		for _, list := range k.source.Problems() {
			for _, p := range list {
				u.findings = append(u.findings, findingOf(p, k.source.Endpoint, k.nat))
				u.rejected = u.rejected || p.Object.Kind != model.KindPolicy
			}
		}
		u.findings = u.findings.Sorted()
		send(u)
		if opening {
			k.static.Resync()
			group.Go(func() { k.write(ctx) })
		}
	}
}

// objectCache is the part of source.Source that [explicitDeletes] reads.
type objectCache interface {
	Endpoint(model.EndpointKey) (resolve.Endpoint, bool)
	Network(name string) (model.Network, bool)
}

// explicitDeletes counts the endpoints that the change d removes although their NetworkEndpoint still exists.
// Either a client is deleting that object, or its spec is invalid. The agent does not treat such a removal as
// an accident. The count leaves out valid endpoints that are removed because their Network has disappeared.
func explicitDeletes(d *model.Delta, s objectCache) (n int) {
	for key, e := range d.Endpoints {
		if e != nil {
			continue
		}
		row, there := s.Endpoint(key)
		_, known := s.Network(row.Network)
		if there && (known || !row.Entitled()) {
			n++
		}
	}
	return n
}

// allListed reports whether all objects have been listed once. That includes the bindings of every network
// that has a local endpoint.
//
// A restarted agent forwards by the state in its checkpoint file until then. If it switched to the listed
// objects earlier, it would briefly forget the hosts on other nodes.
func allListed(here map[model.EndpointKey]string, d *model.Delta, g *source.Gates) bool {
	for key, e := range d.Endpoints {
		delete(here, key)
		if e != nil {
			here[key] = e.Network
		}
	}
	for _, network := range here {
		if !g.Hosted[network] {
			return false
		}
	}
	return g.Open()
}

// write runs k.writeAll, which does the agent's writes to the API server. It first waits until
// this process is the node's only agent. k.writeAll then runs only while this agent holds the node's Lease.
func (k *kube) write(ctx context.Context) {
	select {
	case alone := <-k.mayWrite:
		k.node.Run(ctx, alone, k.writeAll)
	case <-ctx.Done():
	}
}

// writeAll runs all components that write to the API server: the write queue for bindings and statuses, and
// the CNI server.
func (k *kube) writeAll(ctx context.Context) {
	k.learner.MayWrite(true)
	defer k.learner.MayWrite(false)
	var group sync.WaitGroup
	defer group.Wait()
	if k.cni != nil {
		k.cni.Load()
		group.Go(func() { k.cni.Run(ctx) })
		group.Go(func() { k.pods.Run(ctx, k.cni) })
	}
	group.Go(func() { k.writer.Run(ctx, k.static, k.underlay, k.learned) })
}

// setPortStates records the state of the ports, and queues a status write for each endpoint whose port
// changed. The agent's event loop calls it each time it has applied the desired state.
func (k *kube) setPortStates(states map[model.EndpointKey]ports.State) {
	for _, key := range k.portStates.set(states) {
		if k.portStates.closed(key) {
			k.static.PortClosed(key)
		}
		k.writer.Enqueue(source.EndpointObject(key), writer.Static)
	}
}

// portStates holds the port states that the agent's event loop last reported, so that the goroutines that
// write the endpoints' status can read them.
type portStates struct {
	mu     sync.Mutex
	states map[model.EndpointKey]ports.State
}

func newPortStates() *portStates {
	return &portStates{states: map[model.EndpointKey]ports.State{}}
}

// set replaces all port states, and returns the endpoints whose state changed.
func (b *portStates) set(states map[model.EndpointKey]ports.State) (changed []model.EndpointKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for k, n := range states {
		if old, ok := b.states[k]; !ok || old != n {
			changed = append(changed, k)
		}
	}
	for k := range b.states {
		if _, ok := states[k]; !ok {
			changed = append(changed, k)
		}
	}
	b.states = states
	return changed
}

func (b *portStates) port(k model.EndpointKey) (port, why string, settled bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, ok := b.states[k]
	return n.Device, n.Why, ok
}

func (b *portStates) closed(k model.EndpointKey) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.states[k].Open
}

// findingOf converts the problem of an object. A tenant can cause most problems of a pod's endpoint, by the pod's
// requests and labels, or by changing its Namespace or its Network. But only another program can make the endpoint of a
// running pod invalid, or take its MAC or address. The routers of spec.nat are an exception, because they keep no tenant
// from editing its Network. nat is the setting of that name.
func findingOf(p model.Problem, endpoint func(model.EndpointKey) (resolve.Endpoint, bool), nat bool) finding.Finding {
	f := finding.InCluster(p)
	e, _ := endpoint(model.EndpointKey{Namespace: p.Object.Namespace, Name: p.Object.Name})
	damaged := f.Code == finding.ObjectConflict || (f.Code == finding.ObjectInvalid && p.Field != resolve.LabelsField)
	isRouter := nat && p.Object.Namespace == wellknown.NATNamespace
	if e.Attachment != "" && (!e.Kept || !damaged || isRouter) {
		f.Severity = finding.Workload
	}
	return f
}
