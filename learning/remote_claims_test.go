// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"strconv"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// elsewhere returns a Core with one endpoint, which has the static MAC 1 and address 1. As in the agent, the Core does
// not write static bindings: the test stores them.
func elsewhere(t *testing.T) (*Core, model.Endpoint, Now) {
	t.Helper()
	c, err := NewCore("A", DefaultOptions())
	if err != nil {
		t.Fatal(err)
	}
	now := Now{Mono: second, Wall: 1e15}
	ep := model.Endpoint{Namespace: "default", Name: "vm", UID: "u", Network: modelNet, MAC: macN(1), Addresses: addrs(ipN(1))}
	c.SetNetwork(model.Network{Name: modelNet, Prefixes: modelPrefixes, Learning: model.Learning{Enabled: true}}, now)
	c.SetEndpoint(ep, now)
	c.SetPort(Port{ID: 1<<16 | 1, Endpoint: ep.EndpointKey, Up: true}, now)
	c.Gate(true, now)
	return c, ep, now
}

// The Core never writes a binding for an endpoint's static MAC or address, before or after k8s/bindings has stored that
// binding. Nor does the Core delete that binding when the endpoint is deleted.
func TestClaimsElsewhereAreHeeded(t *testing.T) {
	c, ep, now := elsewhere(t)
	o := snoop.Observation{IP: ipN(1), Time: now.Mono, Port: 1<<16 | 1, MAC: macN(1), Class: arpnd.Strong}
	c.Observe(o, now)
	static := model.Binding{Static: true, Node: "A", Endpoint: ep.EndpointRef, Version: model.Version{UID: "x", ResourceVersion: "5"}}
	c.onStored(model.MACKey(modelNet, macN(1)), new(static), now)
	c.Observe(o, now)
	c.EndpointGone(ep.EndpointKey, now)
	if out := c.Take(); len(out.Writes) > 0 {
		t.Errorf("wrote %+v, want nothing", out.Writes)
	}
	c.onGone(model.MACKey(modelNet, macN(1)), "x", now)
	c.Tick(now)
	if out := c.Take(); len(out.Writes) > 0 {
		t.Errorf("wrote %+v, want nothing", out.Writes)
	}
}

// If another process deletes a binding that this node learned, the node creates the binding again. It does so only if
// the host was seen within the expiry time, the host's port is up, and no other node has the binding.
func TestDeletedByOthers(t *testing.T) {
	for _, tt := range []struct {
		name  string
		after int64 // how long the host is silent before the delete
		other bool  // true if another node creates the binding right after the delete
		down  bool
		want  bool
	}{
		{"seen", 200 * second, false, false, true},
		{"silent", 301 * second, false, false, false},
		{"taken", second, true, false, false},
		{"port down", second, false, true, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, ep, now := elsewhere(t)
			k := model.MACKey(modelNet, macN(2))
			c.Observe(snoop.Observation{Time: now.Mono, Port: 1<<16 | 1, MAC: macN(2), Class: arpnd.Strong}, now)
			w := c.Take().Writes
			if len(w) != 1 || w[0].Op != model.OpCreate {
				t.Fatalf("wrote %+v, want one create", w)
			}
			b := w[0].New
			b.Version = model.Version{UID: "x", ResourceVersion: "5"}
			c.onDone(k, w[0].Seq, model.Result{Version: b.Version}, now)
			c.onStored(k, new(b), now)
			now.Mono += tt.after
			c.SetPort(Port{ID: 1<<16 | 1, Endpoint: ep.EndpointKey, Up: !tt.down}, now)
			c.Take()
			c.Gate(!tt.other, now) // pause the Core, so that it sees the delete and the new binding together
			c.onGone(k, "x", now)
			if tt.other {
				c.onStored(k, &model.Binding{Node: "B", Version: model.Version{UID: "y", ResourceVersion: "7"}}, now)
				c.Gate(true, now)
			}
			w = c.Take().Writes
			if got := len(w) == 1 && w[0].Op == model.OpCreate && w[0].Key == k; got != tt.want || len(w) > 1 {
				t.Errorf("wrote %+v, want a create: %t", w, tt.want)
			}
		})
	}
}

// A refresh may fail with a conflict because the binding was deleted, and the watch has not reported the deletion yet.
// The Core still creates the binding again.
func TestDeletedByOthersIsToldByAConflict(t *testing.T) {
	c, _, now := elsewhere(t)
	o := snoop.Observation{IP: ipN(2), Time: now.Mono, Port: 1<<16 | 1, MAC: macN(2), Class: arpnd.Strong}
	c.Observe(o, now)
	for i, w := range c.Take().Writes {
		b := w.New
		b.Version = model.Version{UID: w.Key.String(), ResourceVersion: strconv.Itoa(5 + i)}
		c.onDone(w.Key, w.Seq, model.Result{Version: b.Version}, now)
		c.onStored(w.Key, new(b), now)
	}
	now.Mono += 61 * second
	o.Time = now.Mono
	c.Observe(o, now)
	now.Mono += second
	c.Tick(now)
	refreshes := c.Take().Writes
	if len(refreshes) != 2 || refreshes[0].Op != model.OpRefresh || refreshes[1].Op != model.OpRefresh {
		t.Fatalf("wrote %+v, want two refreshes", refreshes)
	}
	now.Mono += 100 * second // the host is silent, but for less than the expiry time
	for _, w := range refreshes {
		c.onDone(w.Key, w.Seq, model.Result{Outcome: model.Conflict, Known: true}, now)
	}
	for _, w := range refreshes {
		c.onGone(w.Key, w.From.UID, now)
	}
	made := map[model.Key]bool{}
	for _, w := range c.Take().Writes {
		if w.Op != model.OpCreate {
			t.Errorf("wrote %+v, want a create", w)
		}
		made[w.Key] = true
	}
	if !made[model.MACKey(modelNet, macN(2))] || !made[model.IPKey(modelNet, ipN(2))] || len(made) != 2 {
		t.Errorf("created %v again, want the MAC and the address", made)
	}
}

// A claim is a binding that the node still wants to write. While the write is slow, the claim does not expire as long
// as the host sends frames. Even frames of the class Weak, which cannot move a binding, keep the claim alive.
func TestWeakFramesKeepAClaim(t *testing.T) {
	c, _, now := elsewhere(t)
	o := snoop.Observation{Time: now.Mono, Port: 1<<16 | 1, MAC: macN(2), Class: arpnd.Strong}
	c.Observe(o, now)
	w := c.Take().Writes
	if len(w) != 1 {
		t.Fatalf("wrote %+v, want one write", w)
	}
	o.Class = arpnd.Weak
	for range 5 {
		now.Mono += 10 * second
		o.Time = now.Mono
		c.Observe(o, now)
	}
	c.onDone(w[0].Key, w[0].Seq, model.Result{Outcome: model.Failed}, now)
	now.Mono += second
	c.Tick(now)
	if again := c.Take().Writes; len(again) != 1 || again[0].Op != model.OpCreate {
		t.Errorf("after a failed write: %+v, want it again", again)
	}
}

// If a port reports a frame before the Core knows the port's endpoint, the Core only counts the frame and learns
// nothing.
func TestPortBeforeItsEndpoint(t *testing.T) {
	c, _, now := elsewhere(t)
	c.SetPort(Port{ID: 1<<16 | 2, Endpoint: model.EndpointKey{Namespace: "default", Name: "later"}, Up: true}, now)
	c.Observe(snoop.Observation{Time: now.Mono, Port: 1<<16 | 2, MAC: macN(2), Class: arpnd.Strong}, now)
	if w := c.Take().Writes; len(w) > 0 || c.Stats().NoPort != 1 {
		t.Errorf("wrote %+v with the counters %+v, want no write and NoPort 1", w, c.Stats())
	}
}

// After the agent restarts, the port of a learned binding may no longer exist. The Core then cannot ask the data path
// about the host, and deletes the binding after the expiry time.
func TestBindingWithoutAPortExpires(t *testing.T) {
	c, _, now := elsewhere(t)
	ep := model.Endpoint{Namespace: "default", Name: "later", UID: "l", Network: modelNet}
	c.SetEndpoint(ep, now)
	c.onStored(model.MACKey(modelNet, macN(3)), &model.Binding{Node: "A", Endpoint: ep.EndpointRef, Version: model.Version{UID: "x", ResourceVersion: "5"}}, now)
	for after, want := range []int{0, 1} {
		now.Mono += 299*second + int64(after)*2*second
		c.Tick(now)
		if out := c.Take(); len(out.Writes) != want || len(out.Asks) > 0 {
			t.Errorf("%d: %+v, want %d deletes", after, out, want)
		}
	}
}

// A probe carries the VLAN tags of the last frame that the host sent from that address.
func TestProbesCarryTheTags(t *testing.T) {
	c, _, now := elsewhere(t)
	o := snoop.Observation{IP: ipN(2), Time: now.Mono, Port: 1<<16 | 1, MAC: macN(2), Class: arpnd.Strong}
	probed := func(tags packet.Tags) {
		t.Helper()
		o.Time, o.Tags = now.Mono, tags
		c.Observe(o, now)
		for _, w := range c.Take().Writes {
			if w.Op == model.OpCreate {
				w.New.Version = model.Version{UID: w.Key.String(), ResourceVersion: "5"}
				c.onDone(w.Key, w.Seq, model.Result{Version: w.New.Version}, now)
			}
		}
		now.Mono += 101 * second
		c.Tick(now)
		p := c.Take().Probes
		if len(p) != 1 || p[0].IP != ipN(2) || p[0].Tags != tags {
			t.Errorf("probes %+v, want one with tags %x", p, tags)
		}
	}
	for _, tags := range []packet.Tags{0x8064, 0, 0x806480c8} {
		probed(tags)
	}
	// Another process deletes the bindings, and the Core creates them again. The probes must still carry the tags.
	k := model.IPKey(modelNet, ipN(2))
	c.onGone(model.MACKey(modelNet, macN(2)), "", now)
	c.onGone(k, "", now)
	for _, w := range c.Take().Writes {
		w.New.Version = model.Version{UID: w.Key.String() + "again", ResourceVersion: "9"}
		c.onDone(w.Key, w.Seq, model.Result{Version: w.New.Version}, now)
	}
	now.Mono += 101 * second
	c.Tick(now)
	p := c.Take().Probes
	for i := range p {
		if p[i].Tags != 0x806480c8 {
			t.Errorf("after the binding was created again, the probe %+v has the wrong tags", p[i])
		}
	}
	if len(p) == 0 {
		t.Error("no probe was sent after the binding was created again")
	}
}

// A write in progress counts against its port's MAC limit even after the port went down, because the write may still
// succeed.
func TestLimitCountsWritesUnderWay(t *testing.T) {
	c, ep, now := elsewhere(t)
	wrote := map[model.Key]model.Write{}
	for i := range 2000 {
		now.Mono += second / 10
		c.Tick(now)
		c.Observe(snoop.Observation{Time: now.Mono, Port: 1<<16 | 1, MAC: macN(100 + i), Class: arpnd.Strong}, now)
		for _, w := range c.Take().Writes {
			wrote[w.Key] = w
		}
		for _, up := range []bool{false, true} {
			c.SetPort(Port{ID: 1<<16 | 1, Endpoint: ep.EndpointKey, Up: up}, now)
		}
	}
	if len(wrote) != 256 {
		t.Errorf("%d creates are in progress, want the limit of 256", len(wrote))
	}
	for k, w := range wrote {
		c.onDone(k, w.Seq, model.Result{Outcome: model.Failed}, now)
	}
	now.Mono += second
	c.Observe(snoop.Observation{Time: now.Mono, Port: 1<<16 | 1, MAC: macN(5000), Class: arpnd.Strong}, now)
	if w := c.Take().Writes; len(w) == 0 {
		t.Error("failed creates still count against the limit")
	}
}
