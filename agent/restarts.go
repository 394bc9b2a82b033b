// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"time"

	"picot.dev/picot/agent/lifecycle/restarts"
)

// countStart updates the node's counts of restarts. Call it once, when the agent has begun to forward.
func (a *Agent) countStart() {
	var err error
	a.restarts, err = restarts.Started(a.config.RunDir, a.keptWorkers > 0, time.Now())
	if err != nil {
		a.log.Warn("cannot save the count of restarts: the next agent may report too few", "error", err)
	}
}

// recordEnd tells the next agent that this one did not fail. cause is the result of the event loop. After a takeover,
// the file belongs to the new agent.
func (a *Agent) recordEnd(ctx context.Context, cause error) {
	asked := ctx.Err() != nil || errors.Is(cause, errReplaced)
	if !asked || a.owner.TakenOver() {
		return
	}
	if err := restarts.Stopped(a.config.RunDir, a.restarts); err != nil {
		a.log.Warn("cannot save the count of restarts: the next agent may count this stop as a failure", "error", err)
	}
}
