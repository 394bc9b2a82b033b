// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/xsk"
)

// This file has the checks for a node with dedicated cores: huge pages, the workers' CPUs, and whether an
// uplink spreads its packets over the workers.

// hugePagesDir has the counters of the 2 MiB pages, which the agent uses. The sysctl vm.nr_hugepages reserves pages of
// the kernel's default size instead, which on arm64 can be 32 MiB or 512 MiB.
const hugePagesDir = "/sys/kernel/mm/hugepages/hugepages-2048kB"

func hugePagesCheck(a subject, c *Config, f *Facts) Check {
	const name = "huge pages"
	h := &f.Host
	reserve := fmt.Sprintf("echo %d >%s/nr_hugepages", h.NeedHuge, hugePagesDir)
	switch {
	case !c.HugePages:
		return a.none(name, "not used: --huge-pages is not given")
	case c.OnNormalPages:
		return a.note(finding.HugePagesMissing, fmt.Sprintf("%s, give the pod hugepages-2Mi: %dMi, and then stop the agent or delete its pod, because an upgrade keeps the old memory", reserve, 2*h.NeedHuge),
			"the running agent uses normal pages, although --huge-pages is given")
	case f.Agent.Runs:
		return a.none(name, "an agent is running and has already allocated its memory")
	case h.HugePages < h.NeedHuge:
		return a.note(finding.HugePagesMissing, reserve+", or start the agent without --huge-pages",
			"%d huge pages are free, %d needed: the agent uses normal pages instead", h.HugePages, h.NeedHuge)
	}
	return a.ok(name, "%d free, %d needed", h.HugePages, h.NeedHuge)
}

func cpusCheck(a subject, c *Config, h *Host) Check {
	switch {
	case len(c.CPUs) == 0:
		return a.none("cpus", "workers are not pinned")
	case h.CPUs != nil:
		return a.problem(finding.CPUUnavailable, "give CPUs in --cpus that are online (/sys/devices/system/cpu/online) and allowed for the process (taskset -p, cpuset)", "%v", h.CPUs)
	}
	return a.ok("cpus", "threads can be pinned to %v", c.CPUs)
}

// maxWaiting is the share of time that a polling worker may wait for its CPU before doctor reports it.
const maxWaiting = 0.05

// pollingCheck checks that each polling worker has a whole CPU.
func pollingCheck(a subject, c *Config, f *Facts) Check {
	const name = "polling"
	h := &f.Host
	switch {
	case !c.Polling:
		return a.none(name, "not used: --polling is not given")
	case len(f.Reported.WithCode(finding.CPULimitTooLow)) > 0:
		return a.none(name, "not checked, because the CPU limit is too low")
	case len(c.CPUs) == 0:
		return a.none(name, "not checked, because the workers are not pinned") // the agent's own rules report that
	case h.WorkerWaiting > maxWaiting:
		return a.note(finding.CPUsShared, "move other processes and the uplink's interrupts off these CPUs (ps -eLo psr,pcpu,comm; /proc/interrupts)",
			"other threads use the CPUs %v: a worker has waited for its CPU %.0f %% of the time", c.CPUs, 100*h.WorkerWaiting)
	}
	return a.ok(name, "the workers poll on the CPUs %v, without a CPU limit that pauses them", c.CPUs)
}

// rssCheck checks that an uplink with n receive queues spreads picot's packets over all workers.
func rssCheck(a subject, c *Config, f *Facts, d *Device, n int) Check {
	const name = "rss"
	if c.Workers < 2 || n < 2 {
		return a.none(name, "not needed for one worker or one queue")
	}
	if d.RSS.Table == nil && len(d.RSS.Fields) == 0 {
		return a.none(name, "unknown: the driver does not report how it chooses a queue")
	}
	// The agent assigns the queues to the workers in turn.
	reached := map[int]bool{}
	for _, queue := range d.RSS.Table {
		reached[int(queue)%c.Workers] = true
	}
	if len(reached) > 0 && len(reached) < min(n, c.Workers) {
		return a.note(finding.RSSUneven, fmt.Sprintf("ethtool -X %s equal %d", usertext.Shell(d.Name), n), "the indirection table sends packets to the queues of only %d of %d workers", len(reached), c.Workers)
	}
	// Between two nodes, the packets of different flows differ only in the following fields.
	native := xsk.HashSourceAddress | xsk.HashFlowLabel
	nativeRemedy := "make the card hash the source address of IPv6 packets; its driver's documentation tells how"
	if c.FixedSource {
		native = xsk.HashFlowLabel
		nativeRemedy = "start the agents without --fixed-source, or make the card hash the flow label"
	}
	for _, x := range []struct {
		flowType     uint32
		used         bool
		varying      xsk.HashFields
		name, remedy string
	}{
		{unix.IPV6_FLOW, d.ForNative, native, "native SRv6", nativeRemedy},
		{unix.UDP_V4_FLOW, !f.Native, xsk.HashSourcePort, "UDP over IPv4", "ethtool -N " + usertext.Shell(d.Name) + " rx-flow-hash udp4 sdfn"},
		{unix.UDP_V6_FLOW, !f.Native, xsk.HashSourcePort, "UDP over IPv6", "ethtool -N " + usertext.Shell(d.Name) + " rx-flow-hash udp6 sdfn"},
	} {
		if fields, known := d.RSS.Fields[x.flowType]; x.used && known && fields&x.varying == 0 {
			return a.note(finding.RSSUneven, x.remedy, "with %s the card hashes no field that differs between flows, so all packets from one node arrive on one queue", x.name)
		}
	}
	return a.ok(name, "the settings that the driver reports spread picot's packets over the queues")
}
