// SPDX-License-Identifier: Apache-2.0

package election

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/external"
)

// Round is the interval at which the caller calls [Election.Step].
const Round = 250 * time.Millisecond

// These durations are numbers of rounds.
const (
	second = int(time.Second / Round)
	// settleFor is how long the device must be usable before a node takes the Lease, and unusable before the
	// holder releases it.
	settleFor = second
	// cutOffAfter is how long a holder gets no answer from any node before it counts as cut off. It is below
	// silentAfter, so that the holder knows it when the challenge arrives.
	cutOffAfter = 3 * second / 2
	silentAfter = 2 * second  // how long the holder must not answer as active before a candidate challenges it
	defendFor   = 2 * second  // how long the holder has to remove a challenge
	retryAfter  = 10 * second // the pause after the holder has removed a challenge
	// doubtFor is how long a restarted holder waits for news of a higher term before it opens the port again.
	doubtFor = 2 * second
	// aloneFor is how long a candidate that is cut off leaves a free Lease to the other candidates.
	aloneFor = 5 * second
	// maxDelay is the largest value of Election.spread.
	maxDelay = 3
	// lostDelay is how much longer a candidate waits if the outside does not answer it.
	lostDelay = 2 * second
)

// witnesses is the number of other nodes that a node asks when it is the holder, or has no working holder.
const witnesses = 3

// Answer is what a node says about the port when it is asked.
type Answer struct {
	Holder model.Holder // the holder that the node follows
	Active bool         // true if the node itself has the port open
}

// Facts is what a node knows at the start of a round.
type Facts struct {
	Lease  external.Lease // the zero value if the Lease does not exist
	Listed bool           // false until the agent has read the Leases from the API server once
	// Selected is true if the Network's nodeSelector selects this node.
	Selected bool
	Fault    string // why the device is unusable on this node; empty if it is usable
	Open     bool   // true while this node has the port open
	Members  bool   // true if the network has endpoints on this node
	// Lost and Better are the results of the node's [Check].
	Lost, Better bool
	// Peers are the names of all other nodes, sorted. Alive reports whether a peer renews its node's Lease.
	Peers []string
	Alive func(node string) bool
	// Answers has the answers of the last half second to Actions.Ask, by node.
	Answers map[string]Answer
}

// Actions is what a node must do after a round.
type Actions struct {
	Open     bool     // true if the port must be open, and false if it must be closed
	Announce bool     // true if the node must announce the inside MACs to the switch
	Ask      []string // the nodes to query until the next round
	// Write, unless nil, must replace the Lease on the condition that the Lease still has the version in Facts.
	// The caller need not retry, because the next round repeats a write that is still needed.
	Write *external.Lease
}

// Election is one node's view of one external port.
type Election struct {
	self string
	// delay is the number of rounds that this node waits longer than the fastest candidate. Its constant part, spread,
	// keeps the candidates from writing all at once, and spreads the ports of several networks over the nodes.
	delay, spread int

	holder model.Holder
	last   string // the latest node that was the holder, also while the Lease is free
	// former holds the nodes that were active earlier, and have not yet answered that they have stopped.
	former map[string]bool
	asked  []string // the current witnesses
	cursor int      // the position in Facts.Peers of the next witness

	// These fields count the rounds for which a condition has held.
	round      int
	unchanged  int // the holder is the same
	silent     int // the holder does not answer as active, although this node is not cut off
	unanswered int // no node answers
	usable     int // this node is selected, and its device is usable
	faulty     int // the device is unusable
	challenged int // the Lease is challenged
	better     int // the outside answers this node, but not the holder

	doubtUntil int    // the round before which a restarted holder keeps the port closed
	retryAt    int    // the round before which this node does not challenge
	version    string // the version of the Lease in the previous round
	announced  bool   // true if this node has announced the inside MACs since it opened the port
}

// New returns the election of a network's port on the node "self". The argument "saved" is the holder that the
// node's previous agent followed, or the zero value.
func New(network, self string, saved model.Holder) *Election {
	hash := int(crc32.ChecksumIEEE([]byte(network+"/"+self)) >> 8)
	return &Election{
		self: self, spread: hash % (maxDelay + 1), cursor: hash, holder: saved, last: saved.Node, former: map[string]bool{},
		unanswered: cutOffAfter, doubtUntil: doubtFor,
	}
}

// Inherit tells the election which holder the running agent follows, when this agent is about to take over its
// sockets. That knowledge is current, so a holder keeps its port open.
func (e *Election) Inherit(h model.Holder) {
	e.raise(h)
	e.doubtUntil = 0
}

// Holder returns the holder that this node follows.
func (e *Election) Holder() model.Holder { return e.holder }

// Serves reports whether this node has the port open, and is not cut off from the other nodes.
func (e *Election) Serves() bool { return e.announced }

// Silent reports whether another node is the holder, and has not answered as active for two seconds.
func (e *Election) Silent() bool { return e.holder.Node != "" && e.silent >= silentAfter }

// Step runs one round.
func (e *Election) Step(f Facts) (a Actions) {
	e.round++
	rivalEnded := e.learn(&f)
	e.count(&f)
	if e.holder.Node == e.self {
		a.Open = e.usable > 0 && e.round >= e.doubtUntil
		a.Write = e.keep(&f)
	} else if f.Listed {
		a.Write = e.compete(&f)
	}
	// A second holder has drawn inside MACs to its own port of the switch, so they are announced again when it
	// ends. A holder that is cut off announces nothing, because it may be that second holder.
	serves := a.Open && f.Open && !e.holderCutOff(&f)
	a.Announce = serves && (!e.announced || rivalEnded)
	e.announced = serves
	a.Ask = e.nodesToAsk(&f)
	return a
}

// learn follows the highest term that the Lease or an answer names. It reports whether a former holder has
// answered that it has stopped.
func (e *Election) learn(f *Facts) (rivalEnded bool) {
	e.raise(f.Lease.Holder)
	for _, a := range f.Answers {
		e.raise(a.Holder)
	}
	// The Lease can have a lower term than this node remembers, after it was deleted or restored from a backup.
	if a := f.Answers[f.Lease.Node]; a.Active && e.silent >= silentAfter {
		e.follow(a.Holder)
	}
	if f.Listed && f.Lease.Holder == e.holder {
		e.doubtUntil = 0
	}
	for node, a := range f.Answers {
		rivalEnded = rivalEnded || (e.former[node] && !a.Active)
		delete(e.former, node)
		if a.Active && node != e.holder.Node {
			e.former[node] = true
		}
	}
	return rivalEnded
}

// raise follows h if it is newer than the current holder. Two holders can have the same term only after the
// Lease was lost, and the names then decide.
func (e *Election) raise(h model.Holder) {
	if cmp.Or(cmp.Compare(h.Term, e.holder.Term), cmp.Compare(h.Node, e.holder.Node)) > 0 {
		e.follow(h)
	}
}

func (e *Election) follow(h model.Holder) {
	if old := e.holder.Node; old != "" && old != e.self {
		e.former[old] = true
	}
	delete(e.former, h.Node)
	e.holder = h
	e.last = cmp.Or(h.Node, e.last)
	e.unchanged = 0
	e.silent = 0
	e.challenged = 0
	e.better = 0
	e.retryAt = 0
}

// count updates the counters of rounds.
func (e *Election) count(f *Facts) {
	countWhile := func(n *int, condition bool) {
		*n++
		if !condition {
			*n = 0
		}
	}
	e.unchanged++
	countWhile(&e.unanswered, len(f.Answers) == 0)
	countWhile(&e.usable, f.Selected && f.Fault == "")
	countWhile(&e.faulty, f.Fault != "")
	countWhile(&e.challenged, f.Lease.Challenged)
	countWhile(&e.better, f.Better)
	e.delay = e.spread
	if f.Lost {
		e.delay += lostDelay
	}
	works := e.holder.Node == e.self || f.Answers[e.holder.Node].Active
	if e.silent >= silentAfter && f.Lease.Version != e.version && !f.Lease.Challenged {
		e.retryAt = e.round + retryAfter // only a running holder writes the Lease without changing the term
	}
	if works {
		e.retryAt = 0
	}
	e.version = f.Lease.Version
	countWhile(&e.silent, !works && (f.Selected || f.Members) && !e.candidateCutOff(f))
}

// candidateCutOff reports whether no node answers, although another node than the holder should.
func (e *Election) candidateCutOff(f *Facts) bool {
	return e.unanswered > 0 && slices.ContainsFunc(f.Peers, func(node string) bool { return node != e.last && f.Alive(node) })
}

// holderCutOff reports whether no node has answered for a while, although at least two should. In a cluster of
// two nodes, neither can tell which of them is cut off.
func (e *Election) holderCutOff(f *Facts) bool {
	if e.unanswered < cutOffAfter {
		return false
	}
	first := slices.IndexFunc(f.Peers, f.Alive)
	return first >= 0 && slices.ContainsFunc(f.Peers[first+1:], f.Alive)
}

// keep returns the holder's write of the Lease, or nil.
func (e *Election) keep(f *Facts) *external.Lease {
	switch {
	case !f.Listed:
		return nil
	case !f.Selected || e.faulty > settleFor:
		if f.Lease.Node != "" && f.Lease.Node != e.self {
			return nil // a restored Lease names another node, and the candidates replace it
		}
		return &external.Lease{Holder: model.Holder{Term: e.holder.Term + 1}, Reason: e.reason(f)}
	case e.round < e.doubtUntil:
		return nil
	}
	want := &external.Lease{Holder: e.holder}
	if f.Lost {
		want.Reason = Reason(e.self, "no host on the link answers")
	}
	if f.Lease.Holder != e.holder {
		return want
	}
	mustAnswer := f.Lease.Challenged && !e.holderCutOff(f)
	staleReason := !f.Lease.Challenged && f.Lease.Reason != want.Reason
	if mustAnswer || staleReason {
		return want
	}
	return nil
}

// compete returns the write of the Lease by a node that is not the holder, or nil.
func (e *Election) compete(f *Facts) *external.Lease {
	take := &external.Lease{Holder: model.Holder{Node: e.self, Term: max(e.holder.Term, f.Lease.Term) + 1}}
	switch {
	case e.usable == 0:
		return e.explain(f)
	case e.usable <= settleFor+e.delay:
		return nil
	case e.holder.Node == "":
		if e.unchanged > e.delay && (!e.candidateCutOff(f) || e.unchanged > aloneFor) {
			return take
		}
	case e.better > betterFor+e.delay:
		return take // no challenge is needed, because the holder has reported that no host answers it
	case e.silent < silentAfter+e.delay:
		return nil
	case f.Lease.Holder != e.holder, e.challenged > defendFor+e.delay:
		// A holder with access to the API server would have restored the Lease, or removed the challenge.
		return take
	case !f.Lease.Challenged && e.round >= e.retryAt+e.delay:
		return &external.Lease{Holder: e.holder, Challenged: true, Reason: f.Lease.Reason}
	}
	return nil
}

// explain returns the write that records in a free Lease why this node does not take it, or nil. The first
// node's reason stays until that node changes it.
func (e *Election) explain(f *Facts) *external.Lease {
	was, reason := f.Lease.Reason, e.reason(f)
	if e.holder.Node != "" || f.Lease.Node != "" {
		return nil
	}
	fromAnotherNode := was != "" && !strings.HasPrefix(was, Reason(e.self, ""))
	if was == reason || fromAnotherNode {
		return nil
	}
	if e.unchanged <= settleFor+e.delay {
		return nil // a usable candidate gets the time to take the Lease
	}
	return &external.Lease{Holder: e.holder, Reason: reason}
}

// Reason returns the text with which a node explains in the Lease why it passes no traffic.
func Reason(node, fault string) string { return "node " + node + ": " + fault }

func (e *Election) reason(f *Facts) string {
	if !f.Selected {
		return ""
	}
	return Reason(e.self, f.Fault)
}

// nodesToAsk returns the nodes whose answers the next rounds need. While the holder works, other nodes ask only
// the holder. A node asks only if it is a candidate, or has endpoints in the network.
func (e *Election) nodesToAsk(f *Facts) []string {
	var nodes []string
	switch {
	case e.holder.Node == e.self:
		nodes = slices.AppendSeq(e.nextWitnesses(f), maps.Keys(e.former))
	case !f.Selected && !f.Members:
	case f.Answers[e.holder.Node].Active:
		nodes = []string{e.holder.Node}
	default:
		nodes = append(e.nextWitnesses(f), e.holder.Node, f.Lease.Node)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(node string) bool {
		_, known := slices.BinarySearch(f.Peers, node)
		return !known
	})
}

// nextWitnesses returns the other nodes to ask. Once a second it keeps one that answers and replaces the rest,
// so that it finds a node with a higher term, and gets past nodes without an agent.
func (e *Election) nextWitnesses(f *Facts) []string {
	if len(f.Peers) <= witnesses {
		return slices.Clone(f.Peers)
	}
	if e.round%second == 0 || len(e.asked) == 0 {
		e.asked = slices.DeleteFunc(e.asked, func(node string) bool {
			_, answers := f.Answers[node]
			return !answers
		})
		for e.asked = e.asked[:min(1, len(e.asked))]; len(e.asked) < witnesses; e.cursor++ {
			e.asked = append(e.asked, f.Peers[e.cursor%len(f.Peers)])
		}
	}
	return slices.Clone(e.asked)
}
