// SPDX-License-Identifier: Apache-2.0

package table

import (
	"hash/maphash"
	"testing"
	"time"
)

// Hairpins remembers flows in a hash table with several entries per bucket (set). Flows that share a bucket must not
// evict each other with every packet, even when the table is full of old flows.
func TestHairpinsKeepTheLatestFlowsOfASet(t *testing.T) {
	h, now := &Hairpins{seed: maphash.MakeSeed()}, int64(0)
	first, _ := h.entry(Flow{}, now)
	var flows []Flow
	for f := (Flow{}); len(flows) < 3*len(first); f.Ports++ {
		if set, _ := h.entry(f, now); set == first {
			flows = append(flows, f)
		}
	}
	for i, f := range flows {
		for range 2 {
			now += int64(10 * time.Millisecond)
			h.Note(f, now)
		}
		for j, g := range flows {
			if want := j <= i && j > i-len(first); h.Left(g, time.Second, now) != want {
				t.Fatalf("after flow %d, flow %d has left: %t", i, j, !want)
			}
		}
	}
}
