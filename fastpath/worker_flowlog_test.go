// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"maps"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// loggedFlows ends the period of the workers' flow logs, and returns their reports.
func loggedFlows(s *stepped) (all []flowlog.Report) {
	for _, w := range s.workers {
		for _, flows := range w.ledger.FlowLogs() {
			flows.Flush(w.walk.Now)
		}
	}
	s.Flows().Drain(outbox.All, func(r flowlog.Report) { all = append(all, r) })
	return all
}

// wantFlow checks that all reports describe the flow of way.send, and returns the number of their frames.
func (w way) wantFlow(t *testing.T, reports []flowlog.Report) (frames uint64) {
	t.Helper()
	from := MACD
	if w.from.port != nil {
		from = w.from.port.mac
	}
	for _, r := range reports {
		frames += uint64(r.Frames)
		rightSender := r.Sender.Port == 0 && r.Sender.Node != 0
		if w.from.port != nil {
			rightSender = r.Sender.Port == w.from.port.id
		}
		if !rightSender || r.Sender.Network != Red || r.From.MAC != from || r.To.IP.IsUnspecified() {
			t.Errorf("%v: the report %+v lacks the sender or the addresses", w, r)
		}
	}
	return frames
}

func TestDeliveredFramesAreLoggedOnlyWhileSomebodyWatches(t *testing.T) {
	s, ways := everyWay(t)
	for _, w := range ways {
		stop := s.WatchAllFlows()
		w.send(t, false, []int{100, 200, 300})
		if n := w.wantFlow(t, loggedFlows(s)); n != 3 {
			t.Errorf("%v: %d frames are logged for a reader, want 3", w, n)
		}
		stop()
		w.send(t, false, []int{100, 200, 300})
		if got := loggedFlows(s); len(got) != 0 {
			t.Errorf("%v: without a reader the workers report %+v", w, got)
		}
	}
}

// The flow log agrees with the counters, also if a frame is dropped long after the walk or by another worker.
func TestFramesThatCannotBeSentAreLoggedWithTheirSender(t *testing.T) {
	s, ways := everyWay(t)
	for name, block := range map[string]func(*end){
		"no socket": (*end).unplug,
		"full tx ring": func(e *end) {
			e.replug(16)
			e.kernel.SetBudget(0)
		},
	} {
		for _, w := range ways {
			w.from.replug(1024)
			block(w.to)
			for range 4 {
				w.send(t, false, slices.Repeat([]int{100}, batch))
			}
			w.to.kernel.SetBudget(batch)
			w.to.kernel.Release(false)
			s.run()
			dropped := w.from.counters().Verdicts[walk.Dropped]
			if n := w.wantFlow(t, loggedFlows(s)); n != dropped || n == 0 {
				t.Errorf("%s, %v: %d frames are logged, and %d are counted", name, w, n, dropped)
			}
		}
	}
}

// The agent keeps the names of a flow by its slot.
func TestWorkersReportFlowsInSeparateSlots(t *testing.T) {
	r := newRig(t, Config{Workers: 2})
	defer r.WatchAllFlows()()
	for id, macs := range map[table.PortID][2]packet.MAC{r.PortA: {MACA, MACB}, r.PortB: {MACB, MACA}} {
		r.deliver(r.kernels[id], UDPFrame(MACUnknown, macs[0], false, 5, 30))
		r.deliver(r.kernels[id], UDPFrame(macs[1], macs[0], false, 5, 30))
		r.accounted(id, 2)
	}
	slots := map[uint32]bool{}
	r.Flows().Drain(outbox.All, func(x flowlog.Report) { slots[x.Slot] = true })
	if len(slots) != 4 {
		t.Errorf("four flows have the slots %v", slots)
	}
}

func TestEachDropOfABatchNamesItsOwnSenderAndReceiver(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	closed := &model.Policy{Namespace: "default", Name: "p", Ingress: model.Direction{Isolates: true}}
	r.Must(r.SetPolicy(Red, closed))
	r.Must(r.SetPolicy(Blue, closed))
	r.publishAndWait()
	want := map[table.NetworkID]table.PortID{Red: r.PortA, Blue: r.PortC}
	r.paused(func() {
		for network := range want {
			r.deliver(r.uplinks[0], Outer(t, UDPFrame(MACA, MACD, false, 5, 30), nil, uint32(network), 7))
		}
	})
	testkit.Until(t, "two drops", func() bool { return r.UplinkCounters(0).Drops[walk.ReasonPolicyIngress] == 2 })
	got := map[table.NetworkID]table.PortID{}
	r.Flows().Drain(outbox.All, func(x flowlog.Report) { got[x.Sender.Network] = x.DeniedBy })
	if !maps.Equal(got, want) {
		t.Errorf("got the Networks and ports %v, want %v", got, want)
	}
}
