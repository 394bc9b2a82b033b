// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"reflect"
	"sync/atomic"
	"testing"

	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
)

// capturing returns a Ledger that receives from port A, and its capture of all frames.
func capturing(t *testing.T) (*Node, *Ledger, *Capture) {
	const ports = 8
	n := NewNode(t)
	l := New(Options{
		Rows: ports + 1, FirstUplink: ports, Walk: walk.New(ports, walk.DefaultLimits()),
		Clock: func() int64 { return 0 }, Watchers: new(atomic.Int32),
	})
	l.Use(n.Snapshot())
	l.SetIngress(n.PortA.Index())
	c, err := NewCapture(CaptureOptions{Snaplen: 64}, 1, []*Ledger{&l})
	testkit.Must(t, err)
	l.Attach(c)
	return n, &l, c
}

// decide passes a frame for port B through the Ledger up to its verdict.
func decide(t *testing.T, n *Node, l *Ledger) *walk.Frame {
	b := UDPTo(t, MACB, IPB, 9)
	frames := []walk.Frame{{Buf: b, Len: len(b)}}
	l.Received(frames)
	l.options.Walk.FromPort(l.tables, l.tables.PortByID(n.PortA), frames)
	l.Decided(0, &frames[0])
	return &frames[0]
}

func TestPanicInACaptureLeavesTheCountersRight(t *testing.T) {
	for name, damage := range map[string]func(*Capture){
		"before the walk": func(c *Capture) { c.records = nil },
		"after sending":   func(c *Capture) { c.workers[0].finished = nil },
	} {
		n, l, c := capturing(t)
		damage(c)
		for range 10 {
			entry := l.Queued(decide(t, n, l))
			l.Done()
			l.Sent(n.PortB.Index(), []xsk.Desc{{Len: 60}}, []Entry{entry})
		}
		l.Publish()
		var got Counters
		l.Row(n.PortA.Index()).AddTo(&got)
		if got.RX != 10 || got.Verdicts[walk.Local] != 10 || c.Panic() == nil {
			t.Errorf("%s: got the verdicts %v and the panic %v, want 10 local frames and a panic", name, got.Verdicts, c.Panic())
		}
	}
}

// A record has one reason, but the fragments of its frame can end in different ways.
func TestRecordCountsItsFirstReasonAndMissesTheOthers(t *testing.T) {
	n, l, c := capturing(t)
	f := decide(t, n, l)
	for _, reason := range []walk.DropReason{walk.ReasonTXFull, walk.ReasonNoFreeFrame, walk.ReasonTXFull} {
		l.Lost(f, reason)
	}
	l.Done()
	var got Captured
	var missed uint64
	records := c.Drain(func(r *Captured) { got = *r })
	c.Missed(func(_ bool, _ int, frames uint64) { missed += frames })
	if records != 1 || got.Reason != walk.ReasonTXFull || got.Frames() != 2 || missed != 1 {
		t.Errorf("got %d records, %d frames for %s, and %d missed; want 1, 2 for tx_full, and 1", records, got.Frames(), got.Reason, missed)
	}
}

// A capture stays within its memory limit for any number of workers and any snaplen. A capture with usual settings
// gets the maximum number of records.
func TestCaptureMemoryIsBounded(t *testing.T) {
	slot := int(reflect.TypeFor[capSlot]().Size())
	size := int(reflect.TypeFor[record]().Size())
	for _, x := range []struct{ workers, snaplen, each int }{
		{1, 128, maxRecords}, {8, 128, maxRecords}, {1, MaxSnaplen, 4096}, {8, MaxSnaplen, 2048}, {16, MaxSnaplen, 1024},
		{64, MaxSnaplen, 256}, {64, 64, 1024}, {33, 1, 2048},
	} {
		c := &Capture{options: CaptureOptions{Snaplen: x.snaplen}}
		c.makeRecords(x.workers)
		total := (cap(c.taken) + len(c.records)) * slot
		total += cap(c.data) + len(c.records)*size + cap(c.joined)
		for _, w := range c.workers {
			total += (w.returned.Cap() + w.finished.Cap()) * slot
		}
		if each := len(c.records) / x.workers; each != x.each || total > CaptureMemory(x.workers) || size > recordSize {
			t.Errorf("%d workers, %d bytes: %d records of %d bytes each, want %d; %d bytes", x.workers, x.snaplen, each, size, x.each, total)
		}
	}
}
