// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// clockTime returns the time of a clock such as CLOCK_THREAD_CPUTIME_ID. A thread's CPU time includes the softirqs that
// interrupt it only if the kernel is built without CONFIG_IRQ_TIME_ACCOUNTING.
func clockTime(clock int32) time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(clock, &now) // It fails only for an unknown clock.
	return time.Duration(now.Nano())
}

// forwardingTime returns the CPU time of the agents and of ksoftirqd. All other work for a frame is in its sender's thread.
func (p *podPair) forwardingTime() (total time.Duration) {
	for _, dir := range kernelThreads("ksoftirqd/") {
		total += runTime(dir)
	}
	for _, a := range p.nodes {
		used, _ := cpuOf(a.PID()) // A peer's node has no agent.
		total += used
	}
	return total
}

// coreTime returns the CPU time of the forwarders: the threads of this process that are bound to forwardCPU,
// and the NAPI threads of the benchmark's devices.
func coreTime() time.Duration {
	var total time.Duration
	for _, dir := range kernelThreads(receivingThreads()) {
		total += runTime(dir)
	}
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return 0
	}
	for _, t := range tasks {
		tid, err := strconv.Atoi(t.Name())
		var set unix.CPUSet
		if err == nil && unix.SchedGetaffinity(tid, &set) == nil && set.Count() == 1 && set.IsSet(forwardCPU) {
			total += runTime(filepath.Join("/proc/self/task", t.Name()))
		}
	}
	return total
}

// receivingThreads returns the prefix of the names that the kernel gives to the NAPI threads of the
// benchmark's devices.
func receivingThreads() string { return "napi/" + uniquePrefix() }

// kernelThreads returns the /proc directories of the kernel threads whose names begin with prefix.
func kernelThreads(prefix string) (dirs []string) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, e := range entries {
		if e.Name()[0] < '0' || e.Name()[0] > '9' {
			continue
		}
		dir := filepath.Join("/proc", e.Name())
		comm, err := os.ReadFile(filepath.Join(dir, "comm"))
		if err != nil {
			continue
		}
		if strings.HasPrefix(string(comm), prefix) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// runTime returns the CPU time of the thread with the given /proc directory, or 0 if the thread has exited.
func runTime(dir string) time.Duration {
	b, err := os.ReadFile(filepath.Join(dir, "schedstat"))
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(b), " ")
	n, err := strconv.ParseInt(first, 10, 64)
	if err != nil {
		return 0
	}
	return time.Duration(n)
}

// cpuOf returns the CPU time that the current threads of a process have used.
func cpuOf(pid int) (time.Duration, error) {
	dir := filepath.Join("/proc", strconv.Itoa(pid), "task")
	tasks, err := os.ReadDir(dir)
	if err != nil {
		return 0, fmt.Errorf("threads of process %d: %w", pid, err)
	}
	var total time.Duration
	for _, t := range tasks {
		total += runTime(filepath.Join(dir, t.Name()))
	}
	return total, nil
}
