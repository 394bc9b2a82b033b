// SPDX-License-Identifier: Apache-2.0

package fifo

import (
	"iter"
	"time"

	"picot.dev/picot/internal/packet"
)

const (
	// turnTime is the time for which the port receives from one sender before the next one has its turn.
	turnTime = 250 * time.Microsecond
	// A longer delivery costs its sender later turns, but at most maxDebt. A hypervisor may have stopped the machine.
	maxDebt = 40 * turnTime

	// A sender's first sharedBytes go into pages that all senders share, so that many light senders waste no memory. Its
	// further packets get pages of their own, which become free when they leave.
	sharedBytes = 8 * pageSize

	buckets = 256
)

// A Queue holds the packets for one port, in one list for each sender. The senders take turns, and get equal parts of
// the port's time (deficit round robin; Shreedhar and Varghese, SIGCOMM 1995). The zero value is empty.
type Queue struct {
	packets int
	senders int

	pool          *Pool
	port, network *Usage

	last        address // the sender before the one whose turn it is; the senders form a circle
	sharedSpace address // the free space in the pages that the senders share
	byID        [buckets]address
}

// Bind names the Pool, and the usages that count the queue's pages. Call it before the first Push. It has no effect
// unless the queue is empty.
func (q *Queue) Bind(p *Pool, port, network *Usage) {
	if q.packets == 0 {
		q.pool = p
		q.port = port
		q.network = network
	}
}

// Len returns the number of packets.
func (q *Queue) Len() int { return q.packets }

// Senders returns the number of senders that have packets.
func (q *Queue) Senders() int { return q.senders }

func (q *Queue) bucket(sender uint64) *address { return &q.byID[packet.Scramble(sender)%buckets] }

// find returns the address of a sender's record, or 0 if it has no packets.
func (q *Queue) find(sender uint64) address {
	a := *q.bucket(sender)
	for a != 0 && uint64(q.pool.record(a).get(senderID)) != sender {
		a = q.pool.record(a).link(nextInBucket)
	}
	return a
}

// front returns the address of the sender whose turn it is.
func (q *Queue) front() address { return q.pool.record(q.last).link(nextInRound) }

// Push appends a copy of the concatenated pieces, which must not be empty, to the packets of l.Sender. It returns false
// if the queue is full for that sender.
func (q *Queue) Push(l Label, pieces [][]byte, p Privilege) bool {
	size := headerLen
	for _, b := range pieces {
		size += len(b)
	}
	sender := q.find(l.Sender)
	held := q.holdingAt(sender)
	space, stored := q.sharedSpace, size
	isOwn := sender != 0 && held.bytes+size > sharedBytes
	if isOwn {
		space = q.pool.record(sender).link(ownSpace)
	} else if sender == 0 {
		stored += recordLen
	}
	need := space.pagesFor(stored)
	if !q.admits(held, size, need, p) || (need > 0 && !q.pool.reserve(need)) {
		return false
	}
	q.charge(need)
	at, space := q.pool.store(space, stored)
	if sender == 0 {
		sender = at
		at += recordLen
		q.pool.items[sender.page()]++ // the record and the packet leave separately
		q.addSender(sender, l.Sender, p == Urgent)
	}
	r, h := q.pool.record(sender), q.pool.header(at)
	if isOwn {
		r.setLink(ownSpace, space)
	} else {
		q.sharedSpace = space
	}
	h.setSize(size - headerLen)
	h.setNext(0)
	h.setLabel(l)
	q.pool.write(at, pieces)
	if held.packets == 0 {
		r.setLink(firstPacket, at)
	} else {
		q.pool.header(r.link(lastPacket)).setNext(at)
	}
	r.setLink(lastPacket, at)
	r.add(heldPackets, 1)
	r.add(heldBytes, int64(size))
	q.packets++
	return true
}

// addSender writes a new record, and puts it at the end of the round. An urgent sender comes second instead. If it came
// first, it could keep all others waiting.
func (q *Queue) addSender(a address, id uint64, urgent bool) {
	r, bucket := q.pool.record(a), q.bucket(id)
	clear(r)
	r.set(senderID, int64(id))
	r.set(credit, int64(turnTime))
	r.setLink(nextInBucket, *bucket)
	*bucket = a
	q.port.senders.Add(1)
	q.senders++
	if q.senders == 1 {
		r.setLink(nextInRound, a)
		q.last = a
		return
	}
	after := q.last
	if urgent {
		after = q.front()
	}
	before := q.pool.record(after)
	r.setLink(nextInRound, before.link(nextInRound))
	before.setLink(nextInRound, a)
	if after == q.last {
		q.last = a
	}
}

// removeFront removes the record of the sender whose turn it is.
func (q *Queue) removeFront() {
	a := q.front()
	r := q.pool.record(a)
	q.pool.record(q.last).setLink(nextInRound, r.link(nextInRound))
	if bucket := q.bucket(uint64(r.get(senderID))); *bucket == a {
		*bucket = r.link(nextInBucket)
	} else {
		before := q.pool.record(*bucket)
		for before.link(nextInBucket) != a {
			before = q.pool.record(before.link(nextInBucket))
		}
		before.setLink(nextInBucket, r.link(nextInBucket))
	}
	q.port.senders.Add(-1)
	q.senders--
	q.charge(-q.pool.remove(a, recordLen, &q.sharedSpace))
}

func (q *Queue) charge(pages int) {
	if pages != 0 {
		q.port.pages.Add(int32(pages))
		q.network.pages.Add(int32(pages))
	}
}

// Choose gives the turn to the next sender that has time left, and whose first packet is ready. It returns false if no
// packet is ready.
func (q *Queue) Choose(ready func(Label) bool) bool {
	for waiting := 0; waiting < q.senders; q.Skip() {
		if !ready(q.Front().Label()) {
			waiting++
			continue
		}
		r := q.pool.record(q.front())
		if r.get(credit) > 0 {
			return true
		}
		r.add(credit, int64(turnTime))
		waiting = 0
	}
	return false
}

// Skip gives the turn to the next sender. The queue must not be empty.
func (q *Queue) Skip() { q.last = q.front() }

// Spend charges the sender whose turn it is for the time in which the port has received from it.
func (q *Queue) Spend(d time.Duration) {
	r := q.pool.record(q.front())
	r.set(credit, max(r.get(credit)-int64(d), -int64(maxDebt)))
}

// Front returns the position of the first packet, which is the oldest one of the sender whose turn it is. The queue must
// not be empty.
func (q *Queue) Front() Cursor { return q.cursorAt(q.front()) }

// Oldest returns the position of a sender's oldest packet, or false if it has none.
func (q *Queue) Oldest(sender uint64) (Cursor, bool) {
	if a := q.find(sender); a != 0 {
		return q.cursorAt(a), true
	}
	return Cursor{}, false
}

// Remove removes a packet, which must be the first one, or the oldest of a sender that has more. After a sender's last
// packet, the next sender has its turn.
func (q *Queue) Remove(c Cursor) {
	r := c.record()
	at, own := r.link(firstPacket), r.link(ownSpace)
	h := q.pool.header(at)
	size := headerLen + h.size()
	r.setLink(firstPacket, h.next())
	q.charge(-q.pool.remove(at, size, &q.sharedSpace, &own))
	r.setLink(ownSpace, own)
	r.add(heldPackets, -1)
	r.add(heldBytes, -int64(size))
	q.packets--
	if r.get(heldPackets) == 0 {
		q.removeFront()
	}
}

// SetOverloaded stores a time for [Cursor.Overloaded]. The queue forgets it with the sender's last packet.
func (q *Queue) SetOverloaded(sender uint64, until time.Duration) {
	if a := q.find(sender); a != 0 {
		q.pool.record(a).set(overloadedUntil, int64(until))
	}
}

// Fronts yields the position of each sender's oldest packet. The caller must not add or remove packets meanwhile.
func (q *Queue) Fronts() iter.Seq[Cursor] {
	return func(yield func(Cursor) bool) {
		a := q.last
		for range q.senders {
			a = q.pool.record(a).link(nextInRound)
			if !yield(q.cursorAt(a)) {
				return
			}
		}
	}
}

// All is like Fronts, for all packets.
func (q *Queue) All() iter.Seq[Cursor] {
	return func(yield func(Cursor) bool) {
		for c := range q.Fronts() {
			for ; c.at != 0; c.at = q.pool.header(c.at).next() {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// A Cursor is the position of a packet in a Queue. It is valid until that packet is removed.
type Cursor struct {
	queue      *Queue
	sender, at address
}

func (q *Queue) cursorAt(sender address) Cursor {
	return Cursor{q, sender, q.pool.record(sender).link(firstPacket)}
}

func (c Cursor) record() record { return c.queue.pool.record(c.sender) }
func (c Cursor) header() header { return c.queue.pool.header(c.at) }

// Label returns the label of the packet.
func (c Cursor) Label() Label { return c.header().label(uint64(c.record().get(senderID))) }

// SetLabel replaces the label of the packet, apart from its Sender.
func (c Cursor) SetLabel(l Label) { c.header().setLabel(l) }

// Overloaded reports whether "now" is before the time that [Queue.SetOverloaded] has stored for the packet's sender.
func (c Cursor) Overloaded(now time.Duration) bool {
	return int64(now) < c.record().get(overloadedUntil)
}

// AppendPieces appends the bytes of the packet to pieces. A packet of up to 8,000 bytes has one piece.
func (c Cursor) AppendPieces(pieces [][]byte) [][]byte {
	return c.queue.pool.appendPieces(pieces, c.at)
}

// Next returns the packet that is first once this one and those before it are removed. It returns false if there is none,
// or if that packet belongs to a further sender that has no time left.
func (c Cursor) Next() (Cursor, bool) {
	if next := c.header().next(); next != 0 {
		return Cursor{c.queue, c.sender, next}, true
	}
	next := c.queue.cursorAt(c.record().link(nextInRound))
	return next, c.sender != c.queue.last && next.record().get(credit) > 0
}
