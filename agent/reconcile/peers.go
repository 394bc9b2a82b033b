// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// peers checks whether packets reach the other nodes. It sends probes through the data path with the same
// outer headers as workload traffic, so that they pass the same routes and filters. On each transport that
// has a next hop, a node gets a short probe and a probe as long as the largest frame that a local port may
// send. After a loss on the native transport, an ICMPv6 echo request helps to find the cause.
type peers struct {
	tables *tables
	ports  *ports
	log    *slog.Logger
	engine Prober
	onDown func(node string, down bool)
	// onOther receives each answer whose token is not that of a probe.
	onOther func(walk.EchoAnswer)
	all     map[string]*peer
	sent    map[uint32]probe // the probes that await an answer, by the random token that each probe carries
	cursor  int              // the position of the last visited node in the list of nodes, which are probed in turn
	// changed is true if a problem on the path to a node has appeared, changed or ended since the last call
	// of Probe or Choose.
	changed bool
	// nextChoice is the time at which Choose has work again. It is zero if no node has two transports.
	nextChoice time.Time
	// nextWatch is the time of the next round of the additional probes that Choose sends. Until then,
	// watchRoom more nodes may get their first such probe.
	nextWatch time.Time
	watchRoom int
}

// Prober is the part of [fastpath.Engine] that sends probes and receives their answers.
type Prober interface {
	SendUplink(uplink int, hash uint64, frame []byte) (at *atomic.Int64, err error)
	Echoes() *outbox.Reader[walk.EchoAnswer]
}

const (
	// peerEvery is the mean interval between two probes of a node. The interval is longer in large clusters,
	// because at most peersAtOnce nodes are probed per second.
	peerEvery   = 10 * time.Second
	peersAtOnce = 50
	// A probe counts as lost if it gets no answer within lostAfter. After a loss the node is probed every
	// second, and maxLostProbes consecutive losses are reported as a problem.
	lostAfter     = time.Second
	maxLostProbes = 5
	// heardFor is how long after receiving a probe from another node the agent still assumes that packets
	// from that node reach this one.
	heardFor = 3 * peerEvery
)

// peer holds the probe schedule and the probe results of one other node.
type peer struct {
	due, probed time.Time // the times of the next and the last regular probe
	watched     time.Time // the time of the last additional probe that Choose sent
	busy        time.Time // the last time at which the agent saw that workloads had sent to the node
	heard       time.Time // the time at which the last probe from the other node arrived
	native, udp transportProbes
	// answered and lost count the short probes on the transport that was in use at the time.
	answered, lost uint64
	fresh          bool // true if the problem must be determined again, because a result has arrived
	problem        string
}

// probe describes a probe or an echo request that was sent and awaits its answer.
type probe struct {
	node            string
	udp, long, echo bool
	// at is the time at which a worker sent the probe, on the data path's clock. It is 0 until the probe is
	// sent.
	at    *atomic.Int64
	until time.Time
}

// over returns the probe results of the UDP transport or of the native transport.
func (x *peer) over(udp bool) *transportProbes {
	if udp {
		return &x.udp
	}
	return &x.native
}

// sync evaluates the answers received since the last call, and sends the regular probes that are due.
func (p *peers) sync(now time.Time) {
	p.evaluate(now)
	p.checkStale()
	nodes, longest := p.tables.last.Nodes, p.longest()
	room := peersAtOnce - p.probeStale(now, longest)
	for range nodes {
		if room == 0 {
			return
		}
		p.cursor = (p.cursor + 1) % len(nodes)
		if p.probeIfDue(now, nodes[p.cursor].Name, longest) {
			room--
		}
	}
}

// evaluate processes the results of the probes. It then updates the transport and the problem of each node.
func (p *peers) evaluate(now time.Time) {
	p.receive(now)
	maps.DeleteFunc(p.all, func(name string, x *peer) bool {
		gone := !p.tables.hops[name].usable()
		p.changed = p.changed || gone && x.problem != ""
		return gone
	})
	for name, path := range p.tables.hops {
		if !path.usable() || p.tables.transports[name] == nil {
			continue
		}
		x := p.all[name]
		if x == nil {
			x = &peer{}
			if _, stale := p.tables.stale[name]; !stale {
				// Delay the first probe of each node by a random time, so that a starting agent does not
				// probe all nodes at once.
				x.due = now.Add(rand.N(peerEvery))
			}
			p.all[name] = x
		}
		p.choose(now, name, x)
		if x.fresh {
			x.fresh = false
			if down := p.liveness(name) == nodeDown; down != p.tables.transport(name).unreachable {
				p.tables.transport(name).unreachable = down
				p.tables.setNode(name)
			}
			p.updateProblem(now, name, x)
		}
	}
}

// probeIfDue probes a node if its next regular probe is due, and reports whether it did.
func (p *peers) probeIfDue(now time.Time, name string, longest int) bool {
	x := p.all[name]
	if x == nil || x.probed.Equal(now) || now.Before(x.due) && !x.native.unconfirmedLoss() && !x.udp.unconfirmedLoss() {
		return false
	}
	every := peerEvery
	// Probe a node more often while probes to it are being lost, to notice its recovery soon.
	if x.native.losing() || x.udp.losing() {
		every /= 4
	}
	x.probed, x.due = now, now.Add(every*3/4+rand.N(every/2))
	p.probe(now, name, longest, true)
	return true
}

// longest returns the size of the largest IP packet that a port of this node may send, or 0 if there are no
// ports.
func (p *peers) longest() (most int) {
	for _, port := range p.ports.attached {
		mtu := port.mtu
		if net, ok := p.tables.last.NetworkByID(port.entry.Network); ok && p.tables.last.Networks[net].MTU > 0 {
			mtu = min(mtu, p.tables.last.Networks[net].MTU)
		}
		most = max(most, mtu)
	}
	return most
}

// probe probes a node on each transport that has a next hop. It probes the transports at the same time, so
// that their results are comparable. Unless the probe is a regular one, it sends an MTU-sized probe only
// where the verdict about such probes is open.
func (p *peers) probe(now time.Time, name string, longest int, regular bool) {
	for _, udp := range []bool{false, true} {
		hops, t := p.tables.hops[name].over(udp), p.all[name].over(udp)
		if len(hops) == 0 {
			continue
		}
		_, stale := p.tables.stale[name]
		hop := t.nextPath(hops, stale)
		t.resize(hops, longest)
		send := func(length int, long, echo bool) {
			p.send(now, t, hop, length, probe{node: name, udp: udp, long: long, echo: echo, until: now.Add(lostAfter)})
		}
		if !t.echoOnly {
			send(hop.Encap.ProbeLen(), false, false)
		}
		if t.size > 0 && (regular || !t.long.verdict().settled()) {
			send(packet.EthernetLen+t.size, true, t.echoOnly)
		}
		if !udp && (t.echoOnly || t.short.lostInARow > 0 || t.short.answered == 0) {
			send(hop.Encap.EchoLen(), false, true)
		}
	}
}

// send sends one probe or echo request in a frame of the given length.
func (p *peers) send(now time.Time, t *transportProbes, hop table.NextHop, length int, s probe) {
	frame, token := make([]byte, length), rand.Uint32()
	if s.echo {
		hop.Encap.EchoRequest(frame, t.flow, token)
	} else {
		hop.Encap.Probe(frame, t.flow, token)
	}
	var err error
	if s.udp && p.mayLackAgent(now, s.node) {
		// Do not send the probe, but give it a send time, so that it counts as lost.
		s.at = new(atomic.Int64)
		s.at.Store(1)
	} else if s.at, err = p.engine.SendUplink(int(hop.Uplink), t.flow, frame); err != nil {
		// SendUplink fails only if the worker is slow or hangs, and the Reconciler detects such a worker when
		// it next publishes the tables.
		return
	}
	p.sent[token] = s
	t.pending++
}

// receive processes the answers that have arrived, then counts the probes that have timed out as lost.
func (p *peers) receive(now time.Time) {
	p.engine.Echoes().Drain(outbox.All, func(a walk.EchoAnswer) {
		if a.Type == packet.ICMPv6Echo {
			p.recordPeerProbe(now, a.From)
		} else if s, ok := p.sent[a.Token]; ok {
			p.result(now, a.Token, s, a.Type != packet.ICMPv6EchoReply, a)
		} else {
			p.onOther(a)
		}
	})
	for token, s := range p.sent {
		if !now.Before(s.until) {
			p.result(now, token, s, true, walk.EchoAnswer{})
		}
	}
}

// recordPeerProbe records that a probe arrived from the node that owns the source address.
func (p *peers) recordPeerProbe(now time.Time, from packet.IP) {
	if i, ok := p.tables.last.NodeBySource(from.Hi); ok {
		if x := p.all[p.tables.last.Nodes[i].Name]; x != nil {
			x.heard = now
		}
	}
}

// The method result records whether a probe or an echo request to another node was answered.
func (p *peers) result(now time.Time, token uint32, s probe, lost bool, a walk.EchoAnswer) {
	delete(p.sent, token)
	x := p.all[s.node]
	if x == nil {
		return
	}
	t := x.over(s.udp)
	t.pending = max(0, t.pending-1)
	if lost && s.at.Load() == 0 {
		// No worker sent this probe, so do not count it as lost. The status of the uplink or the worker
		// reports the cause.
		return
	}
	x.fresh = true
	switch short := t.record(now, s, lost, a); {
	case !short || s.udp != p.tables.usesUDP(s.node):
	case lost:
		x.lost++
	default:
		x.answered++
	}
}
