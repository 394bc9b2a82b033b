// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"strconv"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
)

// coreWithPort returns a Core for node A that is ready to write. The node has one port, with the ID 7, in a network
// with learning enabled.
func coreWithPort() (*Core, model.EndpointRef, Now) {
	c, _ := NewCore("A", DefaultOptions())
	now := Now{Mono: second, Wall: simWall}
	ref := model.EndpointRef{Namespace: "default", Name: "vm", UID: "u"}
	c.SetNetwork(model.Network{Name: modelNet, Learning: model.Learning{Enabled: true}}, now)
	c.SetEndpoint(model.Endpoint{EndpointRef: ref, Network: modelNet}, now)
	c.SetPort(Port{ID: 7, Endpoint: ref.EndpointKey, Up: true}, now)
	c.Gate(true, now)
	return c, ref, now
}

// restoredCore is like coreWithPort, but the Core also knows an FDB entry of node B with resource version 500.
// restoredCore also returns the key of that entry.
func restoredCore(t *testing.T) (*Core, model.Key, Now) {
	t.Helper()
	c, _, now := coreWithPort()
	k := model.MACKey(modelNet, macN(1))
	c.onStored(k, &model.Binding{Node: "B", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "x"}, UID: "x"}, Version: model.Version{UID: "o", ResourceVersion: "500"}}, now)
	return c, k, now
}

// An API server that was restored from a backup answers each write with a conflict. The binding in the answer is older
// than the binding that the Core knows. The Core must retry with backoff, not as fast as the server answers.
func TestOlderAnswersAreBackedOff(t *testing.T) {
	c, k, now := restoredCore(t)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	restored, _ := c.Holds(k)
	restored.Version.ResourceVersion = "20"
	writes := 0
	for range 100 {
		for _, w := range c.Take().Writes {
			writes++
			c.onDone(k, w.Seq, model.Result{Outcome: model.Conflict, Known: true, Current: &restored}, now)
		}
	}
	if writes != 1 {
		t.Errorf("%d writes with no time passing, want 1", writes)
	}
}

// The Core retries a failed write immediately only a few times, and then backs off. That holds for every kind of
// answer from the API server, however often the binding changes meanwhile.
func TestConflictsAreBackedOff(t *testing.T) {
	k := model.MACKey(modelNet, macN(1))
	at := func(node string, version int) *model.Binding {
		return &model.Binding{Node: node, Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "x"}, UID: "x"}, Version: model.Version{UID: "o", ResourceVersion: strconv.Itoa(version)}}
	}
	tests := []struct {
		name   string
		answer func(c *Core, i int, now Now) model.Result
	}{
		{"always a newer state", func(_ *Core, i int, _ Now) model.Result {
			return model.Result{Outcome: model.Conflict, Known: true, Current: at("B", 600+i)}
		}},
		{"the same state", func(_ *Core, _ int, _ Now) model.Result {
			return model.Result{Outcome: model.Conflict, Known: true, Current: at("B", 500)}
		}},
		{"the binding does not exist", func(*Core, int, Now) model.Result { return model.Result{Outcome: model.Conflict, Known: true} }},
		{"the binding exists at every second answer", func(_ *Core, i int, _ Now) model.Result {
			r := model.Result{Outcome: model.Conflict, Known: true}
			if i%2 == 1 {
				r.Current = at("B", 500)
			}
			return r
		}},
		{"failures, and watch events for the binding", func(c *Core, i int, now Now) model.Result {
			c.onStored(k, at("B", 600+i), now)
			return model.Result{Outcome: model.Failed}
		}},
		{"failures, and the binding is deleted and created", func(c *Core, i int, now Now) model.Result {
			c.onGone(k, "", now)
			c.onStored(k, at("B", 600+i), now)
			return model.Result{Outcome: model.Failed}
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c, _, now := restoredCore(t)
			c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
			writes := 0
			for i := range 200 {
				for _, w := range c.Take().Writes {
					writes++
					c.onDone(k, w.Seq, tt.answer(c, i, now), now)
				}
				c.onStored(k, at("B", 10_000+i), now)
			}
			if writes == 0 || writes > maxFastRetries+1 {
				t.Errorf("%d writes with no time passing, want 1 to %d", writes, maxFastRetries+1)
			}
		})
	}
}

// When another node wins a write conflict, the Core resets its failure count and backoff for that binding.
func TestFailuresOfAnotherNodesBindingAreForgotten(t *testing.T) {
	c, k, now := restoredCore(t)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	w := c.Take().Writes
	won := model.Binding{Node: "B", Static: true, Version: model.Version{UID: "o", ResourceVersion: "600"}}
	c.onDone(k, w[0].Seq, model.Result{Outcome: model.Conflict, Known: true, Current: &won}, now)
	if e := c.entries[k]; e.fails != 0 || e.retryAt != 0 {
		t.Errorf("got %d failures and a retry at %d, want 0 and 0", e.fails, e.retryAt)
	}
}

// After the API server is restored from a backup, the Core accepts the restored bindings although their versions are
// lower. The Core forgets the writes that it has made since the backup.
func TestRestoredClusterIsTheTruth(t *testing.T) {
	old := model.Binding{Node: "B", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "x"}, UID: "x"}, Version: model.Version{UID: "o", ResourceVersion: "20"}}
	tests := []struct {
		name  string
		write func(c *Core, k model.Key, now Now)
		has   bool // true if the backup contains the binding
	}{
		{"a move was stored", func(c *Core, k model.Key, now Now) {
			c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
			c.onDone(k, c.Take().Writes[0].Seq, model.Result{Version: model.Version{UID: "o", ResourceVersion: "900"}}, now)
		}, true},
		{"a move was stored, the backup has nothing", func(c *Core, k model.Key, now Now) {
			c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
			c.onDone(k, c.Take().Writes[0].Seq, model.Result{Version: model.Version{UID: "o", ResourceVersion: "900"}}, now)
		}, false},
		{"a delete was stored", func(c *Core, k model.Key, now Now) {
			c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
			c.onDone(k, c.Take().Writes[0].Seq, model.Result{Version: model.Version{UID: "o", ResourceVersion: "900"}}, now)
			c.SetPort(Port{ID: 7, Endpoint: model.EndpointKey{Namespace: "default", Name: "vm"}}, now)
			c.onDone(k, c.Take().Writes[0].Seq, model.Result{}, now)
		}, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c, k, now := restoredCore(t)
			tt.write(c, k, now)
			c.onRestored(now)
			if tt.has {
				c.onStored(k, new(old), now)
			}
			if b, ok := c.Holds(k); ok != tt.has || (ok && b != old) {
				t.Errorf("the core has %v %+v, the server %v %+v", ok, b, tt.has, old)
			}
		})
	}
}
