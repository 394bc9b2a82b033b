// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
)

func TestOnlyAHungAgentIsReplaced(t *testing.T) {
	const stopsAt = time.Minute + time.Millisecond
	idle := func(since time.Duration) uint64 { return 1 + uint64(since/(3*time.Second)) }
	stuck := func(since time.Duration) uint64 { return 1 + uint64(min(since, stopsAt)/time.Millisecond) }
	free := func(time.Duration) waits { return waits{} }
	for _, c := range []struct {
		name   string
		count  func(since time.Duration) uint64
		waits  func(since time.Duration) waits
		within time.Duration // the time within which the hang must be detected; 0 if it is not a hang
	}{
		{"idle", idle, free, 0},
		{"slow to start, or replaced", func(time.Duration) uint64 { return 0 }, free, 0},
		{"steps of 8 s", func(since time.Duration) uint64 { return 1 + uint64(since/(8*time.Second)) }, free, 0},
		{"steps of a minute with a tenth of a CPU", func(since time.Duration) uint64 { return 1 + uint64(since/time.Minute) },
			func(since time.Duration) waits { return waits{forCPU: since * 9 / 10, runnable: true} }, 0},
		{"waits for a lock of the kernel", stuck, func(time.Duration) waits { return waits{inKernel: true} }, 0},
		{"waits for the reader of its log", stuck, func(time.Duration) waits { return waits{forLog: true} }, 0},
		{"hangs", stuck, free, 11 * time.Second},
		{"sleeps forever on a busy node", stuck, func(since time.Duration) waits { return waits{forCPU: since} }, 11 * time.Second},
		{"spins on a busy node", stuck, func(since time.Duration) waits { return waits{forCPU: since / 4, runnable: true} }, 14 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			began := time.Now()
			hung := hangs(ctx, func() uint64 { return c.count(time.Since(began)) }, func() waits { return c.waits(time.Since(began)) })
			if after := time.Since(began) - stopsAt; hung != (c.within > 0) || (hung && (after < hungAfter || after > c.within)) {
				t.Errorf("%s: hung %t after %v, want %v", c.name, hung, after, c.within)
			}
		})
	}
}

func TestWaitsOfAProcessAreRead(t *testing.T) {
	if _, err := os.Stat("/proc/self/schedstat"); err != nil {
		return
	}
	if w := waitsOf(os.Getpid(), unix.Stderr); w.forCPU == 0 || !w.runnable {
		t.Errorf("this process has never waited for a CPU, or does not run: %+v", w)
	}
}

func TestNameOfAThreadIsNotItsState(t *testing.T) {
	shell := exec.CommandContext(t.Context(), "sh", "-c", `printf 'a) R b) D c' >/proc/$$/comm; echo; read -r line`)
	_, err := shell.StdinPipe()
	testkit.Must(t, err)
	renamed, err := shell.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, shell.Start())
	t.Cleanup(func() { _ = shell.Wait() })
	_, err = renamed.Read(make([]byte, 1))
	testkit.Must(t, err)

	testkit.Until(t, "the shell to count as asleep", func() bool {
		w := waitsOf(shell.Process.Pid, unix.Stderr)
		return !w.runnable && !w.inKernel
	})
}

func TestFullPipeOfTheLogIsAWait(t *testing.T) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_NONBLOCK|unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	if waitsOf(os.Getpid(), pipe[1]).forLog {
		t.Error("an empty pipe counts as full")
	}
	for err := error(nil); err == nil; {
		_, err = unix.Write(pipe[1], make([]byte, 100))
	}
	if !waitsOf(os.Getpid(), pipe[1]).forLog {
		t.Error("a full pipe is not noticed")
	}
}
