// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk"
)

// Each fault of a node with dedicated cores causes one warning with its remedy, and no other.
func TestFaultsOfDedicatedCores(t *testing.T) {
	const addresses, ports = xsk.HashSourceAddress, xsk.HashSourceAddress | xsk.HashSourcePort
	for name, x := range map[string]struct {
		plant         func(*Config, *Host, *RSS)
		check, remedy string
	}{
		"no fault":            {func(*Config, *Host, *RSS) {}, "", ""},
		"shared CPUs":         {func(c *Config, _ *Host, _ *RSS) { c.CPUs = nil }, "polling", "cpuManagerPolicy"},
		"a CPU limit":         {func(c *Config, _ *Host, _ *RSS) { c.Throttled = finding.List{{Remedy: "raise the CPU limit"}} }, "polling", "raise the CPU limit"},
		"another process":     {func(_ *Config, h *Host, _ *RSS) { h.WorkerWaiting = 0.4 }, "polling", "move other processes"},
		"sleeping workers":    {func(c *Config, h *Host, _ *RSS) { c.Polling, c.CPUs, h.WorkerWaiting = false, nil, 0.4 }, "", ""},
		"normal pages":        {func(c *Config, _ *Host, _ *RSS) { c.OnNormalPages = true }, "huge pages", "hugepages-2Mi: 40Mi"},
		"one worker's queues": {func(_ *Config, _ *Host, r *RSS) { r.Table = []uint32{0, 2} }, "rss", "ethtool -X up0 equal 4"},
		"a silent driver":     {func(_ *Config, _ *Host, r *RSS) { *r = RSS{} }, "", ""},
		"a fixed source":      {func(c *Config, _ *Host, _ *RSS) { c.FixedSource = true }, "rss", "--fixed-source"},
		"a fixed source with the flow label": {func(c *Config, _ *Host, r *RSS) {
			c.FixedSource, r.Fields[unix.IPV6_FLOW] = true, xsk.HashFlowLabel
		}, "", ""},
		"no ports, but no UDP": {func(_ *Config, _ *Host, r *RSS) { r.Fields[unix.UDP_V4_FLOW] = addresses }, "", ""},
		"no ports": {func(c *Config, _ *Host, r *RSS) {
			c.Transport, r.Fields[unix.UDP_V4_FLOW] = model.Auto, addresses
		}, "rss", "ethtool -N up0 rx-flow-hash udp4 sdfn"},
	} {
		t.Run(name, func(t *testing.T) {
			c, f := well()
			c.Workers, c.CPUs, c.Polling = 2, []int{2, 3}, true
			rss := RSS{Table: []uint32{0, 1, 2, 3}, Fields: map[uint32]xsk.HashFields{unix.IPV6_FLOW: addresses, unix.UDP_V4_FLOW: ports}}
			x.plant(c, &f.Host, &rss)
			onDevice("up0", func(d *Device) { d.Queues, d.RSS = 4, rss })(c, f)
			onDevice("up1", func(d *Device) { d.Queues = 4 })(c, f)
			f.Agent.Status.Uplinks[0].Queues, f.Agent.Status.Uplinks[1].Queues = 4, 4
			warned := ""
			for _, got := range Evaluate(c, f).Checks {
				if got.Outcome == OK || got.Outcome == NotApplicable {
					continue
				}
				warned += got.Check
				if got.Outcome != Warn || !strings.Contains(got.Remedy, x.remedy) {
					t.Errorf("got %+v, want a warning with the remedy %q", got, x.remedy)
				}
			}
			if warned != x.check {
				t.Errorf("warnings of %q, want %q", warned, x.check)
			}
		})
	}
}

func TestOnlyWorkersCountAsWaiting(t *testing.T) {
	process := fstest.MapFS{
		"task/1/comm": {Data: []byte("picot\n")}, "task/1/schedstat": {Data: []byte("100 900 5\n")},
		"task/2/comm": {Data: []byte("picot-work-0\n")}, "task/2/schedstat": {Data: []byte("750 250 5\n")},
		"task/3/comm": {Data: []byte("picot-work-1\n")}, "task/3/schedstat": {Data: []byte("0 0 0\n")},
		"task/4/comm": {Data: []byte("picot-work-2\n")},
	}
	if got := workerWaiting(process); got != 0.25 {
		t.Errorf("the workers waited for a share of %v, want 0.25", got)
	}
}
