// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"cmp"
	"math"
	"slices"

	"picot.dev/picot/agent/node/peers"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file keeps the hosts that are next hops in a queue, which is the same on all nodes. A route that does not
// spread its flows uses the first of its next hops in the queue, because a router that does NAT has the only state of
// its connections.
//
//   - The node of a host gives it a ticket when it begins to answer. The ticket is later than all others.
//   - That node takes the ticket away when the host fails while another next hop can replace it.
//   - All other nodes only copy tickets, and have no timers. If the host's node is silent, they copy from the nodes of
//     the host's rivals, which decide when to give it up (failover.go).
//
// A ticket belongs to the host and not to an address, so both address families use the same router.
//
// If each node decided for itself when to give up a next hop, one that was cut off for a moment would switch routers,
// and so reset its members' connections.

// ticket is a host's place in the queue, and the answer to [srv6.AskTicket]. It is the Unix time at which the host
// began to answer, or the number after the latest ticket. So clocks matter only while a ticket cannot be read.
type ticket uint32

const (
	ticketUnknown ticket = 0
	ticketNone    ticket = 1
	// ticketRevoked occurs only in the answer of a rival's node. It tells the host's node to take the ticket away.
	ticketRevoked ticket = 2
)

func (t ticket) valid() bool { return t > ticketRevoked }

// settleRounds is the number of rounds after which all nodes know a new ticket, and any other of the same moment.
const settleRounds = 3

// place is the position of a next hop in the queue. It outlives the agent (saved.go).
type place struct {
	Ticket  ticket
	Verdict verdict // this node's decision about a next hop on a silent node
	// Active is true if the next hop's own node has found it to be the first of a route.
	Active bool
}

// ticket returns the ticket with which this node sorts the next hop.
func (h *nextHop) ticket() ticket {
	if h.place.Verdict != kept {
		return ticketNone
	}
	return h.place.Ticket
}

func (h *nextHop) setTicket(t ticket) {
	if t != h.place.Ticket {
		h.place.Ticket = t
		h.settling = settleRounds
		h.chosen = false
	}
}

// unsettled reports whether the next hop may yet turn out to be the first of its routes.
func (h *nextHop) unsettled() bool {
	t := h.ticket()
	if !h.state.accepted() {
		return false
	}
	settling := t.valid() && h.settling > 0
	undecided := t == ticketNone && h.state.undecided()
	return t == ticketUnknown || settling || undecided
}

// compare sorts next hops by ticket. Of those without a ticket, the ones that answer come first.
func compare(a, b *nextHop) int {
	key := func(h *nextHop) uint64 {
		switch {
		case h.ticket().valid():
			return uint64(h.ticket())
		case h.state == hopAlive || h.state.undecided():
			return math.MaxUint32 + 1
		}
		return math.MaxUint32 + 2
	}
	return cmp.Or(cmp.Compare(key(a), key(b)), cmp.Compare(a.mac.Uint64(), b.mac.Uint64()))
}

// findRivals sets x.contests and the rivals of each next hop.
func (x *networkHops) findRivals(routes []model.NetworkRoute) {
	for _, h := range x.all {
		h.rivals = nil
	}
	for _, r := range routes {
		if !r.HasStandby() {
			continue
		}
		contest := make([]*nextHop, len(r.Via))
		for i, a := range r.Via {
			contest[i] = x.find(a)
		}
		// Most often a route has the same next hops as the one before.
		if last := len(x.contests) - 1; last >= 0 && slices.Equal(x.contests[last], contest) {
			continue
		}
		x.contests = append(x.contests, contest)
		for _, h := range contest {
			h.rivals = append(h.rivals, contest...)
		}
	}
	for _, h := range x.all {
		slices.SortFunc(h.rivals, func(a, b *nextHop) int { return a.address.Compare(b.address) })
		h.rivals = slices.Clone(slices.DeleteFunc(slices.Compact(h.rivals), func(o *nextHop) bool { return o == h }))
	}
}

// rank sets the fields "rank", "first" and "chosen" of each next hop.
func (x *networkHops) rank() {
	for i, h := range slices.SortedStableFunc(slices.Values(x.all), compare) {
		h.rank = i
		h.first = len(h.rivals) == 0
	}
	for _, contest := range x.contests {
		slices.MinFunc(contest, func(a, b *nextHop) int { return cmp.Compare(a.rank, b.rank) }).first = true
	}
	// A next hop that has just taken over is not confirmed by its node yet. A newcomer must not interrupt its flows.
	for _, h := range x.all {
		settled := !h.unsettled() && !slices.ContainsFunc(h.rivals, (*nextHop).unsettled)
		h.chosen = h.first && h.ticket().valid() && (h.chosen || settled)
	}
}

// queue updates the places of a network's next hops, whose states are those of this round.
func (r *round) queue(x *networkHops) {
	hosts := map[packet.MAC][]*nextHop{}
	for _, h := range x.all {
		h.settling = max(h.settling-1, 0)
		switch {
		case !h.state.accepted():
		case r.isLocal(h):
			hosts[h.mac] = append(hosts[h.mac], h)
		default:
			r.copyTicket(h)
			r.judge(x, h)
		}
	}
	for _, h := range x.all {
		if host := hosts[h.mac]; len(host) > 0 && host[0] == h {
			r.issueTicket(x, host)
		}
	}
}

// copyTicket reads the ticket of a next hop on another node.
func (r *round) copyTicket(h *nextHop) {
	own := r.ask(h.check.node, srv6.AskTicket, h)
	hadPlace := h.ticket().valid()
	if h.check.unheard == 0 && own.Received && own.Missed == 0 {
		// This node keeps its copy while the other does not know the ticket.
		h.setTicket(cmp.Or(ticket(own.Value), h.place.Ticket))
		if h.place.Verdict == bypassed || h.place.Ticket == ticketNone {
			h.place.Verdict = kept
		}
	}
	if h.check.unheard == 0 && hadPlace {
		return
	}
	switch t := r.askRivals(h); {
	case t == ticketRevoked:
		h.setTicket(ticketNone)
	case t != ticketUnknown && h.check.silent():
		h.setTicket(t)
	}
}

// askRivals returns the ticket of h according to the nodes of its rivals. Of several answers, it returns the one that
// puts h furthest back.
func (r *round) askRivals(h *nextHop) ticket {
	var answers []ticket
	for _, rival := range h.rivals {
		if node := rival.check.node; rival.state.accepted() && !r.isLocal(rival) && node != h.check.node {
			// The last answer of a silent node counts until its own next hop is given up.
			if a := r.ask(node, srv6.AskTicket, h); !a.Silent() || rival.ticket().valid() {
				answers = append(answers, ticket(a.Value))
			}
		}
	}
	for _, t := range []ticket{ticketRevoked, ticketNone} {
		if slices.Contains(answers, t) {
			return t
		}
	}
	return slices.Max(append(answers, ticketUnknown))
}

// issueTicket gives or takes the ticket of a host on this node. The list holds the host's next hop addresses.
func (r *round) issueTicket(x *networkHops, host []*nextHop) {
	t := ticketNone
	answers := false
	replaced := false
	for _, h := range host {
		works := h.state == hopAlive || h.state == hopStarting
		ready := func(rival *nextHop) bool { return rival.mac != h.mac && rival.ready() }
		// Without a successor, a failed host keeps its ticket: its connections may survive if it recovers.
		failed := !works && h.state != hopUnchecked && slices.ContainsFunc(h.rivals, ready)
		revoked := r.askRivals(h) == ticketRevoked || h.place.Verdict == revoked
		t = max(t, h.place.Ticket)
		answers = answers || works
		replaced = replaced || failed || revoked
	}
	switch {
	case replaced:
		t = ticketNone
	case answers && !t.valid():
		t = r.nextTicket(x)
	}
	for _, h := range host {
		h.place.Verdict = kept
		h.setTicket(t)
		unknown := func(rival *nextHop) bool { return rival.state.accepted() && rival.ticket() == ticketUnknown }
		eligible := t.valid() && h.first
		h.place.Active = eligible && (h.place.Active || (h.settling == 0 && !slices.ContainsFunc(h.rivals, unknown)))
	}
}

// ready reports whether a next hop is alive, and has passed its latest check.
func (h *nextHop) ready() bool {
	return h.state == hopAlive && h.check.missed == 0 && h.check.unheard == 0
}

// nextTicket returns a ticket that is later than all others, or ticketNone while a node may still tell a later one.
func (r *round) nextTicket(x *networkHops) ticket {
	next := ticket(min(max(r.now.Unix(), int64(ticketRevoked)+1), math.MaxUint32))
	for _, h := range x.all {
		awaited := !r.isLocal(h) && h.place.Ticket == ticketUnknown && h.check.unheard <= 2*peers.MaxMissed
		if h.state.accepted() && awaited {
			return ticketNone
		}
		next = max(next, h.place.Ticket+1)
	}
	return next
}
