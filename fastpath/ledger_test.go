// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/testkit"
)

// books compares an engine's counters, flow logs and a capture of all devices. ledger_traffic_test.go has the traffic.
type books struct {
	*testing.T
	*rand.Rand
	engine           *Engine
	capture          *ledger.Capture
	logged, captured map[walk.DropReason]uint64
	// mayMiss is true if the traffic has packets without a frame, packets whose segments can end for several reasons,
	// or more waiting frames than the capture has records.
	mayMiss bool
	filter  filter.Set
}

func (b *books) open(e *Engine) {
	var err error
	b.engine = e
	b.capture, err = e.StartCapture(ledger.CaptureOptions{Snaplen: 128, Filter: b.filter})
	testkit.Must(b, err)
	b.logged = map[walk.DropReason]uint64{}
	b.captured = map[walk.DropReason]uint64{}
}

// read takes what the capture and the flow logs have so far.
func (b *books) read() {
	b.capture.Drain(func(c *ledger.Captured) { b.captured[c.Reason] += uint64(c.Frames()) })
	b.engine.Flows().Drain(outbox.All, func(r flowlog.Report) { b.logged[r.Reason] += uint64(r.Frames) })
}

// compare fails the test unless the three agree, and returns the reasons that have occurred.
func (b *books) compare() (seen []walk.DropReason) {
	e := b.engine
	e.EndCapture(b.capture)
	for range 2 { // a full log reports the rest once its reader has made room
		e.paused(func() {
			for _, w := range e.workers {
				for _, flows := range w.ledger.FlowLogs() {
					flows.Flush(w.walk.Now)
				}
			}
		})
		b.read()
	}
	var counted [walk.NumReasons]uint64
	for row := range e.numRows() {
		for reason, n := range e.counters(row).Drops {
			counted[reason] += n
		}
	}
	var lacking uint64
	for _, r := range walk.Reasons() {
		n, dropped := counted[r], r.Verdict() == walk.Dropped
		if n > 0 {
			seen = append(seen, r)
		}
		if dropped && b.logged[r] != n {
			b.Errorf("%s: %d frames are counted, and %d logged", r, n, b.logged[r])
		}
		switch {
		case b.captured[r] == n:
		case r == walk.ReasonUDPHandshake || r == walk.ReasonUDPUnknownKey: // handshake messages are neither frames nor drops
		case b.captured[r] < n && dropped && b.mayMiss:
			lacking += n - b.captured[r]
		default:
			b.Errorf("%s: %d frames are counted, and %d captured", r, n, b.captured[r])
		}
	}
	if missed := missedOf(b.capture); missed != lacking {
		b.Errorf("the capture reports %d missed frames, want %d", missed, lacking)
	}
	return seen
}

func TestCountersFlowsAndCaptureAgreeOnEveryReason(t *testing.T) {
	traffic := lossyTraffic()
	var seen []walk.DropReason
	ran := 0
	for seed, name := range slices.Sorted(maps.Keys(traffic)) {
		t.Run(fmt.Sprint(name, ", seed ", seed), func(t *testing.T) {
			b := &books{T: t, Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
			traffic[name](b)
			reasons := b.compare()
			if len(reasons) == 0 {
				t.Error("the traffic has lost no frame")
			}
			seen = append(seen, reasons...)
			ran++
		})
	}
	for _, r := range walk.Reasons() {
		if ran == len(traffic) && !slices.Contains(seen, r) {
			t.Errorf("no frame has ended as %s: add such traffic to lossyTraffic", r)
		}
	}
}
