// SPDX-License-Identifier: Apache-2.0

// Package cpus decides how many workers an agent runs and on which CPUs, and keeps the process's other threads
// off those CPUs. Any goroutine may call its functions.
package cpus

import (
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// Try checks that a thread can be pinned to each of the CPUs. A new agent calls it to detect an unusable
// CPU before it asks the old agent to stop.
func Try(cpus []int) error {
	tried := make(chan error, 1)
	go func() {
		// Never unlock the OS thread. The Go runtime then discards the thread when this goroutine ends, so no
		// other goroutine runs with the changed CPU affinity.
		runtime.LockOSThread()
		for _, cpu := range cpus {
			if cpu < 0 || cpu >= maxCPUs {
				tried <- fmt.Errorf("invalid CPU %d: give 0 to %d", cpu, maxCPUs-1)
				return
			}
			var set unix.CPUSet
			set.Set(cpu)
			if err := unix.SchedSetaffinity(0, &set); err != nil {
				tried <- fmt.Errorf("pin a thread to CPU %d: %w: give one that this process may run on", cpu, err)
				return
			}
		}
		tried <- nil
	}()
	return <-tried
}

// maxCPUs is the number of CPUs that a unix.CPUSet can hold.
const maxCPUs = 1024
