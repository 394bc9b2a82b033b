// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"slices"
	"testing"
	"testing/fstest"

	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
)

func TestShardsPreferTheNodeOfTheirWorker(t *testing.T) {
	one := fstest.MapFS{"node0/cpu1": {}, "node0/cpu10": {}}
	two := fstest.MapFS{"node0/cpu1": {}, "node12/cpu10": {}}
	for name, c := range map[string]struct {
		sys        fstest.MapFS
		cpus, want []int
	}{
		"two nodes":   {two, []int{10, 1}, []int{12, 0, 12, 0, 12, 0, 12, 0}},
		"one node":    {one, []int{10, 1}, nil},
		"not pinned":  {two, nil, nil},
		"unknown CPU": {two, []int{1, 2}, nil},
	} {
		config := Config{Workers: 2, CPUs: c.cpus, MaxPorts: 8, PortsPerShard: 4, Uplinks: 1, ShardsPerUplink: 4}
		if got := config.numaNodes(c.sys); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestMissingHugePagesAreReported(t *testing.T) {
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: 1, MaxPorts: 1024, HugePages: true}))
	testkit.Must(t, err)
	if n, huge := len(e.Fallbacks()), e.mem.HugePages(); huge != (n == 0) {
		t.Errorf("%d fallbacks, huge pages: %t", n, huge)
	}
	testkit.Must(t, e.Stop())
}

func TestEveryRowOfCountersHasAnIndexOf16Bits(t *testing.T) {
	for _, uplinks := range []int{0, 1, 4} {
		for ports := 65528; ports <= 65536; ports++ {
			e := Engine{config: DefaultConfig()}
			e.config.MaxPorts = ports
			e.config.Uplinks = uplinks
			lastRow := e.firstUplinkRow() + e.UDPUplink()
			if err := e.config.validate(); (err == nil) != (lastRow < 1<<16) {
				t.Errorf("%d ports and %d uplinks need row %d, and the error is %v", ports, uplinks, lastRow, err)
			}
		}
	}
}
