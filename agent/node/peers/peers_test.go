// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// rig is a Manager that reaches its peers. The peers answer only when a test injects a reply.
type rig struct {
	*Manager
	Underlay // nil; supplies the interface methods that the tests never call
	now      time.Time
	hops     map[string][]table.NextHop
	address  netip.AddrPort // if it is valid, the paths are those of the UDP transport
	asked    []Asked
	packets  int
	box      *outbox.Box[walk.EchoAnswer]
	reader   *outbox.Reader[walk.EchoAnswer]
}

func locator(i int) srv6.Locator { return srv6.Locator{Hi: 0x20010db8_00000001 + uint64(i), Bits: 64} }

// newRig returns a rig that sends the given number of queries (questions) to each node. The nodes are copies of
// template.
func newRig(t *testing.T, nodes, questions int, template model.Node) *rig {
	r := &rig{now: time.Now(), hops: map[string][]table.NextHop{}, box: outbox.New[walk.EchoAnswer](256), reader: outbox.NewReader[walk.EchoAnswer]()}
	r.reader.Add(r.box)
	c := manager.Config{NodeName: "n0", Transport: model.UDP, Routes: routestest.New(), Log: slog.New(slog.DiscardHandler), NodeDown: func(string, bool) {}}
	r.Manager = New(c, tables.New(tables.Config{NodeName: "n0"}), r, func(time.Time, string) {})
	d := model.Delta{Nodes: map[string]*model.Node{}}
	for i := 1; i <= nodes; i++ {
		n := template
		n.Name = fmt.Sprint("n", i)
		n.Locator = locator(i).Prefix()
		e, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC, Source: locator(0), Dest: locator(i), Function: srv6.DefaultFunction})
		if err != nil {
			t.Fatal(err)
		}
		d.Nodes[n.Name] = &n
		r.hops[n.Name] = []table.NextHop{{Encap: e, MTU: 1460}}
		for id := range uint32(questions) {
			r.asked = append(r.asked, Asked{n.Name, srv6.Question{Kind: srv6.AskNextHop, Network: id + 1}})
		}
	}
	r.tables.Apply(d)
	r.tables.Compile()
	r.OnUpdate(&manager.Update{Now: r.now, Desired: d, DataPath: &manager.DataPath{Prober: r}})
	r.Ask(r.asked)
	return r
}

func (r *rig) Path(node string) tables.Path {
	return tables.Path{NextHops: r.hops[node], UDP: r.address, UDPLink: 2}
}

func (*rig) LargestMTU() int { return 0 }

func (*rig) ExplainSilence() (finding.Finding, bool) { return finding.Finding{}, false }

func (r *rig) Echoes() *outbox.Reader[walk.EchoAnswer] { return r.reader }

func (r *rig) SendUplink(int, uint64, []byte) (*atomic.Int64, error) {
	r.packets++
	at := new(atomic.Int64)
	at.Store(1)
	return at, nil
}

func (r *rig) SendAsData(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	return r.SendUplink(uplink, flow, frame)
}

func (*rig) TakeArrivals(string) int { return 0 }

// run runs the given number of query rounds, and returns the number of packets sent.
func (r *rig) run(rounds int, probe bool) int {
	r.packets = 0
	for i := range rounds {
		r.now = r.now.Add(QueryEvery)
		r.OnUpdate(&manager.Update{Probe: probe && i%4 == 0})
		r.Apply(r.now)
	}
	return r.packets
}

func TestQuestionsSharePackets(t *testing.T) {
	if sent := newRig(t, 3, srv6.MaxQuestions+1, model.Node{}).run(2, false); sent != 12 {
		t.Errorf("two rounds send %d packets, want 12", sent)
	}
}

func TestSilentNodeIsAProblem(t *testing.T) {
	for name, node := range map[string]model.Node{
		"the agent has stopped for a moment": {Receives: &model.Receives{}},
		"no agent has ever run":              {},
		"the node is down":                   {Receives: &model.Receives{}, Dead: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 1, 1, node)
			r.config.Learns = true
			r.run(160, true)
			if problem := r.PathProblems()["n1"].Remedy; !strings.Contains(problem, "check that its agent runs") || !r.Answer(r.asked[0]).Silent() {
				t.Errorf("the problem is %q, and the answer %+v", problem, r.Answer(r.asked[0]))
			}
		})
	}
}

func TestQuestionsToAThousandNodesTakeTurns(t *testing.T) {
	r := newRig(t, 1000, 1, model.Node{})
	for range 60 {
		if sent := r.run(1, false); sent > queriesAtOnce+1 || len(r.sent) > (MaxMissed+1)*(queriesAtOnce+1) {
			t.Fatalf("a round sends %d packets, and %d await a reply", sent, len(r.sent))
		}
	}
	if i := slices.IndexFunc(r.asked, func(a Asked) bool { return !r.Answer(a).Silent() }); i >= 0 {
		t.Errorf("%s was asked only %d times", r.asked[i].Node, r.Answer(r.asked[i]).Missed)
	}
}

func TestOnlyTheNewestReplyOfTheAskedNodeCounts(t *testing.T) {
	r := newRig(t, 1, 1, model.Node{})
	r.run(1, false)
	old := slices.Collect(maps.Keys(r.sent))[0]
	r.run(1, false)
	newest := slices.DeleteFunc(slices.Collect(maps.Keys(r.sent)), func(token uint32) bool { return token == old })[0]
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
		r.box.Put(walk.EchoAnswer{
			Token: c.token, Type: c.kind, From: packet.IP{Hi: locator(c.from).Hi}, Answers: srv6.Answers{c.value},
		})
		r.receive(r.now)
		if got := r.Answer(r.asked[0]); got.Value != c.want || got.Received != (c.want != 0) {
			t.Errorf("after %s the answer is %+v, want %d", c.name, got, c.want)
		}
	}
}
