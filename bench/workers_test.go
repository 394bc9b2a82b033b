// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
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
