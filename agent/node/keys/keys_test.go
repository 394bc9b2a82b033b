// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"weak"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/internal/model"
)

func TestSimultaneousHandshakesEndInOneSession(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	if n := len(a.peers[b.name].sessions); n != 2 {
		t.Fatalf("%d sessions, want two: one started by each node", n)
	}
	sent := len(c.recorded)
	c.run(2*keepReplaced, true)
	if n, m := len(a.peers[b.name].sessions), len(b.peers[a.name].sessions); n != 1 || m != 1 || c.lost > 0 || len(c.recorded) > sent {
		t.Errorf("%d and %d sessions, %d lost packets, %d further messages; want one session each and nothing else", n, m, c.lost, len(c.recorded)-sent)
	}
}

func TestKeysChangeWithoutLoss(t *testing.T) {
	for name, disturb := range map[string]func(c *cluster){
		"quiet":         func(*cluster) {},
		"lost messages": func(c *cluster) { c.lose = func(flight) bool { return rand.N(3) == 0 } },
		"replayed messages": func(c *cluster) {
			for range 20 {
				c.inFlight = append(c.inFlight, c.recorded[rand.N(len(c.recorded))])
			}
		},
		"reordering": func(c *cluster) { slices.Reverse(c.inFlight) },
		"upgrades": func(c *cluster) {
			if rand.N(20) == 0 {
				c.nodes[rand.N(2)].upgrade()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, a, b := connectedPair(t, 2*time.Second)
			used := map[esp.Key]bool{}
			for range time.Minute / step {
				disturb(c)
				c.run(step, true)
				_, out := a.ring.SessionTo(b.name).Directions()
				used[*out.Key] = true
				if n := len(a.peers[b.name].sessions); n > 3*maxSessions {
					t.Fatalf("%d sessions, which is above the limit", n)
				}
			}
			if c.lost > 0 || len(used) < 10 {
				t.Errorf("%d packets were lost in %d sessions, want none in at least 10", c.lost, len(used))
			}
		})
	}
}

// Ended sessions must be freed. Otherwise an attacker who later reads the memory could decrypt recorded packets, and
// a peer could fill the memory with sessions.
func TestEndedSessionsLeaveTheMemory(t *testing.T) {
	c, a, b := connectedPair(t, time.Second)
	used := map[weak.Pointer[esp.Session]]bool{}
	for range 20 {
		used[weak.Make(a.ring.SessionTo(b.name))] = true
		c.run(time.Second, true)
	}
	c.run(10*time.Second, true)
	runtime.GC()
	for s := range used {
		if s.Value() != nil {
			t.Fatal("an ended session is still in memory")
		}
	}
	c.wantConnected(a, b)
}

func TestKeysChangeByVolume(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	c.run(2*keepReplaced, true)
	before := a.ring.SessionTo(b.name)
	state := make([]byte, a.ring.StateLen())
	a.ring.Save(state)
	// Set the first sender's count of encrypted traffic to the limit. In the saved state, that count follows the header
	// of the only record.
	state[9+4] = maxVolume >> 32
	a.ring.Restore(state)
	if before.Volume() < maxVolume {
		t.Fatalf("the volume is only %d", before.Volume())
	}
	c.run(2*time.Second, true)
	if a.ring.SessionTo(b.name) == before || c.lost > 0 {
		t.Errorf("the session stayed, or %d packets were lost", c.lost)
	}
}

func TestSessionStaysForAnHourIfHandshakesFail(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	c.lose = func(flight) bool { return true }
	c.now = c.now.Add(endAge - time.Minute)
	c.run(50*time.Second, true)
	c.run(20*time.Second, false)
	if c.lost > 0 || a.ring.SessionTo(b.name) != nil {
		t.Errorf("%d packets were lost early, or the session did not end", c.lost)
	}
	c.lose = nil
	c.run(2*lastRetry, false)
	c.wantConnected(a, b)
}

func TestRestartedNodeRefusesAllThatWasSentBefore(t *testing.T) {
	for name, skew := range map[string]time.Duration{"right clock": 0, "clock set back": -24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			c, a, b := connectedPair(t, time.Second)
			c.run(10*time.Second, false)
			old := a.seal(b)
			b.skew = skew
			b.restart()
			// An attacker replays all handshakes, to make the node derive an old key again.
			for _, f := range slices.Clone(c.recorded) {
				if f.to == b {
					c.inFlight = append(c.inFlight, f)
				}
				c.run(step, false)
				if b.open(old) == esp.Data {
					t.Fatal("the node accepted a packet from before its restart")
				}
			}
			c.run(3*time.Second, false)
			c.wantConnected(a, b)
		})
	}
}

func TestRestartTakesTwoRoundTrips(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	b.restart()
	c.run(step, false)
	if !b.Starting() {
		t.Error("the agent is ready without a session")
	}
	c.run(4*step, false)
	if b.Starting() {
		t.Error("the agent is not ready")
	}
	c.wantConnected(a, b)
}

func TestSilentNodeDelaysTheStartOnlyBriefly(t *testing.T) {
	c := newCluster(t, 2, DefaultLifetime)
	c.lose = func(flight) bool { return true }
	c.run(startWithin+2*step, false)
	if c.nodes[0].Starting() {
		t.Error("the agent is not ready")
	}
}

func TestDeletedNodeIsRefusedAndAReinstalledOneRejoins(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	a.learn(b.name, nil)
	c.run(step, false)
	if v := a.open(b.seal(a)); v != esp.UnknownSession || a.seal(b) != nil {
		t.Fatalf("a packet of the deleted node got the verdict %d, or the node still gets packets", v)
	}
	refused := func() {
		t.Helper()
		b.restart()
		c.run(3*time.Second, false)
		if b.seal(a) != nil {
			t.Fatal("a node without a known key got a session")
		}
	}
	refused()
	stolen := b.id
	b.newIdentity()
	a.learn(b.name, b.object())
	b.id, stolen = stolen, b.id
	refused()
	b.id = stolen
	b.restart()
	c.run(10*step, false)
	c.wantConnected(a, b)
}

func TestNodeGainsNothingByPublishingAnotherNodesKey(t *testing.T) {
	c := newCluster(t, 3, DefaultLifetime)
	a := c.nodes[0]
	b := c.nodes[1]
	thief := c.nodes[2]
	copied := thief.object()
	copied.Receives.PublicKey = b.id.Public
	a.learn(thief.name, copied)
	c.run(time.Second, false)
	c.wantConnected(a, b)
	if thief.seal(a) != nil {
		t.Error("the node got a session")
	}
}

func TestFailedTakeoverLeavesTheNewAgentNoSession(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	old, oldRing := a.Manager, a.ring
	a.upgrade()
	heir, heirRing := a.Manager, a.ring

	// The new agent has loaded the sequence numbers, but the takeover fails and the old agent continues.
	a.Manager, a.ring = old, oldRing
	c.run(time.Second, true)
	if c.lost > 0 {
		t.Errorf("the old agent lost %d packets", c.lost)
	}
	// Then the new agent starts without inherited sessions. seal fails the test if a nonce repeats.
	a.Manager = heir
	a.ring = heirRing
	a.OnUpdate(&manager.Update{DataPath: &manager.DataPath{Handshaker: a}})
	c.run(time.Second, true)
	c.wantConnected(a, b)
}

func TestKeyOfLowOrderGetsNoSession(t *testing.T) {
	c, a, b := connectedPair(t, DefaultLifetime)
	weak := b.object()
	weak.PublicKey = model.PublicKey{1}
	a.learn(b.name, weak)
	sent := len(c.recorded)
	c.run(time.Second, false)
	if a.seal(b) != nil || len(c.recorded) > sent {
		t.Error("the agent sends packets to a node whose key has low order")
	}
}

func TestIdentityIsCreatedOnceAndStaysPrivate(t *testing.T) {
	path := Path(filepath.Join(t.TempDir(), "state"), "node1")
	ids := make([]Identity, 8)
	var group sync.WaitGroup
	for i := range ids {
		group.Go(func() { ids[i], _ = LoadIdentity(path) })
	}
	group.Wait()
	if slices.ContainsFunc(ids, func(id Identity) bool { return id.Public.IsZero() || id.Public != ids[0].Public }) {
		t.Fatalf("concurrent calls returned different or empty keys: %v", ids)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key file is %v (%v), want mode 0600", info, err)
	}
	if err := os.WriteFile(path, []byte("c2hvcnQ=\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadIdentity(path); err == nil || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "c2hvcnQ") {
		t.Errorf("for a damaged file, got %v; want an error with the path but without the contents", err)
	}
}

// A compromised node can send any bytes, and put any parameters into a valid handshake message. Neither attack may
// disturb the sessions between other nodes.
func FuzzMessage(f *testing.F) {
	f.Add([]byte{initiation}, uint32(0), byte(0), uint64(0))
	f.Add([]byte{response}, uint32(256), byte(255), ^uint64(0))
	f.Fuzz(func(t *testing.T, b []byte, spi uint32, senders byte, rank uint64) {
		c := newCluster(t, 3, DefaultLifetime)
		victim := c.nodes[0]
		other := c.nodes[1]
		attacker := c.nodes[2]
		c.run(step, false)
		var arbitrary message
		copy(arbitrary[:], b)
		h, _ := newHandshake(attacker.id, attacker.name, victim.name, victim.id.Public, true)
		valid, err := h.write(terms{spi, int(senders), rank})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range []*message{&arbitrary, &valid} {
			attacker.sendMessage(c.now, attacker.peers[victim.name], m)
		}
		attacker.due = true
		c.run(10*step, false)
		c.wantConnected(victim, other)
	})
}

// BenchmarkPeers measures the time that one node's event loop needs for 500 peers with one worker each. It excludes the
// time spent in peers, workers and system calls.
func BenchmarkPeers(b *testing.B) {
	const peers = 500
	c := newCluster(b, 1+peers, DefaultLifetime)
	n := c.nodes[0]
	connect := func() {
		for c.run(step, false); len(c.inFlight) > 0 || n.due || n.lacksSession(); {
			c.run(step, false)
		}
		c.recorded = nil
	}
	connect()
	// settle leaves the node with one new session for each peer.
	settle := func() {
		n.restart()
		connect()
	}
	for _, x := range []struct {
		name      string
		restarted *node
	}{{"restart", n}, {"one handshake", c.nodes[1]}} {
		b.Run(x.name, func(b *testing.B) {
			settle()
			n.busy = 0
			for b.Loop() {
				x.restarted.restart()
				connect()
			}
			b.ReportMetric(float64(n.busy)/float64(b.N), "ns/op")
		})
	}
	b.Run("idle second", func(b *testing.B) {
		settle()
		for b.Loop() {
			n.OnUpdate(&manager.Update{Probe: true})
			n.Apply(c.now)
		}
	})
	b.Run("pause of an upgrade", func(b *testing.B) {
		settle()
		state := make([]byte, n.ring.StateLen())
		for b.Loop() {
			n.ring.Save(state)
			n.ring.Restore(state)
		}
	})
	b.Run("memory", func(b *testing.B) {
		heap := func() float64 {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return float64(m.HeapAlloc)
		}
		settle()
		with := heap()
		n.Manager = New(n.config, n.tables, n.id)
		n.ring = nil
		b.ReportMetric((with-heap())/peers, "bytes/peer")
		b.ReportMetric(0, "ns/op")
	})
}
