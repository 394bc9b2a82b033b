// SPDX-License-Identifier: Apache-2.0

package source

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
)

// Options configures a Source. Client and Node are required.
type Options struct {
	Client *client.Client
	Node   string
	// KeepWatching is how long the Source still watches the bindings of a network after the network's last
	// endpoint on this node is gone. 0 means five minutes.
	KeepWatching time.Duration
	// Feedback, if set, is notified of each new version of a watched binding, in order, of each deletion of a
	// binding, and of each restore of the API server from a backup. The Source calls it with its lock held,
	// so it must not block or call the Source.
	Feedback func(model.Feedback)
	// Notices makes live migrations take effect before the API server has stored them. Set it only if the transport
	// authenticates the nodes, because the Source then accepts their notices.
	Notices bool
	// NAT is the setting nat; see [resolve.Resolver.EnableNAT].
	NAT bool
	Log *slog.Logger // if Log is nil, nothing is logged
}

// Object identifies an API object that the agent may have to create, update or delete because of a change.
// Kind determines which of the other fields is set.
type Object struct {
	Kind     string
	Binding  model.Key         // the key of the changed object, if it is an FDBEntry or a Neighbor
	Endpoint model.EndpointKey // the key of the changed object, if it is a NetworkEndpoint
	Name     string            // the name of a changed Network, SRv6Node or invalid binding (see [Refused])
}

// BindingObject returns the Object of an FDBEntry or a Neighbor.
func BindingObject(k model.Key) Object { return Object{Kind: k.Kind(), Binding: k} }

// EndpointObject returns the Object of a NetworkEndpoint.
func EndpointObject(k model.EndpointKey) Object {
	return Object{Kind: v1alpha1.KindNetworkEndpoint, Endpoint: k}
}

// Gates reports for each kind of object whether the Source has received its first complete list from the API
// server. A field stays true while the API server is down, because the last known state stays in effect.
type Gates struct {
	Networks  bool
	Nodes     bool
	Endpoints bool
	// Policies is true once the Source has the policies, and the Namespaces if any selector needs their labels.
	Policies bool
	// Felix is true once the Source has Calico's FelixConfigurations, or knows that there are none.
	Felix bool
	// Own is true once the Source has listed the bindings whose status.managingNode is this node.
	Own bool
	// Hosted is the set of networks for which the first list of FDBEntries and Neighbors has been received.
	Hosted map[string]bool
}

// Open reports whether all fields except Hosted are true.
func (g *Gates) Open() bool {
	return g.Networks &&
		g.Nodes &&
		g.Endpoints &&
		g.Policies &&
		g.Felix &&
		g.Own
}

// Source watches the API server and caches the objects that concern one node. Create it with New.
type Source struct {
	opts     Options
	handlers []func(Object)
	changed  chan struct{} // signalled when Source.Take may return new changes of the desired state
	hosted   chan struct{} // signalled when the set of networks with endpoints on this node may have changed
	lacking  chan struct{} // signalled when the Resolver may need policies that it has trimmed
	moving   chan struct{} // signalled when a move has started
	// needsLabels is signalled when the labels of Namespaces are needed, which starts their watch.
	needsLabels      chan struct{}
	namespacesListed chan struct{} // closed after the first list of Namespaces

	mu    sync.Mutex
	p     *projection
	epoch *epoch
	// synced records which watches have received their initial list. The key is the kind of object,
	// with the suffix "/own" if the watch covers only the bindings that this node manages.
	synced      map[string]bool
	gates       Gates
	relists     uint64              // how often a watch had to start again by listing all its objects
	watchErrors map[request]failing // the list and watch requests whose last attempt failed
	// deletedCRDs is true for a resource from the deletion of its CRD until its requests fail or the CRD returns.
	deletedCRDs map[string]bool
	joining     map[string]bool // the networks of the calls of Join that followHosted has not seen yet
	// networkListed is closed and replaced after each list of a network's bindings.
	networkListed chan struct{}
	// policiesListed is false from the discovery of the policies' CRD until their list.
	policiesListed bool
	edits          pace // limits how often the changes of a namespace's policies take effect
}

// New returns a Source. The Source sends no request until Run is called.
func New(o Options) *Source {
	o.KeepWatching = cmp.Or(o.KeepWatching, 5*time.Minute)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	s := &Source{
		opts:             o,
		changed:          make(chan struct{}, 1),
		hosted:           make(chan struct{}, 1),
		lacking:          make(chan struct{}, 1),
		moving:           make(chan struct{}, 1),
		needsLabels:      make(chan struct{}, 1),
		namespacesListed: make(chan struct{}),
		p:                newProjection(o.Node),
		epoch:            &epoch{over: make(chan struct{})},
		synced:           map[string]bool{},
		gates:            Gates{Hosted: map[string]bool{}},
		joining:          map[string]bool{},
		networkListed:    make(chan struct{}),
		edits:            pace{full: map[string]time.Time{}},
		deletedCRDs:      map[string]bool{},
		watchErrors:      map[request]failing{},
	}
	s.p.feedback = o.Feedback
	if o.NAT {
		s.p.EnableNAT()
	}
	return s
}

// Remember gives the Source the last state of the previous agent process. If an object is invalid when it is
// first listed, the Source uses the object's state from the previous agent instead.
func (s *Source) Remember(last model.State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.p.Remember(last)
	for kind := range s.synced {
		s.p.ForgetPrevious(kind)
	}
}

// Run watches the API server until ctx ends. It keeps retrying while the API server is down.
func (s *Source) Run(ctx context.Context) {
	var wg sync.WaitGroup
	run := func(f func(context.Context)) { wg.Go(func() { f(ctx) }) }
	run(s.shareRestores)
	run(s.followNetworks)
	run(s.followNodes)
	run(s.followEndpoints)
	run(s.followNamespaces)
	run(s.followPolicies)
	run(s.followFelix)
	run(func(ctx context.Context) { s.p.fdb.followOwn(ctx, s) })
	run(func(ctx context.Context) { s.p.neighbors.followOwn(ctx, s) })
	run(s.followHosted)
	run(s.followMoves)
	wg.Wait()
}

// Changes returns a channel that is signalled when Take, Problems or WatchFindings may return something new.
func (s *Source) Changes() <-chan struct{} { return s.changed }

// Take returns the changes of the desired state since the last call. The second result tells which kinds of
// objects have been listed completely. After applying the changes, the caller knows every object of those
// kinds.
func (s *Source) Take() (model.Delta, Gates) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.gates.Policies {
		s.gates.Policies = s.synced[model.KindPolicy] && s.gates.Networks && (s.synced[resolve.KindNamespace] || !s.p.NeedsLabels())
	}
	g := s.gates
	g.Hosted = maps.Clone(g.Hosted)
	d := s.p.Take()
	return d, g
}

// Relists returns how often a watch had to start again by listing all objects. An object that is missing from
// such a list may not really have been deleted: the API server may lag behind, or may have been restored from
// a backup.
//
// Call Relists after Take, so that the count includes every list that contributed to Take's result.
func (s *Source) Relists() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.relists
}

// Problems returns the problems of all cached objects. It omits endpoints and policies until the Networks have been
// listed, because until then every network appears to be missing.
func (s *Source) Problems() map[model.Ref][]model.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.p.allProblems()
	if !s.gates.Networks {
		maps.DeleteFunc(out, func(ref model.Ref, _ []model.Problem) bool {
			return ref.Kind == v1alpha1.KindNetworkEndpoint || ref.Kind == model.KindPolicy
		})
	}
	return out
}

// update calls f with the Source's lock held, so that f may change the cache. It then passes each object that
// f returns to the OnChange handlers.
//
// A new epoch begins whenever etcd is restored from a backup. If e is neither nil nor the current epoch, the
// change is outdated and update does nothing.
func (s *Source) update(e *epoch, f func(p *projection) []Object) {
	s.mu.Lock()
	if e != nil && e != s.epoch {
		s.mu.Unlock()
		return
	}
	keys := f(s.p)
	for _, name := range s.p.ResolveNetworks() {
		keys = append(keys, Object{Kind: v1alpha1.KindNetwork, Name: name})
		if len(s.p.Members(name)) > 0 {
			signal(s.hosted)
		}
	}
	if s.p.NeedsLabels() {
		signal(s.needsLabels)
	}
	if len(s.p.LackedPolicies()) > 0 {
		signal(s.lacking)
	}
	s.mu.Unlock()
	signal(s.changed)
	for _, k := range keys {
		s.notify(k)
	}
}

// OnChange registers a handler. The Source calls it whenever a change may require the agent to write an
// object to the API server, and passes that object. Call OnChange before any other method. The handler may
// read from the Source, but must not block.
func (s *Source) OnChange(handler func(Object)) { s.handlers = append(s.handlers, handler) }

// notify calls the handlers of OnChange. The caller must not hold the lock.
func (s *Source) notify(o Object) {
	for _, handler := range s.handlers {
		handler(o)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// markSynced records that a watch has received its first list. The argument "name" is the kind of the
// objects, such as "Network". The watches of the bindings that this node manages add a suffix, as in
// "FDBEntry/own".
func (s *Source) markSynced(name string) {
	s.mu.Lock()
	s.synced[name] = true
	s.p.ForgetPrevious(name)
	s.gates.Networks = s.synced[v1alpha1.KindNetwork]
	s.gates.Nodes = s.synced[v1alpha1.KindSRv6Node]
	s.gates.Endpoints = s.synced[v1alpha1.KindNetworkEndpoint]
	s.gates.Felix = s.synced[model.KindFelix]
	s.gates.Own = s.synced[v1alpha1.KindFDBEntry+"/own"] && s.synced[v1alpha1.KindNeighbor+"/own"]
	s.mu.Unlock()
	signal(s.changed)
	signal(s.hosted)
}
