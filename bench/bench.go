// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/bench/gen"
	"picot.dev/picot/xsk"
)

// Config selects the benchmarks to run, and how long they run.
type Config struct {
	// Only holds the names of the benchmarks to run; if it is empty, all run. For a benchmark with pods,
	// NAME/TEXT selects the rows that have TEXT in their name.
	Only     []string
	Pairs    int           // how many times a comparison runs each of its two forwarders
	Duration time.Duration // the duration of one run of one forwarder
	Binary   string        // the path of the picot program, for the benchmarks that start an agent
	// WireGuard is the path of the program wireguard-go. If it is empty, the comparison with it is skipped.
	WireGuard string
	// OVS is a directory with the programs of Open vSwitch in bin and their schemas in share, for the rows
	// with pods. If it is empty, the installed Open vSwitch runs.
	OVS string
	// Previous is the path of an older picot program. If it is set, further rows compare Binary with it.
	Previous string
	// Workers lists the numbers of workers that the benchmark "workers" measures. The default is 1, 2, 4 and so
	// on, up to the number of CPUs.
	Workers []int
	// RatesOnly makes the benchmark "workers" report one row for each number in Workers, with its rate and no peer.
	RatesOnly bool
	// Progress, if set, is called with a line of text before each benchmark, and after one that fails.
	Progress func(string)
}

// Benchmark describes one benchmark that Run can run.
type Benchmark struct {
	Name  string
	About string
	run   func(context.Context, *session) error
}

// List returns all benchmarks, in the order in which they run.
func List() []Benchmark {
	return []Benchmark{
		xdpBenchmark("pinned", "64-byte frames per second through an agent on one core, against asavie/xdp", benchPinned),
		podBenchmark("workers", "64-byte frames per second with each number of workers, against one worker and Open vSwitch"),
		podBenchmark("arp", "the cost of an ARP request among 10, 50 and 250 pods, against a bridge that floods and one that answers"),
		podBenchmark("stream", "one TCP stream between two pods of a node, against a bridge and Open vSwitch"),
		podBenchmark("streams", "four TCP streams, against a bridge and Open vSwitch"),
		podBenchmark("nodes", "TCP between two nodes by both transports, against a bridge with VXLAN"),
		podBenchmark("applications", "UDP as QUIC sends it, requests and TCP streams, against the kernel, bare AF_XDP and wireguard-go"),
		podBenchmark("batches", "UDP with segmentation offload and TCP between two nodes, against VXLAN, bare AF_XDP and wireguard-go"),
		podBenchmark("tunnel", "one TCP stream inside the pods' own VXLAN, against a bridge"),
		podBenchmark("capture", "one TCP stream while picot pcap captures it or an idle port, against no capture"),
		podBenchmark("datagrams", "64-byte UDP datagrams from a socket, against a bridge"),
		podBenchmark("frames", "64-byte frames between two nodes, against a bridge with VXLAN"),
		podBenchmark("lossy", "four TCP streams between two nodes on a link with delay, loss and reordering, against a bridge with VXLAN"),
		podBenchmark("policies", "TCP and small datagrams with 1,000 policies among 10,000 pods, against none"),
		podBenchmark("idle", "small datagrams and requests through an agent with 500 idle ports, against one without them"),
		podBenchmark("groups", "datagrams to 16 members on two nodes, against a snooping bridge with VXLAN"),
		podBenchmark("ping", "round trips on an idle node with a sleeping and with a polling worker, against a bridge"),
		podBenchmark("neighbours", "round trips while two pods run four TCP streams, against a bridge, VXLAN and Open vSwitch"),
		podBenchmark("requests", "Redis with one client, 50 clients, and 10 clients that connect for each request, against a bridge and VXLAN"),
		xdpBenchmark("veth", "veth to veth on one core: bare AF_XDP, kernel bridge and XDP redirect, asavie/xdp, OVS netdev-afxdp", benchVeth),
		xdpBenchmark("ports", "500 idle ports alongside a busy one, and memory per port", benchPorts),
		xdpBenchmark("upgrade", "an agent taken over ten times at up to 220,000 frames/s: pause, frames lost or twice", benchUpgrade),
		xdpBenchmark("crash", "an agent with 200 ports is killed, stopped and started: seconds until its ports work again", benchCrash),
	}
}

// xdpBenchmark returns a benchmark that measures AF_XDP on veth pairs, and is skipped where that could crash the kernel.
// The check in package xsk does not suffice, because the peers open sockets of their own.
func xdpBenchmark(name, about string, run func(context.Context, *session) error) Benchmark {
	return Benchmark{name, about, func(ctx context.Context, s *session) error {
		if err := xsk.CheckKernel(); err != nil {
			s.add(skipped(name, "all rows", err.Error()))
			return nil
		}
		return run(ctx, s)
	}}
}

// Suite returns the names of the benchmarks in the suite "main" or "full", as a value for Config.Only.
func Suite(name string) ([]string, error) {
	switch name {
	case "main":
		return mainSuite(), nil
	case "full":
		return nil, nil
	}
	return nil, fmt.Errorf("unknown suite %q: give main or full", name)
}

// mainSuite returns the rows that most users ask for, beginning with packets per second. Their peers need no
// further program.
func mainSuite() []string {
	return []string{
		"pinned",
		"workers/each to all, af_xdp with 2 workers / af_xdp",
		"frames/64 flows, af_xdp",
		"datagrams/af_xdp",
		"stream/af_xdp / bridge",
		"nodes/one TCP stream, af_xdp+udp / bridge",
		"applications/segmentation offload, af_xdp / bridge",
		"applications/4 KiB answers, af_xdp+udp / bridge+vxlan",
		"applications/64 TCP streams, af_xdp / bridge",
		"requests/one Redis client, af_xdp / bridge",
		"ping/af_xdp / bridge",
	}
}

// session holds the configuration, the report and the sizes that all benchmarks of one run share.
type session struct {
	Config
	report    *Report
	filter    string // the TEXT of the running benchmark, if Config.Only names it as NAME/TEXT
	pins      string // the bpffs directory in which the XDP programs are pinned
	lanes     int    // the number of test setups created so far, which makes device names unique
	idlePorts int
	// crashPorts is the number of ports in the benchmark "crash". It must be even.
	crashPorts int
	// agentArgs are further arguments of every agent. A benchmark's own arguments override them.
	agentArgs []string
	// upgrades is the number of times that the upgrade benchmark replaces the agent, and upgradeRate is that
	// benchmark's load in frames per second.
	upgrades, upgradeRate int
}

// add adds a row to the report.
func (s *session) add(r Row) { s.report.Rows = append(s.report.Rows, r) }

// setup adds a description of a benchmark's setup to the report, unless the report already has it.
func (s *session) setup(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); !slices.Contains(s.report.Setup, line) {
		s.report.Setup = append(s.report.Setup, line)
	}
}

// ErrUnknown is the error for a benchmark name that is not in List.
var ErrUnknown = errors.New("no such benchmark")

// Run runs the selected benchmarks. It needs root and two CPUs. If a benchmark fails, Run continues with the
// next one, and returns the error together with the report. Run only measures: call [Report.Judge] to check the figures.
func Run(ctx context.Context, c Config) (report *Report, err error) {
	if c.Pairs < 1 || c.Duration <= 0 {
		return nil, fmt.Errorf("%d pairs of %s: give at least one pair and a duration", c.Pairs, c.Duration)
	}
	todo, err := choose(c.Only)
	if err != nil {
		return nil, err
	}
	if runtime.NumCPU() < 2 {
		return nil, errors.New("the benchmarks need two CPUs: one for the source, and one for the forwarder")
	}
	if os.Geteuid() != 0 {
		return nil, errors.New("bench makes network namespaces, devices and mounts: run it as root")
	}
	defer func() { err = errors.Join(err, prioritize(niceNormal)) }()
	s := &session{
		Config: c, report: &Report{Machine: machine(), Pairs: c.Pairs, Run: c.Duration.String()}, idlePorts: manyIdlePorts,
		upgrades: 10, upgradeRate: 220_000, crashPorts: crashPorts,
	}
	s.pins, err = os.MkdirTemp("", dirPrefix())
	if err != nil {
		return nil, fmt.Errorf("directory for pins: %w", err)
	}
	defer func() {
		uerr := unix.Unmount(s.pins, unix.MNT_DETACH)
		if errors.Is(uerr, unix.EINVAL) {
			// Unmounting fails with EINVAL if the benchmark's bpffs was never mounted, which is no error.
			uerr = nil
		}
		err = errors.Join(err, uerr, os.Remove(s.pins))
	}()
	// These pins need not outlive the process, so a private bpffs will do, also in a container.
	if err := unix.Mount("bpf", s.pins, "bpf", 0, ""); err != nil {
		return nil, fmt.Errorf("mount a bpffs on %s: %w", s.pins, err)
	}
	if errors.Is(gen.CheckLiveFrames(), gen.ErrNoLiveFrames) {
		s.setup("source: copies made by a devmap, since %v", gen.ErrNoLiveFrames)
	}
	stolen, began := stolenTime(), time.Now()
	err = s.runAll(ctx, todo)
	s.report.Machine.Steal = (stolenTime() - stolen).Seconds() / time.Since(began).Seconds() / float64(runtime.NumCPU())
	s.report.Machine.LoadEnd = loadAverage()
	return s.report, err
}

// runAll runs the benchmarks until ctx ends, and returns their errors. A benchmark that fails gets a row of its own, so
// that a saved report shows the gap.
func (s *session) runAll(ctx context.Context, todo []Benchmark) (failures error) {
	for _, b := range todo {
		s.progress("measuring " + b.Name)
		// iperf3, ping and the agents inherit the priority, and must have the one that they have for a user.
		nice := niceHighest
		if podComparisons(b.Name) != nil {
			nice = niceNormal
		}
		err := prioritize(nice)
		if err == nil {
			err = s.runAndConfirm(ctx, b)
		}
		if err == nil {
			continue
		}
		// After an interrupt, the benchmark's own error is only a consequence.
		err = cmp.Or(ctx.Err(), err)
		failures = errors.Join(failures, fmt.Errorf("benchmark %s: %w", b.Name, err))
		reason, _, _ := strings.Cut(err.Error(), "\n")
		s.add(Row{Benchmark: b.Name, Name: "did not finish", Outcome: Fail, Note: reason})
		s.progress(b.Name + " failed: " + reason)
		if ctx.Err() != nil {
			break
		}
	}
	return failures
}

// runAndConfirm runs a benchmark. If rows would fail, it runs the benchmark again with new agents, and takes those rows
// from the second run. So a moment of noise fails no row.
func (s *session) runAndConfirm(ctx context.Context, b Benchmark) error {
	start := len(s.report.Rows)
	err := b.run(ctx, s)
	fails := func(r Row) bool { return r.failure() != nil }
	if err != nil || !slices.ContainsFunc(s.report.Rows[start:], fails) {
		return err
	}
	s.progress("measuring " + b.Name + " again, to confirm a failure")
	end := len(s.report.Rows)
	err = b.run(ctx, s)
	first := s.report.Rows[start:end]
	for _, again := range s.report.Rows[end:] {
		i := slices.IndexFunc(first, func(r Row) bool { return r.Name == again.Name })
		if i >= 0 && fails(first[i]) {
			first[i] = again
		}
	}
	s.report.Rows = s.report.Rows[:end]
	return err
}

func (s *session) progress(line string) {
	if s.Progress != nil {
		s.Progress(line)
	}
}

func choose(only []string) ([]Benchmark, error) {
	all := List()
	if len(only) == 0 {
		return all, nil
	}
	var todo []Benchmark
	for _, name := range only {
		name, filter, _ := strings.Cut(name, "/")
		i := slices.IndexFunc(all, func(b Benchmark) bool { return b.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("%w: %q: see --list", ErrUnknown, name)
		}
		b := all[i]
		if filter != "" && podComparisons(name) == nil {
			return nil, fmt.Errorf("the benchmark %s cannot run single rows: remove /%s", name, filter)
		}
		b.run = func(ctx context.Context, s *session) error {
			s.filter = filter
			return all[i].run(ctx, s)
		}
		todo = append(todo, b)
	}
	return todo, nil
}
