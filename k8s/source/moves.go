// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"fmt"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/resolve"
)

// A live migration takes effect before the API server has stored it. The node at which the guest has arrived sends a
// notice to all other nodes (package notices). Each node then overrides its cached FDBEntry of the VM's MAC, and those of
// the MACs that the VM's former port has learned. Only the desired state sees these overrides. The agent computes its
// writes from the cache, so a notice never changes an object. It can only delay the claim of a MAC that has no owner.
//
// The FDBEntry counts its moves in status.moves, and a notice carries the count that its move will have there. So any
// two of them can be ordered, in whichever order notices and watch events arrive. If that order is in doubt, the stored
// object wins.
//
// A resourceVersion cannot order moves, because a move gets one only when it is stored. If a VM goes from A to B and on
// to C during one stall of the API server, B's late write would look newer than C's notice. Tests:
// TestLatestMoveWinsInAnyOrderOfNoticesAndWatchEvents, and the simulation TestMACEndsWhereItsGuestRuns.
//
// Failovers and learned moves use the API server alone. Several hosts can claim such an address at once, and only the
// API server decides between them.

const (
	// NoticeLifetime is how long another node's move stays in effect after its last notice.
	NoticeLifetime = 3 * time.Second
	// ownMoveLifetime is how long a move to this node stays in effect. It continues after its write is stored, because
	// another node may be cut off from the API server.
	ownMoveLifetime = 5 * time.Minute
	// checkMovesEvery is how often the Source looks for moves that have ended.
	checkMovesEvery = 500 * time.Millisecond
	// reportMoveAfter is the age at which a move that the cache does not show is reported.
	reportMoveAfter = 30 * time.Second
	// maxMovesAhead is how far a notice's count may exceed the stored one. Without a bound, one notice could use up
	// all counts.
	maxMovesAhead = 16
)

// move is the latest known move of a VM's MAC.
type move struct {
	model.Move
	// target is the VM's new endpoint. For another node's move, only its namespace is known.
	target model.EndpointRef
	// profile holds the labels of that endpoint, if it is on this node.
	profile model.Profile
	// stored is the latest state of the FDBEntry that had an owner. A deletion does not end the move, because the
	// source's node deletes or reserves the entry when its pod ends.
	stored *model.Binding
	// shown is true once the cache has the move. The learned MACs are stored after it, and keep following until then.
	shown bool
	// void is true if the cache has a later move, or one whose order is unknown.
	void bool
	// overdue is true once the move is older than reportMoveAfter.
	overdue bool
	// local is true if only this node follows the move (moves_local.go).
	local bool

	since, until time.Time
}

// override takes the place of a cached FDBEntry.
type override struct {
	by      *move
	from    model.EndpointRef // the endpoint that the cached entry named
	binding *model.Binding
}

// moves holds the state of this file. Source.mu guards it.
type moves struct {
	latest    map[model.Key]*move // by the key of the VM's static FDBEntry
	overrides map[model.Key]override
}

func newMoves() moves {
	return moves{latest: map[model.Key]*move{}, overrides: map[model.Key]override{}}
}

// Holder returns the FDBEntry k as the node forwards by it: the cached one, unless a move overrides that. The result
// "ok" is false if no such entry is in effect.
func (s *Source) Holder(k model.Key) (b model.Binding, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if held := (cachedBindings{s.p}).Binding(k); held != nil {
		return *held, true
	}
	return b, false
}

// OwnMove is a move to this node, of which the other nodes need notices.
type OwnMove struct {
	model.Move
	Stored bool      // true once the cached FDBEntry shows the move
	Until  time.Time // the time at which the move ends at the latest
}

// OwnMoves returns the moves that StartMove has started and that are still in effect.
func (s *Source) OwnMoves() (own []OwnMove) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.p.moves.latest {
		if m.Node == s.p.self && !m.local && !s.hasEnded(m) {
			own = append(own, OwnMove{Move: m.Move, Stored: m.shown, Until: m.until})
		}
	}
	return own
}

// NodeCount returns the number of nodes in the desired state.
func (s *Source) NodeCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.p.State().Nodes)
}

// StartMove makes the local endpoint e the owner of its MAC, without the API server. If it has started a move, the
// caller must send that to the other nodes. The caller must store the move in any case, with count as the FDBEntry's
// status.moves. Without Options.Notices, StartMove does nothing.
func (s *Source) StartMove(e *resolve.Endpoint, count int32) (v model.Move, started bool) {
	if !s.opts.Notices {
		return v, false
	}
	s.update(nil, func(p *projection) []Object {
		k := model.MACKey(e.Network, e.MAC)
		stored := p.storedFDB(k)
		if stored == nil || !stored.MayMigrateTo(&e.Endpoint) {
			return nil
		}
		v = model.Move{Key: k, Node: p.self, Segment: e.Segment, Entry: stored.Identity(), Count: count}
		started = p.isNews(v)
		if started {
			s.startMove(&move{Move: v, target: e.EndpointRef, profile: e.Profile, stored: stored}, ownMoveLifetime)
		}
		return nil
	})
	return v, started
}

// EndMove ends the move to a local endpoint, if there is one. The other nodes follow within NoticeLifetime.
func (s *Source) EndMove(endpoint model.EndpointKey) {
	s.endMoves(func(m *move) bool { return m.Node == s.p.self && m.target.EndpointKey == endpoint })
}

// ReceiveMove applies the notice of another node. The caller must have authenticated v.Node. Without
// Options.Notices, ReceiveMove does nothing.
func (s *Source) ReceiveMove(v model.Move) {
	if !s.opts.Notices || v.Node == s.opts.Node {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.p.moves.latest[v.Key]
	switch {
	case !s.gates.Hosted[v.Key.Network]:
	case known != nil && known.Move == v:
		known.until = time.Now().Add(NoticeLifetime)
	case s.p.isNews(v):
		stored := s.p.storedFDB(v.Key)
		target := model.EndpointRef{Namespace: stored.Endpoint.Namespace}
		s.startMove(&move{Move: v, target: target, stored: stored}, NoticeLifetime)
		signal(s.changed)
	}
}

// storedFDB returns the cached FDBEntry k, or nil if there is none that has an owner.
func (p *projection) storedFDB(k model.Key) *model.Binding {
	if r := p.fdb.get(k); r != nil && r.binds && !r.value.Reserves(k) {
		return r.value
	}
	return nil
}

// isNews reports whether v moves the MAC of a VM, and is later than all that this node knows about that MAC. The
// admission policy lets any node take over such an FDBEntry.
func (p *projection) isNews(v model.Move) bool {
	stored := p.storedFDB(v.Key)
	if stored == nil || !stored.Static || stored.InstanceID == "" || stored.Identity() != v.Entry {
		return false
	}
	if stored.Endpoint.Namespace == "" { // an administrator has written it, and no other node may take it over
		return false
	}
	if known := p.moves.latest[v.Key]; known != nil && known.Entry == v.Entry && known.Count >= v.Count {
		return false
	}
	return v.Count > stored.Moves && v.Count-stored.Moves <= maxMovesAhead
}

// startMove puts m into effect for a time, in place of an earlier move. The caller must hold s.mu.
func (s *Source) startMove(m *move, lifetime time.Duration) {
	p := s.p
	m.since = time.Now()
	m.until = m.since.Add(lifetime)
	if earlier := p.moves.latest[m.Key]; earlier != nil {
		if earlier.isPending() {
			m.since = earlier.since // further moves do not put the report off
		}
		for k, o := range p.moves.overrides {
			if o.by == earlier {
				p.ChangeBinding(k, func() { p.redirect(k, o.binding, o.from, m) })
			}
		}
	}
	p.moves.latest[m.Key] = m
	p.redirectAll(m)
	signal(s.moving)
}

// isPending reports whether the cache still shows an earlier place of the VM.
func (m *move) isPending() bool { return !m.shown && !m.void }

// redirectAll overrides the VM's entry, and the learned entries of the endpoint that it names.
func (p *projection) redirectAll(m *move) {
	for k := range p.fdb.networks[m.Key.Network] {
		b := p.storedFDB(k)
		if b != nil && b.Endpoint == m.stored.Endpoint && (k == m.Key || !b.Static) {
			p.ChangeBinding(k, func() { p.redirect(k, b, b.Endpoint, m) })
		}
	}
}

// redirect overrides the FDBEntry k with a copy of b that names the target of m. Another node's move keeps the
// namespace and the labels, so isolation rules and policies treat the VM as before.
func (p *projection) redirect(k model.Key, b *model.Binding, from model.EndpointRef, m *move) {
	moved := *b
	moved.Node = m.Node
	moved.Segment = m.Segment
	moved.Endpoint = m.target
	moved.Notice = true
	if k == m.Key {
		moved.Moves = m.Count
	}
	if m.Node == p.self {
		moved.Profile = m.profile // the Resolver may read a local endpoint's labels from its entry
	}
	p.moves.overrides[k] = override{by: m, from: from, binding: &moved}
}

// compareMoves updates the override of k after a change of the cached binding. Call it inside the ChangeBinding of k.
// Then call [projection.updateLearned], because the change can also affect the overrides of other MACs.
func (p *projection) compareMoves(k model.Key) {
	stored := p.storedFDB(k)
	switch m := p.moves.latest[k]; {
	case m == nil:
		p.compareLearned(k, stored)
	case stored != nil && !m.void:
		p.compareStatic(m, stored)
	}
}

// compareLearned is compareMoves for a MAC that has no move of its own. stored is nil if its entry was deleted.
func (p *projection) compareLearned(k model.Key, stored *model.Binding) {
	if o, ok := p.moves.overrides[k]; ok {
		if (stored == nil && o.by.shown) || (stored != nil && stored.Endpoint != o.from) {
			delete(p.moves.overrides, k)
		}
	}
	if stored == nil || stored.Static {
		return
	}
	for _, m := range p.moves.latest {
		if m.isPending() && m.Key.Network == k.Network && m.stored.Endpoint == stored.Endpoint {
			p.redirect(k, stored, stored.Endpoint, m)
		}
	}
}

// compareStatic finds out whether the stored entry of a VM is earlier than the move m, or shows it, or makes it void.
func (p *projection) compareStatic(m *move, stored *model.Binding) {
	switch {
	case stored.Identity() != m.Entry, stored.Moves > m.Count:
		m.void = true
	case stored.Moves == m.Count:
		m.shown = m.leadsTo(stored)
		m.void = !m.shown
	default:
		// A restore of etcd lowers the count, and an administrator can edit the entry without counting.
		m.void = m.shown || (stored.Endpoint != m.stored.Endpoint && stored.Moves <= m.stored.Moves)
	}
	m.stored = stored
	if m.isPending() {
		p.redirect(m.Key, stored, stored.Endpoint, m)
	} else {
		delete(p.moves.overrides, m.Key)
	}
}

// updateLearned updates the overrides of the learned MACs after a change of the VM's entry k. Once the cache shows
// the move, a learned MAC keeps its override only while the cache still places it elsewhere.
func (p *projection) updateLearned(k model.Key) {
	m := p.moves.latest[k]
	if m == nil {
		return
	}
	if m.isPending() {
		p.redirectAll(m) // an earlier move may have been stored
		return
	}
	p.dropOverrides(func(learned model.Key, o override) bool {
		stored := p.storedFDB(learned)
		return o.by == m && (m.void || stored == nil || m.leadsTo(stored))
	})
}

func (m *move) leadsTo(b *model.Binding) bool { return b.Node == m.Node && b.Segment == m.Segment }

// dropOverrides removes the overrides for which the function returns true, and reports whether there were any.
func (p *projection) dropOverrides(which func(model.Key, override) bool) (dropped bool) {
	for k, o := range p.moves.overrides {
		if which(k, o) {
			p.ChangeBinding(k, func() { delete(p.moves.overrides, k) })
			dropped = true
		}
	}
	return dropped
}

// endMoves forgets the moves for which the function returns true. It calls the function with s.mu held.
func (s *Source) endMoves(which func(*move) bool) {
	var ended []model.Key
	s.mu.Lock()
	latest := s.p.moves.latest
	for k, m := range latest {
		if !which(m) {
			continue
		}
		delete(latest, k)
		if m.isPending() {
			ended = append(ended, k)
		}
	}
	if s.p.dropOverrides(func(_ model.Key, o override) bool { return latest[o.by.Key] != o.by }) {
		signal(s.changed)
	}
	s.mu.Unlock()
	for _, k := range ended {
		s.notify(BindingObject(k)) // a local endpoint may have left the MAC to the move's target
	}
}

// followMoves ends the moves whose time is over, until ctx ends.
func (s *Source) followMoves(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.moving:
		}
		for remain := true; remain && retry.Sleep(ctx, checkMovesEvery); {
			s.endMoves(s.hasEnded)
			remain = s.markOverdueMoves()
		}
	}
}

// hasEnded reports whether a move can be forgotten. Another node's move is kept even if it is void, so that its
// repeats do not count as news. The caller must hold s.mu.
func (s *Source) hasEnded(m *move) bool {
	if !m.local && !time.Now().Before(m.until) {
		return true
	}
	if m.Node != s.p.self {
		return false
	}
	e, ok := s.p.Endpoint(m.target.EndpointKey)
	attached := ok && e.Entitled() && !e.Released && e.Segment == m.Segment
	return m.void || !attached
}

// markOverdueMoves marks the moves that are older than reportMoveAfter. It reports whether any move remains.
func (s *Source) markOverdueMoves() (remain bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.p.moves.latest {
		if !m.overdue && time.Since(m.since) >= reportMoveAfter {
			m.overdue = true
			signal(s.changed) // WatchFindings may have a new finding
		}
	}
	return len(s.p.moves.latest) > 0
}

// overdueMoves returns a finding for each move that still overrides an entry after reportMoveAfter.
func (p *projection) overdueMoves() (found finding.List) {
	reported := map[*move]bool{}
	for _, o := range p.moves.overrides {
		if m := o.by; m.overdue && !m.local && !reported[m] {
			reported[m] = true
			found = append(found, finding.Finding{
				Code: finding.APIUnreachable, Object: model.Ref{Kind: m.Key.Kind(), Name: m.Key.Name()}, Severity: finding.Problem,
				Cause: fmt.Sprintf("the VM migrated to node %s more than %v ago, but the API server has not confirmed the move of all its MACs; "+
					"traffic follows that node's notices for at most %v", m.Node, reportMoveAfter, ownMoveLifetime),
				Remedy: fmt.Sprintf("check that this node and node %s reach the API server", m.Node),
			})
		}
	}
	return found
}
