// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk"
)

// On a node whose workers have dedicated CPU cores, doctor reports each fault exactly once, as a finding of the
// severity "note". The finding includes a remedy.
func TestFaultsOfDedicatedCores(t *testing.T) {
	const addresses, ports = xsk.HashSourceAddress, xsk.HashSourceAddress | xsk.HashSourcePort
	for name, x := range map[string]struct {
		plant  func(*Config, *Host, *RSS)
		code   finding.Code
		remedy string
	}{
		"no fault": {func(*Config, *Host, *RSS) {}, "", ""},
		"shared CPUs, which the agent reports": {func(c *Config, h *Host, _ *RSS) {
			c.CPUs = nil
			h.WorkerWaiting = 0.4
		}, "", ""},
		"another process": {func(_ *Config, h *Host, _ *RSS) { h.WorkerWaiting = 0.4 }, finding.CPUsShared, "move other processes"},
		"sleeping workers": {func(c *Config, h *Host, _ *RSS) {
			c.Polling = false
			c.CPUs = nil
			h.WorkerWaiting = 0.4
		}, "", ""},
		"normal pages":                       {func(c *Config, _ *Host, _ *RSS) { c.OnNormalPages = true }, finding.HugePagesMissing, "hugepages-2Mi: 40Mi"},
		"RSS uses only one worker's queues":  {func(_ *Config, _ *Host, r *RSS) { r.Table = []uint32{0, 2} }, finding.RSSUneven, "ethtool -X up0 equal 4"},
		"the driver reports no RSS settings": {func(_ *Config, _ *Host, r *RSS) { *r = RSS{} }, "", ""},
		"a fixed source":                     {func(c *Config, _ *Host, _ *RSS) { c.FixedSource = true }, finding.RSSUneven, "--fixed-source"},
		"a fixed source with the flow label": {func(c *Config, _ *Host, r *RSS) {
			c.FixedSource = true
			r.Fields[unix.IPV6_FLOW] = xsk.HashFlowLabel
		}, "", ""},
		"RSS ignores ports, but the transport is native": {func(_ *Config, _ *Host, r *RSS) { r.Fields[unix.UDP_V4_FLOW] = addresses }, "", ""},
		"RSS ignores ports with the UDP transport": {func(c *Config, _ *Host, r *RSS) {
			c.Transport = model.UDP
			r.Fields[unix.UDP_V4_FLOW] = addresses
		}, finding.RSSUneven, "ethtool -N up0 rx-flow-hash udp4 sdfn"},
	} {
		t.Run(name, func(t *testing.T) {
			c, f := well()
			c.Workers = 2
			c.CPUs = []int{2, 3}
			c.Polling = true
			rss := RSS{Table: []uint32{0, 1, 2, 3}, Fields: map[uint32]xsk.HashFields{unix.IPV6_FLOW: addresses, unix.UDP_V4_FLOW: ports}}
			x.plant(c, &f.Host, &rss)
			f.Native = c.Transport != model.UDP
			for i := range 2 {
				f.Devices[i].Queues = 4
				f.Devices[i].Sockets = make([]status.Socket, 4)
			}
			f.Devices[0].RSS = rss
			var codes finding.Code
			for _, got := range Evaluate(c, f).Findings {
				codes += got.Code
				if got.Severity != finding.Note || !strings.Contains(got.Remedy, x.remedy) {
					t.Errorf("got %+v, want a note with the remedy %q", got, x.remedy)
				}
			}
			if codes != x.code {
				t.Errorf("findings %q, want %q", codes, x.code)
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
