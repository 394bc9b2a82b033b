// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"time"

	"picot.dev/picot/k8s/controller/reclaim"
	"picot.dev/picot/k8s/lease"
)

// Leases holds the timing of the nodes' Leases and of the leader election.
type Leases struct {
	Interval time.Duration // the interval between renewals of this node's Lease
	Stale    time.Duration // a Lease that is not renewed for this long is stale
	Forget   time.Duration // how long a node's Lease must be stale before the node's learned bindings are deleted
	// The field Election is the duration of the leader election's Lease. The elected agent stops being the
	// leader if it does not renew the Lease within this time.
	Election time.Duration
}

func defaultLeases() Leases {
	r := reclaim.DefaultOptions()
	return Leases{Interval: 10 * time.Second, Stale: r.Stale, Forget: r.Forget, Election: lease.DefaultTimes().Duration}
}

const (
	minLeaseInterval = 100 * time.Millisecond
	// maxElection is the upper limit of --election-lease. If the elected agent dies, no other is elected for
	// that long, and dead nodes go unnoticed in the meantime.
	maxElection = 10 * time.Minute
)

// validate checks the Lease timings, and calls the function bad with the flag name and a message for each
// invalid one.
func (l *Leases) validate(bad func(setting, format string, args ...any)) {
	if err := l.times().Validate(); err != nil {
		bad("--lease-stale, --lease-forget", "%v", err)
	}
	if l.Stale < 3*l.Interval {
		bad("--lease-stale", "%v is less than three intervals of %v, so one late renewal would mark the node as down: raise --lease-stale", l.Stale, l.Interval)
	}
	if l.Interval < minLeaseInterval {
		bad("--lease-interval", "%v: give at least %v: every node writes to the API server that often", l.Interval, minLeaseInterval)
	}
	if l.Election < time.Second || l.Election > maxElection || l.Election%time.Second != 0 {
		bad("--election-lease", "invalid duration %v: give whole seconds, 1s to %v", l.Election, maxElection)
	}
}

func (l *Leases) times() reclaim.Options {
	o := reclaim.DefaultOptions()
	o.Stale, o.Forget = l.Stale, l.Forget
	return o
}

func (l *Leases) election() lease.Times { return lease.TimesOf(l.Election) }

// nodeDown records that this agent's probes have found another node to be down, or up again. Address learning
// and the elected agent both use this information.
func (a *Agent) nodeDown(node string, down bool) {
	if a.kube != nil {
		a.kube.learner.NodeDown(node, down)
		if down {
			a.kube.down.Store(node, true)
		} else {
			a.kube.down.Delete(node)
		}
	}
}

// mayForward reports whether a node may still be forwarding, which is true unless this agent's probes found
// the node down. Any goroutine may call it.
func (k *kube) mayForward(node string) bool {
	_, down := k.down.Load(node)
	return !down
}
