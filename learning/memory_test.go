// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"fmt"
	"runtime"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A Core uses little memory for a binding of another node: it stores only the binding and its map entry, and no
// localState.
func TestForeignBindingsAreCheap(t *testing.T) {
	const entries, most = 20_000, 400 // at most 400 bytes per binding, without its strings
	c, err := NewCore("n1", DefaultOptions())
	if err != nil {
		t.Fatal(err)
	}
	now := Now{Mono: second, Wall: simWall}
	c.SetNetwork(model.Network{Name: "red", Prefixes: modelPrefixes, Learning: model.Learning{Enabled: true}}, now)
	c.Gate(true, now)
	keys := make([]model.Key, entries)
	versions := make([]model.Version, entries)
	for i := range keys {
		keys[i] = model.MACKey("red", packet.MACFromUint64(0x020000000000+uint64(i)))
		if i%2 == 1 {
			keys[i] = model.IPKey("red", packet.IPFrom4(0x0a000000+uint32(i)))
		}
		versions[i] = model.Version{UID: fmt.Sprint("uid-", i), ResourceVersion: fmt.Sprint(1 + i)}
	}
	before := heapInUse()
	for i, k := range keys {
		b := model.Binding{Node: "n2", Static: i%4 < 2, Version: versions[i]}
		if k.IsNeighbor() {
			b.MAC = packet.MAC{2, 1}
		}
		c.onStored(k, new(b), now)
	}
	each := int(heapInUse()-before) / entries
	t.Logf("%d bytes for a binding", each)
	if each > most {
		t.Errorf("%d bytes for a binding of another node, more than %d", each, most)
	}
	for k, e := range c.entries {
		if e.localState != c.noState {
			t.Fatalf("%s belongs to another node, but has its own localState", k)
		}
	}
	// When a binding moves from this node to another, the Core frees the binding's localState.
	k := keys[0]
	theirs := model.Binding{Node: "n2", Version: model.Version{UID: "x", ResourceVersion: "100001"}}
	c.onStored(k, &model.Binding{Node: "n1", Version: model.Version{UID: "x", ResourceVersion: "100000"}}, now)
	c.onStored(k, new(theirs), now)
	for _, w := range c.Take().Writes { // n1 tries to delete the binding, but n2 has already taken it back
		c.onDone(k, w.Seq, model.Result{Outcome: model.Conflict, Known: true, Current: &theirs}, now)
	}
	c.onStored(k, new(theirs), now)
	if e := c.entries[k]; e.localState != c.noState {
		t.Errorf("%s went back to the other node and keeps a localState: %+v", k, *e.localState)
	}
	if *c.noState != (localState{}) {
		t.Errorf("the shared empty localState was modified: %+v", *c.noState)
	}
	runtime.KeepAlive(versions)
}

func heapInUse() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
