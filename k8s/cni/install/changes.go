// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/fsnotify/fsnotify"

	"picot.dev/picot/internal/retry"
)

const (
	// recheckEvery is the interval between checks of the CNI files while the kernel reports no change. It does
	// not report a change to the target of a symbolic link, for example.
	recheckEvery = 3 * time.Second
	// debounce is the delay between a change and the check, so that one check covers a series of writes.
	debounce = 20 * time.Millisecond
)

// Notify returns a channel for [Node.Changes]. Until ctx ends, the channel receives a value after a change to the
// node's CNI directories or to containerd's socket.
func (n Node) Notify(ctx context.Context) (<-chan struct{}, error) {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, fmt.Errorf("watch the CNI directories: %w", err)
	}
	for _, dir := range append(filepath.SplitList(n.BinDir), n.ConfDir) {
		if err := w.Add(dir); err != nil {
			_ = w.Close()
			return nil, fmt.Errorf("watch %s: %w", dir, err)
		}
	}
	if n.Containerd != "" {
		_ = w.Add(filepath.Dir(n.Containerd)) // a node with another runtime does not have this directory
	}
	changes := make(chan struct{}, 1)
	go func() {
		defer w.Close()
		for {
			select {
			case <-ctx.Done():
				return
			case <-w.Events:
			case <-w.Errors: // the kernel has dropped events
			}
			select {
			case changes <- struct{}{}:
			default:
			}
		}
	}()
	return changes, nil
}

// awaitCheck waits until the next check of the files is due, and returns false if ctx ends first. After a
// failure it ignores changes, because each failed write would cause the next attempt.
func (n Node) awaitCheck(ctx context.Context, failed bool) bool {
	if failed || n.Changes == nil {
		return retry.Sleep(ctx, pollEvery)
	}
	select {
	case <-ctx.Done():
		return false
	case <-n.Changes:
		return retry.Sleep(ctx, debounce)
	case <-time.After(recheckEvery):
		return true
	}
}
