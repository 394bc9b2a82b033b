// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

// An idle pod uses CPU time only when a timer or a frame wakes it. No timer belongs to a port or a queue, and a slow
// machine fires no more timers than a fast one.
const (
	// timersPerSecond leaves out the workers. The publisher of findings has two. The event loop, its pulse, the
	// supervisor, the learner, the CNI server and install-cni have at most one each. Leases, watches, probes and
	// garbage collections share the last two.
	timersPerSecond = 10
	// threadsPerEvent is the number of threads that Go wakes for a timer or a round: one notices it, one runs the
	// goroutine, one looks for further work, and one takes over during a system call.
	threadsPerEvent = 4
	// roundsPerSecond covers a worker's tick of 2 s, and as many commands from the event loop.
	roundsPerSecond = 1
	// roundsPerFrame: a worker reads the frame, finds no other twice, and checks its sockets after a short sleep.
	roundsPerFrame = 4
)

// checkIdle counts how often the agent's pod on node1 wakes up in a minute, and logs its CPU time. A minute is a
// multiple of the period of each kubelet probe.
func (c *cluster) checkIdle(t *testing.T, pod podCgroup, when string) {
	t.Helper()
	began := time.Now()
	before, err := c.agentStatus("node1")
	testkit.Must(t, err)
	wakeUpsBefore := pod.wakeUps(t)
	cpuBefore := pod.cpuTime(t)
	time.Sleep(time.Minute)
	t.Logf("%s: %.2f %% of a core", when, 100*(pod.cpuTime(t)-cpuBefore).Minutes())
	var wakeUps, rounds, frames, statusRounds uint64
	for pid, n := range pod.wakeUps(t) {
		// Leave out a kubelet probe that happens to run.
		if earlier, ok := wakeUpsBefore[pid]; ok {
			wakeUps += n - min(n, earlier)
		}
	}
	after, err := c.agentStatus("node1")
	testkit.Must(t, err)
	seconds := uint64(time.Since(began).Seconds())
	for i, w := range after.Workers {
		rounds += w.Rounds - before.Workers[i].Rounds
		frames += w.Frames - before.Workers[i].Frames
		// Reading the status asks a worker twice about each socket, and three times about itself.
		statusRounds += uint64(2*w.Sockets + 3)
	}

	// Idle pods still send Router Solicitations, and the other node sends probes.
	idleRounds := uint64(len(after.Workers))*seconds*roundsPerSecond + frames*roundsPerFrame
	maxRounds := idleRounds + statusRounds
	maxWakeUps := (seconds*timersPerSecond + idleRounds) * threadsPerEvent
	t.Logf("%s: %d frames, %d rounds (at most %d), %d wake-ups (at most %d)", when, frames, rounds, maxRounds, wakeUps, maxWakeUps)
	if rounds == 0 || rounds > maxRounds {
		t.Errorf("%s: the idle workers ran %d rounds, want 1..%d", when, rounds, maxRounds)
	}
	if wakeUps == 0 || wakeUps > maxWakeUps {
		t.Errorf("%s: the idle pod woke up %d times, want 1..%d", when, wakeUps, maxWakeUps)
	}
}

// wakeUps returns how often each process of the pod has woken up, by PID.
func (g podCgroup) wakeUps(t *testing.T) map[string]uint64 {
	t.Helper()
	containers, err := filepath.Glob(filepath.Join(g.dir("memory"), "*", "cgroup.procs"))
	testkit.Must(t, err)
	counts := map[string]uint64{}
	for _, file := range containers {
		pids, err := os.ReadFile(file)
		testkit.Must(t, err)
		for pid := range strings.FieldsSeq(string(pids)) {
			counts[pid] = processWakeUps(pid)
		}
	}
	return counts
}

var voluntarySwitches = regexp.MustCompile(`\nvoluntary_ctxt_switches:\s+(\d+)`)

// processWakeUps returns how often the threads of a Go program have slept, or 0 if it has ended. It leaves out the
// runtime's monitor, which polls while another thread works, and so would measure a time.
func processWakeUps(pid string) (sum uint64) {
	const monitor = 1 // the kernel lists threads by age, and the runtime starts this one first
	dir, err := os.Open("/proc/" + pid + "/task")
	if err != nil {
		return 0
	}
	defer dir.Close()
	threads, _ := dir.Readdirnames(0)
	for i, thread := range threads {
		text, _ := os.ReadFile(filepath.Join(dir.Name(), thread, "status"))
		if m := voluntarySwitches.FindSubmatch(text); m != nil && i != monitor {
			n, _ := strconv.ParseUint(string(m[1]), 10, 64)
			sum += n
		}
	}
	return sum
}
