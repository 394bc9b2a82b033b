// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"testing"
	"time"

	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
)

func TestBusyShareIsThatOfTheLastSecond(t *testing.T) {
	var m busyMeter
	for _, step := range []struct {
		at    time.Duration
		busy  bool
		total time.Duration
		share float64
	}{
		{500 * time.Millisecond, true, 0, 0},
		{750 * time.Millisecond, false, 250 * time.Millisecond, 0},
		{time.Second, true, 250 * time.Millisecond, 0.25},
		{1500 * time.Millisecond, true, 750 * time.Millisecond, 0.25},
		{3 * time.Second, false, 2250 * time.Millisecond, 1},
		{4 * time.Second, false, 2250 * time.Millisecond, 0},
	} {
		m.set(int64(step.at), step.busy)
		if m.total != step.total || m.share != step.share {
			t.Errorf("at %v: busy for %v with a share of %v, want %v and %v", step.at, m.total, m.share, step.total, step.share)
		}
	}
}

func TestPauseIsNotBusyTime(t *testing.T) {
	w := &worker{eng: &Engine{}}
	clock := stopClock(w.eng)
	w.meter.set(w.eng.clock(), true)
	clock.advance(turnTime)
	w.moderate()
	clock.advance(pauseFor)
	w.meter.set(w.eng.clock(), true)
	if w.meter.total != turnTime {
		t.Errorf("busy for %v, want %v", w.meter.total, turnTime)
	}
}

func TestOnlyTheWorkerWithFramesHasLoad(t *testing.T) {
	for _, polling := range []bool{false, true} {
		t.Run(fmt.Sprint("polling ", polling), func(t *testing.T) {
			const frames = 3
			r := newRig(t, Config{Workers: 2, Polling: polling})
			for range frames {
				r.deliver(r.kernels[r.PortA], UDPTo(t, MACUnknown, Families[0].D, 9))
			}
			r.accounted(r.PortA, frames)
			reader := r.places[r.PortA].Worker
			testkit.Until(t, "the reader has been busy", func() bool { return r.Loads()[reader].Busy > 0 })
			loads := r.Loads()
			if loads[reader].Frames != frames || loads[1-reader] != (Load{}) {
				t.Errorf("got %+v, want %d frames at worker %d, and no load at the other", loads, frames, reader)
			}
		})
	}
}
