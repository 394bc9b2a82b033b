// SPDX-License-Identifier: Apache-2.0

package fifo

import (
	"encoding/binary"
	"time"
)

const (
	// MaxPackets is the length of a full queue of short packets.
	MaxPackets = 16384
	// A packet that completes earlier ones may exceed the limits by this much, which is several datagrams of 64 KiB.
	extraPages, extraPackets = 64, 512
)

// A Label describes a packet.
type Label struct {
	Since    time.Duration // the time at which the packet was queued
	Follows  uint64        // the number of packets that must first leave another queue
	Record   uint32        // the packet's record in a capture
	Ingress  uint16        // the device that the packet came from
	Verdict  uint8         // selects the counter of that device for a delivered packet
	Segments uint16        // the number of segments of a packet with a virtio header; 0 for an ordinary frame
	Fragment bool          // true for an IP fragment
}

// Each packet follows a header with its length and its Label. A header with the length 0 ends a page early, and so does
// a rest of the page that is shorter than a header.
const headerLen = 32

func putHeader(h []byte, size int, l Label) {
	binary.NativeEndian.PutUint32(h, uint32(size))
	binary.NativeEndian.PutUint32(h[4:], l.Record)
	binary.NativeEndian.PutUint64(h[8:], uint64(l.Since))
	binary.NativeEndian.PutUint16(h[16:], l.Ingress)
	h[18] = l.Verdict
	binary.NativeEndian.PutUint16(h[20:], l.Segments)
	binary.NativeEndian.PutUint64(h[24:], l.Follows)
	h[22] = 0
	if l.Fragment {
		h[22] = 1
	}
}

// A Queue is a list of packets for one port. The zero value is empty.
type Queue struct {
	pool          *Pool
	port, network *Usage

	head    Cursor
	last    page
	tail    int // the offset of the free space in the last page
	pages   int
	packets int
}

// Bind names the Pool, and the usages that count the queue's pages. Call it before the first Push. It has no effect
// unless the queue is empty.
func (q *Queue) Bind(p *Pool, port, network *Usage) {
	if q.packets == 0 {
		*q = Queue{pool: p, port: port, network: network}
	}
}

// Len returns the number of packets.
func (q *Queue) Len() int { return q.packets }

// pressure returns a number of pages that reaches Pool.shared when the queue is full. So the more a port and its
// Network hold, the more they must leave to others. This is the dynamic threshold of Choudhury and Hahne (IEEE/ACM
// Transactions on Networking 6(2), 1998).
func (q *Queue) pressure() int {
	return int(q.pool.used.Load() + (q.port.pages.Load()+q.network.pages.Load())/2)
}

// NearlyFull reports whether the queue has reached three quarters of a limit.
func (q *Queue) NearlyFull() bool {
	if q.packets == 0 {
		return false
	}
	room := (q.pool.shared() - q.pressure()) / 2 // each further page counts twice
	return q.packets >= MaxPackets*3/4 || int(q.port.pages.Load()) >= 3*room
}

// Push appends a copy of the concatenated pieces, which must not be empty. It returns false if the queue is full.
// "completes" is true if earlier packets of the queue are useless without this one.
func (q *Queue) Push(l Label, pieces [][]byte, completes bool) bool {
	size := 0
	for _, b := range pieces {
		size += len(b)
	}
	maxPackets, maxPressure := MaxPackets, q.pool.shared()
	if completes {
		maxPackets += extraPackets
		maxPressure += extraPages
	}
	// A packet that does not fit into the last page begins a new one, so that its headers are contiguous.
	need := 0
	if q.packets == 0 || q.tail+headerLen+size > pageSize {
		need = (headerLen + size + pageSize - 1) / pageSize
	}
	// A packet that needs no page must not pass either, or only the first fragments of datagrams would.
	if q.packets >= maxPackets || q.pressure()+need > maxPressure || (need > 0 && !q.pool.reserve(need)) {
		return false
	}
	if need > 0 {
		q.charge(need)
		q.beginPage()
	}
	putHeader(q.pool.bytes(q.last)[q.tail:], size, l)
	q.tail += headerLen
	for _, b := range pieces {
		q.write(b)
	}
	q.packets++
	return true
}

func (q *Queue) charge(n int) {
	q.pages += n
	q.port.pages.Add(int32(n))
	q.network.pages.Add(int32(n))
}

// beginPage takes the first page of a packet.
func (q *Queue) beginPage() {
	if q.packets == 0 {
		q.last = q.pool.take()
		q.tail = 0
		q.head = Cursor{pool: q.pool, page: q.last}
		return
	}
	if q.tail+headerLen <= pageSize {
		putHeader(q.pool.bytes(q.last)[q.tail:], 0, Label{})
	}
	q.grow()
}

func (q *Queue) grow() {
	g := q.pool.take()
	q.pool.next[q.last] = g
	q.last = g
	q.tail = 0
}

func (q *Queue) write(b []byte) {
	for len(b) > 0 {
		if q.tail == pageSize {
			q.grow()
		}
		n := copy(q.pool.bytes(q.last)[q.tail:], b)
		q.tail += n
		b = b[n:]
	}
}

// Front returns the position of the first packet. The queue must not be empty.
func (q *Queue) Front() Cursor { return q.head }

// Pop removes the first packet.
func (q *Queue) Pop() {
	g, n := q.head.page, 0
	q.packets--
	if q.packets > 0 {
		q.head.Next()
	}
	for n < q.pages && (g != q.head.page || q.packets == 0) {
		next := q.pool.next[g]
		q.pool.free(g)
		g = next
		n++
	}
	if n > 0 {
		q.charge(-n)
	}
}

// A Cursor is the position of a packet in a Queue. It is valid until that packet is removed.
type Cursor struct {
	pool *Pool
	page page
	at   int
}

func (c *Cursor) header() []byte { return c.pool.bytes(c.page)[c.at:][:headerLen] }

func (c *Cursor) size() int { return int(binary.NativeEndian.Uint32(c.header())) }

// Label returns the label of the packet.
func (c *Cursor) Label() Label {
	h := c.header()
	return Label{
		Record:   binary.NativeEndian.Uint32(h[4:]),
		Since:    time.Duration(binary.NativeEndian.Uint64(h[8:])),
		Follows:  binary.NativeEndian.Uint64(h[24:]),
		Ingress:  binary.NativeEndian.Uint16(h[16:]),
		Verdict:  h[18],
		Segments: binary.NativeEndian.Uint16(h[20:]),
		Fragment: h[22] != 0,
	}
}

// SetLabel replaces the label of the packet.
func (c *Cursor) SetLabel(l Label) { putHeader(c.header(), c.size(), l) }

// AppendPieces appends the bytes of the packet to pieces. A packet of up to 8,000 bytes has one piece.
func (c *Cursor) AppendPieces(pieces [][]byte) [][]byte {
	g, at := c.page, c.at+headerLen
	for left := c.size(); ; g, at = c.pool.next[g], 0 {
		n := min(left, pageSize-at)
		pieces = append(pieces, c.pool.bytes(g)[at:at+n])
		left -= n
		if left == 0 {
			return pieces
		}
	}
}

// Next moves to the following packet, which must exist.
func (c *Cursor) Next() {
	for c.at += headerLen + c.size(); c.at > pageSize; c.at -= pageSize {
		c.page = c.pool.next[c.page]
	}
	if c.at+headerLen > pageSize || c.size() == 0 {
		c.page = c.pool.next[c.page]
		c.at = 0
	}
}
