// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// This file repeats questions to other nodes over the data path, and keeps their latest answers. The workers of
// the other node answer from their tables, so an answer needs neither the API server nor that agent's event
// loop. All questions to one node share packets, and a node without questions sends nothing.

const (
	// QueryEvery is the interval between two rounds of queries.
	QueryEvery = 250 * time.Millisecond
	// maxMissed is the number of consecutive unanswered queries after which a node counts as silent. The agent
	// counts queries and not time, so that a pause of its own does not make other nodes look silent.
	maxMissed = 6
	// queriesAtOnce is the maximum number of queries in one round. If more are needed, the questions take turns.
	queriesAtOnce = 256
)

// Asked is a question, and the name of the node that gets it.
type Asked struct {
	Node string
	srv6.Question
}

// Answer is the current result of a repeated question.
type Answer struct {
	Value    uint32 // the latest answer; 0 if the node knows nothing about the subject, or has not answered
	Received bool   // true if the node has answered at least once
	Missed   int    // the number of queries since the latest answer, including the one that is on its way
}

// Silent reports whether the node has not answered for about 1.5 seconds, or has no path for that long.
func (a Answer) Silent() bool { return a.Missed > maxMissed }

// question is the state of one repeated question.
type question struct {
	Asked
	Answer
	// sent and answered are the numbers of the latest rounds in which the question was sent and answered.
	sent, answered uint64
}

// query is a packet that awaits its reply.
type query struct {
	round     uint64
	from      srv6.Locator
	questions []*question
}

// queries holds the questions that this node asks other nodes.
type queries struct {
	peers *peers
	all   map[Asked]*question
	sent  map[uint32]query // by the random token that each query carries
	round uint64
	next  time.Time // the time of the next round
}

// setAnswer sets the answer that this node gives to q after the next Apply. The value 0 removes the answer.
func (t *tables) setAnswer(q srv6.Question, value uint32) { t.dirty = t.SetAnswer(q, value) || t.dirty }

// NextQuery returns the time at which Query has work, or zero if it has none.
func (r *Reconciler) NextQuery(now time.Time) time.Time {
	if len(r.queries.all) == 0 && !r.hops.busy() {
		return time.Time{}
	}
	return cmp.Or(r.queries.next, now)
}

// Query reads the answers that have arrived, checks the next hops of routes, and sends the questions again. It
// does nothing before the time that NextQuery returns.
func (r *Reconciler) Query(now time.Time) {
	if next := r.NextQuery(now); next.IsZero() || now.Before(next) {
		return
	}
	r.queries.next = now.Add(QueryEvery)
	r.peers.receive(now)
	r.hops.round(now)
	r.queries.sendRound(now)
}

// ask replaces the questions of one kind that Query repeats. A question that stays keeps its Answer.
func (q *queries) ask(kind srv6.QuestionKind, asked []Asked) {
	wanted := make(map[Asked]bool, len(asked))
	for _, a := range asked {
		if wanted[a] = true; q.all[a] == nil {
			q.all[a] = &question{Asked: a}
		}
	}
	maps.DeleteFunc(q.all, func(a Asked, _ *question) bool { return a.Kind == kind && !wanted[a] })
}

// answer returns the current result of a question that was passed to ask. It can change in each call of Query.
func (q *queries) answer(a Asked) Answer {
	if x := q.all[a]; x != nil {
		return x.Answer
	}
	return Answer{}
}

// sendRound sends each node its questions, beginning with those that have waited longest.
func (q *queries) sendRound(now time.Time) {
	q.round++
	maps.DeleteFunc(q.sent, func(_ uint32, s query) bool { return q.round-s.round > maxMissed })
	due := slices.SortedFunc(maps.Values(q.all), func(a, b *question) int {
		return cmp.Or(cmp.Compare(a.sent, b.sent), cmp.Compare(a.Node, b.Node))
	})
	for room := queriesAtOnce; room > 0 && len(due) > 0; {
		n := 1
		for n < min(len(due), srv6.MaxQuestions) && due[n].Node == due[0].Node {
			n++
		}
		room -= q.send(now, due[:n])
		due = due[n:]
	}
}

// send sends questions to their common node, and returns the number of packets. After a loss it uses both
// transports, so that a node does not count as silent while the agent changes the transport to it.
func (q *queries) send(now time.Time, batch []*question) (packets int) {
	t, node := q.peers.tables, batch[0].Node
	questions, lost := make([]srv6.Question, len(batch)), false
	for i, x := range batch {
		questions[i], lost = x.Question, lost || x.Missed > 0
		x.sent = q.round
		x.Missed++
	}
	from, err := srv6.LocatorFrom(t.state.Nodes[node].Locator)
	if err != nil {
		return 0
	}
	for _, udp := range []bool{false, true} {
		if hops := t.hops[node].over(udp); len(hops) > 0 && (lost || udp == t.usesUDP(node)) && (!udp || !q.peers.mayLackAgent(now, node)) {
			q.sendOver(hops[rand.N(len(hops))], questions, query{q.round, from, batch})
			packets++
		}
	}
	return packets
}

// sendOver sends one query. Each takes another path through the underlay, so that one broken path does not
// lose all of them.
func (q *queries) sendOver(hop table.NextHop, questions []srv6.Question, s query) {
	flow, token := rand.Uint64(), rand.Uint32()
	if _, err := q.peers.engine.SendUplink(int(hop.Uplink), flow, hop.Encap.Query(flow, token, questions)); err == nil {
		q.sent[token] = s
	}
}

// receive records the answers in a reply, if the reply has the token of a query and comes from the asked node.
func (q *queries) receive(a walk.EchoAnswer) {
	s, ok := q.sent[a.Token]
	if !ok || a.Type != packet.ICMPv6EchoReply || !s.from.Contains(a.From.Hi) {
		return
	}
	delete(q.sent, a.Token)
	for i, x := range s.questions {
		if s.round > x.answered {
			x.answered, x.Answer = s.round, Answer{Value: a.Answers[i], Received: true}
		}
	}
}
