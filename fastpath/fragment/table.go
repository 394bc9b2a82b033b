// SPDX-License-Identifier: Apache-2.0

package fragment

import (
	"hash/maphash"
	"sync/atomic"
	"time"
)

const (
	// Lifetime is how long an incomplete datagram is remembered after its latest fragment. A sender may reuse the
	// Identification, and the new datagram's fragments may arrive before its first.
	Lifetime = 2 * time.Second
	// tickShift converts nanoseconds to ticks of about a millisecond.
	tickShift = 20
	lifeTicks = int32(Lifetime >> tickShift)
	// maxUnits is the length of the longest datagram.
	maxUnits = 1 << 16 / unit
	// ways is the number of slots in which a datagram can be.
	ways = 8
)

// Table remembers an outcome of type R for each datagram whose fragments are on their way. It forgets a datagram once
// all its bytes have been seen, so an outcome never holds for more than 64 KiB of data.
//
// Its size is fixed. If there is no room, the sender with the most records loses its oldest, so a flood of first
// fragments displaces only the records of its own sender.
//
// Any number of goroutines may use a Table at once, and no method allocates or locks. All times are nanoseconds of one
// monotonic clock.
type Table[R ~uint8] struct {
	seed maphash.Seed
	sets []set
}

type set [ways]slot

// slot holds one datagram. Two writers may leave the record of one with the use of the other. Then neither datagram
// is found, which is harmless.
type slot struct {
	record atomic.Uint64 // a record, or 0 if the slot is free
	use    atomic.Uint64 // the sender in the upper half, and the tick of the latest fragment in the lower
}

// record consists of the upper 40 bits of a key, the outcome, and a signed balance of 16 bits. Until the last fragment
// shows the length of the datagram, the balance is minus the units that were seen. Then it is the units that are missing.
type record uint64

const outcomeShift, keyShift = 16, 24

func newRecord(f Fragment, outcome uint8, balance int32) record {
	return record(f.key>>keyShift<<keyShift | uint64(outcome)<<outcomeShift | uint64(uint16(balance)))
}

func (r record) outcome() uint8 { return uint8(r >> outcomeShift) }
func (r record) balance() int32 { return int32(int16(r)) }

// after returns the record after the later fragment f, or 0 if the datagram can have no further fragment.
func (r record) after(f Fragment) record {
	balance := r.balance() - f.size
	lengthKnown := r.balance() > 0
	if !lengthKnown && f.total != 0 {
		lengthKnown = true
		balance += f.total
	}
	if (lengthKnown && balance <= 0) || balance <= -maxUnits {
		return 0
	}
	return newRecord(f, r.outcome(), balance)
}

func (f Fragment) useAt(now int64) uint64 {
	return uint64(f.sender)<<32 | uint64(uint32(now>>tickShift))
}

// lastUse returns the sender of the slot's datagram, and the ticks since its latest fragment. These are negative if
// another goroutine has read the clock later.
func (s *slot) lastUse(now int64) (sender uint32, age int32) {
	use := s.use.Load()
	return uint32(use >> 32), int32(uint32(now>>tickShift) - uint32(use))
}

func expired(age int32) bool { return age > lifeTicks || age < -lifeTicks }

// NewTable returns a Table with room for about n datagrams. Each takes 16 bytes.
func NewTable[R ~uint8](n int) *Table[R] {
	return &Table[R]{seed: maphash.MakeSeed(), sets: make([]set, max(n/ways, 1))}
}

// Decide records the outcome for the datagram of the first fragment f. It replaces that of an earlier datagram with the
// same Identification.
func (t *Table[R]) Decide(f Fragment, outcome R, now int64) {
	for {
		s, old := t.find(f, now)
		if s == nil {
			s, old = t.setOf(f).vacate(f.sender, now)
		}
		s.use.Store(f.useAt(now)) // first, so that no other writer takes the new record for expired
		if s.record.CompareAndSwap(uint64(old), uint64(newRecord(f, uint8(outcome), -f.size))) {
			return
		}
	}
}

// Follow returns the outcome for the datagram of the later fragment f, or false if its first fragment is not known.
// It counts the fragment's bytes, so call it only once for each fragment.
func (t *Table[R]) Follow(f Fragment, now int64) (outcome R, known bool) {
	for {
		s, old := t.find(f, now)
		if s == nil {
			return 0, false
		}
		s.use.Store(f.useAt(now))
		if s.record.CompareAndSwap(uint64(old), uint64(old.after(f))) {
			return R(old.outcome()), true
		}
	}
}

// Revise changes the outcome for those fragments of the datagram of f that Follow has not seen yet.
func (t *Table[R]) Revise(f Fragment, outcome R, now int64) {
	for {
		s, old := t.find(f, now)
		if s == nil || s.record.CompareAndSwap(uint64(old), uint64(newRecord(f, uint8(outcome), old.balance()))) {
			return
		}
	}
}

func (t *Table[R]) setOf(f Fragment) *set {
	return &t.sets[f.key&(1<<keyShift-1)*uint64(len(t.sets))>>keyShift]
}

// find returns the slot and the record of the datagram of f, or nil.
func (t *Table[R]) find(f Fragment, now int64) (*slot, record) {
	slots := t.setOf(f)
	for i := range slots {
		s := &slots[i]
		if r := s.record.Load(); r != 0 && r>>keyShift == f.key>>keyShift {
			if sender, age := s.lastUse(now); sender == f.sender && !expired(age) {
				return s, record(r)
			}
		}
	}
	return nil, 0
}

// vacate chooses the slot for a new datagram of the given sender, and returns it with its present record.
func (x *set) vacate(newcomer uint32, now int64) (*slot, record) {
	var records [ways]record
	var senders [ways]uint32
	var ages [ways]int32
	for i := range x {
		records[i] = record(x[i].record.Load())
		senders[i], ages[i] = x[i].lastUse(now)
		if records[i] == 0 || expired(ages[i]) {
			return &x[i], records[i]
		}
	}
	victim, most := 0, 0
	for i, sender := range senders {
		held := 0
		if sender == newcomer {
			held++
		}
		for _, other := range senders {
			if other == sender {
				held++
			}
		}
		if held > most || (held == most && ages[i] > ages[victim]) {
			victim, most = i, held
		}
	}
	return &x[victim], records[victim]
}
