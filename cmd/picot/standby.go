// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"syscall"
	"time"

	"picot.dev/picot/internal/control"
)

const (
	// standByLook is the interval at which an agent that was replaced checks that its successor lives.
	standByLook = time.Second
	// standByMisses is how often in a row it finds none before it starts again: a new agent that makes a
	// cold start claims the node a moment after the older one released it.
	standByMisses = 3
)

// standBy waits until ctx ends, or starts this program again when no agent has the node any more.
func standBy(ctx context.Context, log *slog.Logger) error {
	log.Info("standing by until this pod is deleted, or the new agent dies")
	if !successorDies(ctx, control.FindLiving) {
		return nil
	}
	log.Warn("the new agent is gone: this one starts again")
	if err := syscall.Exec("/proc/self/exe", os.Args, os.Environ()); err != nil {
		return fmt.Errorf("start again: %w", err)
	}
	return nil
}

// successorDies returns true once find found no agent several times in a row, and false when ctx ends.
func successorDies(ctx context.Context, find func() (*control.Living, error)) bool {
	look := time.NewTicker(standByLook)
	defer look.Stop()
	for misses := 0; misses < standByMisses; {
		select {
		case <-ctx.Done():
			return false
		case <-look.C:
		}
		if who, err := find(); who == nil && err == nil {
			misses++
		} else {
			misses = 0
		}
	}
	return true
}
