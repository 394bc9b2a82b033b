// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"testing"

	"github.com/cilium/ebpf/asm"
)

// After a restart, the agent compares each port's running XDP program with the wanted program. For all these
// comparisons it loads only one program. It loads another program only to replace a running program that differs.
func TestCacheSparesLoads(t *testing.T) {
	w := newWire(t, 1500, 1)
	o := w.options(Workload)
	first := w.attach(t, o)
	l1, p1 := ids(t, first)

	o.Cache = NewCache()
	if err := o.Cache.Warm(); err != nil {
		t.Fatal(err)
	}
	second := w.attach(t, o) // the cache is empty, so this loads one program
	if len(o.Cache.known) != 1 {
		t.Fatalf("the cache knows the programs %v, want one", o.Cache.known)
	}
	// Make the cached programs invalid, so that any further load fails.
	for _, p := range o.Cache.spec.Programs {
		p.Instructions = asm.Instructions{asm.LoadMem(asm.R0, asm.R1, 4096, asm.DWord), asm.Return()}
	}
	third := w.attach(t, o)
	for _, p := range []*Program{second, third} {
		if l, id := ids(t, p); l != l1 || id != p1 || !p.Reused() {
			t.Errorf("link %d -> %d, program %d -> %d; want both reused", l1, l, p1, id)
		}
	}
	o.Queues += 4
	if _, err := w.try(o); err == nil {
		t.Error("Attach loaded no program although there are more queues than map slots")
	}
	o.Queues -= 4
	for name := range o.Cache.known {
		o.Cache.known[name] = identity{tag: "another"}
	}
	if _, err := w.try(o); err == nil {
		t.Error("Attach loaded no program although the running one differs from the cached one")
	}
	o.Cache = NewCache()
	o.Queues += 4
	if _, id := ids(t, w.attach(t, o)); id == p1 {
		t.Error("more queues: the program was not exchanged")
	}
}
