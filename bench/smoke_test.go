// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"log"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk/xsktest"
)

func TestMain(m *testing.M) {
	ran, err := RunRole(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	if !ran {
		os.Exit(testnet.Main(m))
	}
}

// rowsOf returns the names of a benchmark's rows.
func rowsOf(benchmark string) []string {
	names := map[string][]string{
		"pinned": {"64-byte frames on one core, af_xdp / asavie/xdp"},
		"veth": {
			"picot / bare AF_XDP",
			"picot / bare AF_XDP in bursts of 256",
			"bare AF_XDP / kernel bridge",
			"picot / kernel bridge",
			"picot / XDP redirect",
			"picot / asavie/xdp",
			"picot / OVS netdev-afxdp",
		},
		"ports":   {"alongside idle ports / alone", "memory per port"},
		"upgrade": {"pause of an upgrade", "frames lost, twice or late in all upgrades"},
	}[benchmark]
	if benchmark == "crash" {
		for _, v := range crashVariants() {
			all := v.rowNames()
			names = append(names, all[:]...)
		}
	}
	for _, c := range podComparisons(benchmark) {
		names = append(names, c.name())
	}
	return names
}

// smoke runs one benchmark very briefly. It fails the test unless the benchmark runs, frames arrive and the report has
// exactly the rows of rowsOf. smoke never checks a measured value. wireguard-go is measured only if
// PICOT_WIREGUARD_GO is set to that program's path.
func smoke(t *testing.T, name, binary string) {
	t.Helper()
	benchmark, filter, _ := strings.Cut(name, "/")
	want := slices.DeleteFunc(rowsOf(benchmark), func(row string) bool { return !strings.Contains(row, filter) })
	smokeRows(t, name, Config{Binary: binary}, want...)
}

// smokeRows is like smoke, but takes the programs from c, and expects the given rows.
func smokeRows(t *testing.T, name string, c Config, want ...string) {
	t.Helper()
	testkit.RequireRoot(t)
	xsktest.RequireSafeKernel(t)
	testkit.SkipInCore(t, "the benchmarks' peers, such as Open vSwitch")
	testkit.RequireTool(t, "unshare", "iperf3", "redis-server", "ovs-vswitchd", "wirefilter")
	b, err := choose([]string{name})
	if err != nil {
		t.Fatal(err)
	}
	c.Pairs = 1
	c.Duration = 50 * time.Millisecond
	if b[0].Name == "neighbours" {
		// Only the pings during the streams count, and a busy machine can stall for three seconds.
		c.Duration = 4 * time.Second
	}
	c.WireGuard = os.Getenv("PICOT_WIREGUARD_GO")
	s := &session{
		Config: c,
		report: &Report{}, pins: testnet.BPFFS(t), idlePorts: 20, crashPorts: 4, upgrades: 2, upgradeRate: 10_000,
		agentArgs: []string{"--max-ports=32"}, // an agent with less memory starts faster
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	err = b[0].run(ctx, s)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range s.report.Rows {
		got = append(got, r.Name)
		if r.Outcome == Skipped {
			t.Logf("%s: skipped: %s", r.Name, r.Note)
			continue
		}
		// A count of lost frames may be zero, and a difference of two memory readings may be negative.
		none := r.Unit == countUnit || (r.Unit == "MiB" && r.Invalid != "")
		if r.Ours.N == 0 || (r.Ours.Median <= 0 && !none) || r.Figure.N == 0 {
			t.Errorf("%s has no figure: %+v", r.Name, r)
		}
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s has the rows %q, want %q", name, got, want)
	}
}

func TestVeth(t *testing.T)  { smoke(t, "veth", "") }
func TestPorts(t *testing.T) { smoke(t, "ports", "") }

func TestAgent(t *testing.T) {
	testkit.RequireRoot(t)
	binary, err := testkit.Build(t.TempDir(), "picot")
	testkit.Must(t, err)
	smoke(t, "upgrade", binary)
	smoke(t, "crash", binary)
	testkit.RequireTool(t, "iperf3")
	smoke(t, "stream/bridge", binary)
	smoke(t, "streams", binary)
	smoke(t, "nodes", binary)
	smoke(t, "datagrams", binary)
	smoke(t, "frames/64 flows, af_xdp", binary)
	smoke(t, "policies/UDP", binary)
	smoke(t, "groups", binary)
	smoke(t, "ping", binary)
	smoke(t, "workers/in pairs, af_xdp with 2 workers / ovs", binary)
	smoke(t, "neighbours/af_xdp / ovs", binary)
	smoke(t, "neighbours/busy", binary)
	twoBuilds := Config{Binary: binary, Previous: binary}
	smokeRows(t, "neighbours/af_xdp+udp / previous", twoBuilds, "ping of other pods, af_xdp+udp / previous build")
	smoke(t, "pinned", binary)
	smokeRows(t, "pinned", twoBuilds, pinnedRow+"asavie/xdp", pinnedRow+"previous build")
	testkit.RequireTool(t, "redis-server")
	smoke(t, "requests/af_xdp / bridge", binary)
	smoke(t, "applications/offload, af_xdp / bare", binary)
	smoke(t, "applications/one TCP stream, af_xdp+udp / bare", binary)
	smoke(t, "applications/wireguard-go", binary)
	smokeRows(t, "batches/offload, af_xdp+udp / previous", twoBuilds,
		"UDP with segmentation offload, af_xdp+udp / previous build", "200-byte UDP with segmentation offload, af_xdp+udp / previous build")
	smoke(t, "tunnel", binary)
	smoke(t, "capture", binary)
	testkit.RequireTool(t, "wirefilter")
	smoke(t, "lossy/reordering, four cubic streams, af_xdp", binary)
}

func TestOpenVSwitchWithoutTSOIsAnError(t *testing.T) {
	testkit.RequireRoot(t)
	testkit.SkipInCore(t, "Open vSwitch")
	testkit.RequireTool(t, "ip", "ethtool", "ping", "iperf3", "ovs-vswitchd")
	p := &podPair{driver: ovsTSO}
	defer func() { testkit.Must(t, p.close()) }()
	testkit.Must(t, p.connect(t.Context(), &session{pins: t.TempDir(), report: &Report{}}))
	testkit.Must(t, script(p.pods[0], "ethtool -K v0 tso off"))
	if _, err := p.measure(t.Context(), oneStream, time.Second); !errors.Is(err, errWrongPath) {
		t.Errorf("a run without TSO was accepted for the TSO row: %v", err)
	}
}

func TestTrafficOnAnotherPathThanTheRowNamesIsAnError(t *testing.T) {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "ip", "ethtool", "ping", "iperf3")
	p := &podPair{driver: bridge, transport: byVXLAN}
	defer func() { testkit.Must(t, p.close()) }()
	testkit.Must(t, p.connect(t.Context(), &session{pins: t.TempDir(), report: &Report{}}))
	testkit.Must(t, p.verify(t.Context()))

	p.driver = afXDP
	if err := p.verify(t.Context()); !errors.Is(err, errWrongPath) {
		t.Errorf("a bridge's port passed as an AF_XDP port: %v", err)
	}
	p.driver = bridge
	testkit.Must(t, script(p.nodes[0].host, "ethtool -K up0 tso on"))
	if _, err := p.measure(t.Context(), oneStream, time.Second); !errors.Is(err, errWrongPath) {
		t.Errorf("packets longer than the MTU crossed the link between the nodes unnoticed: %v", err)
	}
}

func TestOnlyAnInterruptKeepsLaterBenchmarksFromRunning(t *testing.T) {
	testkit.RequireRoot(t)
	broken := errors.New("no agent\nits log")
	for _, c := range []struct {
		name      string
		interrupt bool
		err       error
		rows      []string
	}{
		{"failure", false, broken, []string{"stream FAIL no agent", "ping skipped why"}},
		{"interrupt", true, context.Canceled, []string{"stream FAIL context canceled"}},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		first := func(context.Context, *session) error {
			if c.interrupt {
				cancel()
			}
			return broken
		}
		second := func(_ context.Context, s *session) error {
			s.add(skipped("ping", "any", "why"))
			return nil
		}
		s := &session{report: &Report{}}
		err := s.runAll(ctx, []Benchmark{{Name: "stream", run: first}, {Name: "ping", run: second}})
		cancel()
		testkit.Must(t, s.report.Judge())
		var rows []string
		for _, r := range s.report.Rows {
			rows = append(rows, r.Benchmark+" "+string(r.Outcome)+" "+r.Note)
		}
		if !errors.Is(err, c.err) || !slices.Equal(rows, c.rows) {
			t.Errorf("%s: got the rows %q and the error %v, want %q and %v", c.name, rows, err, c.rows, c.err)
		}
	}
}

// The benchmarks' namespaces disable bridge netfilter. On kernels with br_netfilter, filtering would use a third of the
// Linux bridge's time, and make the comparison unfair.
func TestPeersDoNotFilter(t *testing.T) {
	testkit.RequireRoot(t)
	s, err := newNamespace()
	testkit.Must(t, err)
	defer s.Close()
	testkit.Must(t, script(s, "! grep -s 1 /proc/sys/net/bridge/bridge-nf-call-* || exit 1"))
}
