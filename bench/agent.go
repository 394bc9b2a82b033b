// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// agentPorts is the number of workload ports of the agent whose idle CPU time is measured.
const agentPorts = 10

const idleUnit = "% of a core"

// benchAgent measures the CPU time of a real agent that has no traffic and no changes.
func benchAgent(ctx context.Context, s *session) (err error) {
	a, err := startLiveAgent(ctx, s, agentPorts, "--max-ports", "16")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	// Wait for the agent to finish its startup work, so that this work does not count as idle CPU time.
	if err := sleep(ctx, 4*s.Duration); err != nil {
		return err
	}
	// The agent works once a second and sleeps in between, so the median of shorter spans would be 0.
	span := max(4*s.Duration, 2*time.Second)
	var cores []float64
	for range 5 {
		before, err := cpuOf(a.PID())
		if err != nil {
			return err
		}
		start := time.Now()
		if err := sleep(ctx, span); err != nil {
			return err
		}
		after, err := cpuOf(a.PID())
		if err != nil {
			return err
		}
		cores = append(cores, 100*(after-before).Seconds()/time.Since(start).Seconds())
	}
	r := single("agent", "CPU time of an idle agent", idleUnit, spreadOf(cores))
	r.Note = fmt.Sprintf("%d ports and an uplink; all its threads, in 5 spans of %s", agentPorts, span)
	s.add(r)
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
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
