// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/notices"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// cluster is an API server and four nodes, in simulated time.
type cluster struct {
	*apisim.Server
	scenario
	t     *testing.T
	nodes []*simulatedNode
	began time.Time
	// closedPorts holds the names of the endpoints whose workloads have ended.
	closedPorts sync.Map

	mu      sync.Mutex
	history []event
}

// event is a step of a VM, or a fault if vm is nil.
type event struct {
	vm   *simulatedVM
	text string
}

type simulatedNode struct {
	name  string
	link  *apisim.Link
	agent atomic.Pointer[simulatedAgent] // nil while the agent restarts
}

// simulatedAgent runs the parts of an agent that read objects and write static bindings.
type simulatedAgent struct {
	source *source.Source
	static *Static
	stop   func()

	// These are the tables by which the node forwards.
	mu        sync.Mutex
	fdb       map[model.Key]*model.Binding
	endpoints map[model.EndpointKey]*model.Endpoint
}

// dice makes the random choices of one goroutine.
type dice struct{ *rand.Rand }

func newDice(seed, stream int) dice { return dice{rand.New(rand.NewPCG(uint64(seed), uint64(stream)))} }

func (d dice) sleepUpTo(limit time.Duration) { time.Sleep(time.Duration(d.Int64N(int64(limit)))) }

func (d dice) node(c *cluster) *simulatedNode { return c.nodes[d.IntN(len(c.nodes))] }

func newCluster(t *testing.T, s scenario) *cluster {
	c := &cluster{Server: apisim.New(), scenario: s, t: t, began: time.Now()}
	c.Put(&v1alpha1.Network{
		Name: "red", UID: "uid-red",
		Spec: v1alpha1.NetworkSpec{ID: 1, NamespaceSelector: &v1alpha1.LabelSelector{}, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24"}},
	})
	for i := range 4 {
		n := &simulatedNode{name: fmt.Sprint("n", i+1), link: c.Link()}
		c.nodes = append(c.nodes, n)
		// A node watches the bindings of a Network only while it has a member.
		peer := pod("peer-"+n.name, byte(100+i))
		peer.Spec.NodeName = n.name
		c.Put(peer)
	}
	for _, n := range c.nodes {
		c.startAgent(n)
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.agent.Swap(nil).stop()
		}
		time.Sleep(time.Minute) // delayed requests and notices end
	})
	time.Sleep(2 * time.Second)
	return c
}

func (c *cluster) record(vm *simulatedVM, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	text := fmt.Sprintf("%7.2f s: %s", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
	c.history = append(c.history, event{vm, text})
}

// logHistory logs the faults, and the steps of one VM.
func (c *cluster) logHistory(vm *simulatedVM) {
	for _, e := range c.history {
		if e.vm == nil || e.vm == vm {
			c.t.Log(e.text)
		}
	}
}

func (c *cluster) startAgent(n *simulatedNode) {
	api, err := client.New(n.link.Config())
	testkit.Must(c.t, err)
	a := &simulatedAgent{
		source: source.New(source.Options{Client: api, Node: n.name, Notices: !c.native}),
		fdb:    map[model.Key]*model.Binding{}, endpoints: map[model.EndpointKey]*model.Endpoint{},
	}
	w := writer.New[source.Object](writer.Options{API: api})
	sender := notices.NewSender(notices.Options{Moves: a.source.OwnMoves, Nodes: a.source.NodeCount, Send: c.lossyUnderlay()})
	a.static = NewStatic(StaticOptions{Source: a.source, Node: n.name, Queue: w, Port: c.port, Announce: sender.Announce})

	ctx, cancel := context.WithCancel(c.t.Context())
	var group sync.WaitGroup
	a.stop = func() {
		cancel()
		group.Wait()
	}
	group.Go(func() { a.source.Run(ctx) })
	group.Go(func() { sender.Run(ctx) })
	group.Go(func() {
		a.followSource(ctx, sync.OnceFunc(func() {
			a.static.Resync()
			group.Go(func() { w.Run(ctx, a.static) })
		}))
	})
	n.agent.Store(a)
}

// followSource updates the tables until ctx ends. It calls "listed" after each update once the Source has all objects.
func (a *simulatedAgent) followSource(ctx context.Context, listed func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.source.Changes():
		}
		delta, gates := a.source.Take()
		a.mu.Lock()
		maps.Copy(a.fdb, delta.FDB)
		maps.Copy(a.endpoints, delta.Endpoints)
		a.mu.Unlock()
		if gates.Open() && gates.Hosted["red"] {
			listed()
		}
	}
}

// lossyUnderlay returns a function that passes a notice to all nodes, but loses every seventh copy.
func (c *cluster) lossyUnderlay() func(model.Move) {
	var copies atomic.Int64
	return func(m model.Move) {
		for _, n := range c.nodes {
			if a := n.agent.Load(); a != nil && copies.Add(1)%7 != 0 {
				time.AfterFunc(time.Millisecond, func() { a.source.ReceiveMove(m) })
			}
		}
	}
}

func (c *cluster) port(k model.EndpointKey) (port, why string, settled bool) {
	if _, closed := c.closedPorts.Load(k.Name); closed {
		return "", "the device is gone", true
	}
	return k.Name, "", true
}

// agentOf returns the agent of an endpoint's node, or nil while it restarts.
func (c *cluster) agentOf(e *v1alpha1.NetworkEndpoint) *simulatedAgent {
	for _, n := range c.nodes {
		if n.name == e.Spec.NodeName {
			return n.agent.Load()
		}
	}
	return nil
}

// sendFrame sends a frame from a guest. The data path reports it only if the port is dormant.
func (c *cluster) sendFrame(from *v1alpha1.NetworkEndpoint, announcement bool) {
	a := c.agentOf(from)
	if a == nil {
		return
	}
	a.mu.Lock()
	e := a.endpoints[keyOf(from)]
	a.mu.Unlock()
	if e != nil && e.Standby {
		a.static.Migrated(e.EndpointRef, announcement)
	}
}

func keyOf(e *v1alpha1.NetworkEndpoint) model.EndpointKey {
	return model.EndpointKey{Namespace: e.Namespace, Name: e.Name}
}

// causeFaults causes one fault after another until the given time.
func (c *cluster) causeFaults(d dice, until time.Time) {
	linkFaults := []apisim.Faults{{Cut: true}, {Delay: 7 * time.Second}, {WatchLag: 9 * time.Second}, {Loss: 0.6}}
	for time.Now().Before(until) {
		d.sleepUpTo(15 * time.Second)
		n := d.node(c)
		switch kind := d.IntN(8); {
		case kind < len(linkFaults):
			c.record(nil, "the link of %s has the fault %+v", n.name, linkFaults[kind])
			n.link.Set(linkFaults[kind])
			d.sleepUpTo(40 * time.Second)
			n.link.Set(apisim.Faults{})
			c.record(nil, "the link of %s works", n.name)
		case kind == 4:
			c.record(nil, "the API server stops")
			start := c.Stop()
			d.sleepUpTo(20 * time.Second)
			start()
			c.record(nil, "the API server runs")
		case kind == 5 && c.restores:
			c.record(nil, "etcd is backed up")
			restore := c.Backup()
			d.sleepUpTo(30 * time.Second)
			restore()
			c.record(nil, "etcd is restored")
		default:
			c.restartAgent(n, d)
		}
	}
}

func (c *cluster) restartAgent(n *simulatedNode, d dice) {
	a := n.agent.Swap(nil)
	if a == nil {
		return // it is restarting already
	}
	c.record(nil, "the agent of %s stops", n.name)
	a.stop()
	d.sleepUpTo(3 * time.Second)
	c.startAgent(n)
	c.record(nil, "the agent of %s runs", n.name)
}
