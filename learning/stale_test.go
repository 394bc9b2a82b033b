// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
)

// The Core ignores a watch event that is older than the Core's own last write of the binding.
func TestLateNewsAfterOurOwnWrite(t *testing.T) {
	c, ref, now := coreWithPort()
	k := model.MACKey(modelNet, macN(1))
	other := model.Binding{Node: "B", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "x"}, UID: "x"}, Version: model.Version{UID: "o", ResourceVersion: "5"}}
	c.onStored(k, new(other), now)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	w := c.Take().Writes
	if len(w) != 1 || w[0].Op != model.OpMove || w[0].From != other.Version {
		t.Fatalf("want one move, got %+v", w)
	}
	c.onDone(k, w[0].Seq, model.Result{Version: model.Version{UID: "o", ResourceVersion: "9"}}, now)
	late := other
	late.LastObserved = 77
	late.Version.ResourceVersion = "8"
	c.onStored(k, new(late), now)
	if b, _ := c.Holds(k); b.Node != "A" {
		t.Errorf("after the old watch event the Core has %+v, want the binding on node A", b)
	}
	c.Take()

	// After this node has deleted the binding, the Core ignores events for the deleted object, but accepts a new
	// object with the same key.
	c.SetPort(Port{ID: 7, Endpoint: ref.EndpointKey}, now)
	w = c.Take().Writes
	if len(w) != 1 || w[0].Op != model.OpDelete || w[0].From != (model.Version{UID: "o", ResourceVersion: "9"}) {
		t.Fatalf("want one delete, got %+v", w)
	}
	c.onDone(k, w[0].Seq, model.Result{}, now)
	ours := model.Binding{Node: "A", Endpoint: ref, Version: model.Version{UID: "o", ResourceVersion: "9"}}
	c.onStored(k, new(ours), now)
	if _, ok := c.Holds(k); ok || len(c.Take().Writes) != 0 {
		t.Error("an old watch event brought the deleted binding back")
	}
	other.Version = model.Version{UID: "p", ResourceVersion: "12"}
	c.onStored(k, new(other), now)
	c.onGone(k, "o", now)
	if b, ok := c.Holds(k); !ok || b.Node != "B" {
		t.Errorf("the delete event of the old object removed the new one: %+v, %v", b, ok)
	}
	c.onGone(k, "p", now)
	if _, ok := c.Holds(k); ok || len(c.entries) != 0 {
		t.Errorf("the Core still has %d entries, want 0", len(c.entries))
	}
}

// After this node has deleted a binding, the Core ignores watch events for that object until the watch reports the
// object's deletion. The Core keeps waiting if the watch reports the deletion of an earlier object with the same key.
func TestNewsOfADeletedObjectIsIgnored(t *testing.T) {
	c, ep, now := elsewhere(t)
	k := model.MACKey(modelNet, macN(2))
	c.Observe(snoop.Observation{Time: now.Mono, Port: 1<<16 | 1, MAC: macN(2), Class: arpnd.Strong}, now)
	w := c.Take().Writes[0]
	b := w.New
	b.Version = model.Version{UID: "x", ResourceVersion: "5"}
	c.onDone(k, w.Seq, model.Result{Version: b.Version}, now)
	c.onStored(k, new(b), now)
	c.SetPort(Port{ID: 1<<16 | 1, Endpoint: ep.EndpointKey, Up: false}, now)
	out := c.Take().Writes
	if len(out) != 1 || out[0].Op != model.OpDelete {
		t.Fatalf("wrote %+v, want a delete", out)
	}
	c.onDone(k, out[0].Seq, model.Result{}, now)
	for _, gone := range []string{"", "before", "x"} {
		if gone != "" {
			c.onGone(k, gone, now)
		}
		c.onStored(k, new(b), now)
		if _, held := c.Holds(k); held != (gone == "x") {
			t.Errorf("after the delete event for UID %q: the Core holds the binding: %t", gone, held)
		}
	}
}
