// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"time"

	"picot.dev/picot/k8s/clusterwide"
)

// Leases holds the timing of the Leases. The agent uses Interval and Stale. It only checks the others, which the
// controller reads from the same configuration file; see [clusterwide.Settings].
type Leases struct {
	Interval         time.Duration // the interval between renewals of this node's Lease
	Stale            time.Duration // a Lease that is not renewed for this long is stale
	Forget, Election time.Duration
}

func defaultLeases() Leases {
	s := clusterwide.DefaultSettings()
	return Leases{Interval: 10 * time.Second, Stale: s.Stale, Forget: s.Forget, Election: s.Election}
}

// ControllerSettings returns the settings that the controller uses.
func (c *Config) ControllerSettings() clusterwide.Settings {
	return clusterwide.Settings{LocatorPool: c.LocatorPool, Stale: c.Leases.Stale, Forget: c.Leases.Forget, Election: c.Leases.Election}
}

const minLeaseInterval = 100 * time.Millisecond

// validate checks the timing of this node's Lease, and calls the function bad with the flag name and a message
// for each invalid setting.
func (l *Leases) validate(bad func(setting, format string, args ...any)) {
	if l.Stale < 3*l.Interval {
		bad("--lease-stale", "%v is less than three intervals of %v, so one late renewal would mark the node as down: raise --lease-stale", l.Stale, l.Interval)
	}
	if l.Interval < minLeaseInterval {
		bad("--lease-interval", "%v: give at least %v: every node writes to the API server that often", l.Interval, minLeaseInterval)
	}
}

// nodeDown records that this agent's probes have found a node with a stale Lease to be down, or up again. Address
// learning and the controller both use this information.
func (a *Agent) nodeDown(node string, down bool) {
	if a.kube != nil {
		a.kube.learner.NodeDown(node, down)
		a.kube.node.NoteSilent(node, down)
	}
}

// nodeAnswers tells the controller whether a node with a stale Lease answers this agent's probes.
func (a *Agent) nodeAnswers(node string, answers bool) {
	if a.kube != nil {
		a.kube.node.NoteAnswering(node, answers)
	}
}

// reachesAPI reports whether the API server answers within a second.
func (a *Agent) reachesAPI() bool {
	if a.kube == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return a.kube.api.Core().RESTClient().Get().AbsPath("/version").Do(ctx).Error() == nil
}
