// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"picot.dev/picot/bench/gen"
)

// burstFrames is the number of frames that each port sends in one burst.
const burstFrames = 512

// benchBurst counts how many frames of a burst from an idle port are lost if the worker gets no CPU time during
// the burst. To make that repeatable, the benchmark stops the agent with SIGSTOP.
func benchBurst(ctx context.Context, s *session) (err error) {
	// Half of the ports send a burst at the same time, each to one port of the other half.
	const ports = 32
	s.setup("burst: %d frames at once from each of %d idle ports to as many others, in as few shards as hold them, while the agent is stopped (SIGSTOP); it continues afterwards", burstFrames, ports/2)
	a, err := startLiveAgent(ctx, s, ports, "--max-ports", strconv.Itoa(ports))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	st, err := a.stream(ports / 2)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.close()) }()
	pid := a.PID()
	if pid == 0 {
		return fmt.Errorf("the agent has exited; its log: %s", a.LogTail())
	}
	r, err := a.through(ctx, st, func() (r gen.Result, err error) {
		if err := halt(pid); err != nil {
			return r, err
		}
		for _, source := range st.sources {
			sent, serr := source.Run(ctx, gen.Load{Count: burstFrames})
			r.Frames = r.Frames + sent.Frames
			err = errors.Join(err, serr)
		}
		return r, errors.Join(err, unix.Kill(pid, unix.SIGCONT))
	})
	if err != nil {
		return err
	}
	lost := max(0, float64(burstFrames*len(st.sources))-float64(r.arrived))
	s.add(single("burst", "frames lost of a burst to a stopped agent", countUnit, spreadOf([]float64{lost})))
	return nil
}

// halt stops a process with SIGSTOP, and waits until all its threads have stopped.
func halt(pid int) error {
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		return err
	}
	return waitFor(patience, func() bool {
		stats, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		for _, file := range stats {
			stat, rerr := os.ReadFile(file)
			err = errors.Join(err, rerr)
			if !bytes.Contains(stat, []byte(") T ")) {
				return false
			}
		}
		return err == nil
	})
}
