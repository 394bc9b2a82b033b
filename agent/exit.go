// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
)

// Resync makes the agent compare the kernel with its state now instead of at the next [Config.Refresh]. It is safe
// for concurrent use and does not block.
func (a *Agent) Resync() {
	select {
	case a.resyncNow <- struct{}{}:
		a.log.Info("resyncing devices, programs, pins and routes; changed settings need a restart")
	default: // a resync is already pending
	}
}

// Replaced reports whether the agent ended because a newer one took over its ports. Call it after Run.
func (a *Agent) Replaced() bool { return a.owner.Replaced() }

// These log texts describe the state in which a stopping agent leaves the node.
const (
	staysClosed    = "workload ports are closed; XDP programs, pins, routes and the checkpoint remain for the next agent; picot cleanup removes them"
	staysForwarded = "the new agent has taken over sockets, programs, pins and routes, and forwards"
)

// logEnd logs why the agent stops and in which state it leaves the node. err is the error from the startup or
// from the event loop.
func (a *Agent) logEnd(ctx context.Context, err error) {
	switch {
	case a.owner.TakenOver():
		a.log.Info("picot agent stops", "reason", "a new agent took over", "remains", staysForwarded)
	case errors.Is(err, errReplaced):
		a.log.Info("picot agent stops", "reason", "a new agent that cannot take over asked it to stop, for a cold start", "remains", staysClosed)
	case errors.Is(err, ErrRefused):
		// Log nothing about a refused takeover, because the caller of Run prints that error.
	case ctx.Err() != nil && (err == nil || errors.Is(err, ctx.Err())):
		a.log.Info("picot agent stops", "reason", context.Cause(ctx).Error(), "remains", staysClosed)
	default:
		a.log.Error("picot agent stops", "reason", "error", "error", err, "remains", staysClosed)
	}
}
