// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/nft"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/manifests"
)

// update is a message to the event loop about a change of the desired state, from the goroutine that watches
// the API server or the manifests.
type update struct {
	delta    model.Delta
	synced   bool // true if all objects have been listed at least once
	relisted bool // true if the objects were listed from the API server again; such a list may be stale
	// findings reports the rejected objects and the faults of their source. One with the severity Unready means
	// that the desired state is missing or out of date.
	findings finding.List
	rejected bool // true if any object or manifest is rejected
	// positions holds the manifest file and line of each object. It is nil if the objects come from the API
	// server.
	positions map[model.Ref]manifests.Position
	hosted    map[string]bool // the set of networks whose bindings have been listed from the API server
	// truncated names the manifest files that lost objects and may still be in the middle of being written.
	truncated []string
	// accepted is the content of the manifests that takes effect with this update. It is nil if the objects come from
	// the API server.
	accepted *manifests.Accepted
	// handled, unless nil, is closed once the event loop has applied or delayed the update.
	handled chan struct{}
	// explicitDeletes is the number of endpoints that this update removes because their own API object is
	// being deleted or is invalid. Such removals never count as accidental.
	explicitDeletes int
}

// watch starts the goroutines that watch links, routes, nftables, pins, the desired state and the findings. After
// ctx has ended, the returned function waits for them to exit.
func (a *Agent) watch(ctx context.Context) (wait func(), err error) {
	monitor, err := linkmon.New(linkmon.Options{OnError: func(err error) { a.log.Warn("link monitor restarted", "error", err) }})
	if err != nil {
		return func() {}, fmt.Errorf("link monitor: %w", err)
	}
	var running sync.WaitGroup
	source := func(name string, run func() error) {
		running.Go(func() {
			if err := run(); err != nil && ctx.Err() == nil {
				a.failed <- fmt.Errorf("%s: %w", name, err)
			}
		})
	}
	source("link monitor", func() error {
		defer monitor.Close()
		return monitor.Run(ctx, func(events []linkmon.Event) { send(ctx, a.links, events) })
	})
	restarting := func(name string, run func() error) {
		running.Go(func() {
			for err := run(); ctx.Err() == nil; err = run() {
				a.log.Warn(name+" failed, restarting", "error", err)
				retry.Sleep(ctx, time.Second)
			}
		})
	}
	restarting("route watch", func() error { return a.node.WatchRoutes(ctx, a.routes) })
	restarting("device watch", func() error { return device.Watch(ctx, func(ifindex int) { send(ctx, a.touched, ifindex) }) })
	restarting("queue watch", func() error { return device.WatchQueues(ctx, func() { send(ctx, a.touched, device.AnyIndex) }) })
	restarting("nftables watch", func() error {
		s, err := nft.Subscribe()
		if errors.Is(err, unix.EPROTONOSUPPORT) {
			retry.Sleep(ctx, a.config.Refresh) // the kernel lacks a module, which a finding reports
		}
		if err != nil {
			return err
		}
		return s.Signal(ctx, nft.Concerns, a.nftables)
	})
	source("pin watch", func() error {
		for {
			err := watchPins(ctx, a.config.pinDir(), a.unpinned, a.rewatch)
			if ctx.Err() != nil {
				return nil
			}
			if err == nil {
				continue // the pin directory was recreated; watch the new directory
			}
			a.log.Warn("pin watch failed, restarting: until then only the periodic resync checks pins", "error", err)
			retry.Sleep(ctx, a.config.Refresh)
		}
	})
	source("desired state", func() error { return a.follow(ctx) })
	running.Go(func() { a.publishFindings(ctx) })
	return running.Wait, nil
}

// follow sends changes of the desired state to the event loop until ctx ends.
func (a *Agent) follow(ctx context.Context) error {
	if a.kube != nil {
		a.kube.summary = a.summarizer(ctx)
		a.kube.run(ctx, func(u update) { send(ctx, a.desired, u) })
		return nil
	}
	return a.followManifests(ctx)
}

// restore loads the checkpoint, if there is one, so that the agent forwards frames before the API server
// answers.
func (a *Agent) restore() {
	s, ok, err := a.checkpoint.Load()
	if err != nil {
		a.log.Warn("no checkpoint: nothing is forwarded until the API server answers", "error", err)
	}
	if !ok {
		return
	}
	a.kube.source.Remember(s)
	a.node.Restore(s)
	a.restored = true
	a.log.Info("forwarding from the checkpoint until the API server answers", "endpoints", len(s.Endpoints), "bindings", len(s.FDB)+len(s.Neighbors))
}

// remember loads the objects from the previous agent's checkpoint, and passes them to the Source, which
// watches the API server. If an object has since become invalid, the Source can then keep using its last
// valid state.
func (a *Agent) remember() {
	s, ok, err := a.checkpoint.LoadObjects()
	if err != nil {
		a.log.Warn("no checkpoint: objects that are invalid now lose their last valid state", "error", err)
	}
	if ok {
		a.kube.source.Remember(s)
	}
}

func send[T any](ctx context.Context, to chan<- T, v T) {
	select {
	case to <- v:
	case <-ctx.Done():
	}
}
