// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/retry"
)

const (
	// pulseKey is the environment variable with the descriptor of a file in which the child counts its progress.
	pulseKey = "PICOT_PULSE_FD"
	// hungAfter is how long the count may stay the same. An idle agent changes it at least every 3 s.
	hungAfter = 9 * time.Second
	// lookEvery is the interval at which the count is read while it changes.
	lookEvery = 2 * time.Second
	// stacksWithin is the time that a hung agent gets to print its stacks.
	stacksWithin = 500 * time.Millisecond
)

// errHung means that the supervisor has killed the agent.
var errHung = fmt.Errorf("its event loop or a worker made no progress for %v", hungAfter)

// Pulse returns the function by which an agent reports its progress to [Run], or nil if it has no supervisor. The
// agent is watched from the first count that is not 0, and until the count is 0 again.
func Pulse() func(count uint64) {
	fd, err := strconv.Atoi(os.Getenv(pulseKey))
	if err != nil {
		return nil
	}
	// An os.File would close the descriptor, which must outlast reexec. Overwriting a page in memory cannot fail.
	return func(count uint64) { _, _ = unix.Pwrite(fd, binary.NativeEndian.AppendUint64(nil, count), 0) }
}

// newPulseFile returns a file in memory with the count 0.
func newPulseFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("picot-pulse", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create the file for the agent's progress: %w", err)
	}
	return os.NewFile(uintptr(fd), "picot-pulse"), nil
}

// killIfHung watches a child until ctx ends. It reports whether it has killed the child. The kubelet's probes are too
// rare to find a hang soon.
func killIfHung(ctx context.Context, child *os.Process, pulse *os.File) bool {
	count := func() uint64 {
		var b [8]byte
		_, _ = pulse.ReadAt(b[:], 0) // the file is empty until the first count
		return binary.NativeEndian.Uint64(b[:])
	}
	if !hangs(ctx, count, func() waits { return waitsOf(child.Pid, unix.Stderr) }) {
		return false
	}
	// Signals fail only if the child has ended.
	_ = child.Signal(syscall.SIGQUIT)
	retry.Sleep(ctx, stacksWithin)
	_ = child.Kill()
	return true
}

// hangs returns true when count has stayed the same for hungAfter, and false when ctx ends.
//
// The time in which the agent waits for its machine does not count. A new agent would wait as long, and the old
// one's workers may still forward. It adds up its own pauses and reads no clock, so a suspended machine is no hang.
//
// Killing an agent that only waits for a CPU, in the kernel, or for a reader of its log would turn an overload into an
// outage. The liveness probe still catches a hang that looks like such a wait. Test: TestOnlyAHungAgentIsReplaced.
func hangs(ctx context.Context, count func() uint64, read func() waits) bool {
	var seen uint64
	for retry.Sleep(ctx, lookEvery) {
		if now := count(); now != seen || now == 0 {
			seen = now
			continue
		}
		for stalled, before := lookEvery, read(); count() == seen; {
			if stalled >= hungAfter {
				return true
			}
			if !retry.Sleep(ctx, time.Second) {
				return false
			}
			now := read()
			switch {
			case now.inKernel, now.forLog:
			case now.runnable:
				stalled += time.Second - min(max(now.forCPU-before.forCPU, 0), time.Second)
			default: // an agent that lacks CPU time always has a runnable thread
				stalled += time.Second
			}
			before = now
		}
	}
	return false
}

// waits describes how the threads of a process are held up by their machine.
type waits struct {
	forCPU   time.Duration // how long they have waited for a CPU so far
	runnable bool          // true if one runs or waits for a CPU
	inKernel bool          // true if one waits in the kernel, as for a disk or a lock, where no signal ends it
	forLog   bool          // true if the pipe of the log is full, as it gets while the container runtime is down
}

// waitsOf reads the waits of a process that logs to the given descriptor. It skips what it cannot read, such as a
// thread that has ended.
func waitsOf(pid, log int) (w waits) {
	writable, err := unix.Poll([]unix.PollFd{{Fd: int32(log), Events: unix.POLLOUT}}, 0)
	w.forLog = err == nil && writable == 0
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, dir := range threads {
		var ran, waited int64
		text, _ := os.ReadFile(dir + "/schedstat")
		_, _ = fmt.Sscan(string(text), &ran, &waited)
		w.forCPU += time.Duration(waited)
		text, _ = os.ReadFile(dir + "/stat")
		// The state follows the thread's name, which is in parentheses and may contain any byte (proc_pid_stat(5)).
		var state string
		_, _ = fmt.Sscan(string(text[bytes.LastIndexByte(text, ')')+1:]), &state)
		w.runnable = w.runnable || state == "R"
		w.inKernel = w.inKernel || state == "D"
	}
	return w
}
