// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"math/rand/v2"
	"time"
)

// This file decides how often a node is probed. A node is distant if it shares no Network with this one and gets no
// queries. Distant nodes share a fixed number of probes, so their cost does not grow with the cluster. They still get
// some, so that a fault shows before a pod needs the path.
//
//	the node         while it answers                          while it does not
//	is not distant   every 10 s, at most 50 nodes per second   every 2.5 s
//	is distant       in turn, at least every five minutes      every 10 s, or 30 s once it is down

const (
	// distantAtOnce is the number of distant nodes that are probed in the time probeEvery. If there are no more,
	// they are probed like all others.
	distantAtOnce = 2
	// slowestProbes is the longest mean interval between two probes of a node.
	slowestProbes = 5 * time.Minute
	// lonelyAfter is how long no node may answer before a distant node is probed early.
	lonelyAfter = probeEvery * 3 / 2
)

// findDistant updates which nodes are distant. A node that no longer is gets its next probe soon.
func (m *Manager) findDistant() {
	asked := map[string]bool{}
	for a := range m.questions {
		asked[a.Node] = true
	}
	unused := func(s *session) bool { return s.probes != nil && !asked[s.name] && !m.tables.SharesNetwork(s.name) }
	m.distant = 0
	for _, s := range m.sessions {
		if unused(s) {
			m.distant++
		}
	}
	for _, s := range m.sessions {
		was := s.distant
		s.distant = m.distant > distantAtOnce && unused(s)
		if was && !s.distant {
			s.probeEarly()
		}
	}
}

// interval returns the time until a node's next probe.
func (m *Manager) interval(s *session) time.Duration {
	every := probeEvery
	switch {
	case !s.distant && s.probes.losing():
		every /= 4 // to notice soon that the node has recovered
	case !s.distant:
	case s.liveness == down:
		every *= 3 // its Lease or its own probes show its return
	case !s.stale && !s.probes.losing():
		every = min(slowestProbes, probeEvery*time.Duration(m.distant)/distantAtOnce)
	}
	return every*3/4 + rand.N(every/2)
}

// wakeDistant brings the probes of distant nodes forward while no node answers: one for each node that has lost a probe
// since the last answer. That number doubles in each round, so the agent learns soon whether this node is cut off from
// all others. It must then stop answering for a gateway, and may try another address.
func (m *Manager) wakeDistant(now time.Time) {
	var last time.Time
	for _, s := range m.sessions {
		if s.probes != nil && s.probes.answeredAt.After(last) {
			last = s.probes.answeredAt
		}
	}
	if last.IsZero() {
		return
	}
	room := 0
	if now.Sub(last) > lonelyAfter {
		room++
	}
	for _, s := range m.sessions {
		if s.probes != nil && s.probes.losing() && s.probes.failing.After(last) {
			room++
		}
	}
	for _, s := range m.sessions {
		if room > 0 && s.distant && !s.probes.losing() && s.probes.pending == 0 {
			s.probeEarly()
			room--
		}
	}
}

// probeDistantEarly brings the probes of all distant nodes forward, after the paths to them may have changed.
func (m *Manager) probeDistantEarly() {
	for _, s := range m.sessions {
		if s.distant && !s.probed.IsZero() {
			s.probeEarly()
		}
	}
}
