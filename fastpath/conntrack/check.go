// SPDX-License-Identifier: Apache-2.0

package conntrack

import (
	"runtime"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/packet"
)

// Verdict is the reason for which a packet passes or fails the policies of a port.
type Verdict uint8

const (
	Denied     Verdict = iota // no rule allows the packet's flow
	Unreadable                // the direction is isolated, and Packet.Read has refused the frame
	ByRule                    // the rules for the packet's own direction allow it
	Reply                     // the rules allow its flow, which its receiver has opened
	Error                     // it is an ICMP error about a flow that the rules allow
	Fragment                  // it is a later fragment, and the rules allow some flow between the two hosts
	PickedUp                  // the table picks up, and the rules would let its receiver open the connection
	Exempt                    // it is ARP, ND or DHCP
)

// Passes reports whether the packet may go on.
func (v Verdict) Passes() bool { return v > Unreadable }

// Rules are the policies of a port, applied to the other host of one packet.
type Rules interface {
	// Permits reports whether a flow to the service may be opened in this direction.
	Permits(opener rules.Direction, s rules.Service) bool
	// Isolates reports whether a policy limits the flows of this direction.
	Isolates(opener rules.Direction) bool
}

// Checker decides packets. Its methods take the time in nanoseconds since NewChecker, and accept a nil table, which
// tracks nothing.
type Checker struct {
	// DryRun keeps the Checker from changing a table.
	DryRun bool
	// AsReply makes the Checker assume that the receiver of each packet has opened its flow.
	AsReply bool

	began time.Time
}

// NewChecker returns a Checker whose time is 0 now.
func NewChecker() Checker { return Checker{began: time.Now()} }

// clock converts the Checker's time to that of t.
func (c *Checker) clock(t *Table, now int64) int64 {
	return t.openedAt + int64(c.began.Sub(t.opened)) + now
}

// Check decides the packet p, and tracks its flow if it passes. It treats an ICMP error like any packet without
// ports, so call Tracks for its quote first.
func (c *Checker) Check(t *Table, p *Packet, r Rules, now int64) Verdict {
	switch {
	case c.AsReply && p.kind != request:
		return p.judge(r, p.Direction.Reverse())
	case p.kind == fragment:
		return c.checkFragment(t, p, r, now)
	case t == nil || p.kind == icmpError || p.kind == alone:
		return p.judge(r, p.Direction)
	}
	now = c.clock(t, now)
	hash := t.hash(p, p.between())
	word, old := t.find(hash, now>>tickShift)
	var v Verdict
	var e entry
	if word != nil && p.kind != request {
		v, e = p.checkTracked(r, old)
	} else {
		v, e = c.checkNew(t, p, r, hash, now)
	}
	if v.Passes() && e != 0 && !c.DryRun {
		if p.hasConnection() {
			e = p.advanceConnection(e, now>>tickShift)
		} else {
			e = p.advanceDatagram(e, now>>tickShift)
			if p.repeatsQuestion(e) && t.crowded(hash) {
				e |= asksAgain
			}
		}
		if e != old {
			t.store(p, hash, word, old, e, now>>tickShift)
		}
	}
	runtime.KeepAlive(t) // its words may be unmapped once it is unreachable
	return v
}

// judge decides p as a packet of a flow that was opened in the given direction.
func (p *Packet) judge(r Rules, opener rules.Direction) Verdict {
	switch {
	case !r.Permits(opener, p.service(opener)):
		return Denied
	case opener == p.Direction:
		return ByRule
	}
	return Reply
}

// checkTracked decides a packet of the flow e, and returns the flow's entry. If the opener is known, the other
// direction's rules must not count. They would keep a flow open whose rule was removed.
func (p *Packet) checkTracked(r Rules, e entry) (Verdict, entry) {
	v := p.judge(r, e.opener())
	if v == Denied && e&openerUnknown != 0 {
		e ^= openedByPort
		v = p.judge(r, e.opener())
	}
	return v, e
}

// checkNew decides a packet that is in no tracked flow. It also returns the entry for the flow, or 0 if the packet
// opens none.
func (c *Checker) checkNew(t *Table, p *Packet, r Rules, hash uint64, now int64) (Verdict, entry) {
	outbound := p.Direction == rules.Egress
	picksUp := t.picksUp(now)
	if p.judge(r, p.Direction) == Denied {
		switch {
		case !p.continues || !t.mayHaveMissed(p, hash, now) || p.judge(r, p.Direction.Reverse()) == Denied:
			return Denied, 0
		case outbound && p.kind == middle:
			return PickedUp, newEntry(hash, rules.Ingress) | openerUnknown
		}
		// A stray ACK must not take the room of the port's own flows. The port's next packet opens the flow.
		return PickedUp, 0
	}
	if p.kind == response || p.kind == reset || c.DryRun {
		return ByRule, 0
	}
	// A SYN begins its flow. Any other packet of the port may be a reply, if the rules let the other host open the flow.
	mayBeReply := outbound && p.kind != request && p.judge(r, rules.Ingress) != Denied
	switch {
	case p.kind == middle && mayBeReply:
		return ByRule, newEntry(hash, rules.Ingress) | answered | openerUnknown
	case p.kind == middle && (outbound || picksUp):
		return ByRule, newEntry(hash, p.Direction) | answered | openerUnknown
	case !mayBeReply:
		return ByRule, newEntry(hash, p.Direction)
	case picksUp && p.localPort < p.remotePort && r.Isolates(rules.Ingress): // the port seems to be the server
		return ByRule, newEntry(hash, rules.Ingress) | openerUnknown
	}
	return ByRule, newEntry(hash, rules.Egress) | dispensable
}

// mayHaveMissed reports whether the table may lack a connection in which p is a reply. "hash" is any hash of p.
func (t *Table) mayHaveMissed(p *Packet, hash uint64, now int64) bool {
	return t.picksUp(now) || (p.Direction == rules.Ingress && t.hasLost(hash))
}

// repeatsQuestion reports whether p is a datagram from the opener of the answered flow e.
func (p *Packet) repeatsQuestion(e entry) bool {
	return e&(answered|asksAgain|dispensable) == answered && p.kind == datagram && p.Direction == e.opener()
}

// hasConnection reports whether the protocol of p has connections.
func (p *Packet) hasConnection() bool {
	return p.protocol == packet.ProtoTCP || p.protocol == packet.ProtoSCTP
}

// advance returns the entry e after the packet p. Check makes the same choice itself, which saves a call.
func (p *Packet) advance(e entry, tick int64) entry {
	if p.hasConnection() {
		return p.advanceConnection(e, tick)
	}
	return p.advanceDatagram(e, tick)
}

// advanceDatagram is advance for a protocol without connections. Keep it small enough to be inlined.
func (p *Packet) advanceDatagram(e entry, tick int64) entry {
	if p.Direction != e.opener() {
		e = e&^asksAgain | answered
	}
	if e&answered != 0 && p.kind != response {
		tick += datagramLife - briefLife
	}
	return e.until(tick + briefLife)
}

// advanceConnection is advance for TCP and SCTP. It reads no sequence numbers, so a forged reset only limits the time for
// which the connection may be idle before its next packet.
//
// Checking sequence numbers would lose connections whenever the table has missed packets.
func (p *Packet) advanceConnection(e entry, tick int64) entry {
	if p.Direction != e.opener() && p.kind != reset {
		e |= answered
	}
	if p.fin && p.Direction == rules.Egress {
		e |= finFromPort
	} else if p.fin {
		e |= finFromPeer
	}
	switch {
	case p.kind == reset && (e&answered == 0 || e&closed == finFromPort): // these would pass for open questions
		return (e&^(connected|asksAgain) | dispensable).until(tick + briefLife)
	case e&answered == 0, e&closed == closed, p.kind == reset, p.kind == response:
		return (e &^ connected).until(tick + briefLife)
	case p.protocol == packet.ProtoSCTP: // picot does not see the end of an association, so its entry expires soon
		return (e | connected).until(tick + datagramLife)
	case e&closed != 0:
		return (e | connected).until(tick + halfClosedLife)
	}
	return (e | connected).until(tick + connectionLife)
}

// store writes the entry e of the flow of p into the word that held "old", or into a new one if that is nil. It also
// records that the two hosts have a flow, for their later fragments.
func (t *Table) store(p *Packet, hash uint64, word *atomic.Uint64, old, e entry, tick int64) {
	// The hosts' entry comes first, because in a full bucket it could displace the new flow.
	hosts := t.hash(p, anyFlow(e.opener()))
	fresh := (newEntry(hosts, e.opener()) | answered).until(tick + datagramLife)
	if p.kind == datagram {
		fresh |= e & dispensable
	}
	if w, was := t.find(hosts, tick); w == nil {
		t.insert(hosts, fresh, tick)
	} else if was != fresh {
		w.CompareAndSwap(uint64(was), uint64(fresh))
	}
	switch {
	case word == nil:
		t.insert(hash, e, tick)
	case old.opener() != e.opener():
		// The port may have no room left for its own flows, so end the old flow and insert the new one.
		word.CompareAndSwap(uint64(old), uint64((old &^ connected).until(tick-3)))
		t.insert(hash, e, tick)
	case !word.CompareAndSwap(uint64(old), uint64(e)):
		// Another worker has just decided a packet of the other direction. Do not lose what this one has shown.
		word, old = t.find(hash, tick)
		if word != nil && p.kind != request {
			word.CompareAndSwap(uint64(old), uint64(p.advance(old, tick)))
		}
	}
}

// checkFragment decides a fragment other than the first, which may arrive before the first. No host uses it unless the
// first passes, too.
//
// Fragments are not reassembled, because a sender could then decide how much memory picot uses. The first fragment must
// hold the transport header, and is checked like any packet. A later one has no ports. It passes if the rules allow
// some port in its direction, or if the two hosts have a flow that was opened in the other direction. Package walk
// also drops it if the first fragment was denied.
func (c *Checker) checkFragment(t *Table, p *Packet, r Rules, now int64) Verdict {
	if r.Permits(p.Direction, rules.AnyPort) {
		return Fragment
	}
	if t == nil {
		return Denied
	}
	now, opener := c.clock(t, now), p.Direction.Reverse()
	hash := t.hash(p, anyFlow(opener))
	word, _ := t.find(hash, now>>tickShift)
	mayReply := word != nil || (p.continues && t.mayHaveMissed(p, hash, now))
	runtime.KeepAlive(t)
	if mayReply && r.Permits(opener, rules.AnyPort) {
		return Fragment
	}
	return Denied
}

// Tracks reports whether p, which an ICMP error quotes, is in a flow that the rules allow. It changes nothing.
func (c *Checker) Tracks(t *Table, p *Packet, r Rules, now int64) bool {
	if t == nil {
		return false
	}
	word, e := t.find(t.hash(p, p.between()), c.clock(t, now)>>tickShift)
	runtime.KeepAlive(t)
	if word == nil {
		return false
	}
	v, _ := p.checkTracked(r, e)
	return v != Denied
}
