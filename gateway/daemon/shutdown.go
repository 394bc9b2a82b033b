// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/gateway"
	"picot.dev/picot/internal/control"
)

// Every OVN gateway of a node, working or waiting, holds a shared lock on one file. A process that ends and
// can lock this file exclusively is the last one, and restores flooding. This also holds if the old and the
// new process of a rollout end at the same time.
//
// If no gateway runs, followers need flooding, and static bindings go out of date. But with many networks, flooding
// exceeds the switch's limit of resubmits, so restoring it at every stop would cut off some networks in every upgrade.
// Test: TestStoppedGatewayIsAsGoodAsNone.

func presenceFile(runDir string) string { return filepath.Join(control.GatewayDir(runDir), "present") }

// announce takes the shared lock that shows other OVN gateways that this one exists. The caller must pass the
// returned file to the function leave.
func announce(runDir string) (*os.File, error) {
	if err := os.MkdirAll(control.GatewayDir(runDir), 0o755); err != nil {
		return nil, fmt.Errorf("--run-dir: %w", err)
	}
	f, err := os.OpenFile(presenceFile(runDir), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("--run-dir: %w", err)
	}
	// This call blocks only for a moment, because leave drops its exclusive lock at once.
	if err := unix.Flock(int(f.Fd()), unix.LOCK_SH); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", f.Name(), err), f.Close())
	}
	return f, nil
}

// releaseTimeout limits the work after SIGTERM. It is below terminationGracePeriodSeconds in the chart,
// so that a failure is logged before the kubelet kills the process.
const releaseTimeout = 80 * time.Second

// leave releases the lock that announce took, and restores flooding if the node has no other OVN gateway. It
// does so even if ctx has ended. The caller must not hold the lock that tryLock takes.
func leave(ctx context.Context, c Config, controller *gateway.Controller, present *os.File) {
	// Linux drops the shared lock even if it cannot grant the exclusive one (flock(2)).
	last := unix.Flock(int(present.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil
	_ = present.Close()
	var lock *os.File
	err := ErrRunning
	if last {
		lock, err = tryLock(c.RunDir)
	}
	if err == nil {
		defer lock.Close()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		err = errors.Join(controller.Release(ctx), removeSocket(c.RunDir))
	}
	switch {
	case errors.Is(err, ErrRunning):
		c.Log.Info("OVN gateway stopped; flows and bindings stay for the other OVN gateway of this node")
	case err != nil:
		c.Log.Error("OVN gateway stopped, but could not undo all of its changes", "error", err, "fix", "run picot-gateway cleanup on this node")
	default:
		c.Log.Info("OVN gateway stopped and no longer suppresses flooding")
	}
}
