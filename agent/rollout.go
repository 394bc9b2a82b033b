// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file keeps a new agent from breaking a working node. The new agent compares its state with the old
// agent's before the old agent stops. After the takeover the new agent is on trial: it is not ready until it
// reaches other nodes.
//
// Neither applies if the old agent's pod is being stopped: nothing is left to protect or to return to, and deleting
// that pod is how users force a change. The new agent then takes over if that changes nothing, and otherwise starts cold.

var (
	// ErrRefused means that a new agent did not replace the running agent, which keeps forwarding.
	ErrRefused = errors.New("this agent does not replace the running one, which keeps forwarding")
	// ErrTrialFailed means that a new agent in a pod did not become ready although the old agent was ready.
	// The new agent has stopped, so that the old agent can restart.
	ErrTrialFailed = errors.New("this agent did not become ready, so it returns the node to the old one")
)

const (
	// agreeWithin is the longest time that a new agent waits to see all endpoints that the old agent has. It
	// is longer than the default --deletion-hold, during which the old agent may still keep deleted
	// endpoints.
	agreeWithin = 15 * time.Second
)

// compareWithOld checks that this agent can replace the running agent without losing ports or connectivity.
// If not, the error is that of refuse. If the old agent has exited, the error is upgrade.ErrOldEnded.
func (a *Agent) compareWithOld(ctx context.Context) error {
	// lost lists the endpoints that the old agent has and that this agent does not have. An
	// endpoint stays in the list only if it is missing in every comparison, because the old agent may see a
	// new pod a moment earlier than this agent.
	var lost []string
	for until := time.Now().Add(agreeWithin); ; {
		old, err := control.Status(ctx, a.config.RunDir)
		if a.owner.OldEnded() {
			return upgrade.ErrOldEnded
		}
		if err == nil {
			lost = a.stillLost(&old, lost)
			if len(lost) == 0 {
				return a.admitTrial(&old)
			}
			err = fmt.Errorf("%d ports would close, such as that of NetworkEndpoint %s: correct --manifests, --kubeconfig or the rejected objects in this log", len(lost), lost[0])
		}
		if time.Now().After(until) {
			return a.refuse(err)
		}
		next := time.Now().Add(upgrade.PollInterval)
		if err := a.followUntil(ctx, a.owner.OldEnded, func() bool { return time.Now().After(next) }); err != nil {
			return err
		}
	}
}

// stillLost returns the endpoints that the old agent has and this agent lacks. The argument "last" is the
// result of the previous call, or nil in the first call. After the first call, only endpoints that are also
// in "last" are returned.
func (a *Agent) stillLost(old *status.Status, last []string) []string {
	if old.OutOfSync {
		// The old agent's desired state is out of date, so it may have ports for endpoints that no longer
		// exist. Do not report these endpoints as missing in this agent.
		return nil
	}
	return slices.DeleteFunc(a.node.PortsLost(old), func(e string) bool { return last != nil && !slices.Contains(last, e) })
}

// admitTrial decides whether this agent may replace the old agent. It returns an error if this agent's
// settings would interrupt traffic that the old agent forwards. Otherwise it starts a trial period. During
// the trial, this agent becomes ready only after it has reached other nodes.
func (a *Agent) admitTrial(old *status.Status) error {
	if err := a.node.CanReplace(old, a.owner.OldFunction()); err != nil {
		return a.refuse(err)
	}
	if a.oldLeaves() {
		return a.checkNothingIsKept(old)
	}
	if a.config.Standby {
		return ErrRefused
	}
	a.trial = &trial{began: time.Now(), oldStandsBy: a.config.InCluster && old.Ready}
	for _, n := range old.ReachedNodes() {
		if n.Answered > 0 {
			a.trial.nodes = append(a.trial.nodes, n.Node)
		}
	}
	return nil
}

// oldLeaves reports whether the running agent's pod is being stopped.
func (a *Agent) oldLeaves() bool { return control.Leaving(a.config.RunDir).IsSet() }

// refuse wraps a reason against a takeover in ErrRefused, or in upgrade.ErrOldLeaves if the old agent ends anyway.
func (a *Agent) refuse(reason error) error {
	if a.oldLeaves() {
		return fmt.Errorf("%w, and a takeover is ruled out: %w", upgrade.ErrOldLeaves, reason)
	}
	return fmt.Errorf("%w: %w", ErrRefused, reason)
}

// checkNothingIsKept returns upgrade.ErrOldLeaves if a takeover would keep workers or memory that differ from this
// agent's settings.
func (a *Agent) checkNothingIsKept(old *status.Status) error {
	if kept, chosen := a.owner.Workers(), a.config.placement.Workers; kept != chosen {
		return fmt.Errorf("%w, and a takeover would keep %d workers instead of %d", upgrade.ErrOldLeaves, kept, chosen)
	}
	switch huge, offered := a.owner.OldHugePages(); {
	case offered && huge != a.config.HugePages:
		return fmt.Errorf("%w, and a takeover would keep memory that does not match --huge-pages=%t", upgrade.ErrOldLeaves, a.config.HugePages)
	case huge && !a.node.KeepsUplinks(old):
		return fmt.Errorf("%w, and a takeover would keep huge pages to which a former uplink can still write", upgrade.ErrOldLeaves)
	}
	return nil
}

// trial is the state of a new agent from the takeover until the agent first becomes ready.
type trial struct {
	began time.Time
	// nodes lists the other nodes that answered the old agent's probes. The new agent is not ready
	// until half of these nodes answer a probe from the new agent. The list is then cleared.
	nodes []string
	// oldStandsBy is true if the replaced agent waits in its pod and will restart if this agent stops.
	oldStandsBy bool
}

// findings keeps the agent unready until enough nodes have answered it. The receiver may be nil.
func (t *trial) findings(self model.Ref) finding.List {
	if t == nil || len(t.nodes) == 0 {
		return nil
	}
	return finding.List{{
		Code: finding.TakeoverUnconfirmed, Object: self, Severity: finding.Unready,
		Cause:  "most of the nodes that answered the previous agent have not answered this one yet",
		Remedy: "if this stays, undo the change of settings or version",
	}}
}

// probeEvery returns the interval between probes of other nodes. The interval is shorter just after this
// agent has replaced an old one, because this agent is not ready until other nodes have answered.
func (a *Agent) probeEvery() time.Duration {
	if a.trial != nil && len(a.trial.nodes) > 0 && time.Since(a.trial.began) < 3*time.Second {
		return manager.ProbeEvery / 20
	}
	return manager.ProbeEvery
}

// checkTrial ends the trial if the agent is ready. It returns ErrTrialFailed if the agent has stayed unready
// for too long.
func (a *Agent) checkTrial(now time.Time) error {
	t := a.trial
	if t == nil {
		return nil
	}
	if a.node.ReachesHalfOf(t.nodes) {
		t.nodes = nil
	}
	a.reportHealth()
	waiting := a.findings().Only(finding.Unready).Strings()
	switch {
	case len(waiting) == 0:
		a.trial = nil
	case t.oldStandsBy && now.Sub(t.began) > 2*a.config.Leases.Stale:
		// This agent has not become ready in time, so give up and let the old agent restart. The time limit
		// is twice the time after which a Lease is stale. That is long enough to detect a node that died
		// during the upgrade, which would otherwise keep this agent unready.
		return fmt.Errorf("%w: %s", ErrTrialFailed, strings.Join(waiting, "; "))
	}
	return nil
}

// WasReady reports whether the agent was ready at its last health update. Call it after Run has returned.
func (a *Agent) WasReady() bool { return a.ready }
