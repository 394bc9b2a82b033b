// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"maps"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// picot answers for a host from its tables, so it must find out by itself that the host has left. An inquiry does that
// for a learned or virtual address, and for a learned MAC that appears in another place:
//
//	any node               the owner's node                    any node
//	request, claim ─ notice ─► probes the owner ─ silent ─ notice ─► probes its candidates (candidates.go)
//	                                 │                                   │ one answers
//	                              answers: nothing changes               ▼ it gets the binding
//
// Only the node that has the owner's port decides that the owner is silent, so a lost notice or a stopped agent moves
// nothing. An inquiry writes nothing until a candidate has answered. The exception is a network with an external
// port: there a silent owner loses its learned binding, because picot would hide an outside host that has taken over.
//
// An inquiry begins when another host asks for the address or sends from it, or when the gateway routes a packet to it.
// The owner is silent if it neither answers a probe nor sends a frame during a round, or if its port has no link. On a
// LAN, its answer to the request itself counts too. If no candidate answers, the owner keeps the address and the round is
// repeated. For IPv4 on a plain switch, a host that has never used the address is probed only once for each request.
//
// Routers, load balancers and VRRP send packets with another host's source address. So such a claim wins only if the
// owner is silent and the claimant answers. The notices use the data path. Asking by a mark in the Neighbor would turn
// ARP requests into API writes, and deleting the Neighbor would lose a paused VM for good.
//
// A client believes picot's answer for up to 45 s, and does not ask again meanwhile. So the first request for an
// address already causes a probe of its owner.

const (
	// The owner is silent if it answers none of a round's ownerProbes probes, which are probeGap apart.
	ownerProbes = 3
	probeGap    = second * 35 / 100

	// doubtPause is the minimum time between two rounds for one address. checkPause replaces it for duplicate
	// address detection, and is also the minimum time between two notices to the owner's node.
	doubtPause, checkPause = second, second / 4
	// Until the owner answers, rounds are repeated for repeatFor after the last doubt, at intervals that double up to
	// maxPause. A client that got the old MAC asks again within that time (RFC 4861 section 6.3.2).
	repeatFor, maxPause = 60 * second, 8 * second
	// ownerWait is how long an old claim waits for news of the owner. That allows for a pause and a round.
	ownerWait = 3 * second
	// nextHopPause is how long a next hop may leave the checks of its node unanswered before a round begins.
	nextHopPause = 2 * second
)

// inquiry is the state of the search for the host that has a MAC or an address now.
type inquiry struct {
	doubt   int64 // the pause after which a waiting doubt begins a round, or 0 if none waits
	doubted int64 // the time at which that doubt arose
	until   int64 // the time until which rounds are repeated
	pause   int64 // the current interval between repeated rounds
	ended   int64 // the time at which the last round ended

	// These fields describe the current round. It runs while probes is not 0.
	probes      int
	began, next int64
	// After each probe the Core sends an Ask, whose answer also proves that the workers have sent the probe.
	asking, confirmed bool
	forRoom           bool // the round is a check that makes room for a new host (room.go)

	askers      []string // the nodes that wait for the result
	silentUntil int64    // the time until which a candidate that answers gets the binding
	claimants   []claimant
	request     *snoop.Signal // the last request for the address, or nil (asker.go)
	searched    bool          // that request has caused its search; the probes of the owner still need its sender
}

// movable reports whether e, which may be nil, has a learned binding or that of a virtual address.
func (c *Core) movable(e *entry) bool {
	if e == nil || !e.have {
		return false
	}
	return (e.b.Virtual && !e.b.MAC.IsZero()) || (!e.b.Static && len(c.staticClaims[e.key]) == 0)
}

// ownerDown reports whether the owner of e is on a dead node.
func (c *Core) ownerDown(e *entry) bool { return c.nodeDown(e.b.Node) }

// silent reports whether the owner of e has just been found silent.
func (c *Core) silent(e *entry) bool { return e.inquiry != nil && c.now.Mono < e.inquiry.silentUntil }

func (c *Core) inquiryOf(e *entry) *inquiry {
	if e.inquiry == nil {
		c.local(e).inquiry = &inquiry{}
	}
	return e.inquiry
}

// doubt makes the next call of reconcile ask the owner of e, or its node.
func (c *Core) doubt(e *entry, kind snoop.SignalKind) {
	q := c.inquiryOf(e)
	q.until = c.now.Mono + repeatFor
	q.pause = 0
	if kind == snoop.Check {
		q.doubt = checkPause
	} else if q.doubt == 0 {
		q.doubt = doubtPause
		q.doubted = c.now.Mono
	}
}

// Signal processes one signal from a worker.
func (c *Core) Signal(s snoop.Signal, now Now) {
	c.now = now
	n := c.networks[s.Network]
	e := c.entries[model.IPKey(s.Network, s.IP)]
	if s.IP == (packet.IP{}) {
		e = c.entries[model.MACKey(s.Network, s.MAC)]
	}
	switch {
	case n == nil:
	case s.Kind == snoop.Unknown, s.Kind == snoop.Scan:
		c.onUnknown(e, n, &s)
	case s.Node != "":
		c.onNotice(e, n, &s)
	case s.Kind != snoop.Request && s.Kind != snoop.Routed:
		c.onSender(e, n, &s)
	case c.movable(e):
		c.doubt(e, s.Kind)
		c.noteAsker(e, n, &s)
		c.reconcile(e)
	}
}

// onNotice processes a signal from another node about e, which may be nil. It ignores one about a former owner.
func (c *Core) onNotice(e *entry, n *model.Network, s *snoop.Signal) {
	if !c.movable(e) || e.mac() != s.MAC {
		return
	}
	switch ours := e.b.Node == c.node; {
	case ours && (s.Kind == snoop.Request || s.Kind == snoop.Check):
		c.doubt(e, s.Kind)
		c.noteAsker(e, n, s)
		if !slices.Contains(e.inquiry.askers, s.Node) {
			e.inquiry.askers = append(e.inquiry.askers, s.Node)
		}
	case ours, s.Node != e.b.Node && !c.ownerDown(e):
		return
	case s.Kind == snoop.Present:
		if e.want.firstAsked != 0 {
			c.stats.Stale++
			c.dropWant(e)
		}
		c.ownerPresent(e)
	case s.Kind == snoop.Silent:
		c.inquiryOf(e).until = 0 // the sender repeats the rounds
		c.search(e, n)
	}
	c.reconcile(e)
}

// inquire sends the probes and notices that are due for e, and ends its inquiry when nothing is left to do.
func (c *Core) inquire(e *entry) {
	n := c.networks[e.key.Network]
	if n == nil || !c.movable(e) {
		if e.inquiry != nil {
			e.inquiry = nil
		}
		return
	}
	if e.inquiry == nil {
		if !c.hasNextHop(e, n) {
			return
		}
		c.inquiryOf(e).ended = c.now.Mono
	}
	q := e.inquiry
	if at := c.nextStep(e, n); at != 0 && at <= c.now.Mono {
		c.askOwner(e, n)
	}
	c.askClaimants(e, n)
	switch at, keep := c.nextStep(e, n), max(q.ended+doubtPause, q.silentUntil); {
	case at != 0:
		c.wakeAt(at)
	case c.now.Mono < keep:
		c.wakeAt(keep)
	case len(q.claimants) == 0:
		e.inquiry = nil
	}
}

// hasNextHop reports whether e is the address of a next hop on this node. Its routes need it all the time.
func (c *Core) hasNextHop(e *entry, n *model.Network) bool {
	return e.b.Node == c.node && e.key.IsNeighbor() && n.IsNextHop(e.key.IP.Addr())
}

// nextStep returns the time at which askOwner is due, or 0.
func (c *Core) nextStep(e *entry, n *model.Network) int64 {
	switch q := e.inquiry; {
	case q.probes > 0:
		return q.next
	case q.doubt != 0 && e.b.Node != c.node && !c.ownerDown(e):
		return q.ended + checkPause
	case q.doubt != 0:
		return q.ended + q.doubt
	case c.hasNextHop(e, n):
		return q.ended + nextHopPause
	case q.ended+q.pause < q.until:
		return q.ended + q.pause
	}
	return 0
}

// askOwner takes the next step of a round.
func (c *Core) askOwner(e *entry, n *model.Network) {
	q := e.inquiry
	p := c.portOf[e.b.Endpoint.EndpointKey]
	ours := e.b.Node == c.node
	switch {
	case c.ownerDown(e):
		c.ownerSilent(e, n, &c.deadSearches)
	case !ours:
		kind := snoop.Request
		if q.doubt == checkPause {
			kind = snoop.Check
		}
		c.notify(e, kind, e.b.Node)
	case p != nil && !p.Up && e.b.Virtual: // a learned binding is deleted instead
		c.ownerSilent(e, n, &p.searches)
	case p == nil || !p.Up || e.want.class != arpnd.None:
	case !q.forRoom && c.talksWithoutAddress(e):
		c.ownerPresent(e)
		return
	case q.probes > 0 && !q.confirmed:
		q.asking, q.next = true, c.now.Mono+c.opt.AskTimeout.Nanoseconds()
		c.out.Asks = append(c.out.Asks, Ask{Key: e.key, Port: p.ID, IP: e.key.IP, MAC: e.mac()})
		return
	case q.probes == ownerProbes:
		if q.forRoom {
			e.silentSince = q.began
		}
		if !q.forRoom || c.now.Mono < q.until {
			c.ownerSilent(e, n, &p.searches)
		}
	case c.probeOwner(e, n, p):
		if q.probes == 0 {
			q.began = c.now.Mono
		}
		q.probes = q.probes + 1
		q.confirmed = false
		q.next = c.now.Mono + probeGap
		return
	}
	q.endRound(c.now.Mono)
}

// talksWithoutAddress reports whether e is a MAC that cannot be probed, but has sent a frame later than any old claim.
// A frame before the last write does not count, because a restarted agent only assumes that one.
func (c *Core) talksWithoutAddress(e *entry) bool {
	recent := e.seen > e.writtenSeen && c.now.Mono-e.seen <= c.opt.ReReport.Nanoseconds()
	return recent && !e.key.IsNeighbor() && len(c.bound[e.key]) == 0
}

func (q *inquiry) endRound(now int64) {
	q.doubt = 0
	q.probes = 0
	q.asking = false
	q.forRoom = false
	q.ended = now
	q.pause = min(max(2*q.pause, doubtPause), maxPause)
}

// maxOwnerAddresses is the number of addresses for which a host is probed if its MAC is in doubt.
const maxOwnerAddresses = 8

// probeOwner probes the owner of e on its port p, and reports whether it could.
func (c *Core) probeOwner(e *entry, n *model.Network, p *port) (sent bool) {
	x := Probe{Port: p.ID, IP: e.key.IP, MAC: e.mac(), Tags: e.tags, Decisive: e.inquiry.probes > 0}
	send := func(x Probe) bool {
		if e.inquiry.forRoom { // startCheck has counted it
			c.sendProbe(x)
			return true
		}
		return c.tryProbe(x)
	}
	if !e.key.IsNeighbor() {
		all := sortedIPs(c.bound[e.key])
		if !e.inquiry.forRoom {
			all = all[:min(len(all), maxOwnerAddresses)]
		} else if len(all) == 0 && e.lastIP != (packet.IP{}) {
			x.IP = e.lastIP // no echo request, because another host may have this address now
			return send(x)
		}
		for _, ip := range all {
			x.IP = ip
			x.Tags = e.tags
			if a := c.entries[model.IPKey(n.Name, ip)]; a.b.Node == c.node {
				x.Tags = a.tags // one MAC can have addresses in several VLANs
			}
			sent = send(c.withEcho(x, n, e.inquiry.probes-1)) || sent
		}
		return sent
	}
	if x.Decisive {
		x.Sender, x.Trail = c.senderForOwner(e, n)
	}
	if e.b.Virtual {
		x.Tags = c.tagsOf(n.Name, e.b.MAC)
	}
	return send(c.withEcho(x, n, e.inquiry.probes-1))
}

// onAsked processes the workers' answer to the Ask of a round. They last saw the owner of e at the given time, or
// never if that is 0.
func (c *Core) onAsked(e *entry, seen int64) {
	q := e.inquiry
	q.asking = false
	q.confirmed = true
	q.next = c.now.Mono
	if seen >= q.began || (seen != 0 && seen >= q.doubted-probeGap && c.mayIgnoreProbes(e)) {
		c.ownerPresent(e)
	}
}

// mayIgnoreProbes reports whether the owner of e may have a reverse path filter that rejects all of picot's probes. On a
// LAN such a host answers the request that causes the doubt, a moment before this node hears of that request.
func (c *Core) mayIgnoreProbes(e *entry) bool {
	n := c.networks[e.key.Network]
	learnedOnLAN := n != nil && n.External.Enabled() && !e.b.Static
	asked := e.inquiry.doubt == doubtPause
	return learnedOnLAN && asked && e.key.IP.Is4() && !e.answersProbes
}

// ownerPresent ends the doubts about e, and answers the hosts that have just checked whether its address is free.
func (c *Core) ownerPresent(e *entry) {
	q := e.inquiry
	if q == nil {
		return
	}
	q.endRound(c.now.Mono)
	e.silentSince = 0
	for _, node := range q.askers {
		c.notify(e, snoop.Present, node)
	}
	q.until = 0
	q.silentUntil = 0
	q.askers = nil
	q.request = nil
	for i := range q.claimants {
		x := &q.claimants[i]
		x.noteOwnerAnswer(c.now.Mono)
		if c.now.Mono < x.checksUntil && x.mac != e.b.MAC {
			c.out.Defences = append(c.out.Defences, Defence{
				Port: x.port, To: x.mac, Tags: x.tags, IP: e.key.IP, MAC: e.b.MAC, Router: e.b.Router == model.RouterYes,
			})
		}
		x.checksUntil = 0
	}
}

// ownerSilent makes this node and the others ask their candidates for e. If the limit is reached, it tells only the
// nodes that have asked.
func (c *Core) ownerSilent(e *entry, n *model.Network, limit *pace) {
	nodes := slices.Clone(e.inquiry.askers)
	if members := c.members[n.Name]; limit.take(c.now.Mono, max(searchCost, int64(len(members))*noticeCost), searchBurst) {
		nodes = slices.AppendSeq(nodes, maps.Keys(members))
	}
	slices.Sort(nodes)
	for _, node := range slices.Compact(nodes) {
		if node != c.node && !c.nodeDown(node) {
			c.notify(e, snoop.Silent, node)
		}
	}
	c.search(e, n)
}

func (c *Core) notify(e *entry, kind snoop.SignalKind, node string) {
	notice := Notice{Kind: kind, Node: node, Network: e.key.Network, IP: e.key.IP, MAC: e.mac()}
	if s := e.inquiry.localRequest(); s != nil && kind == snoop.Request {
		notice.Sender = s.Sender
		notice.Trail = s.Trail
	}
	c.out.Notices = append(c.out.Notices, notice)
}

// countMember adds n to the number of FDB entries that the node of e has in its network.
func (c *Core) countMember(e *entry, n int) {
	if e.key.IsNeighbor() {
		return
	}
	members := c.members[e.key.Network]
	if members == nil {
		members = map[string]int{}
		c.members[e.key.Network] = members
	}
	members[e.b.Node] += n
	if members[e.b.Node] == 0 {
		delete(members, e.b.Node)
	}
	if len(members) == 0 {
		delete(c.members, e.key.Network)
	}
}
