// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk/xsktest"
)

const shortRun = 50 * time.Millisecond

// connectPods returns connected pods, which are removed when the test ends.
func connectPods(t *testing.T, c connection) *podPair {
	t.Helper()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "ip", "ping")
	s := &session{report: &Report{}, pins: testnet.BPFFS(t), agentArgs: []string{"--max-ports=16"}}
	if c.driver == afXDP {
		xsktest.RequireSafeKernel(t)
		s.Binary = testkit.Program(t, "picot")
	}
	p := &podPair{connection: c}
	t.Cleanup(func() { testkit.Must(t, p.close()) })
	testkit.Must(t, p.connect(t.Context(), s))
	return p
}

func TestWorkersGoUpToTheNumberOfCPUs(t *testing.T) {
	for cpus, want := range map[int][]int{2: {1, 2}, 6: {1, 2, 4, 6}, 96: {1, 2, 4, 8, 16, 32, 64}} {
		if got := workerNumbers(cpus); !slices.Equal(got, want) {
			t.Errorf("%d CPUs: got %v, want %v", cpus, got, want)
		}
	}
}

func TestEachNumberOfWorkersGetsOneRowWithItsRate(t *testing.T) {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "ip", "ping", "ethtool")
	xsktest.RequireSafeKernel(t)
	// On a small machine, the second number is above that of the CPUs.
	numbers := []int{1, 4, 1}
	s := &session{
		Binary: testkit.Program(t, "picot"), Workers: numbers, RatesOnly: true, Pairs: 1, Duration: shortRun,
		report: &Report{}, pins: testnet.BPFFS(t), agentArgs: []string{"--max-ports=16"},
	}
	testkit.Must(t, podBenchmark("workers", "").run(t.Context(), s), s.report.Judge())
	var names []string
	for _, r := range s.report.Rows {
		names = append(names, r.Name)
		if r.Outcome != Pass || r.Unit != "frames/s" || r.Ours.Median <= 0 || r.Figure != r.Ours {
			t.Errorf("the row has no rate as its figure: %+v", r)
		}
	}
	want := []string{"8 pods, each to all, af_xdp with 1 worker", "8 pods, each to all, af_xdp with 4 workers"}
	if !slices.Equal(names, want) {
		t.Fatalf("got the rows %q, want %q", names, want)
	}
	if note := s.report.Rows[1].Note; strings.Contains(note, "4 workers share") != (runtime.NumCPU() < 4) {
		t.Errorf("4 workers on %d CPUs have the note %q", runtime.NumCPU(), note)
	}
	if bars := strings.Count(string(s.report.plot()), `class="picot"`); bars != len(want) {
		t.Errorf("the plot has %d bars, want %d", bars, len(want))
	}
}

func TestRatesOfWorkersCompareWithThePreviousBuild(t *testing.T) {
	rows := workerRates([]int{8}, true)
	const want = "16 pods, each to all, af_xdp with 8 workers / previous build"
	if len(rows) != 1 || rows[0].name() != want {
		t.Errorf("got the rows %v, want only %q", rows, want)
	}
}

func TestRunFailsIfFramesLeaveTheLoop(t *testing.T) {
	p := connectPods(t, connection{driver: afXDP, workers: 2, size: loopPods})
	for _, pattern := range []traffic{loopAmongAll, loopInPairs} {
		_, err := p.measure(t.Context(), pattern, shortRun)
		testkit.Must(t, err)
	}

	// One pod now swallows its frames, while those of three pairs still circulate.
	testkit.Must(t, script(p.pods[3], "ip link set v3 type bridge_slave hairpin off"))
	p.lostAfter = shortRun
	// An agent that gets no CPU fails a run too, but with another count.
	want := fmt.Sprintf("frames of the loop: %d %v", 2*loopFrames, errFramesLost)
	testkit.Eventually(t, "a run misses exactly the frames of one pair", func() error {
		_, err := p.measure(t.Context(), loopInPairs, shortRun)
		if got := fmt.Sprint(err); !strings.HasSuffix(got, want) {
			return fmt.Errorf("got the error %q, want %q", got, want)
		}
		return nil
	})
}
