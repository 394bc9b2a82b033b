// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/ranges"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// term holds the parts that run while a replica is active. Each kind of object is cached by one part, and the
// other parts ask that one.
type term struct {
	client       *client.Client
	log          *slog.Logger
	networks     *networks
	writer       *writer.Writer[string] // the only writer of the status of Networks
	nodes        *nodes
	reservations *reservations
	unplugged    *unplugged
	orphans      *orphans
	agentless    *agentlessPods
	replacer     *replacer
	unmatched    *unmatched
	definitions  *definitions
}

func newTerm(o Options, api *client.Client, recorder *events.Recorder) (*term, error) {
	nodes, err := newNodes(o, api)
	if err != nil {
		return nil, err
	}
	nodes.restarted = func(node, failure string) {
		recorder.Node(node, "AgentRestarted", "picot's agent "+failure+". Its container started it again, and the node's ports were "+
			"closed in between. Read the cause in the log of this node's picot-agent pod")
	}
	n := &networks{offered: map[int32]string{}, nat: o.NAT}
	t := &term{client: api, log: o.Log, networks: n, nodes: nodes, agentless: newAgentlessPods(o, api, nodes.withoutPicot)}
	t.unmatched = newUnmatched(api, o.Log)
	nodes.changed = t.unmatched.noteNode
	t.replacer = newReplacer(o, api, recorder)
	t.writer = writer.New[string](writer.Options{API: api, Rate: o.Rate, Burst: 100, Workers: 4, Log: o.Log})
	enqueueAll := func() { t.enqueue(n.view.Names()) }

	n.view = source.NewNetworks(source.NetworksOptions{Client: api, NAT: o.NAT, Log: o.Log, Changed: func(names []string) {
		n.pools.changed(names)
		t.unmatched.noteNetworks(names)
		t.reservations.noteNetworks(names)
		t.definitions.noteNetworks(names)
		t.enqueue(names)
	}})
	t.definitions = &definitions{client: api, networks: n.view, namespaces: t.unmatched.namespaces, nat: o.NAT, rate: o.Rate, log: o.Log, asked: newWakeup()}
	t.unmatched.namespaceChanged = t.definitions.noteNamespace
	n.pools = newPools(n.view.States)
	n.users = newUsers(api, o.Log, func(name string) { t.writer.Enqueue(name, writer.Static) }, enqueueAll)
	n.users.nat = o.NAT
	n.users.deletedOn = func(node string) { nodes.endpointDeleted.Store(node, nil) }
	n.ranges = ranges.New(func(list []netip.Prefix) { t.enqueue(n.view.Overlapping(list)) })
	nodes.ranges = n.ranges

	t.reservations = &reservations{client: api, users: n.users, networks: n.view, node: o.Node, after: o.Reservation, log: o.Log}
	t.unplugged = &unplugged{client: api, users: n.users, after: o.Reservation, limit: rate.NewLimiter(unusedRate, unusedBurst), log: o.Log}
	t.orphans = &orphans{
		client: api, users: n.users, lacksAgent: nodes.lacksAgent, grace: o.Stale, limit: rate.NewLimiter(clearRate, clearRate), log: o.Log,
		bindings: []*bindingWatch{{resource: v1alpha1.ResourceFDBEntries}, {resource: v1alpha1.ResourceNeighbors, pools: n.pools}},
	}
	return t, nil
}

// enqueue queues the named Networks for a check of their status.
func (t *term) enqueue(names []string) {
	for _, name := range names {
		t.writer.Enqueue(name, writer.Static)
	}
}

// run returns when ctx has ended and all parts have stopped.
func (t *term) run(ctx context.Context) {
	n := t.networks
	var group sync.WaitGroup
	group.Go(func() { t.nodes.run(ctx) })
	group.Go(func() { t.agentless.run(ctx) })
	group.Go(func() { t.replacer.pods.Run(ctx) })
	group.Go(func() { t.replacer.run(ctx) })
	group.Go(func() { t.reservations.run(ctx) })
	group.Go(func() { t.unplugged.run(ctx) })
	group.Go(func() { t.unmatched.namespaces.Run(ctx) })
	group.Go(func() { t.unmatched.run(ctx, n.view, t.nodes.objects) })
	group.Go(func() { t.definitions.run(ctx) })
	group.Go(func() { n.view.Run(ctx) })
	group.Go(func() { n.users.endpoints.Run(ctx) })
	group.Go(func() { n.ranges.FollowServices(ctx, t.client, t.log) })
	for _, w := range t.orphans.bindings {
		group.Go(func() { w.run(ctx, t.client, t.log) })
	}
	group.Go(func() { t.orphans.run(ctx) })
	group.Go(func() { n.pools.run(ctx, t.enqueue) })
	group.Go(func() { t.writer.Run(ctx, n) })
	group.Wait()
}
