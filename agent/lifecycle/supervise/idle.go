// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"picot.dev/picot/internal/control"
)

const (
	// idleInterval is the interval at which a replaced agent checks that its successor is running.
	idleInterval = time.Second
	// idleMisses is the number of consecutive checks that must find no running agent before a replaced
	// agent restarts. One check is not enough, because a node briefly has no agent when a new agent stops the
	// old one instead of taking over its sockets. And if both pods are deleted, this one must end before it restarts.
	idleMisses = 3
	// standBackFor is how long a failed new agent waits for the old agent to restart.
	standBackFor = 20 * time.Second
	// wasIdleKey is the environment variable that marks an agent which [Idle] has restarted.
	wasIdleKey = "PICOT_AGENT_WAS_IDLE"
)

// idleMarker is set while this container's agent waits in [Idle], if it was ready when it was replaced. The
// kubelet's probes read it.
func idleMarker() control.Marker {
	return control.Marker(filepath.Join(os.TempDir(), "picot-standby.sock"))
}

// Idle keeps the process of a replaced agent alive, doing nothing, until ctx ends. If the node is left without an agent,
// or the other agent's pod is deleted, as in a rollback, Idle restarts this program.
//
// If the argument "ready" is true, the pod stays ready meanwhile. That makes a rollout wait for the new pod:
// the DaemonSet controller would delete an unready old pod at once, and continue with the next node.
func Idle(ctx context.Context, log *slog.Logger, runDir string, ready bool) error {
	log.Info("idle until this pod is deleted, or the other agent ends")
	if ready {
		if unset, err := idleMarker().Set(); err != nil {
			log.Warn("this pod does not stay ready, so a rollout does not wait for the new agent", "error", err)
		} else {
			defer unset()
		}
	}
	if !successorEnds(ctx, control.FindRunningAgent, control.Leaving(runDir).IsSet) {
		return nil
	}
	log.Warn("the other agent is gone, or its pod is being stopped: this one starts again")
	_ = os.Unsetenv(failureKey) // this agent has already reported that failure
	_ = os.Setenv(wasIdleKey, strconv.FormatBool(ready))
	return reexec()
}

// WasIdle reports whether [Idle] has restarted this program, and with which argument "ready".
func WasIdle() (idle, ready bool) {
	ready, err := strconv.ParseBool(os.Getenv(wasIdleKey))
	return err == nil, ready
}

// StandBack is called by a new agent that took over but did not become ready in time. It waits so that the
// old agent can restart, and then calls [Idle]. The container must not exit, because the kubelet would
// restart it, and the failed version would replace the old agent again.
func StandBack(ctx context.Context, log *slog.Logger, runDir string) error {
	select {
	case <-ctx.Done():
		return nil
	case <-time.After(standBackFor):
		return Idle(ctx, log, runDir, false)
	}
}

// reexec replaces this process with a new instance of the program. It returns only if that fails.
func reexec() error {
	return fmt.Errorf("start again: %w", syscall.Exec("/proc/self/exe", os.Args, os.Environ()))
}

// successorEnds returns true when several consecutive checks find no running agent, or one that is leaving. It returns
// false when ctx ends.
func successorEnds(ctx context.Context, find func() (*control.RunningAgent, error), leaving func() bool) bool {
	look := time.NewTicker(idleInterval)
	defer look.Stop()
	for misses := 0; misses < idleMisses; {
		select {
		case <-ctx.Done():
			return false
		case <-look.C:
		}
		if who, err := find(); (who == nil && err == nil) || leaving() {
			misses++
		} else {
			misses = 0
		}
	}
	return true
}
