// SPDX-License-Identifier: Apache-2.0

package cpus

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/internal/finding"
)

const (
	// Auto is the value of [Settings.Workers] with which the number of workers follows from the CPUs.
	Auto = math.MinInt
	// MaxWorkers is the maximum number of workers.
	MaxWorkers = 64

	// On shared CPUs, Auto gives one worker for each cpusPerWorker, and at most maxSharedWorkers.
	cpusPerWorker    = 4
	maxSharedWorkers = 8
	// memoryPerWorker is the part of a memory limit, in bytes, for which Auto gives one worker. A busy worker takes up to
	// a quarter of it, and the rest is left for ports and bindings.
	memoryPerWorker = 128 << 20

	// cpuRequestKey names the environment variable in which the DaemonSet passes the container's CPU request,
	// in thousandths of a CPU. The CPU quota cannot replace it, because newer kubelets set none for a container with
	// exclusive CPUs.
	cpuRequestKey = "PICOT_CPU_REQUEST"
)

// Settings holds the agent's settings that decide the placement.
type Settings struct {
	Node    string
	Workers int   // the number of workers, or Auto
	CPUs    []int // the CPU of each worker; nil lets Place choose
	Polling bool
}

// Placement describes how many workers an agent runs, and on which CPUs.
type Placement struct {
	Workers int   `json:"workers"`
	CPUs    []int `json:"cpus,omitempty"` // the CPU of each worker; nil if the workers are not pinned
	// Flexible is true if neither a setting nor exclusive CPUs demand this number, so a takeover may keep another.
	Flexible bool `json:"-"`
	// Findings reports polling workers that are not pinned, or whose CPU limit is too low.
	Findings finding.List `json:"-"`
}

// Place returns the number of workers and their CPUs, for these settings and the calling process.
//
// If the setting CPUs is empty and the process runs in a container with exclusive CPUs, one of these is left
// to the agent's other threads, and the workers are pinned to the rest. Otherwise [Auto] means workers that
// are not pinned: a quarter of the CPUs, from 1 to 8, and no more than the limits of CPU time and memory allow.
//
// Hardware threads count as CPUs, although two on one core are slower than two cores. Otherwise the number of workers
// would depend on which CPUs a pod gets, and an upgrade could not take over.
func (c Settings) Place() Placement {
	return c.place(os.DirFS("/"), cpusetCPUs(), runtime.NumCPU(), os.Getenv(cpuRequestKey))
}

// place implements Place. root is the root directory, cpuset lists the CPUs that the process may
// pin threads to, and shared counts those on which its other threads run. request is the value of the
// environment variable PICOT_CPU_REQUEST.
func (c Settings) place(root fs.FS, cpuset []int, shared int, request string) Placement {
	// The kubelet does not tell a container that its CPUs are exclusive. But a container that shares CPUs may
	// also use those that the node reserves and that other pods have requested. So only a container with
	// exclusive CPUs has exactly as many as it requested.
	var available []int
	if len(cpuset) > 1 && request == strconv.Itoa(1000*len(cpuset)) {
		available = coresFirst(root, cpuset)[1:]
	}
	p := Placement{Workers: c.Workers, CPUs: c.CPUs}
	if len(c.CPUs) > 0 {
		available = c.CPUs
	}
	if p.Workers == Auto && len(available) == 0 {
		p.Workers = c.sharedWorkers(root, shared)
		p.Flexible = true
	}
	// The number of pinned workers must not depend on which CPUs the pod got. In a rollout the new pod gets other
	// CPUs than the old one, and can take over its sockets only with the same number of workers.
	if p.Workers == Auto {
		p.Workers = min(len(available), MaxWorkers)
	}
	if p.Workers > 0 && p.Workers <= len(available) {
		p.CPUs = available[:p.Workers]
	}
	limit := cpuLimit(root)
	switch {
	case !c.Polling:
	case limit < float64(min(p.Workers+1, len(cpuset))):
		p.Findings = finding.List{{
			Code: finding.CPULimitTooLow, Object: finding.Node(c.Node), Severity: finding.Problem,
			Cause:  fmt.Sprintf("the agent's CPU limit of %g is too low for polling with --workers %d, so the kernel pauses the workers and frames are lost", limit, p.Workers),
			Remedy: "raise the CPU limit to one CPU more than there are workers, or turn polling off",
		}}
	case len(p.CPUs) == 0:
		p.Findings = finding.List{{
			Code: finding.WorkersNotPinned, Object: finding.Node(c.Node), Severity: finding.Note,
			Cause:  "the workers poll, but are not pinned to CPUs of their own",
			Remedy: pinRemedy(request, len(available)),
		}}
	}
	return p
}

// pinRemedy returns the remedy for workers that are not pinned. request is the value of PICOT_CPU_REQUEST, and
// available counts the exclusive CPUs that workers may use.
func pinRemedy(request string, available int) string {
	milliCPUs, err := strconv.Atoi(request)
	switch {
	case err != nil: // the agent does not run in the chart's pod
		return "list one CPU for each worker in --cpus, or turn polling off"
	case available > 0:
		return "set workers to auto, or give the pod one exclusive CPU more than there are workers"
	case milliCPUs < 2000 || milliCPUs%1000 != 0:
		return "give the pod two or more whole CPUs with the chart's values under dedicated, or turn polling off"
	}
	return "set the kubelet's cpuManagerPolicy to static, check that the pod's QoS class is Guaranteed, and then delete the pod " +
		"(docs/guides/sizing.md#dedicate-cpu-cores)"
}

// sharedWorkers returns the number of workers for a process that shares the given number of CPUs with others.
func (c Settings) sharedWorkers(root fs.FS, cpus int) int {
	workers := min(cpus/cpusPerWorker, maxSharedWorkers, memlimit.Lowest(root)/memoryPerWorker)
	// More busy workers than the CPU limit would use it up early in each period, and the kernel would pause them all.
	limit := cpuLimit(root)
	if c.Polling {
		limit-- // polling workers leave no time to the other threads
	}
	return max(1, int(min(float64(workers), limit)))
}

// cpusetCPUs returns the CPUs to which the process can pin threads, or nil after an error. These can be more
// than the calling thread's affinity, which [Reserve] reduces and which survives an exec.
func cpusetCPUs() []int {
	result := make(chan []int)
	go func() {
		// Never unlock the OS thread, so that no other goroutine runs with the changed CPU affinity.
		runtime.LockOSThread()
		var all, set unix.CPUSet
		for cpu := range maxCPUs {
			all.Set(cpu)
		}
		// The kernel reduces the requested set to the online CPUs of the process's cpuset.
		var cpus []int
		if unix.SchedSetaffinity(0, &all) == nil && unix.SchedGetaffinity(0, &set) == nil {
			for cpu := range maxCPUs {
				if set.IsSet(cpu) {
					cpus = append(cpus, cpu)
				}
			}
		}
		result <- cpus
	}()
	return <-result
}

// coresFirst reorders CPUs: first comes one hardware thread of each core, and then their siblings.
func coresFirst(root fs.FS, cpus []int) []int {
	var first, siblings []int
	seen := map[string]bool{}
	for _, cpu := range cpus {
		core, err := fs.ReadFile(root, fmt.Sprintf("sys/devices/system/cpu/cpu%d/topology/thread_siblings_list", cpu))
		if err == nil && seen[string(core)] {
			siblings = append(siblings, cpu)
		} else {
			first = append(first, cpu)
		}
		seen[string(core)] = true
	}
	return slices.Concat(first, siblings)
}

// cpuLimit returns the lowest CPU limit of the process's cgroup and its visible ancestors, as a number of
// CPUs. It returns infinity if there is none. See Documentation/scheduler/sched-bwc.rst.
func cpuLimit(root fs.FS) float64 {
	read := func(name ...string) string {
		text, _ := fs.ReadFile(root, path.Join(name...)) // a missing file sets no limit
		return strings.TrimSpace(string(text))
	}
	limit := math.Inf(1)
	for line := range strings.SplitSeq(read("proc/self/cgroup"), "\n") {
		// A line has the form ID:CONTROLLERS:PATH. With cgroup version 2 the controllers are empty.
		fields := strings.SplitN(line, ":", 3)
		if len(fields) < 3 || (fields[1] != "" && !slices.Contains(strings.Split(fields[1], ","), "cpu")) {
			continue
		}
		for dir := path.Clean("/"+fields[2]) + "/"; dir != ""; dir, _ = path.Split(strings.TrimSuffix(dir, "/")) {
			text := read("sys/fs/cgroup", dir, "cpu.max")
			if fields[1] != "" {
				text = read("sys/fs/cgroup/cpu", dir, "cpu.cfs_quota_us") + " " + read("sys/fs/cgroup/cpu", dir, "cpu.cfs_period_us")
			}
			var quota, period int64
			if _, err := fmt.Sscan(text, &quota, &period); err == nil && quota > 0 && period > 0 {
				limit = min(limit, float64(quota)/float64(period))
			}
		}
	}
	return limit
}
