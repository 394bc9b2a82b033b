// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"cmp"
	"runtime/debug"
	"sync/atomic"

	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/spsc"
)

// This file manages a worker's capture records. capture_received.go and capture_sent.go decide which frames get one.

// record holds one captured frame. Each record has one block of the capture's memory, so a longer frame continues in a
// chain of further records, which have only the fields next and owner.
type record struct {
	Captured
	next  capSlot
	owner int32 // the ID of the worker that can fill this record
	row   int32 // the index of the device in the workers' arrays of counters for which a miss is counted
	kept  int32 // the number of bytes in the chain
	outer int32 // the number of bytes at the start of the chain that Drain leaves out
	// missed is true if there was no room for the frame's bytes. hidden is true if Drain must only return the record.
	missed, hidden bool
	// run is true for segments that an uplink has received one by one, each behind runOuter bytes of outer headers.
	run      bool
	runOuter uint8

	// The record's frame can be in several queues, as segments or fragments, and those may belong to another worker.
	// holds counts them. The worker that releases the last hold completes the record.
	holds    atomic.Int32
	lost     atomic.Int32  // how many of those frames were dropped
	lostWith atomic.Uint32 // the drop reason of the first one
	// lostOtherwise counts those of them with another reason. A record has only one, so the capture has missed these.
	lostOtherwise atomic.Int32
}

// A token identifies the record of a frame that is being sent. Its low 22 bits hold the record's number, and its high 8
// bits, which are never all 0, tell which capture the record belongs to. A token without a number means that the
// capture has already dealt with the frame. The token 0 means that it has not.
//
// If no record was free for a frame that matches only if sending it fails, its token has the bit tokenUndecided, and in
// place of a number the row for which the miss is then counted. A token with the bit tokenShared has no hold of its own.
type token = uint32

const (
	tokenShift     = 24
	tokenShared    = 1 << (tokenShift - 1)
	tokenUndecided = 1 << (tokenShift - 2)
	tokenSlot      = tokenUndecided - 1
	maxTokens      = 1<<(32-tokenShift) - 1
)

// workerCapture is one worker's state for a capture. Only that worker's thread writes to it.
type workerCapture struct {
	capture *Capture
	id      int32
	now     int64 // the monotonic time for the next record

	free []capSlot // this worker's unused records
	// returned is the ring through which Capture.Drain gives this worker's records back.
	returned *spsc.Ring[capSlot]
	// finished is the ring through which this worker passes the records that it has completed to Capture.Drain.
	finished *spsc.Ring[capSlot]

	received [table.Batch]receivedFrame
	whole    receivedPacket
	repeats  bool     // true while the worker forwards further copies of a frame that the capture has already seen
	pieces   [][]byte // scratch space for the buffers of one frame
}

// try runs f, which must change nothing but the capture. A panic in f ends the recording, and not the worker.
func (c *workerCapture) try(f func()) {
	if c.capture.Panic() != nil {
		return
	}
	defer func() {
		if value := recover(); value != nil {
			c.capture.failed.Store(&CapturePanic{value, debug.Stack()})
		}
	}()
	f()
}

// reserve reports whether n records are free.
func (c *workerCapture) reserve(n int) bool {
	if have := len(c.free); have < n {
		c.free = c.free[:have+c.returned.PopBatch(c.free[have:cap(c.free)])]
	}
	return len(c.free) >= n
}

// take returns a free record without bytes. The caller must have reserved it.
func (c *workerCapture) take() capSlot {
	slot := c.free[len(c.free)-1]
	c.free = c.free[:len(c.free)-1]
	c.capture.record(slot).next = 0
	return slot
}

// open returns a record without bytes that the caller holds, or 0 if none is free.
func (c *workerCapture) open() capSlot {
	if !c.reserve(1) {
		return 0
	}
	slot := c.take()
	*c.capture.record(slot) = record{owner: c.id}
	c.capture.record(slot).holds.Store(1)
	return slot
}

// fill copies at most limit bytes of a frame into an open record. The frame has n bytes, and is the concatenation of the
// pieces.
func (c *workerCapture) fill(slot capSlot, limit, n int, pieces ...[]byte) {
	r := c.capture.record(slot)
	left := min(limit, n)
	r.missed = !c.reserve((left - 1) / c.capture.blockSize)
	if r.missed {
		return
	}
	r.kept = int32(left)
	room := c.capture.block(slot)
	for _, piece := range pieces {
		for len(piece) > 0 && left > 0 {
			if len(room) == 0 {
				next := c.take()
				c.capture.record(slot).next = next
				slot = next
				room = c.capture.block(slot)
			}
			copied := copy(room, piece[:min(len(piece), left)])
			room = room[copied:]
			piece = piece[copied:]
			left -= copied
		}
	}
}

// discard frees a chain of this worker's records. slot may be 0.
func (c *workerCapture) discard(slot capSlot) {
	for ; slot != 0; slot = c.capture.record(slot).next {
		c.free = append(c.free, slot)
	}
}

// describe stores the description of a frame in an open record, and returns its token. If slot is 0, it counts the frame
// as missed for the device with this row, as soon as its verdict matches.
func (c *workerCapture) describe(slot capSlot, row int, frame *Captured) token {
	if slot == 0 {
		if c.capture.wantsVerdict(frame) {
			c.capture.missed[row].Add(uint64(frame.Frames()))
		} else if frame.Reason == walk.ReasonNone {
			return c.capture.token | tokenUndecided | token(row)
		}
		return c.capture.token
	}
	// The records of one batch get different times, so that Drain keeps their order.
	c.now++
	r := c.capture.record(slot)
	r.Captured = *frame
	r.Time = c.capture.began + c.now
	r.row = int32(row)
	return c.capture.token | slot
}

// recordOf returns the record of a token, or nil if it has none in this capture.
func (c *workerCapture) recordOf(t token) *record {
	if t&^(tokenSlot|tokenShared) != c.capture.token || t&tokenSlot == 0 {
		return nil
	}
	return c.capture.record(t & tokenSlot)
}

// lose notes that frames of a record were dropped after the walk, unless the reason is none.
func (c *workerCapture) lose(t token, reason walk.DropReason, frames int) {
	if reason == walk.ReasonNone {
		return
	}
	wanted := c.capture.wantsVerdict(&Captured{Verdict: walk.Dropped, Reason: reason})
	r := c.recordOf(t)
	if r == nil {
		if undecided := t&^(tokenSlot|tokenShared) == c.capture.token|tokenUndecided; undecided && wanted {
			c.capture.missed[t&tokenSlot].Add(uint64(frames))
		}
		return
	}
	r.lost.Add(int32(frames))
	if !r.lostWith.CompareAndSwap(0, uint32(reason)) && r.lostWith.Load() != uint32(reason) {
		r.lostOtherwise.Add(int32(frames))
		if wanted {
			c.capture.missed[r.row].Add(uint64(frames))
		}
	}
}

// release gives up the hold of a token, if it has one. The last hold completes the record.
func (c *workerCapture) release(t token) {
	r := c.recordOf(t)
	if r == nil || t&tokenShared != 0 || r.holds.Add(-1) > 0 {
		return
	}
	r.applyLosses()
	wanted := c.capture.wantsVerdict(&r.Captured)
	if wanted && r.missed {
		c.capture.missed[r.row].Add(uint64(r.Frames()))
	}
	r.hidden = !wanted || r.missed
	if r.hidden && r.owner == c.id {
		c.discard(t & tokenSlot)
		return
	}
	c.finished.Push(t & tokenSlot) // only Drain can return a record to another worker
}

// applyLosses changes the verdict of a record whose frame could not be sent. Only its last holder may call it.
func (r *record) applyLosses() {
	lost := int(r.lost.Load())
	if lost == 0 {
		return
	}
	r.Reply = false
	if r.Reason != walk.ReasonNone {
		return // only the ICMP error about a dropped frame was lost
	}
	r.Verdict = walk.Dropped
	r.Reason = walk.DropReason(r.lostWith.Load())
	r.Delivered = max(r.Segments-lost, 0)
	if counted := lost - int(r.lostOtherwise.Load()); counted != r.Frames() {
		r.Counted = counted
	}
}

// show calls f with the frame of a complete record, and returns the number of calls. Only Capture.Drain may call it.
//
// A pod that has got the merged datagrams of a tunnel (package gro) may forward them as one packet. show cuts that
// packet again, because a reader would find only its first TCP segment. It also cuts a run as its uplink has received it.
func (r *record) show(snaplen int, f func(*Captured)) int {
	p := r.runSegments()
	if p == nil && !r.run {
		p = r.tunnelDatagrams()
	}
	if p == nil {
		r.Data = r.Data[:min(len(r.Data), snaplen)]
		f(&r.Captured)
		return 1
	}
	datagram := r.Captured
	datagram.Segments, datagram.SegmentLen = 0, 0
	outer := r.Data[:r.runOuter]
	room := make([]byte, len(outer)+p.Len(0))
	for i := range p.Count() {
		datagram.Len = len(outer) + p.Len(i)
		datagram.Data = room[:datagram.Len]
		srv6.PutOuter(datagram.Data, outer)
		p.Cut(i, datagram.Data[len(outer):])
		f(&datagram)
	}
	return p.Count()
}

// limit returns the number of bytes to keep of the record's frame. A run is kept whole if each of its segments would be.
func (r *record) limit(snaplen int) int {
	if r.run && cmp.Or(r.SegmentLen, r.Len) <= snaplen {
		return max(snaplen, r.Len)
	}
	return snaplen
}

// runSegments returns the record's packet if it is a complete run with one verdict. Otherwise it returns nil.
func (r *record) runSegments() *offload.Packet {
	if !r.run || r.Delivered > 0 || r.Counted > 0 || len(r.Data) < r.Len {
		return nil
	}
	p := new(offload.Packet)
	if !p.AcceptCaptured(r.Data[r.runOuter:], cmp.Or(r.SegmentLen, r.Len)-int(r.runOuter)) {
		return nil
	}
	return p
}

// tunnelDatagrams returns the record's packet if it is complete, and consists of a tunnel's datagrams with one verdict.
// Otherwise it returns nil.
func (r *record) tunnelDatagrams() *offload.Packet {
	var l packet.Layout
	if r.Segments < 2 || r.Delivered > 0 || r.Counted > 0 || !packet.Parse(r.Data, &l) || l.Proto != packet.ProtoUDP {
		return nil
	}
	p := new(offload.Packet)
	if !packet.IsTCP(r.Data) || !p.AcceptCaptured(r.Data, r.SegmentLen) || p.Count() != r.Segments {
		return nil
	}
	// A long TCP packet that its sender has wrapped in a tunnel has the tunnel's header only once.
	second := make([]byte, p.Len(1))
	p.Cut(1, second)
	if !packet.IsTCP(second) {
		return nil
	}
	return p
}
