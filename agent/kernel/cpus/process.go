// SPDX-License-Identifier: Apache-2.0

package cpus

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// AddProcs raises GOMAXPROCS by one per worker, so that a worker that returns from a system call never
// waits for the Go scheduler. It affects the whole process, so call it only from main.
func AddProcs(workers int) { runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + max(0, workers)) }

// Reserve calls [AddProcs] for the workers. It also moves all other threads off the workers' CPUs, unless no CPU would
// remain. It ignores invalid CPU numbers, which [Try] rejects. It affects the whole process, so call it only
// from main.
func Reserve(workers int, cpus []int) error {
	AddProcs(workers)
	var all unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return fmt.Errorf("read own CPU affinity: %w", err)
	}
	rest := all
	for _, c := range cpus {
		rest.Clear(c)
	}
	if rest.Count() == 0 {
		return nil
	}
	return moveThreads(&all, &rest)
}

// moveThreads changes the CPU affinity of every thread whose affinity equals from. It repeats until no such
// thread remains, because a new thread inherits the affinity of its creator.
func moveThreads(from, to *unix.CPUSet) error {
	for *from != *to {
		moved, err := moveThreadsOnce(from, to)
		if err != nil || !moved {
			return err
		}
	}
	return nil
}

func moveThreadsOnce(from, to *unix.CPUSet) (moved bool, err error) {
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return false, fmt.Errorf("list own threads: %w", err)
	}
	for _, t := range tasks {
		tid, err := strconv.Atoi(t.Name())
		if err != nil {
			continue
		}
		var now unix.CPUSet
		err = unix.SchedGetaffinity(tid, &now)
		if err == nil && now == *from {
			moved = true
			err = unix.SchedSetaffinity(tid, to)
		}
		if err != nil && !errors.Is(err, unix.ESRCH) {
			return moved, fmt.Errorf("move thread %d to other CPUs: %w", tid, err)
		}
	}
	return moved, nil
}
