// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"picot.dev/picot/agent/node/peers"
	"picot.dev/picot/fastpath/srv6"
)

// This file decides when to give up a next hop whose node is silent. Only the node of a rival decides that, and it
// must tell three faults apart:
//
//	fault                       evidence                                 the rival takes over
//	the other node is dead      no node reaches it                       after 5 s
//	only its agent is down      its kernel answers a ping                after 20 s
//	this node is cut off        no third node answers, or one of them    after 20 s, or not at all
//	                            still reaches the silent node
//
// After a partition both sides have used a router of their own, and the connections of one side must break. The side
// with more members keeps its router, unless only the other side has reached the API server.
//
// In detail, the former standby wins if its side has more members. It also wins if its side has any members and has
// reached the API server, unless its node was alone among three or more. Otherwise the earlier active one wins. While some
// node still reaches both, the standby becomes active only if most members cannot reach the active one.
//
// A stopped agent and a dead node look alike on the data path, but a router behind a stopped agent still has its
// connections. That is why the rival waits longer if the node's kernel answers a ping.
//
// The newest failover does not always win. If it did, a standby that became active while it was cut off would reset the
// connections of all other nodes when it returns. So the standby's node asks up to maxWitnesses nodes which router they
// reach, and weighs each answer by that node's number of members. If there are only two nodes, the one that could not
// reach the API server counts as cut off. Test: TestAfterAPartitionOfTwoNodes.

const (
	// suspectRounds is the number of silent rounds after which a node begins to collect evidence.
	suspectRounds = 4
	// deadRounds is the number of silent rounds after which a node counts as dead. It exceeds the time that an agent
	// needs to restart, because a firewall may drop the pings.
	deadRounds = int(5 * time.Second / peers.QueryEvery)
	// patientRounds replaces deadRounds if the node may be running. It exceeds the time in which a hung agent is
	// replaced.
	patientRounds = int(20 * time.Second / peers.QueryEvery)
	// steadyRounds is how long evidence must last. When a partition heals, not all paths return in the same round.
	steadyRounds = int(3 * time.Second / peers.QueryEvery)
	// recountRounds is the number of rounds after which the members are counted again.
	recountRounds = int(10 * time.Second / peers.QueryEvery)
	// attemptRounds is the number of rounds between two pings, or two requests to the API server.
	attemptRounds = 4
	// maxWitnesses is the number of third nodes that are asked about a silent one.
	maxWitnesses = 8
)

// verdict is a node's decision about a next hop on a silent node.
type verdict uint8

const (
	kept     verdict = iota
	bypassed         // the next hop gets its place back when its node answers again
	revoked          // the next hop must queue again
)

// silence is the evidence about one silent node, for one network.
type silence struct {
	round     uint64         // the last round that needed it
	age       int            // the number of rounds that have needed it
	members   map[string]int // by node, the number of MACs that are not next hops
	witnesses []string
	connected int // the number of rounds in a row in which a witness has answered
}

// judge sets the verdict about a next hop on another node.
func (r *round) judge(x *networkHops, h *nextHop) {
	if !slices.ContainsFunc(h.rivals, func(o *nextHop) bool { return o.state.accepted() && r.isLocal(o) }) {
		h.place.Verdict = kept // no node asks this one any more
		return
	}
	waits := func(o *nextHop) bool {
		if !r.isLocal(o) || o.state != hopAlive {
			return false
		}
		return h.place.Ticket == ticketUnknown || (compare(h, o) < 0 && h.ticket().valid())
	}
	if h.check.unheard < suspectRounds || h.place.Verdict == revoked || (h.place.Verdict == kept && !slices.ContainsFunc(h.rivals, waits)) {
		return
	}
	node := h.check.node
	s := r.silenceOf(x, h)
	lost, others, heard := r.poll(s, h)
	api := r.watch("", r.config.ReachesAPI).passing >= steadyRounds
	alone := len(s.witnesses) > 0 && s.connected < steadyRounds
	cutOff := alone && !api
	limit := deadRounds
	if h.place.Verdict == kept && (r.pingNode(node).recent() || cutOff) {
		limit = patientRounds
	}
	// A node that has lost its uplink can still reach the API server through another device.
	otherCutOff := (api && !alone && lost > 0) || r.tables.State().Nodes[node].Dead
	switch {
	// A starting agent may lack the path to a node that works.
	case h.check.unheard < limit || r.now.Sub(r.started) < 2*startGrace:
	case lost > others, !heard && otherCutOff:
		h.place.Verdict = revoked
	case heard:
		h.place.Verdict = kept
	default:
		h.place.Verdict = bypassed
	}
}

// poll asks the witnesses about h. It returns the number of members on the nodes that have lost h, and on all others.
// "heard" is true if a witness still reaches the node of h.
func (r *round) poll(s *silence, h *nextHop) (lost, others int, heard bool) {
	lost = s.members[r.config.NodeName]
	others = s.members[h.check.node]
	for _, node := range s.witnesses {
		a := r.ask(node, srv6.AskNextHop, h)
		if !a.Silent() && stateIn(a) == hopNodeSilent {
			lost += s.members[node]
		} else {
			others += s.members[node]
		}
		heard = heard || (!a.Silent() && stateIn(a) == hopElsewhere)
	}
	return lost, others, heard
}

// silenceOf returns the evidence about the node of h, and brings it up to date once in each round.
func (r *round) silenceOf(x *networkHops, h *nextHop) *silence {
	s := x.silences[h.check.node]
	if s == nil {
		s = &silence{}
		x.silences[h.check.node] = s
	}
	if s.round == r.rounds {
		return s
	}
	if s.age%recountRounds == 0 {
		r.findWitnesses(x, s, h.check.node)
	}
	s.round = r.rounds
	s.age = s.age + 1
	s.connected = s.connected + 1
	if !slices.ContainsFunc(s.witnesses, func(node string) bool {
		a := r.ask(node, srv6.AskNextHop, h)
		return a.Received && !a.Silent()
	}) {
		s.connected = 0
	}
	return s
}

// findWitnesses counts the network's members, and chooses the third nodes that have most of them.
func (r *round) findWitnesses(x *networkHops, s *silence, silent string) {
	state := r.tables.State()
	s.members = map[string]int{}
	for k, b := range state.FDB {
		if k.Network == r.network.Name && !x.macs[k.MAC] {
			s.members[b.Node]++
		}
	}
	nodes := slices.DeleteFunc(slices.Collect(maps.Keys(state.Nodes)), func(node string) bool {
		return node == silent || node == r.config.NodeName || state.Nodes[node].Dead
	})
	slices.SortFunc(nodes, func(a, b string) int { return cmp.Or(cmp.Compare(s.members[b], s.members[a]), cmp.Compare(a, b)) })
	s.witnesses = nodes[:min(len(nodes), maxWitnesses)]
}

// attempt repeats a slow test, such as a ping, in the background.
type attempt struct {
	result atomic.Pointer[bool] // set by the goroutine when the test ends

	round   uint64 // the last round that needed it
	age     int    // the number of rounds that have needed it
	running bool
	passing int // the number of rounds since the first of an unbroken series of successes; 0 after a failure
	recency int // steadyRounds after a success, and one less in each later round
}

// recent reports whether the test has passed in the last few seconds.
func (a *attempt) recent() bool { return a.recency > 0 }

// watch returns the results of the test with the given name, and repeats the test as long as each round calls it.
// A nil test never passes.
func (m *Manager) watch(name string, test func() bool) *attempt {
	a := m.attempts[name]
	if a == nil {
		a = &attempt{}
		m.attempts[name] = a
	}
	if a.round == m.rounds {
		return a
	}
	a.round = m.rounds
	a.recency = max(a.recency-1, 0)
	if a.passing > 0 {
		a.passing++
	}
	if passed := a.result.Swap(nil); passed != nil && *passed {
		a.running = false
		a.passing = max(a.passing, 1)
		a.recency = steadyRounds
	} else if passed != nil {
		a.running, a.passing = false, 0
	}
	a.age++
	if a.age%attemptRounds == 1 && !a.running && test != nil {
		a.running = true
		m.background(func() { a.result.Store(new(test())) })
	}
	return a
}

// pingNode returns the results of the pings to a node's own addresses, which its kernel answers.
func (m *Manager) pingNode(name string) *attempt {
	node := m.tables.State().Nodes[name]
	addresses := slices.Clone(node.Addresses)
	for _, a := range node.UDPAddresses(m.config.UDPPort) {
		if !slices.Contains(addresses, a.Addr()) {
			addresses = append(addresses, a.Addr())
		}
	}
	return m.watch("node "+name, func() bool { return m.ping(addresses) })
}
