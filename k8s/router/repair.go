// SPDX-License-Identifier: Apache-2.0

package router

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/nft"
	"picot.dev/picot/internal/nlwatch"
)

// keepOpen restores the tables, routes and rules of an open router whenever another process of the pod changes
// them, and keeps its filter and its readiness up to date. It returns when ctx ends, or if it cannot watch the kernel
// or listen.
func (r *Router) keepOpen(ctx context.Context, log *slog.Logger, ready *readiness) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watches, ctx := errgroup.WithContext(ctx)
	changed := make(chan struct{}, 1)
	tables, err := nft.Subscribe()
	if err != nil {
		return err
	}
	watches.Go(func() error { return tables.Signal(ctx, nft.Concerns, changed) })
	routing, err := nlwatch.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV6_RULE)
	if err != nil {
		cancel()
		return errors.Join(err, watches.Wait())
	}
	watches.Go(func() error { return routing.Signal(ctx, func([]byte) bool { return true }, changed) })
	var retry <-chan time.Time
	for samples := time.Tick(sampleEvery); ; {
		select {
		case <-ctx.Done():
			return watches.Wait()
		case <-samples:
			r.reload(log)
			if r.closed() {
				continue
			}
			if err := ready.sample(); err != nil {
				cancel()
				return errors.Join(err, watches.Wait())
			}
			continue
		case <-changed:
		case <-retry:
		}
		routes, routesErr := r.routeEgress()
		rules, rulesErr := r.keepTables(false)
		if len(routes)+len(rules) > 0 {
			log.Warn("another process changed picot's state in the kernel: restored it", "what", append(routes, rules...))
		}
		if err := errors.Join(routesErr, rulesErr); err != nil {
			log.Error("cannot restore the router's state in the kernel", "error", err)
			retry = time.After(5 * time.Second)
		}
	}
}
