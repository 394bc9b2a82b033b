// SPDX-License-Identifier: Apache-2.0

// Package peers checks over the data path whether the other nodes answer, and asks them questions.
//
//	probe.go      probes, with the same outer headers as workload traffic
//	interval.go   how often each node is probed
//	faults.go     the finding for a node whose probes are lost
//	multipath.go  probes on several paths at once, which tell a bad path from an unreachable node
//	loss.go       the share of packets that a path loses
//	pathmtu.go    the search for the MTU of a native path that loses long probes
//	datagrams.go  the search for the size of the UDP transport's datagrams
//	batches.go    whether the network card corrupts batches of datagrams
//	arrivals.go   the datagrams of a node, which tell an overloaded path from a dead node
//	liveness.go   whether a node with a stale Lease still forwards
//	query.go      the questions about next hops
//
// The package keeps one session for each other node. Probes and queries leave in the same rounds, and one map of
// tokens matches the answers of both.
//
// Only the agent's event loop may call a Manager.
package peers

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/packet"
)

// Underlay is the part of [underlay.Manager] that this package uses.
type Underlay interface {
	Path(node string) tables.Path
	LargestMTU() int
	ExplainSilence() (finding.Finding, bool)
	KnownAt() time.Time
}

// Manager owns the sessions with the other nodes.
type Manager struct {
	config   manager.Config
	tables   *tables.Tables
	underlay Underlay
	prober   manager.Prober

	sessions  map[string]*session
	questions map[Asked]*question
	sent      map[uint32]request // the packets that await an answer, by the random token that each carries
	findings  finding.List
	probed    status.Probes
	distant   int // the number of distant nodes; see interval.go

	// Other nodes cannot answer before this node's SRv6Node has its agent's status.
	published   bool
	publishedAt time.Time

	// A round sends probes if probesDue is true, and queries if the time nextQueries has come.
	probesDue   bool
	nextQueries time.Time
	round       uint64    // the number of rounds that have sent queries
	cursor      int       // the position of the last visited node in the list of nodes, which are probed in turn
	nextTrials  time.Time // the time at which to advance the trials of sizes before the next probes, or zero
	nextSweeps  time.Time // the time at which the series of loss.go continue, or zero
	onSilence   func(now time.Time, node string)
	// busy and onRound are the arguments of OnRound.
	busy    func() bool
	onRound func(now time.Time)

	result manager.Result // collects the result of the next Apply
}

// session holds the schedule and the results of the packets to one other node.
type session struct {
	name        string
	due, probed time.Time // the times of the next and the last probe
	heard       time.Time // the time at which the last probe from the other node arrived
	trialsFrom  time.Time // the time before which no trial of a size sends probes
	appeared    time.Time // the time at which this agent learned of the node, or of a start of the node's agent
	hasAgent    bool      // true if the node's SRv6Node has its agent's status, and its Lease is not stale
	distant     bool      // true if the node is probed rarely; see interval.go
	// probes holds the results of the probes. It is nil while the node has no next hop.
	probes         *probes
	answered, lost uint64 // all short probes, also those from before the node lost its next hops
	mtu            int    // the path MTU in the tables, or 0
	// hop and flow select the path on which mtu was found. They outlast the field probes.
	hop  int
	flow uint64

	arrivals arrivals

	stale    bool     // true while the node's Lease is stale
	liveness liveness // meaningful only while stale is true
	fault    finding.Finding
}

// request is a probe or a query that awaits its answer.
type request struct {
	// at is the time at which a worker sent the packet, on the data path's clock. It is 0 until then.
	at    *atomic.Int64
	until time.Time
	// from is set for a query. Only a reply from that locator answers it.
	from *srv6.Locator
	// done gets the answer and the value of "at". The answer is the zero value if the packet was lost.
	done func(now time.Time, a walk.EchoAnswer, sentAt int64)
}

// New returns a Manager, which sends nothing until Apply is called. Each round of probes calls onSilence for each
// node that answers on no path.
func New(c manager.Config, t *tables.Tables, u Underlay, onSilence func(now time.Time, node string)) *Manager {
	return &Manager{
		config: c, tables: t, underlay: u, onSilence: onSilence,
		sessions: map[string]*session{}, questions: map[Asked]*question{}, sent: map[uint32]request{},
		busy: func() bool { return false }, onRound: func(time.Time) {},
	}
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if u.DataPath != nil {
		m.prober = u.DataPath.Prober
	}
	m.probesDue = m.probesDue || u.Probe
	for name, n := range u.Desired.Nodes {
		if name == m.config.NodeName {
			m.probeDistantEarly() // this node may have a new address or key
			if !m.published {
				m.publishedAt = u.Now
			}
			m.published = n != nil && n.Receives != nil
			continue
		}
		s := m.sessions[name]
		if s == nil {
			// Delay the first probe of each node by a random time, so that a starting agent does not probe all
			// nodes at once.
			s = &session{name: name, due: u.Now.Add(rand.N(probeEvery))}
			m.sessions[name] = s
		} else {
			s.due = time.Time{} // the node may have a new address
		}
		if !s.hasAgent {
			s.appeared = u.Now
		}
		s.hasAgent = n != nil && n.Receives != nil && !n.Dead
		m.setStale(s, n != nil && n.Dead)
		if n == nil {
			delete(m.sessions, name)
		}
	}
}

// Apply implements [manager.Manager]. A round reads the answers that have arrived, and then sends the probes and
// queries that are due.
func (m *Manager) Apply(now time.Time) manager.Result {
	queriesDue := m.asking() && !now.Before(m.nextQueries)
	trialsDue := m.probesDue || manager.Reached(now, m.nextTrials)
	if trialsDue || queriesDue || manager.Reached(now, m.nextSweeps) {
		m.receive(now)
	}
	if m.probesDue {
		m.probesDue = false
		m.evaluate(now)
		m.readUDPErrors()
		m.sendProbes(now)
		m.beginSeries(now)
	}
	if trialsDue {
		m.runTrials(now)
	}
	if queriesDue {
		m.nextQueries = now.Add(QueryEvery)
		m.onRound(now)
		m.sendQueries(now)
	}
	if manager.Reached(now, m.nextSweeps) {
		m.advanceSeries(now)
	}
	result := m.result
	m.result = manager.Result{}
	result.Next = manager.Earliest(m.nextTrials, m.nextSweeps)
	if m.asking() {
		result.Next = manager.Earliest(result.Next, m.nextQueries)
	}
	return result
}

// outgoing describes a packet for the method send.
type outgoing struct {
	hop    table.NextHop
	flow   uint64 // the flow hash, which selects the path through the underlay
	frame  func(token uint32) []byte
	asData bool // true if the packet leaves as a batch of datagrams
}

// send sends a packet with a new token. It reports whether r.done will be called.
func (m *Manager) send(o outgoing, r request) bool {
	token := rand.Uint32()
	for m.sent[token].done != nil { // the request that has this token would never end
		token = rand.Uint32()
	}
	send := m.prober.SendUplink
	if o.asData {
		send = m.prober.SendAsData
	}
	var err error
	r.at, err = send(int(o.hop.Uplink), o.flow, o.frame(token))
	if err != nil {
		// SendUplink fails only if the worker is slow or hangs, and the agent detects such a worker when it next
		// publishes the tables.
		return false
	}
	m.sent[token] = r
	return true
}

// unpublished reports whether the SRv6Node of another node still waits for its agent's status. With manifests, no
// agent writes a status.
func (m *Manager) unpublished(s *session) bool {
	return m.config.Learns && m.tables.State().Nodes[s.name].Receives == nil
}

// receive processes the answers that have arrived, then counts the packets that have timed out as lost.
func (m *Manager) receive(now time.Time) {
	m.readArrivals(now)
	m.prober.Echoes().Drain(outbox.All, func(a walk.EchoAnswer) {
		s := m.sessionOf(a.From)
		if s != nil && a.Type == packet.ICMPv6EchoReply {
			s.arrivals.lastReply = now
		}
		switch r, awaited := m.sent[a.Token]; {
		case a.Type == packet.ICMPv6Echo:
			if s != nil {
				s.hear(now)
			}
		case awaited && (r.from == nil || (a.Type == packet.ICMPv6EchoReply && r.from.Contains(a.From.Hi))):
			delete(m.sent, a.Token)
			r.done(now, a, r.at.Load())
		case a.Type == packet.ICMPv6PacketTooBig:
			if s := m.sessionOf(a.To); s != nil {
				s.probeEarly()
			}
		}
	})
	for token, r := range m.sent {
		if !now.Before(r.until) {
			delete(m.sent, token)
			r.done(now, walk.EchoAnswer{}, r.at.Load())
		}
	}
}

// hear records that a probe from the other node has arrived. If that node was down, it may be back.
func (s *session) hear(now time.Time) {
	s.heard = now
	if s.distant && s.liveness == down {
		s.probeEarly()
	}
}

// sessionOf returns the session of the node whose locator contains an address, or nil.
func (m *Manager) sessionOf(a packet.IP) *session {
	snapshot := m.tables.Last()
	if i, ok := snapshot.NodeBySource(a.Hi); ok {
		return m.sessions[snapshot.Nodes[i].Name]
	}
	return nil
}

// Report implements [manager.Manager]. It adds the results of the probes to the rows of the other nodes.
func (m *Manager) Report(st *status.Status) {
	st.Probes = m.probed
	for i := range st.Nodes {
		row := &st.Nodes[i]
		s := m.sessions[row.Node]
		switch path := m.underlay.Path(row.Node); {
		case s == nil || len(path.NextHops) == 0:
		case path.UDP.IsValid():
			row.PathMTU = s.datagramMTU(path)
		case s.mtu != 0:
			row.PathMTU = s.mtu
			row.MTU = min(row.MTU, s.mtu-path.NextHops[0].Encap.Overhead())
		}
		if s == nil || s.probes == nil || !row.Alive {
			continue
		}
		row.RTT, row.RecentLoss = s.probes.rtt.Seconds(), s.probes.short.loss()
		if s.fault.Code == finding.PathBroken {
			// The short probes stay on the bad path, so their loss would overstate that of the workloads.
			row.RecentLoss = float64(max(1, s.probes.lostBefore.count())) / float64(allLanes.count())
		}
		if s.lossy() {
			row.Lossy = true
			row.RecentLoss = s.probes.lossCheck.share()
		}
		row.Answered = s.answered
		row.Lost = s.lost
		if row.Error == "" && s.fault.Code != "" {
			row.SetError(s.fault.Detail())
		}
	}
}
