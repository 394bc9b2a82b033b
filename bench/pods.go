// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/xsk"
	xdpprogram "picot.dev/picot/xsk/xdp"
)

// This file has the benchmarks that measure picot as a user does: with real agents, iperf3, ping and
// Redis, default settings for picot and for the kernel, a CPU cgroup for each pod and forwarder, and no process
// bound to a CPU.

// trial is one kind of traffic over one connection.
type trial struct {
	traffic
	connection
}

// run returns the trial whose run has the result of t. The pings of both pairs of pods come from one run.
func (t trial) run() trial {
	if t.traffic == busyPods {
		t.traffic = otherPods
	}
	return t
}

// comparison describes one row of the report, which is the ratio of the results of two trials.
type comparison struct {
	ours, peer trial
}

// alone reports whether the row has no peer, and so shows the result of one trial instead of a ratio.
func (c comparison) alone() bool { return c.ours == c.peer }

// against returns the comparison of picot with the kernel's bridge, and across nodes with VXLAN.
func against(t traffic, ours connection) comparison {
	peer := connection{driver: bridge, neighbours: ours.neighbours, fault: ours.fault}
	if ours.transport != "" {
		peer.transport = byVXLAN
	}
	return comparison{ours: trial{t, ours}, peer: trial{t, peer}}
}

// againstOVS returns the comparison of picot on one node with Open vSwitch.
func againstOVS(t traffic, ours connection) comparison {
	return comparison{ours: trial{t, ours}, peer: trial{t, connection{driver: ovsTSO, neighbours: ours.neighbours}}}
}

// selectRows returns the rows of a benchmark that have filter in their name. If previous is true, each of picot's
// trials has one more row with the previous build, which the name of either row selects.
func selectRows(benchmark, filter string, previous bool, workers ...int) (rows []comparison) {
	for _, c := range podComparisons(benchmark, workers...) {
		selected := strings.Contains(c.name(), filter)
		if selected {
			rows = append(rows, c)
		}
		c.peer = c.ours
		c.peer.previous = true
		selected = selected || strings.Contains(c.name(), filter)
		if previous && selected && !slices.Contains(rows, c) {
			rows = append(rows, c)
		}
	}
	return rows
}

// filtered returns the comparison of a connection with policies and without.
func filtered(t traffic, without connection) comparison {
	with := without
	with.policies = true
	return comparison{ours: trial{t, with}, peer: trial{t, without}}
}

// podComparisons returns the rows of the benchmark with the given name. For workers, see Config.Workers.
func podComparisons(benchmark string, workers ...int) []comparison {
	packet := connection{driver: afPacket}
	xdp := connection{driver: afXDP}
	sealed := connection{driver: afPacket, transport: byUDP}
	sealedXDP := connection{driver: afXDP, transport: byUDP}
	crowded := connection{driver: afXDP, idlePorts: manyIdlePorts}
	return map[string][]comparison{
		"stream":  {against(oneStream, xdp), againstOVS(oneStream, xdp), against(oneStream, packet), againstOVS(oneStream, packet)},
		"streams": {against(fourStreams, xdp), againstOVS(fourStreams, xdp), against(fourStreams, packet)},
		"nodes": {
			against(oneStream, sealedXDP),
			against(fourStreams, sealedXDP),
			against(oneStream, connection{driver: afXDP, transport: byNative}),
			against(oneStream, sealed),
			against(fourStreams, sealed),
		},
		"applications": applicationComparisons(),
		"batches":      batchComparisons(),
		"tunnel":       {against(tunnelledStream, xdp)},
		"capture":      captureComparisons(),
		"idle":         {{trial{datagrams, crowded}, trial{datagrams, xdp}}, {trial{oneClient, crowded}, trial{oneClient, xdp}}},
		"datagrams":    {against(datagrams, xdp), against(datagrams, packet)},
		// Many flows are the harder case for picot, because only frames with the same outer source port can share a
		// datagram.
		"frames":     {against(oneFlow, sealedXDP), against(manyFlows, sealedXDP), against(manyFlows, sealed)},
		"arp":        arpComparisons(),
		"workers":    workerComparisons(workers),
		"lossy":      lossyComparisons(),
		"policies":   {filtered(oneStream, xdp), filtered(datagrams, xdp)},
		"groups":     groupComparisons(),
		"ping":       {against(pings, xdp), against(pings, connection{driver: afXDP, polling: true})},
		"neighbours": neighbourComparisons(),
		"requests": {
			against(oneClient, xdp), against(oneClient, sealedXDP), against(oneClient, packet),
			against(manyClients, xdp), against(newConnections, xdp),
		},
	}[benchmark]
}

func (c comparison) name() string {
	if c.ours.usesCapture() && !c.peer.usesCapture() {
		return fmt.Sprintf("%s, %s / no capture", c.ours.traffic, c.ours.connection)
	}
	name := fmt.Sprintf("%s, %s", c.ours.traffic, c.ours.connection)
	if !c.alone() {
		name += " / " + c.peer.connection.String()
	}
	if c.ours.size > 0 {
		return fmt.Sprintf("%d pods, %s", c.ours.size, name)
	}
	if c.ours.members > 0 {
		return fmt.Sprintf("group of %d, %s", c.ours.members, name)
	}
	if c.ours.fault != "" {
		return fmt.Sprintf("%s, %s", c.ours.fault, name)
	}
	return name
}

// podBenchmark returns a benchmark that measures the rows of podComparisons.
func podBenchmark(name, about string) Benchmark {
	return Benchmark{name, about, func(ctx context.Context, s *session) error {
		rows := selectRows(name, s.filter, s.Previous != "", s.Workers...)
		if name == "workers" && s.RatesOnly {
			rows = workerRates(s.Workers, s.Previous != "")
		}
		if len(rows) == 0 {
			return fmt.Errorf("%w: no row has %q in its name", ErrUnknown, s.filter)
		}
		rows = slices.DeleteFunc(rows, func(c comparison) bool {
			why := s.whySkipped(c)
			if why != "" {
				s.add(skipped(name, c.name(), why))
			}
			return why != ""
		})
		if len(rows) == 0 {
			return nil
		}
		if name != "workers" {
			s.describePods()
		}
		return s.measureRows(ctx, name, rows)
	}}
}

// describePods adds the settings of the pods and their programs to the report.
func (s *session) describePods() {
	s.setup("iperf3, ping and Redis: TCP congestion control %s, default offloads in the pods, no process bound to a CPU; "+
		"two nodes share a veth pair with IPv6 and the MTU %d, with GRO and without segmentation offloads",
		congestionControl, uplinkMTU)
	s.setup("MTU of the pods: %d with the transport udp, %d with VXLAN, %d with wireguard-go, %d with both, otherwise %d",
		connection{transport: byUDP}.mtu(), connection{transport: byVXLAN}.mtu(), connection{transport: byWireGuard}.mtu(),
		connection{transport: byWireGuardVXLAN}.mtu(), connection{}.mtu())
}

// measureRows adds the rows to the report. Only setups with the same number of pods exist at the same time.
func (s *session) measureRows(ctx context.Context, benchmark string, rows []comparison) error {
	bySize := map[int]map[trial][]result{}
	noOVS := map[int]error{}
	for _, c := range rows {
		size := c.ours.size
		if bySize[size] == nil {
			group := slices.DeleteFunc(slices.Clone(rows), func(c comparison) bool { return c.ours.size != size })
			results, err := s.runTrials(ctx, group)
			if errors.Is(err, errNoOVS) && ctx.Err() == nil {
				noOVS[size] = err
				results, err = s.runTrials(ctx, slices.DeleteFunc(group, func(c comparison) bool { return c.peer.driver == ovsXDP }))
			}
			if err != nil {
				return err
			}
			bySize[size] = results
		}
		if err := noOVS[size]; err != nil && c.peer.driver == ovsXDP {
			s.add(skipped(benchmark, c.name(), strings.ReplaceAll(err.Error(), "\n", " ")))
			continue
		}
		s.addComparison(benchmark, c, bySize[size][c.ours.run()], bySize[size][c.peer.run()])
	}
	return nil
}

// whySkipped returns the reason why a comparison cannot run, or "" if it can.
func (s *session) whySkipped(c comparison) string {
	sendsFromRing := c.ours.traffic == oneFlow || c.ours.traffic == manyFlows
	usesXDP := c.ours.driver == afXDP || c.ours.transport == byNative || sendsFromRing
	if err := xsk.CheckKernel(); err != nil && usesXDP {
		return err.Error()
	}
	if (c.ours.driver == afXDP || c.peer.driver == afXDP) && !xsk.CanHandOver() {
		return "pods get the driver af_packet, because this kernel cannot hand over AF_XDP sockets"
	}
	if c.peer.driver == bareXDP {
		if err := (device.Netlink{}).TryWhole(xdpprogram.NewCache()); err != nil {
			return "the bare forwarder needs whole packets, and " + device.KernelObstacle(err)
		}
	}
	if c.peer.usesWireGuard() && s.WireGuard == "" {
		return "--wireguard-go is not set"
	}
	if c.ours.workers > runtime.NumCPU() && !s.RatesOnly {
		return fmt.Sprintf("it needs a CPU for each worker, and has %d", runtime.NumCPU())
	}
	programs := []string{"ping", "ethtool"}
	if c.ours.size == 0 {
		programs = append(programs, "iperf3")
	}
	if (c.peer.driver == ovsTSO || c.peer.driver == ovsXDP) && s.OVS == "" {
		programs = append(programs, "ovs-vswitchd")
	}
	if c.ours.fault != "" {
		programs = append(programs, "wirefilter")
	}
	if c.ours.usesRedis() {
		programs = append(programs, "redis-server", "redis-benchmark")
	}
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			return program + " is not installed"
		}
	}
	return ""
}

// runTrials runs all trials of the comparisons in s.Pairs rounds, every second round in reverse order. It
// returns one result per trial and round.
func (s *session) runTrials(ctx context.Context, rows []comparison) (results map[trial][]result, err error) {
	var trials []trial
	for _, c := range rows {
		for _, t := range []trial{c.ours.run(), c.peer.run()} {
			if !slices.Contains(trials, t) {
				trials = append(trials, t)
			}
		}
	}
	pairs := map[connection]*podPair{}
	for _, t := range trials {
		if pairs[t.connection] != nil {
			continue
		}
		p := &podPair{connection: t.connection}
		pairs[t.connection] = p
		defer func() { err = errors.Join(err, p.close()) }()
		if err := p.connect(ctx, s); err != nil {
			return nil, fmt.Errorf("connect pods by %s: %w", t.connection, err)
		}
	}
	results = map[trial][]result{}
	rounds := s.Pairs
	if len(trials) > 0 && trials[0].workers > 0 {
		rounds *= loopRounds
		s.setup("workers: the pods return each 64-byte frame, and %d circulate for each pod; %d pairs of runs of half the duration", loopFrames, rounds)
	}
	for range rounds {
		for _, t := range trials {
			r, err := pairs[t.connection].measure(ctx, t.traffic, s.Duration)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", t.traffic, t.connection, err)
			}
			results[t] = append(results[t], r)
		}
		slices.Reverse(trials)
	}
	return results, nil
}

// addComparison adds the row of one comparison to the report.
func (s *session) addComparison(benchmark string, c comparison, ours, peer []result) {
	if c.ours.neighbours {
		s.add(neighbourRow(benchmark, c, ours, peer))
		return
	}
	value := func(r result) float64 { return r.value }
	cpu := func(r result) float64 { return r.cpu }
	retransmits := func(r result) float64 { return r.retransmits }
	r := compared(benchmark, c.name(), c.ours.unit(), collect(ours, value), collect(peer, value))
	r.AgainstPrevious = c.peer.previous
	if c.alone() {
		r = single(benchmark, r.Name, r.Unit, r.Ours)
		r.OursRuns = collect(ours, value)
	}
	if c.ours.workers > runtime.NumCPU() {
		r.Note = fmt.Sprintf("%d workers share %d CPUs", c.ours.workers, runtime.NumCPU())
	}
	r.OursCPU = quantile(collect(ours, cpu), 0.5)
	r.PeerCPU = quantile(collect(peer, cpu), 0.5)
	if slices.Contains([]traffic{oneStream, fourStreams, eightStreams, manyStreams, tunnelledStream}, c.ours.traffic) || c.ours.fault != "" {
		r.Note = fmt.Sprintf("%.0f / %.0f of 10,000 sent again", quantile(collect(ours, retransmits), 0.5), quantile(collect(peer, retransmits), 0.5))
	}
	if c.ours.traffic == capturedStream {
		r.Note = missedNote(c, ours, peer)
	}
	if c.ours.traffic == arpRequests {
		frames := func(r result) float64 { return r.frames }
		r.OursFrames = quantile(collect(ours, frames), 0.5)
		r.PeerFrames = quantile(collect(peer, frames), 0.5)
		r.Note = fmt.Sprintf("%.1f / %.1f frames delivered", r.OursFrames, r.PeerFrames)
	}
	s.add(r)
}
