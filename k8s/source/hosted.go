// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// hostedDebounce is how long the Source waits before it opens new watches of bindings. New watches are needed
// when the set of networks with endpoints on this node changes. Endpoints arrive in bursts, so one such
// change is often followed by more.
const hostedDebounce = 50 * time.Millisecond

// generation is a pair of watches, one for FDBEntries and one for Neighbors. Both select the bindings of a
// fixed set of networks, so a different set needs a new generation.
type generation struct {
	networks []string
	view     views
	stop     context.CancelFunc
	done     sync.WaitGroup
	synced   chan struct{} // closed when the watches of FDBEntries and Neighbors have both received their first list
}

// followHosted watches the bindings of the networks that have endpoints on this node, until ctx ends. When
// that set of networks changes, it starts new watches. It keeps the old watches until the new ones have
// listed all objects, so that no event is missed. During that time it starts no further watches; otherwise
// frequent changes could keep every list from completing.
func (s *Source) followHosted(ctx context.Context) {
	var current, next *generation
	defer func() {
		current.end()
		next.end()
	}()
	// left has an entry for each network whose bindings are watched. The value is the time at which
	// the network's last endpoint left this node, or zero while the node still has one.
	left := map[string]time.Time{}
	for {
		want, soonest := s.wanted(left)
		if next == nil && (current == nil || !slices.Equal(current.networks, want)) {
			if !retry.Sleep(ctx, hostedDebounce) {
				return
			}
			want, soonest = s.wanted(left)
			next = s.begin(ctx, want, current)
		}
		var synced chan struct{}
		if next != nil {
			synced = next.synced
		}
		select {
		case <-ctx.Done():
			return
		case <-s.hosted:
		case <-after(soonest):
		case <-synced:
			s.retire(current)
			current, next = next, nil
			s.setHosted(current.networks)
		}
	}
}

// wanted returns the sorted names of the networks whose bindings must be watched. A network is watched while
// it has an endpoint on this node, and for Options.KeepWatching afterwards. The second result is the time
// until the next of these grace periods ends. It is negative if no network is in its grace period.
func (s *Source) wanted(left map[string]time.Time) (list []string, soonest time.Duration) {
	s.mu.Lock()
	hosted := s.p.Hosted()
	for _, name := range s.heldNetworks() {
		hosted[name] = true
	}
	s.mu.Unlock()
	now := time.Now()
	for n := range hosted {
		left[n] = time.Time{}
	}
	soonest = -1
	for n, t := range left {
		if hosted[n] {
			continue
		}
		if t.IsZero() {
			t, left[n] = now, now
		}
		wait := s.opts.KeepWatching - now.Sub(t)
		if wait <= 0 {
			delete(left, n)
			continue
		}
		if soonest < 0 || wait < soonest {
			soonest = wait
		}
	}
	return slices.Sorted(maps.Keys(left)), soonest
}

// Hold sets whether this node holds a network's external port. The Source then watches the network's bindings, as
// if the network had an endpoint on this node.
func (s *Source) Hold(network string, holds bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.held, network)
	if holds {
		s.held[network] = true
	}
	signal(s.hosted)
}

// heldNetworks returns those networks of Hold that are in effect and have an external port. The caller must hold
// the lock.
func (s *Source) heldNetworks() (names []string) {
	for name := range s.held {
		if n, ok := s.p.Network(name); ok && n.External.Enabled() {
			names = append(names, name)
		}
	}
	return names
}

// after is like time.After, but returns a nil channel for a negative duration.
func after(d time.Duration) <-chan time.Time {
	if d < 0 {
		return nil
	}
	return time.After(d)
}

// begin starts the watches of the FDBEntries and Neighbors of the given networks. The argument "current"
// holds the running watches that the new ones will replace. It is nil if there are none.
func (s *Source) begin(ctx context.Context, networks []string, current *generation) *generation {
	g := &generation{networks: networks, view: byNetwork, synced: make(chan struct{})}
	if current != nil && current.view == byNetwork {
		g.view = byNetworkAlt
	}
	ctx, g.stop = context.WithCancel(ctx)
	if len(networks) == 0 {
		close(g.synced)
		return g
	}
	var listed atomic.Int32
	synced := func() {
		if listed.Add(1) == 2 {
			close(g.synced)
		}
	}
	sel := selector{label: v1alpha1.NetworkLabel + " in (" + strings.Join(networks, ",") + ")"}
	g.done.Go(func() { s.p.fdb.follow(ctx, s, g.view, sel, sync.OnceFunc(synced)) })
	g.done.Go(func() { s.p.neighbors.follow(ctx, s, g.view, sel, sync.OnceFunc(synced)) })
	return g
}

// end stops the watches of FDBEntries and Neighbors in g, and waits for them to end. g may be nil.
func (g *generation) end() {
	if g == nil {
		return
	}
	g.stop()
	g.done.Wait()
}

// retire stops g, which is one watch of FDBEntries and one of Neighbors. It removes their bindings from the
// cache, except those that another watch also covers. g may be nil.
func (s *Source) retire(g *generation) {
	if g == nil {
		return
	}
	g.end()
	s.update(nil, func(p *projection) []Object {
		keys := p.fdb.replace(nil, g.view, math.MaxUint64)
		return append(keys, p.neighbors.replace(nil, g.view, math.MaxUint64)...)
	})
}

// setHosted records the networks for which the Source has received the list of bindings from the API server.
// It calls the OnChange handlers for each of these networks.
func (s *Source) setHosted(networks []string) {
	s.mu.Lock()
	s.gates.Hosted = make(map[string]bool, len(networks))
	for _, n := range networks {
		s.gates.Hosted[n] = true
	}
	s.mu.Unlock()
	signal(s.changed)
	for _, n := range networks {
		s.notify(Object{Kind: v1alpha1.KindNetwork, Name: n})
	}
}
