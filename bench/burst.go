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

// benchBurst counts how many frames of a burst from an idle port arrive if the worker gets no CPU time during
// the burst. To make that repeatable, the benchmark stops the agent with SIGSTOP.
func benchBurst(ctx context.Context, s *session) error {
	s.setup("burst: %d frames at once from idle ports to as many others, in as few shards as hold them, while the agent is stopped (SIGSTOP); it continues afterwards", burstFrames)
	for _, senders := range []int{1, 2, 16} {
		name := fmt.Sprintf("%d frames at once per port, %d sending", burstFrames, senders)
		if err := s.burst(ctx, name, 2*senders); err != nil {
			return err
		}
	}
	return nil
}

// burst makes half of the ports send a burst at the same time, each to one port of the other half.
func (s *session) burst(ctx context.Context, name string, ports int) (err error) {
	a, err := startLiveAgent(ctx, s, ports, "--max-ports", strconv.Itoa(max(4, ports)))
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
	s.add(single("burst", name, "frames arrived", spreadOf([]float64{float64(r.arrived) / float64(len(st.sources))}), atLeast(burstFrames)))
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
