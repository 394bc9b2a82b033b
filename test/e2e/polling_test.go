// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// Takeovers between pinned, polling agents lose, duplicate and reorder no frame. The kubelet gives a new pod other CPUs
// than the old one has, whereas a service keeps its CPUs. So every second takeover moves the worker to another CPU.
func TestUpgradesOfPollingAgentsLoseNothing(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]lab.Options{"default": defaults, "native": overNative} {
		t.Run(name, func(t *testing.T) { // not in parallel: two polling agents need two CPUs
			cpus := allowedCPUs(t, 0)
			if len(cpus) < 2 {
				t.Skip("each of the two agents needs a CPU")
			}
			config := filepath.Join(t.TempDir(), "agent.yaml")
			configure := func(cpu int) {
				testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, "{polling: true, cpus: [%d]}", cpu), 0o600))
			}
			turns := []int{cpus[0], cpus[1], cpus[1], cpus[0]}
			configure(turns[0])
			s := newSite(t, options, lab.NodeOptions{Workers: 1, Args: []string{"--config", config}})
			s.reachAll()

			started := 0
			checkAndPrepareNext := func(n *lab.Node) {
				if n != s.n1 {
					return
				}
				wantWorkerOn(t, n, turns[started%len(turns)])
				started++
				configure(turns[started%len(turns)])
			}
			checkAndPrepareNext(s.n1)
			v4, v6 := families[0], families[1]
			streams := []*numbered{s.numbered(v4, s.a1, s.a2), s.numbered(v6, s.a2, s.b1), s.numbered(v4, s.b1, s.a1)}
			s.upgradeUnder(streams, checkAndPrepareNext)
			if polled := strings.Count(s.n1.Log(), "polling=true"); polled != started {
				t.Errorf("%d of the %d agents polled:\n%s", polled, started, s.n1.Log())
			}
		})
	}
}

// wantWorkerOn fails the test unless the first worker of the node's agent is pinned to the CPU.
func wantWorkerOn(t *testing.T, n *lab.Node, cpu int) {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", n.PID()))
	testkit.Must(t, err)
	for _, dir := range threads {
		if name, _ := os.ReadFile(filepath.Join(dir, "comm")); string(name) != "picot-work-0\n" {
			continue
		}
		thread, err := strconv.Atoi(filepath.Base(dir))
		testkit.Must(t, err)
		if got := allowedCPUs(t, thread); len(got) != 1 || got[0] != cpu {
			t.Errorf("the worker may run on the CPUs %v, want only %d", got, cpu)
		}
		return
	}
	t.Error("the agent has no worker")
}

// allowedCPUs returns the CPUs on which a thread may run. The thread 0 is the calling one.
func allowedCPUs(t *testing.T, thread int) (cpus []int) {
	t.Helper()
	var set unix.CPUSet
	testkit.Must(t, unix.SchedGetaffinity(thread, &set))
	for cpu := 0; len(cpus) < set.Count(); cpu++ {
		if set.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	return cpus
}
