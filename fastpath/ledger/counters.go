// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"sync/atomic"

	"picot.dev/picot/fastpath/walk"
)

// Counters are the totals of one port since it was added. Each value only grows. The values are read one by
// one, so under traffic they may not add up exactly.
type Counters struct {
	RX, RXBytes uint64 // the numbers of frames and bytes received from the port
	TX, TXBytes uint64 // the numbers of frames and bytes sent to the port
	// TXMerged counts the sent frames that were merged into the preceding TCP segment. The device's own
	// counters do not include them.
	TXMerged uint64
	// TXBusy counts the sent frames that the kernel reported as dropped (EBUSY).
	TXBusy uint64
	// Errors counts the ICMP errors that were sent in response to dropped frames of this port.
	Errors uint64
	// Marked counts the received frames that got an ECN congestion mark because they had waited too long.
	Marked uint64
	// Bogus counts the invalid descriptors that the kernel returned. An example is a descriptor for a buffer
	// that the kernel was never given.
	Bogus uint64
	// Verdicts counts the received frames by verdict, and Drops counts the dropped and the consumed ones by
	// reason. So the sum of Drops is Verdicts[Dropped] + Verdicts[Consumed].
	Verdicts [walk.NumVerdicts]uint64
	Drops    [walk.NumReasons]uint64
}

// These constants are the indexes of a device's counters in a [Row]. Their order is part of the format of a takeover.
const (
	RX = iota
	RXBytes
	TX
	TXBytes
	TXBusy
	TXMerged
	icmpErrors
	Marked
	Bogus
	// firstVerdict is the index at which the counters for the verdicts begin, one for each verdict. The
	// counter for Dropped stays 0, because each dropped frame is counted under its drop reason instead.
	// The same holds for the last verdict, Consumed, which has no counter.
	firstVerdict
	FirstDrop = firstVerdict + int(walk.Consumed) // the counters for the drop reasons begin here
	RowLen    = FirstDrop + int(walk.NumReasons)
)

// verdictCell returns the counter for a sent frame with this verdict. If the walk has ended the frame, its buffer held an
// ICMP error or a request.
func verdictCell(v walk.Verdict) int {
	if v == walk.Dropped || v == walk.Consumed {
		return icmpErrors
	}
	return firstVerdict + int(v)
}

// Row holds one worker's counters for one device. Each worker has its own array of rows, so workers never share
// a cache line.
type Row [RowLen]atomic.Uint64

// Row returns the counters of a device. Any goroutine may call it.
func (l *Ledger) Row(row int) *Row { return &l.rows[row] }

// Add increases a counter by n. Only the worker that owns these counters may call it, so an atomic load and
// store suffice.
func (r *Row) Add(cell int, n uint64) { r[cell].Store(r[cell].Load() + n) }

// AddEnded counts n datagrams that were received, and that no worker has seen.
func (r *Row) AddEnded(reason walk.DropReason, n uint64) {
	r.Add(RX, n)
	r.Add(FirstDrop+int(reason), n)
}

// Reset sets all counters to 0.
func (r *Row) Reset() {
	for i := range r {
		r[i].Store(0)
	}
}

// AddTo adds the counters to c.
func (r *Row) AddTo(c *Counters) {
	c.RX += r[RX].Load()
	c.RXBytes += r[RXBytes].Load()
	c.TX += r[TX].Load()
	c.TXBytes += r[TXBytes].Load()
	c.TXBusy += r[TXBusy].Load()
	c.TXMerged += r[TXMerged].Load()
	c.Errors += r[icmpErrors].Load()
	c.Marked += r[Marked].Load()
	c.Bogus += r[Bogus].Load()
	for v := walk.Local; v < walk.Consumed; v++ {
		c.Verdicts[v] += r[verdictCell(v)].Load()
	}
	for i := range c.Drops {
		n := r[FirstDrop+i].Load()
		c.Drops[i] += n
		c.Verdicts[walk.DropReason(i).Verdict()] += n
	}
}

// tally accumulates the counts of the current ingress device. Publishing them together takes one atomic
// store per counter instead of one per frame.
type tally struct {
	count   [RowLen]int32
	touched []uint16
	bytes   uint64
	// received is the number of received frames that have been published, for all ports. It is never reset.
	received uint64
}

func newTally() tally { return tally{touched: make([]uint16, 0, RowLen)} }

func (t *tally) add(cell, n int) {
	if t.count[cell] == 0 && n != 0 {
		t.touched = append(t.touched, uint16(cell))
	}
	t.count[cell] += int32(n)
}

// count increases a counter of any device.
func (l *Ledger) count(row uint16, cell, n int) {
	if row == l.ingress {
		l.tally.add(cell, n)
	} else {
		l.rows[row].Add(cell, uint64(n))
	}
}

// Publish makes all counts visible in the rows.
func (l *Ledger) Publish() {
	t, r := &l.tally, &l.rows[l.ingress]
	t.received += uint64(t.count[RX])
	for _, c := range t.touched {
		r.Add(int(c), uint64(t.count[c]))
		t.count[c] = 0
	}
	t.touched = t.touched[:0]
	if t.bytes != 0 {
		r.Add(RXBytes, t.bytes)
		t.bytes = 0
	}
}

// Frames returns the number of received frames in all rows, including those of devices that are gone.
func (l *Ledger) Frames() uint64 { return l.tally.received }
