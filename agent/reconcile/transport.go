// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file connects the choice of a transport (choice.go) to the probes, the tables and the status.
//
// The regular probes find a failure only after 10 seconds or more, and probing every node often would cost
// too much in a large cluster. So the workers mark the nodes to which workloads send, and only those nodes
// get additional probes. For such a node, the agent changes the transport 2.5 seconds after a failure at the
// latest: failAfter probes, watchEvery apart, of which the last one is lost after lostAfter.

const (
	watchEvery = 500 * time.Millisecond
	// watchAtOnce is the maximum number of nodes that get additional probes at one time. If more nodes need
	// them, the nodes take turns.
	watchAtOnce = 125
	// watchFor is how long a node gets additional probes after the last frame that a workload sent to it. It
	// spans the pauses of a TCP sender that retransmits.
	watchFor = 10 * time.Second
	// firstAnswerWithin is how soon the agent reads the answers if the transport in use is not known to work.
	firstAnswerWithin = 20 * time.Millisecond
)

// nodeTransport is the transport that is chosen for another node.
type nodeTransport struct {
	choice
	used        atomic.Bool // the flag behind [table.Node.Used]
	unreachable bool        // true while the node answers probes on no transport
}

// over returns the next hops of the UDP transport or of the native transport.
func (r nodePath) over(udp bool) []table.NextHop {
	if udp {
		return r.udp
	}
	return r.hops
}

// usable reports whether at least one transport has a next hop.
func (r nodePath) usable() bool { return len(r.hops) > 0 || len(r.udp) > 0 }

// transport returns the chosen transport of a node. The first call for a node chooses native SRv6.
func (t *tables) transport(name string) *nodeTransport {
	if t.transports[name] == nil {
		t.transports[name] = &nodeTransport{}
	}
	return t.transports[name]
}

// usesUDP reports whether packets to a node use the UDP transport. If the chosen transport has lost its next
// hops, the other transport is used at once, even before the choice is updated.
func (t *tables) usesUDP(name string) bool {
	r, c := t.hops[name], t.transports[name]
	return len(r.udp) > 0 && (len(r.hops) == 0 || c != nil && c.udp)
}

// NextChoice returns the time at which Choose has work, or zero if it has none.
func (r *Reconciler) NextChoice(now time.Time) time.Time {
	if r.tables.pathsChanged {
		return now
	}
	return r.peers.nextChoice
}

// Choose chooses the transport of each node that has next hops for both transports, and sends the additional
// probes that the choice needs. It does nothing before the time that NextChoice returns. It reports whether
// the result of Problems has changed.
func (r *Reconciler) Choose(now time.Time) (changed bool) {
	if next := r.NextChoice(now); next.IsZero() || now.Before(next) {
		return false
	}
	r.tables.pathsChanged = false
	r.peers.evaluate(now)
	r.peers.watch(now)
	changed, r.peers.changed = r.peers.changed, false
	return changed
}

// evidence returns the knowledge about the two transports to a node.
func (x *peer) evidence(path nodePath) (native, udp evidence) {
	native, udp = x.native.evidence(path.hops), x.udp.evidence(path.udp)
	// The UDP probes shrink to the path MTU that the kernel has learned. If a router reports that native
	// packets of that size pass too, the UDP transport is no better for long packets.
	if r := x.native.long.report; native.long == fails && r.Type == packet.ICMPv6PacketTooBig && int(r.MTU) >= x.udp.size {
		native.long = passes
	}
	return native, udp
}

// choose updates the choice for one node, and writes a change to the tables and the log.
func (p *peers) choose(now time.Time, name string, x *peer) {
	path, c := p.tables.hops[name], p.tables.transport(name)
	for _, udp := range []bool{false, true} {
		if len(path.over(udp)) == 0 {
			// A transport whose next hops return must pass its probes again.
			*x.over(udp) = transportProbes{}
		}
	}
	was := c.udp
	native, udp := x.evidence(path)
	if c.update(now, native, udp); c.udp == was {
		return
	}
	x.fresh, x.due = true, time.Time{}
	p.tables.setNode(name)
	p.log.Info("the transport to a node changed", "node", name, "transport", transportOf(c.udp), "reason", p.reason(now, name))
}

// watch sends the additional probes that are due, and schedules its next call.
func (p *peers) watch(now time.Time) {
	type candidate struct {
		*peer
		name    string
		urgency int
	}
	var due []candidate
	round := !now.Before(p.nextWatch)
	if round {
		p.nextWatch, p.watchRoom = now.Add(watchEvery), watchAtOnce
	}
	p.nextChoice = time.Time{}
	for name, x := range p.all {
		if path := p.tables.hops[name]; len(path.hops) == 0 || len(path.udp) == 0 {
			continue
		}
		p.nextChoice = p.nextWatch
		// A new node does not wait for the next round, so that its first frames find a working transport.
		if urgency := p.urgency(now, name, x); urgency > 0 && (round || x.watched.IsZero()) {
			due = append(due, candidate{x, name, urgency})
		}
	}
	slices.SortFunc(due, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.urgency, a.urgency), a.watched.Compare(b.watched))
	})
	longest := p.longest()
	for _, c := range due[:min(len(due), p.watchRoom)] {
		p.watchRoom--
		c.watched = now
		p.probe(now, c.name, longest, false)
		if v := c.over(p.tables.usesUDP(c.name)).short.verdict(); v == untested || v == fails {
			p.nextChoice = Earliest(p.nextChoice, now.Add(firstAnswerWithin))
		}
	}
}

// urgency rates how much a node with two transports needs an additional probe, from 0 (not at all) to 3.
// Traffic to the node counts more than an open verdict.
func (p *peers) urgency(now time.Time, name string, x *peer) (urgency int) {
	if p.tables.transport(name).used.Swap(false) {
		x.busy = now
	}
	if now.Sub(x.busy) < watchFor {
		urgency = 2
	}
	native, udp := x.evidence(p.tables.hops[name])
	// A probe from a node that did not answer suggests that its agent has just started.
	started := native.short == fails && udp.short == fails && x.heard.After(x.watched)
	if started || native.open() || udp.open() {
		urgency++
	}
	return urgency
}

func transportOf(udp bool) model.Transport {
	if udp {
		return model.UDP
	}
	return model.Native
}

// reason explains why the transport in use is used for a node, by describing the other transport.
func (p *peers) reason(now time.Time, name string) string {
	path, udp := p.tables.hops[name], p.tables.usesUDP(name)
	fault := p.fault(now, name, !udp, failAfter)
	switch c := p.tables.transports[name]; {
	case !path.usable():
		return ""
	case len(path.udp) == 0:
		return "UDP is not available: " + cmp.Or(path.noUDP, "it has no next hop")
	case len(path.hops) == 0:
		return "native SRv6 is not available: " + cmp.Or(path.noNative, "it has no next hop")
	case fault != "" && udp:
		return "native SRv6 fails: " + fault
	case fault != "":
		return "native SRv6 is preferred; the fallback to UDP would fail: " + fault
	case !udp:
		return "native SRv6 is preferred; UDP is the fallback"
	case c.held && !c.since.IsZero():
		return fmt.Sprintf("native SRv6 failed recently: it is used again when it has passed its probes for %v", c.hold)
	}
	return "native SRv6 has not passed its probes yet"
}

// TransportReasons returns, by node, why the transport in use was chosen.
func (r *Reconciler) TransportReasons() map[string]string {
	all, now := map[string]string{}, time.Now()
	for name := range r.tables.hops {
		all[name] = r.peers.reason(now, name)
	}
	return all
}

// NodesOnUDP returns the nodes to which packets use the UDP transport, for the handover to a new agent.
func (r *Reconciler) NodesOnUDP() (names []string) {
	for name := range r.tables.hops {
		if r.tables.usesUDP(name) {
			names = append(names, name)
		}
	}
	return names
}

// InheritNodesOnUDP makes packets to the named nodes use the UDP transport, as they do in the old agent. The
// probes of this agent can change that later.
func (r *Reconciler) InheritNodesOnUDP(names []string) {
	for _, name := range names {
		if _, known := r.tables.state.Nodes[name]; known {
			r.tables.transport(name).udp = true
			r.tables.setNode(name)
		}
	}
}

// checkTransports returns an error if this agent's --transport or --udp-port would cut off a node that the
// old agent reaches.
func (r *Reconciler) checkTransports(old *status.Status) error {
	forced := string(r.config.Transport)
	for _, n := range old.Nodes {
		node, known := r.tables.state.Nodes[n.Node]
		if !known || !n.Alive || n.Transport == "" || n.Error != "" {
			continue
		}
		if r.config.Transport != model.Auto && forced != n.Transport && forced != n.Standby {
			return fmt.Errorf("--transport %s: only the transport %s is known to reach node %s (%s): use --transport auto first, and check picot show nodes",
				forced, n.Transport, n.Node, n.TransportReason)
		}
		// A node that publishes no port is assumed to use this node's port.
		at := strings.Join(n.NextHops, ", ")
		if n.Transport == string(model.UDP) && node.Receives == nil && !strings.HasSuffix(at, fmt.Sprintf(":%d", r.config.UDPPort)) {
			return fmt.Errorf("--udp-port %d: node %s is reached at %s: keep that port, or stop all agents to change it", r.config.UDPPort, n.Node, at)
		}
	}
	return nil
}
