// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"maps"
	"time"

	"golang.org/x/time/rate"

	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/walk"
)

// This file chooses which of the workers' [walk.DroppedFlow] reports become Events. causes.go has their texts.

// repeatEvery is the interval between two Events about the same flow.
const repeatEvery = 20 * time.Minute

// scope identifies the Events that share a budget: those of an endpoint, of a namespace if name is empty, or of the
// node if both are. Each direction has its own, so that other senders cannot hide a workload's own dropped frames.
// So has discovery, including DHCPv6, which many workloads use without need. So have heartbeats above their limit,
// which can cause a failover.
type scope struct {
	namespace, name                string
	inbound, discovery, heartbeats bool
}

func (s scope) newBudget() *rate.Limiter {
	switch {
	case s.name != "":
		return rate.NewLimiter(rate.Every(5*time.Minute), 10)
	case s.namespace != "":
		return rate.NewLimiter(rate.Every(2*time.Minute), 30)
	}
	return rate.NewLimiter(rate.Every(30*time.Second), 100)
}

// eventLimits bounds the Events that workloads can cause. It keeps state only for recent Events.
type eventLimits struct {
	recorded map[walk.DroppedFlow]time.Time
	budgets  map[scope]*rate.Limiter
}

func newEventLimits() eventLimits {
	return eventLimits{recorded: map[walk.DroppedFlow]time.Time{}, budgets: map[scope]*rate.Limiter{}}
}

// allow reports whether a flow of the named endpoint gets an Event now, and charges the budgets if so.
func (l *eventLimits) allow(now time.Time, namespace, name string, d walk.DroppedFlow) bool {
	d = d.Key()
	if _, ok := l.recorded[d]; ok {
		return false
	}
	of := func(namespace, name string) scope {
		return scope{namespace, name, d.Inbound, d.IsRoutine(), d.LosesHeartbeats()}
	}
	scopes := []scope{of(namespace, name), of(namespace, ""), of("", "")}
	for _, s := range scopes {
		if b := l.budgets[s]; b != nil && b.TokensAt(now) < 1 {
			return false
		}
	}
	for _, s := range scopes {
		if l.budgets[s] == nil {
			l.budgets[s] = s.newBudget()
		}
		l.budgets[s].AllowN(now, 1)
	}
	l.recorded[d] = now
	return true
}

func (l *eventLimits) expire(now time.Time) {
	maps.DeleteFunc(l.recorded, func(_ walk.DroppedFlow, at time.Time) bool { return now.Sub(at) >= repeatEvery })
	maps.DeleteFunc(l.budgets, func(_ scope, b *rate.Limiter) bool { return b.TokensAt(now) >= float64(b.Burst()) })
}

// readDropped reads the workers' reports, keeps their causes, and records an Event for those that the limits allow.
func (m *Manager) readDropped(now time.Time) {
	snapshot := m.tables.Last()
	if snapshot == nil {
		return
	}
	m.engine.DroppedFlows().Drain(outbox.All, func(d walk.DroppedFlow) {
		p, e := snapshot.PortByID(d.Port), m.endpointOf(d.Port)
		if p == nil || e.Name == "" {
			return
		}
		if p.External {
			m.lans.add(now, snapshot.Networks[p.Net].Name)
			return
		}
		advice, advised := remedy.For(snapshot, p, d)
		if advised {
			m.causes.add(d)
		}
		switch {
		case m.record == nil || (!advised && d.Cause != walk.CauseRules) || !m.limits.allow(now, e.Namespace, e.Name, d):
		case advised:
			m.record(adviceEvent(e, snapshot.Networks[p.Net].Name, d, advice))
		default:
			m.record(eventOf(m.tables.State(), e, p, d))
		}
	})
	m.causes.forgetDeleted(snapshot)
}
