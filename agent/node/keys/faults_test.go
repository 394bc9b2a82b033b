// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"fmt"
	"testing"
	"time"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/internal/model"
)

func TestNodeThatReturnsToASnapshotGetsANewSession(t *testing.T) {
	for name, x := range map[string]struct {
		lifetime time.Duration
		// noticedBy lists the nodes whose probes get no answer.
		noticedBy []int
	}{
		"old sequence numbers in a stream without probes": {DefaultLifetime, nil},
		"a forgotten session, noticed by the other node":  {time.Minute, []int{0}},
		"a forgotten session, noticed by the node":        {time.Minute, []int{1}},
		"a forgotten session, noticed by both":            {time.Minute, []int{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			c, a, b := connectedPair(t, x.lifetime)
			c.run(time.Second, true)
			a.config.KeyLifetime = DefaultLifetime
			b.config.KeyLifetime = DefaultLifetime
			c.lifetime = DefaultLifetime
			restore := b.snapshot()
			const since = 2 * time.Minute
			c.run(since, true)
			b.skew = -since
			restore()
			clear(c.nonces) // no node can know that it repeats them
			if a.open(b.seal(a)) == esp.Data {
				t.Fatal("the snapshot has done no harm")
			}
			// Package peers needs up to 19 s to call a node unreachable.
			c.run(19*time.Second, true)
			for range 5 {
				for _, i := range x.noticedBy {
					n := c.nodes[i]
					n.Replace(c.now.Add(n.skew), c.nodes[1-i].name)
				}
				c.run(time.Second, true)
			}
			c.wantConnected(a, b)
		})
	}
}

func TestReplaysCauseFewHandshakesAndNoLoss(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	before := a.peers[b.name].changes
	for range 60 {
		recorded := b.seal(a)
		a.open(recorded)
		a.open(recorded)
		c.run(time.Second, true)
	}
	if n := a.peers[b.name].changes - before; n > uint64(time.Minute/minAge) || c.lost > 0 {
		t.Errorf("%d new sessions in a minute, and %d lost packets", n, c.lost)
	}
}

func TestOneGoodSourcePortSufficesForAHandshake(t *testing.T) {
	for good := range esp.Lanes {
		c, a, b := connectedPair(t, DefaultLifetime)
		c.lose = func(f flight) bool { return f.port != good }
		b.restart()
		c.run(20*time.Second, false)
		c.wantConnected(a, b)
	}
}

func TestHandshakeWithASilentNodeIsUrgentOnlyIfItSharesANetwork(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	c.run(minAge, false)
	c.lose = func(flight) bool { return true }
	a.tables.SetLiveness(b.name, tables.Liveness{Unreachable: true})
	a.Replace(c.now, b.name)
	a.sent = 0
	c.run(20*time.Second, false)
	if a.sent != 1 {
		t.Errorf("%d messages in 20 s, want 1", a.sent)
	}
	a.tables.Apply(model.Delta{FDB: map[model.Key]*model.Binding{{Network: "red"}: {Node: b.name}}})
	c.run(time.Second, false)
	if a.sent == 1 {
		t.Error("no message within a second of sharing a Network")
	}
}

// An agent that had no CPU time finds many repetitions in its queue. If it read them as slowly as new handshakes, the
// queue would overflow.
func TestRepetitionsDoNotDelayTheQueue(t *testing.T) {
	c := newCluster(t, 2, time.Hour)
	c.run(step, false)
	first := c.inFlight[0]
	first.to.open(first.payload)
	for range 3 * stepsAtOnce {
		first.to.box.Put(first.to.receiver.Message)
	}

	first.to.Apply(c.now)

	if left := first.to.reader.Drain(outbox.All, func(esp.Message) {}); left != 0 {
		t.Errorf("%d messages still wait, want none", left)
	}
}

// A node that starts late knows all other nodes before they learn its key. They then initiate at the same moment, while
// that node has little CPU time.
func TestPeersDoNotOverflowTheQueueOfASlowNode(t *testing.T) {
	for _, x := range []struct {
		nodes int
		every time.Duration
	}{{60, time.Second}, {60, 5 * time.Second}, {100, time.Second}} {
		t.Run(fmt.Sprint(x.nodes, " nodes, one turn in ", x.every), func(t *testing.T) {
			c := newCluster(t, x.nodes, DefaultLifetime)
			slow := c.nodes[0]
			for _, n := range c.nodes[1:] {
				n.learn(slow.name, nil)
			}
			c.run(10*step, false)
			for _, n := range c.nodes[1:] {
				n.learn(slow.name, slow.object())
				n.tables.SetPath(slow.name, tables.Path{UDP: slow.address})
				// Each node has as many peers as the slow one, but no path to the others.
				for _, other := range c.nodes[1:] {
					n.peers[other.name] = &peer{name: other.name, invalid: true}
				}
				delete(n.peers, n.name)
			}
			slow.every = x.every
			for slow.lacksSession() && c.elapsed < time.Minute {
				c.run(time.Second, false)
			}
			if slow.dropped > 0 || slow.lacksSession() {
				t.Errorf("the node dropped %d messages, and lacks a session: %t", slow.dropped, slow.lacksSession())
			}
		})
	}
}

func TestOneGoodSourcePortSufficesInALargeCluster(t *testing.T) {
	c := newCluster(t, 30, DefaultLifetime)
	a := c.nodes[0]
	b := c.nodes[1]
	for _, other := range c.nodes {
		b.learn(other.name, other.object())
	}
	c.lose = func(f flight) bool { return (f.from == b || f.to == b) && f.port != 0 }
	c.run(40*time.Second, false)
	c.wantConnected(a, b)
}
