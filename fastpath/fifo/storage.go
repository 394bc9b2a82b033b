// SPDX-License-Identifier: Apache-2.0

package fifo

import (
	"encoding/binary"
	"time"
)

// This file has the two kinds of items in the pages of a Queue: packets, and a record for each sender. The records are
// in the pages too, so that a Network's senders use up only that Network's room.
//
// Items leave in any order, so a page is free when its last item has left.

// An address is an offset in the Pool's memory, plus one. The zero value is no address.
type address uint32

func addressOf(g page) address { return address(g)*pageSize + 1 }

func (a address) page() page  { return page((a - 1) / pageSize) }
func (a address) offset() int { return int((a - 1) % pageSize) }

// room returns the number of bytes from a to the end of its page.
func (a address) room() int {
	if a == 0 {
		return 0
	}
	return pageSize - a.offset()
}

// pagesFor returns the number of new pages that an item takes if the free space begins at a. An item that does not fit
// there begins a new page, so that its headers are contiguous.
func (a address) pagesFor(size int) int {
	if size <= a.room() {
		return 0
	}
	return (size + pageSize - 1) / pageSize
}

// store returns the address for a new item, and the address of the free space after it. The caller must have reserved
// free.pagesFor(size) pages.
func (p *Pool) store(free address, size int) (item, rest address) {
	item = free
	if size > free.room() {
		item = addressOf(p.take())
	}
	g, end := item.page(), item.offset()+size
	p.items[g]++
	for ; end > pageSize; end -= pageSize {
		p.next[g] = p.take()
		g = p.next[g]
		p.items[g]++
	}
	if end == pageSize {
		return item, 0
	}
	return item, addressOf(g) + address(end)
}

// remove frees an item, and returns the number of pages that were freed with it. It clears the addresses of free space
// that are in those pages.
func (p *Pool) remove(item address, size int, free ...*address) (freed int) {
	for g, end := item.page(), item.offset()+size; end > 0; end -= pageSize {
		next := p.next[g]
		p.items[g]--
		if p.items[g] == 0 {
			for _, a := range free {
				if *a != 0 && a.page() == g {
					*a = 0
				}
			}
			p.free(g)
			freed++
		}
		g = next
	}
	return freed
}

// A Label describes a packet.
type Label struct {
	Sender   uint64        // the packets of one sender keep their order
	Since    time.Duration // the time at which the packet was queued
	Record   uint32        // the packet's record in a capture
	Ingress  uint16        // the device that the packet came from
	Segments uint16        // the number of segments of a packet with a virtio header; 0 for an ordinary frame
	Gone     uint16        // the number of those segments that have left singly
	Verdict  uint8         // selects the counter of the ingress device for a delivered packet
	Fragment bool          // true for an IP fragment
}

// A header precedes the bytes of each packet. It holds their number, the address of the sender's next packet, and the
// Label without the Sender.
type header []byte

const headerLen = 32

func (p *Pool) header(a address) header { return p.memory[a-1:][:headerLen] }

func (h header) size() int         { return int(binary.NativeEndian.Uint32(h)) }
func (h header) next() address     { return address(binary.NativeEndian.Uint32(h[4:])) }
func (h header) setSize(n int)     { binary.NativeEndian.PutUint32(h, uint32(n)) }
func (h header) setNext(a address) { binary.NativeEndian.PutUint32(h[4:], uint32(a)) }

func (h header) label(sender uint64) Label {
	return Label{
		Sender:   sender,
		Since:    time.Duration(binary.NativeEndian.Uint64(h[8:])),
		Record:   binary.NativeEndian.Uint32(h[16:]),
		Ingress:  binary.NativeEndian.Uint16(h[20:]),
		Segments: binary.NativeEndian.Uint16(h[22:]),
		Gone:     binary.NativeEndian.Uint16(h[24:]),
		Verdict:  h[26],
		Fragment: h[27] != 0,
	}
}

func (h header) setLabel(l Label) {
	binary.NativeEndian.PutUint64(h[8:], uint64(l.Since))
	binary.NativeEndian.PutUint32(h[16:], l.Record)
	binary.NativeEndian.PutUint16(h[20:], l.Ingress)
	binary.NativeEndian.PutUint16(h[22:], l.Segments)
	binary.NativeEndian.PutUint16(h[24:], l.Gone)
	h[26] = l.Verdict
	h[27] = 0
	if l.Fragment {
		h[27] = 1
	}
}

// write copies the pieces behind the header at a.
func (p *Pool) write(a address, pieces [][]byte) {
	g, at := a.page(), a.offset()+headerLen
	for _, b := range pieces {
		for len(b) > 0 {
			if at == pageSize {
				g, at = p.next[g], 0
			}
			n := copy(p.bytes(g)[at:], b)
			at += n
			b = b[n:]
		}
	}
}

// appendPieces is the inverse of write.
func (p *Pool) appendPieces(pieces [][]byte, a address) [][]byte {
	g, at := a.page(), a.offset()+headerLen
	for left := p.header(a).size(); ; g, at = p.next[g], 0 {
		n := min(left, pageSize-at)
		pieces = append(pieces, p.bytes(g)[at:at+n])
		left -= n
		if left == 0 {
			return pieces
		}
	}
}

// A record describes a sender that has packets in a Queue. Each of its fields has 8 bytes.
type record []byte

// These are the offsets of a record's fields. A link holds an address, and a number anything else.
type (
	link   int
	number int
)

const (
	nextInBucket link = 8 * iota
	nextInRound
	firstPacket
	lastPacket
	ownSpace // the free space in the sender's own pages

	senderID number = 8 * iota
	heldPackets
	heldBytes       // with the headers
	credit          // the time that is left of the sender's turn; negative after a longer delivery
	overloadedUntil // see Queue.SetOverloaded

	recordLen = 8 * iota
)

func (p *Pool) record(a address) record { return p.memory[a-1:][:recordLen] }

func (r record) link(f link) address       { return address(binary.NativeEndian.Uint64(r[f:])) }
func (r record) setLink(f link, a address) { binary.NativeEndian.PutUint64(r[f:], uint64(a)) }
func (r record) get(f number) int64        { return int64(binary.NativeEndian.Uint64(r[f:])) }
func (r record) set(f number, n int64)     { binary.NativeEndian.PutUint64(r[f:], uint64(n)) }
func (r record) add(f number, n int64)     { r.set(f, r.get(f)+n) }
