// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// askingNode returns an agent that asks each of the other nodes some questions on two transports, and gets no
// answer. The function round runs one round, and returns the number of packets that it sent.
func askingNode(t *testing.T, nodes, questions int) (r *Reconciler, asked []Asked, round func() int) {
	r = New(Config{NodeName: "n0", Log: slog.New(slog.DiscardHandler)})
	underlay, now := &silentUnderlay{}, time.Now()
	r.SetDataPath(DataPath{Prober: underlay})
	for i := 1; i <= nodes; i++ {
		r.tables.state.Nodes[hopName(i)] = model.Node{Name: hopName(i), Locator: hopLocator(i).Prefix()}
		r.tables.hops[hopName(i)] = nodePath{hops: hopTo(t, 0, i, 0), udp: hopTo(t, 0, i, 1)}
		for id := range uint32(questions) {
			asked = append(asked, Asked{hopName(i), srv6.Question{Kind: srv6.AskExternalPort, Network: id + 1}})
		}
	}
	r.queries.ask(srv6.AskExternalPort, asked)
	return r, asked, func() int {
		now, underlay.sent = now.Add(QueryEvery), 0
		r.Query(now)
		return underlay.sent
	}
}

func TestQuestionsSharePacketsAndUseBothTransportsAfterALoss(t *testing.T) {
	_, _, round := askingNode(t, 3, srv6.MaxQuestions+1)
	if first, second := round(), round(); first != 6 || second != 12 {
		t.Errorf("the rounds send %d and %d packets, want 6 and 12", first, second)
	}
}

func TestQuestionsToAThousandNodesTakeTurns(t *testing.T) {
	r, asked, round := askingNode(t, 1000, 1)
	for range 60 {
		if sent := round(); sent > queriesAtOnce+1 || len(r.queries.sent) > (maxMissed+1)*(queriesAtOnce+1) {
			t.Fatalf("a round sends %d packets, and %d await a reply", sent, len(r.queries.sent))
		}
	}
	if i := slices.IndexFunc(asked, func(a Asked) bool { return !r.queries.answer(a).Silent() }); i >= 0 {
		t.Errorf("%s was asked only %d times", asked[i].Node, r.queries.answer(asked[i]).Missed)
	}
}

func TestQueryToANodeThatIsDownCarriesNoSecret(t *testing.T) {
	r, asked, round := askingNode(t, 1, 1)
	r.tables.stale["n1"], r.tables.hops["n1"] = nodeDown, nodePath{udp: r.tables.hops["n1"].udp}
	for range maxMissed + 1 {
		if round() != 0 {
			t.Fatal("the node gets a query by UDP")
		}
	}
	if !r.queries.answer(asked[0]).Silent() {
		t.Error("the node does not count as silent")
	}
}

func TestOnlyTheNewestReplyOfTheAskedNodeCounts(t *testing.T) {
	r, asked, round := askingNode(t, 1, 1)
	round()
	old := slices.Collect(maps.Keys(r.queries.sent))[0]
	round()
	newest := slices.DeleteFunc(slices.Collect(maps.Keys(r.queries.sent)), func(token uint32) bool { return token == old })[0]
	for _, c := range []struct {
		name        string
		token       uint32
		kind        byte
		from        int
		value, want uint32
	}{
		{"another token", ^newest, packet.ICMPv6EchoReply, 1, 1, 0},
		{"another node", newest, packet.ICMPv6EchoReply, 2, 2, 0},
		{"an ICMPv6 error", newest, packet.ICMPv6Unreachable, 1, 3, 0},
		{"the reply", newest, packet.ICMPv6EchoReply, 1, 4, 4},
		{"a copy", newest, packet.ICMPv6EchoReply, 1, 5, 4},
		{"a late reply", old, packet.ICMPv6EchoReply, 1, 6, 4},
	} {
		r.queries.receive(walk.EchoAnswer{
			EchoAnswer: srv6.EchoAnswer{Token: c.token, Type: c.kind, From: packet.IP{Hi: hopLocator(c.from).Hi}}, Answers: srv6.Answers{c.value},
		})
		if got := r.queries.answer(asked[0]); got.Value != c.want || got.Received != (c.want != 0) {
			t.Errorf("after %s the answer is %+v, want %d", c.name, got, c.want)
		}
	}
}
