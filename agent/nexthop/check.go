// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"slices"
	"time"

	"picot.dev/picot/agent/peers"
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file finds out which next hops are alive, without the API server. In each round of queries, the node that
// has a next hop's port sends the host an ARP request or a Neighbor Solicitation. All other nodes with a port in
// the network ask that node for the result.
//
//	failure                  all nodes know within
//	port down or deleted     3 rounds: 0.75 s
//	host does not answer     peers.MaxMissed + 3 rounds: 2.25 s
//	node does not answer     peers.MaxMissed + 1 rounds: 1.75 s

const (
	// startRounds is the number of answers, about two seconds' worth, that a new or recovered next hop must give
	// before it takes flows from others. A kernel answers before the router on it has started, and a host that
	// keeps failing must not move flows back and forth.
	startRounds = 8
	// startGrace is how long a starting agent waits for the first answer of another node, because its own uplinks
	// and next hops may not work yet.
	startGrace = 5 * time.Second
)

// hopCheck is the progress of the checks of one next hop on one node.
type hopCheck struct {
	node   string // the node that has the next hop's port
	sawUp  bool   // true if the port, which is on this node, has been up
	missed int    // the number of rounds since the last result
	passed int    // the number of answers since the last failure
}

// busy reports whether the manager needs rounds.
func (m *Manager) busy() bool { return len(m.networks) > 0 || len(m.answered) > 0 }

// round evaluates the last check of each next hop, and starts the next one.
func (m *Manager) round(now time.Time) {
	t := m.tables
	var asked []peers.Asked
	stale := m.answered
	m.answered = map[srv6.Question]bool{}
	for name, x := range m.networks {
		n := t.State().Networks[name]
		net, known := t.Last().NetworkByID(table.NetworkID(n.ID))
		watched := known && (x.local || slices.ContainsFunc(t.Last().Ports, func(p table.Port) bool { return p.ID != 0 && p.Net == net }))
		differs := watched != x.watched
		x.watched = watched
		for _, h := range x.all {
			was := h.state
			switch {
			case !was.accepted():
			case watched:
				asked = m.check(now, &n, net, h, asked)
			default:
				h.state, h.check = hopUnchecked, hopCheck{}
			}
			if h.state != was {
				differs = true
				m.logChange(name, x, h, was)
			}
		}
		if differs {
			m.setNextHops(&n, x)
		}
	}
	for q := range stale {
		if !m.answered[q] {
			t.SetAnswer(q, 0)
		}
	}
	m.peers.Ask(srv6.AskNextHop, asked)
}

func (m *Manager) logChange(network string, x *networkHops, h *nextHop, was hopState) {
	switch {
	case h.state == hopAlive:
		m.log.Info("a next hop is alive", "network", network, "address", h.address)
	case !h.state.undecided() && (was == hopAlive || was.undecided()):
		m.log.Warn("a next hop is down", "network", network, "address", h.address, "reason", x.reason(h))
	}
}

// check updates the state of one next hop. If the next hop is on another node, check appends the question for that
// node to asked.
func (m *Manager) check(now time.Time, n *model.Network, net table.NetIndex, h *nextHop, asked []peers.Asked) []peers.Asked {
	s := m.tables.Last()
	// A local endpoint has no entry in the forwarding table while its port is not attached.
	node, target := m.config.NodeName, s.FDB(net, h.mac.Uint64())
	if target.Kind() == table.KindRemote {
		node = s.Node(target).Name
	}
	if node != h.check.node {
		// A next hop that migrates stays alive, but a failure on its former node no longer counts.
		if h.check = (hopCheck{node: node}); h.state != hopAlive {
			h.state = hopUnchecked
		}
	}
	q := srv6.Question{Kind: srv6.AskNextHop, Network: n.ID, IP: packet.IPFromAddr(h.address)}
	if node != m.config.NodeName {
		h.follow(m.peers.Answer(peers.Asked{Node: node, Question: q}), now.Sub(m.started) < startGrace)
		return append(asked, peers.Asked{Node: node, Question: q})
	}
	var port *table.Port
	if target.Kind() == table.KindLocal {
		port = s.Port(target)
	}
	up := port != nil && !port.Down
	h.observe(up, h.heard.Swap(false), m.config.Unready != nil && m.config.Unready(h.owner))
	if up {
		m.solicit(n, port, h)
	}
	m.tables.SetAnswer(q, uint32(h.state))
	m.answered[q] = true
	return asked
}

// follow sets the state of a next hop on another node from that node's answer.
func (h *nextHop) follow(a peers.Answer, justStarted bool) {
	switch {
	case !a.Received && justStarted:
	case a.Silent():
		h.state = hopNodeSilent
	case a.Value >= uint32(hopUnchecked) && a.Value <= uint32(hopNoAnswer):
		h.state, h.check.missed = hopState(a.Value), 0
	case a.Received:
		// The other agent may have just started, or may learn of the route or the binding a moment later.
		if h.check.missed++; h.check.missed > 2*peers.MaxMissed {
			h.state = hopNotThere
		}
	}
}

// observe sets the state of a next hop on this node from the result of one round.
func (h *nextHop) observe(up, heard, unready bool) {
	k := &h.check
	if up && !k.sawUp {
		k.sawUp, k.missed = true, 0
	}
	if heard && up {
		k.missed, k.passed = 0, k.passed+1
	} else {
		k.missed++
	}
	switch {
	// A port that has never been up gets some time, because a starting agent attaches its ports one by one.
	case !up && (k.sawUp || k.missed > peers.MaxMissed):
		h.state, k.missed, k.passed = hopPortDown, 0, 0
	case up && k.missed >= peers.MaxMissed:
		h.state, k.passed = hopNoAnswer, 0
	case k.missed > 0:
	// A pod's readiness only delays its first packets. It takes none away, because the pod's kernel still forwards
	// while a container restarts or a readiness probe is slow.
	case h.state == hopAlive:
	case unready:
		h.state = hopUnready
	case k.passed >= startRounds:
		h.state = hopAlive
	default:
		h.state = hopStarting
	}
}

// solicit sends a next hop a unicast ARP request or Neighbor Solicitation from the gateway. A worker sets h.heard
// when the host answers.
func (m *Manager) solicit(n *model.Network, port *table.Port, h *nextHop) {
	var frame [arpnd.ProbeLen]byte
	size := arpnd.BuildRequest(frame[:], n, packet.IPFromAddr(h.address), h.mac)
	// A frame that cannot be sent counts as unanswered, because the queue to a frozen guest fills up.
	_ = m.engine.Send(port.ID.Index(), frame[:size])
}
