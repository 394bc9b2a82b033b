// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"slices"
	"time"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file sends the probes. A node gets a short probe. With native SRv6 it also gets one as long as the largest
// frame that a local port may send, and after a loss an ICMPv6 echo request, which helps to find the cause.

const (
	// probeEvery is the mean interval between two probes of a node that shares a Network with this one. The
	// interval is longer in large clusters, because at most nodesAtOnce nodes are probed per second.
	probeEvery  = 10 * time.Second
	nodesAtOnce = 50
	// A probe counts as lost if it gets no answer within lostAfter. After a loss the node is probed every
	// second, and maxLostProbes consecutive losses are reported as a problem.
	lostAfter     = time.Second
	maxLostProbes = 5
	// heardFor is how long after receiving a probe from another node the agent still assumes that packets
	// from that node reach this one.
	heardFor = 3 * probeEvery
)

// evaluate updates the liveness and the fault of each node from the results of its probes.
func (m *Manager) evaluate(now time.Time) {
	for _, s := range m.sessions {
		path := m.underlay.Path(s.name)
		s.follow(path)
		s.readSample()
		s.readSeries()
		s.evaluateArrivals(now)
		m.updateLiveness(s)
		m.programMTU(s)
		s.fault = m.fault(now, s, path)
		if s.probes != nil && s.probes.unanswered() {
			m.onSilence(now, s.name)
		}
	}
	m.findDistant()
	m.wakeDistant(now)
	if list := m.collectFindings(); !slices.Equal(list, m.findings) {
		m.findings = list
		m.result.Changed = true
	}
}

// follow discards the results that do not belong to the node's current path.
func (s *session) follow(path tables.Path) {
	switch {
	case len(path.NextHops) == 0:
		s.probes = nil
	case s.probes == nil:
		s.probes = &probes{search: search{mtu: s.mtu}, hop: s.hop, flow: s.flow}
	}
	if s.probes != nil && path.UDP.IsValid() {
		s.probes.search = search{}
		s.probes.sizing.follow(path, s.mtu)
	}
}

// sendProbes probes the nodes that are due, in turn. Nodes with a stale Lease come first and get up to half of
// the probes, because probing all nodes in turn takes minutes in a large cluster.
//
// A worker sends each probe, with the network ID 0, which no Network has. An echo request of the kernel would not
// notice a missing route to the locator, or a filter for its addresses. Probes cannot detect a filter that reads the
// inner frame, or the network ID in the SID.
func (m *Manager) sendProbes(now time.Time) {
	nodes, room := m.tables.Last().Nodes, nodesAtOnce
	longest := m.underlay.LargestMTU()
	for i := 0; i < len(nodes) && room > nodesAtOnce/2; i++ {
		s := m.sessions[nodes[(m.cursor+i)%len(nodes)].Name]
		if s != nil && s.stale && s.liveness != down && m.probeIfDue(now, s, longest) {
			room--
		}
	}
	for i := 0; i < len(nodes) && room > 0; i++ {
		m.cursor = (m.cursor + 1) % len(nodes)
		if s := m.sessions[nodes[m.cursor].Name]; s != nil && m.probeIfDue(now, s, longest) {
			room--
		}
	}
}

// probeIfDue probes a node if its next probe is due, and reports whether it did.
func (m *Manager) probeIfDue(now time.Time, s *session, longest int) bool {
	if s.probes == nil || s.probed.Equal(now) {
		return false
	}
	if now.Before(s.due) && !s.probes.unconfirmedLoss() {
		return false
	}
	s.probed = now
	s.due = now.Add(m.interval(s))
	m.probe(now, s, m.underlay.Path(s.name), longest)
	return true
}

// probe sends one set of probes to a node.
func (m *Manager) probe(now time.Time, s *session, path tables.Path, longest int) {
	p := s.probes
	hops := path.NextHops
	hop := p.nextPath(hops, s.stale || (s.distant && p.unreachable()))
	if path.UDP.IsValid() {
		m.checkSize(now, s, path)
	} else {
		p.resize(hops, longest)
	}
	if !p.echoOnly {
		m.sendProbe(now, s, hop, hop.Encap.ProbeLen(), probeKind{})
	}
	if p.size > 0 {
		m.sendProbe(now, s, hop, packet.EthernetLen+p.size, probeKind{long: true, echo: p.echoOnly})
	}
	m.searchMTU(now, p, hop)
	if m.config.Transport == model.Native && (p.echoOnly || p.short.lostInARow > 0 || p.short.answered == 0) {
		m.sendProbe(now, s, hop, hop.Encap.EchoLen(), probeKind{echo: true})
	}
	if !path.UDP.IsValid() {
		m.sampleNativePaths(now, s, hops)
	}
	m.probeOtherPaths(now, s, hops)
}

// probeOn returns a probe or an echo request on one path, in a frame of the given length.
func probeOn(hop table.NextHop, flow uint64, length int, echo bool) outgoing {
	return outgoing{hop: hop, flow: flow, frame: func(token uint32) []byte {
		b := make([]byte, length)
		if echo {
			hop.Encap.EchoRequest(b, flow, token)
		} else {
			hop.Encap.Probe(b, flow, token)
		}
		return b
	}}
}

// sendProbe sends one probe or echo request in a frame of the given length.
func (m *Manager) sendProbe(now time.Time, s *session, hop table.NextHop, length int, kind probeKind) {
	p := s.probes
	done := func(now time.Time, a walk.EchoAnswer, sentAt int64) {
		p.pending--
		lostBefore := p.randomLosses()
		switch lost := a.Type != packet.ICMPv6EchoReply; {
		case lost && sentAt == 0:
			// No worker sent this probe, so do not count it as lost. A finding about the uplink or the worker
			// reports the cause.
		case !p.record(now, kind, a, sentAt):
		case lost:
			s.lost++
		default:
			s.answered++
			m.probed.Answered++
			m.probed.Lost += lostBefore
		}
	}
	if m.send(probeOn(hop, p.flow, length, kind.echo), request{until: now.Add(lostAfter), done: done}) {
		p.pending++
	}
}

// trialNodes is the maximum number of nodes whose answers ReachesHalfOf counts.
const trialNodes = 20

// ReachesHalfOf reports whether at least half of the named nodes have answered. It ignores dead and deleted nodes,
// and counts only the first of the others. If too few have answered, the next round includes the rest.
//
// One answer would not suffice, because a rollout replaces several agents at once, and these may reach only each other.
func (m *Manager) ReachesHalfOf(names []string) bool {
	var living []*session
	for _, name := range names {
		if s := m.sessions[name]; s != nil && !s.stale && len(living) < trialNodes {
			living = append(living, s)
		}
	}
	since := m.underlay.KnownAt()
	answered := func(s *session) bool { return s.probes != nil && s.probes.answeredAt.After(since) }
	silent := slices.DeleteFunc(slices.Clone(living), answered)
	if 2*len(silent) <= len(living) {
		return true
	}
	for _, s := range silent {
		// Only a lost probe is repeated soon. After an early answer, or a probe that no worker has sent, the
		// next one to a distant node could take minutes.
		p := s.probes
		if p != nil && (!p.answeredAt.IsZero() || (p.pending == 0 && !p.losing())) {
			s.due = time.Time{}
		}
	}
	return false
}
