// SPDX-License-Identifier: Apache-2.0

//go:build vm

package fastpath

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
)

// This test needs CPU 0 on NUMA node 0 and CPU 1 on node 1, as with test/lab/vm/run -2.
func TestPagesAreOnTheNodeOfTheirWorker(t *testing.T) {
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: 2, CPUs: []int{1, 0}, MaxPorts: 16, Uplinks: 2}))
	testkit.Must(t, err)
	testkit.Must(t, e.mem.Populate())
	maps, err := os.ReadFile("/proc/self/numa_maps")
	testkit.Must(t, err)
	for _, s := range e.pool.Shards {
		address := fmt.Sprintf("%p", e.mem.Chunk(e.mem.ShardBase(s.Index)))[2:]
		want := fmt.Sprintf("%s .* N%d=%d ", address, e.config.CPUs[s.Owner], s.Region.Len()/os.Getpagesize())
		if !regexp.MustCompile(want).Match(maps) {
			t.Fatalf("shard %d: no line %q in\n%s", s.Index, want, maps)
		}
	}
	testkit.Must(t, e.Stop())
}
