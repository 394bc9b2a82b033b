// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// This file applies the policies of a port to the frames that it sends (deliver.go, admit.go) and to those that it
// receives (admit.go). Package rules knows which flows they allow, and package conntrack which frames belong to those. Frames
// that picot itself answers never get here.
//
// Isolation rules and policies match the host at a frame's other end as follows:
//
//   - A member with an address of the network: isolation rules match it by its labels. So do policies, unless it sends
//     from another host's static address. An ipBlock also matches it if the address is its own.
//   - A next hop or router that forwards a packet: isolation rules match it by the router's labels, and policies only
//     by an ipBlock.
//   - A host behind an external port: isolation rules match it by "outside". Policies match it only by an ipBlock, and
//     not if it uses an address for members.
//   - A member whose FDBEntry has not arrived, so that its labels are unknown: every isolation rule that denies matches
//     it, and none that allows. No selector of a policy matches it.
//
// A host must not avoid a policy by its choice of address. So an ipBlock matches a member only by an address that is
// the member's own. It does not match by another host's address, by a free one in a network that does not learn, or by
// one outside the network that is not routed to that member. A guest may forward other hosts' packets without having
// the role Router, so its labels do not count for a packet that has another host's static address.
//
// "go test ./fastpath/walk -run - -bench 'Policies|DeliverLocally'" measures the decision with and without policies.

// policyState holds what the check of one frame needs, so that none of it is allocated.
type policyState struct {
	// The frames of a batch often belong to one flow, and the tables and the time are the same for all. So the last
	// verdict of each direction is kept until the number of the batch changes.
	batch uint64
	last  [2]lastCheck

	checker       conntrack.Checker
	packet, quote conntrack.Packet
	query         policyQuery
	member        memberQuery
	// Only a trace fills these: the questions of the current check, and the results of the earlier ones.
	asked, checks []PolicyCheck
}

// lastCheck is a verdict with all that it depends on.
type lastCheck struct {
	batch   uint64
	port    table.PortID
	peer    table.Target
	mac     uint64
	packet  conntrack.Packet
	verdict conntrack.Verdict
}

// isBetween reports whether the check was made for this port and this other host.
func (c *lastCheck) isBetween(port table.PortID, peer table.Target, mac uint64) bool {
	return c.port == port && c.peer == peer && c.mac == mac
}

// policyQuery implements [conntrack.Rules] for a port and one other host.
type policyQuery struct {
	snapshot *table.Snapshot
	port     *table.Port
	peer     table.Target
	about    *conntrack.Packet
	borrowed bool
	log      *[]PolicyCheck // nil unless the frame is traced
}

func (q *policyQuery) Isolates(d rules.Direction) bool { return q.port.Policies.Isolates(d) }

func (q *policyQuery) Permits(d rules.Direction, s rules.Service) bool {
	return q.permits(q.question(d, s))
}

func (q *policyQuery) permits(question rules.Query) bool {
	if q.log != nil {
		*q.log = append(*q.log, PolicyCheck{Asked: true, Peer: q.peer, Query: question})
	}
	return !q.Isolates(question.Direction) || q.snapshot.Permits(q.port, q.peer, question)
}

func (q *policyQuery) question(d rules.Direction, s rules.Service) rules.Query {
	return rules.Query{Direction: d, Service: s, Address: q.about.Remote, NotIP: q.about.NotIP, Borrowed: q.borrowed}
}

// passesBothPolicies is passesPolicies for the two ends of a frame to the local port "to". The argument "from" is nil
// for a frame from an uplink.
func (w *Walk) passesBothPolicies(s *table.Snapshot, from, to *table.Port, f *Frame, target table.Target) bool {
	switch {
	case from == nil && !packet.Parse(f.Bytes(), &w.ingress.layout):
		f.Drop(ReasonInner)
		return false
	case from != nil && from.Policies != nil && !w.passesPolicies(s, from, rules.Egress, target, f):
		return false
	}
	return to.Policies == nil || w.passesPolicies(s, to, rules.Ingress, w.ingress.sender, f)
}

// passesPolicies drops the frame f and returns false if the policies of port p deny it. d is the frame's direction as p
// sees it, and "peer" is its other end. w.ingress.layout must describe f.
func (w *Walk) passesPolicies(s *table.Snapshot, p *table.Port, d rules.Direction, peer table.Target, f *Frame) bool {
	v := w.policyVerdict(s, p, d, peer, f)
	if w.decision.denied && d == rules.Ingress {
		v = conntrack.Denied
	}
	if w.tracing {
		w.tracePolicies(p, d, v)
	}
	if v.Passes() {
		return true
	}
	if d == rules.Ingress {
		f.Drop(ReasonPolicyIngress)
		f.Port = uint16(p.ID.Index())
	} else {
		f.Drop(ReasonPolicyEgress)
	}
	w.noteDropped(p, f, DroppedFlow{Inbound: d == rules.Ingress, Unreadable: v == conntrack.Unreadable})
	return false
}

// policyVerdict is like passesPolicies, but returns the cause and leaves f as it is.
func (w *Walk) policyVerdict(s *table.Snapshot, p *table.Port, d rules.Direction, peer table.Target, f *Frame) conntrack.Verdict {
	x := &w.policy
	b := f.Bytes()
	l := &w.ingress.layout
	if !x.packet.Read(b, l, d) {
		if p.Policies.Isolates(d) {
			return conntrack.Unreadable
		}
		return conntrack.ByRule
	}
	if l.Proto != packet.ProtoTCP && w.isExempt(s, p, d, peer, f, l) {
		return conntrack.Exempt
	}
	x.checker.DryRun = w.tracing
	mac := mac48(b)
	if d == rules.Ingress {
		mac = mac48(b[6:])
	}
	if f.isCopy {
		return w.copyVerdict(s, p, peer, mac, b)
	}
	if x.packet.IsError() && x.quote.ReadQuote(b, l, &x.packet) && w.tracksQuote(s, p, peer, mac) {
		return conntrack.Error
	}
	last := &x.last[d]
	if last.batch != x.batch || !last.isBetween(p.ID, peer, mac) || last.packet != x.packet {
		last.batch = x.batch
		last.port = p.ID
		last.peer = peer
		last.mac = mac
		last.packet = x.packet
		last.verdict = x.checker.Check(p.Flows, &x.packet, x.ask(s, p, peer, mac, &x.packet), w.Now)
		if last.verdict == conntrack.Denied && s.Networks[p.Net].Multicast.Enabled {
			last.verdict = w.answerVerdict(s, p, peer)
		}
		// an old snapshot must not stay in memory until the next check
		x.query.snapshot = nil
		x.query.port = nil
	}
	return last.verdict
}

// tracksQuote reports whether the ICMP error in w.policy is about a flow of port p that the rules allow.
func (w *Walk) tracksQuote(s *table.Snapshot, p *table.Port, peer table.Target, mac uint64) bool {
	x := &w.policy
	// A flow between two members passes no router outside.
	aboutMembers := peer.External() && s.IsInside(p.Net, x.quote.Remote)
	if x.packet.Direction == rules.Ingress && !aboutMembers {
		// Any router may send the error, so the other end of the flow is the host to which its address leads.
		if owner := ownerOf(s, p.Net, x.quote.Remote); owner != 0 {
			if x.checker.Tracks(p.Flows, &x.quote, x.ask(s, p, s.FDB(p.Net, owner), owner, &x.quote), w.Now) {
				return true
			}
		} else if outside := s.Networks[p.Net].Outside; outside != 0 {
			if x.checker.Tracks(p.Flows, &x.quote, x.ask(s, p, outside, 0, &x.quote), w.Now) {
				return true
			}
		}
	}
	return x.checker.Tracks(p.Flows, &x.quote, x.ask(s, p, peer, mac, &x.quote), w.Now)
}

// ownerOf returns the MAC of the host that has the address ip, or of a next hop towards it. It returns 0 if there is none.
func ownerOf(s *table.Snapshot, net table.NetIndex, ip packet.IP) uint64 {
	if route, ok := s.Networks[net].Route(ip); ok {
		if router, _ := s.Networks[net].Choose(route, 0); router != nil {
			return router.MAC.Uint64()
		}
	}
	n, _ := s.Neighbor(net, ip)
	return n.MAC48()
}

// ask returns the rules of port p for a packet whose other end is "peer". It also sets the packet's Host. The argument
// "mac" is that of the other end as the frame names it, which may be the gateway's.
func (x *policyState) ask(s *table.Snapshot, p *table.Port, peer table.Target, mac uint64, about *conntrack.Packet) conntrack.Rules {
	x.query = policyQuery{snapshot: s, port: p, peer: peer, about: about}
	about.Host, x.query.borrowed = hostOf(s, p.Net, peer, mac, about)
	if x.checker.DryRun {
		x.query.log = &x.asked
	}
	return &x.query
}

// hostOf returns the value of [conntrack.Packet.Host]. It must stay the same when the host migrates, when a virtual address
// moves and when a route changes its next hop. It must differ for a later pod that gets the address, and for a host that
// only claims to have it. The result "borrowed" is true if the address is the static one of another host.
func hostOf(s *table.Snapshot, net table.NetIndex, peer table.Target, mac uint64, about *conntrack.Packet) (_ uint64, borrowed bool) {
	if about.NotIP {
		return mac, false
	}
	n, known := s.Neighbor(net, about.Remote)
	switch {
	case peer.External() && s.IsInside(net, about.Remote):
		return packet.Broadcast.Uint64(), false // no member has this value, so an outside host cannot enter a member's flow
	case !known, n.Static() && n.Movable(): // several hosts may send from a routed or virtual address
		if s.MayUse(net, peer, about.Remote) {
			return 0, false
		}
		return mac, false // the value stays if a static Neighbor arrives for this host
	case n.MAC48() != mac && !s.FDB(net, n.MAC48()).IsHost(peer):
		return mac, n.Static()
	case n.Static():
		return n.MAC48(), false
	}
	return 0, false
}
