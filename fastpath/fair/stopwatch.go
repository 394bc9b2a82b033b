// SPDX-License-Identifier: Apache-2.0

package fair

import (
	"time"

	"golang.org/x/sys/unix"
)

// A Stopwatch tells how long a thread has waited for a CPU. The monotonic clock includes those waits, so on a busy
// machine it makes every port look slow.
//
// The thread's CPU clock is too expensive for every delivery: reading it makes the kernel check the time slice
// (task_sched_runtime in kernel/sched/core.c), and the added preemptions slow TCP down. So it is read only after a
// delivery that seems slow, and regularly in between.
type Stopwatch struct {
	CPUClock func() time.Duration // returns the CPU time of the calling thread

	readAt int64
	cpu    time.Duration
}

// Waited returns how long the thread has neither run nor slept since the previous call.
func (s *Stopwatch) Waited(now int64) time.Duration {
	cpu := s.CPUClock()
	waited := time.Duration(now-s.readAt) - (cpu - s.cpu)
	s.readAt = now
	s.cpu = cpu
	return max(waited, 0)
}

// Slept records that the thread has slept between two times.
func (s *Stopwatch) Slept(began, ended int64) { s.readAt += ended - began }

// ThreadCPUTime returns the CPU time that the calling thread has used.
func ThreadCPUTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // it cannot fail for the calling thread
	return time.Duration(t.Nano())
}
