// SPDX-License-Identifier: Apache-2.0

package cpus

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// inChild reruns the test in a child process, where the test may change the threads' affinity. It returns true in the
// parent, which must then return, and false in the child.
func inChild(t *testing.T) bool {
	t.Helper()
	const mark = "PICOT_TEST_CHILD"
	if os.Getenv(mark) != "" {
		return false
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), mark+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the child process failed with %v:\n%s", err, out)
	}
	return true
}

// Only the workers run on the workers' CPUs. All other threads, existing or new, stay off these CPUs. GOMAXPROCS grows
// by one for each worker.
func TestThreadsKeepOffTheWorkersCPUs(t *testing.T) {
	if inChild(t) {
		return
	}
	own, cpu := ownCPUs(t)
	if own.Count() < 2 {
		t.Fatalf("the process has %d CPU, but this test needs two", own.Count())
	}
	before := runtime.GOMAXPROCS(0)
	if err := Reserve(1, []int{cpu}); err != nil {
		t.Fatal(err)
	}
	if got := runtime.GOMAXPROCS(0); got != before+1 {
		t.Errorf("GOMAXPROCS is %d, want %d", got, before+1)
	}
	own.Clear(cpu)
	had := len(threads(t))
	let, done := make(chan struct{}), sync.WaitGroup{}
	for range 8 {
		locked := make(chan struct{})
		done.Go(func() {
			runtime.LockOSThread()
			close(locked)
			<-let
		})
		<-locked
	}
	if now := len(threads(t)); now < had+4 {
		t.Errorf("the process had %d threads and now has %d, want at least 4 more", had, now)
	}
	for _, tid := range threads(t) {
		var set unix.CPUSet
		if err := unix.SchedGetaffinity(tid, &set); err != nil {
			t.Fatal(err)
		}
		if set != own {
			t.Errorf("the affinity of thread %d is not the process's CPUs minus the worker's CPU", tid)
		}
	}
	close(let)
	done.Wait()
}

// The threads keep their affinity if the workers take all CPUs, or if the workers are not pinned.
func TestThreadsStayWithoutOtherCPUs(t *testing.T) {
	if inChild(t) {
		return
	}
	own, _ := ownCPUs(t)
	var every []int
	for c := range 1024 {
		if own.IsSet(c) {
			every = append(every, c)
		}
	}
	for _, cpus := range [][]int{nil, every} {
		if err := Reserve(len(cpus), cpus); err != nil {
			t.Fatal(err)
		}
		if now, _ := ownCPUs(t); now != own {
			t.Errorf("--cpus %v changed the thread's affinity", cpus)
		}
	}
}

// ownCPUs returns the set of CPUs on which this thread may run, and the highest CPU number in that set.
func ownCPUs(t *testing.T) (set unix.CPUSet, last int) {
	t.Helper()
	if err := unix.SchedGetaffinity(0, &set); err != nil {
		t.Fatal(err)
	}
	for c := range 1024 {
		if set.IsSet(c) {
			last = c
		}
	}
	return set, last
}

func threads(t *testing.T) (tids []int) {
	t.Helper()
	paths, err := filepath.Glob("/proc/self/task/*")
	if err != nil || len(paths) == 0 {
		t.Fatal(fmt.Errorf("own threads: %w", err))
	}
	for _, p := range paths {
		tid, err := strconv.Atoi(filepath.Base(p))
		if err != nil {
			t.Fatal(err)
		}
		tids = append(tids, tid)
	}
	return tids
}
