// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"testing"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// A worker reports a new source MAC for address learning, with the time of the engine's clock. The worker also
// remembers when it last saw each address, until the port is removed.
func TestEngineReportsAndRemembers(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := newStillRig(t, Config{Workers: workers, Uplinks: 1})
		network := r.Snapshot().Networks[r.Snapshot().Ports[r.PortB.Index()].Net].Network
		network.Learning.Enabled = true
		r.Must(r.SetNetwork(network))
		r.Publish(r.Snapshot())
		r.Must(r.Snoop(r.PortB, snoop.DefaultSuppressorOptions()))
		from := r.Observations()
		token := from.Wait()
		r.deliver(r.kernels[r.PortB], UDPFrom(t, MACVM, IPVM, IPD))
		<-token
		var got []snoop.Observation
		testkit.Until(t, "an observation", func() bool {
			return from.Drain(10, func(o snoop.Observation) { got = append(got, o) }) > 0
		})
		if len(got) != 1 || got[0].Port != r.PortB || got[0].MAC != MACVM || got[0].Time != from.Now() {
			t.Errorf("%d workers: got the observations %+v, want one of the VM's MAC on port B", workers, got)
		}
		q := []Sighting{
			{Port: r.PortB, MAC: MACVM, IP: packet.IPFromAddr(IPVM)}, {Port: r.PortB, MAC: MACVM}, {Port: r.PortA, MAC: MACVM}, {Port: r.PortB, MAC: MACD},
		}
		r.Must(r.Snoop(r.PortB, snoop.DefaultSuppressorOptions())) // a second call must keep the last-seen times
		r.LastSeen(q)
		seenWhenReported := q[0].OK && q[0].At == got[0].Time
		if !seenWhenReported || !q[1].OK || q[2].OK || q[3].OK {
			t.Errorf("%d workers: LastSeen returned %+v, want times for the first two queries only", workers, q)
		}
		if n, full := from.Counts(); n != 1 || full != 0 {
			t.Errorf("%d workers: %d observations were reported and the ring was full %d times, want 1 and 0", workers, n, full)
		}
		r.Must(r.RemovePort(r.PortB.Index()))
		r.LastSeen(q)
		if q[0].OK {
			t.Error("LastSeen returned a time for a removed port")
		}
		if err := r.Snoop(r.PortB, snoop.DefaultSuppressorOptions()); !errors.Is(err, ErrUnknown) {
			t.Errorf("Snoop on a removed port returned the wrong error: %v", err)
		}
		if r.Snoop(r.PortA, optiontest.Override(snoop.DefaultSuppressorOptions(), snoop.SuppressorOptions{Slots: 3})) == nil {
			t.Error("Snoop accepted the invalid size of 3 slots")
		}
		r.plug(r.PortB)
		r.Must(r.Snoop(r.PortB, snoop.DefaultSuppressorOptions()))
		r.deliver(r.kernels[r.PortB], UDPFrom(t, MACVM, IPVM, IPD))
		testkit.Until(t, "an observation from the recreated port", func() bool {
			return from.Drain(10, func(snoop.Observation) {}) > 0
		})
	}
}

// Limited lists exactly those ports that exceeded the rate limit for reports of source addresses. For each port,
// Limited returns the number of dropped reports.
func TestLimitedNamesThePortsThatReportLess(t *testing.T) {
	r := newStillRig(t, Config{Workers: 1, Uplinks: 1})
	network := r.Snapshot().Networks[r.Snapshot().Ports[r.PortB.Index()].Net].Network
	network.Learning.Enabled = true
	r.Must(r.SetNetwork(network))
	r.Publish(r.Snapshot())
	r.Must(r.Snoop(r.PortA, snoop.DefaultSuppressorOptions()))
	r.Must(r.Snoop(r.PortB, optiontest.Override(snoop.DefaultSuppressorOptions(), snoop.SuppressorOptions{Rate: 1, Burst: 1})))
	const frames = 50
	for i := range frames {
		r.deliver(r.kernels[r.PortB], UDPFrom(t, packet.MAC{2, 0, 0, 0, 7, byte(i)}, IPVM, IPD))
	}
	r.accounted(r.PortB, frames)
	reported, _ := r.Observations().Counts()
	if got := r.Limited(); len(got) != 1 || got[r.PortB] != frames-reported || reported == 0 {
		t.Errorf("%d of %d reported, limited: %v", reported, frames, got)
	}
}

// If a host is learned shortly after an unanswered ARP or ND request for it, the requester gets one late answer.
func TestQuestionsOfTheLastSecondsAreAnswered(t *testing.T) {
	for _, workers := range []int{1, 2} {
		for family, ask := range AskFor {
			t.Run(fmt.Sprint(family, " ", workers), func(t *testing.T) {
				r := newStillRig(t, Config{Workers: workers, Uplinks: 1})
				a, b := r.kernels[r.PortA], r.kernels[r.PortB]
				for _, id := range []table.PortID{r.PortA, r.PortB} {
					r.Must(r.Snoop(id, snoop.DefaultSuppressorOptions()))
				}
				r.deliver(a, ask(t, MACA))
				if c := r.accounted(r.PortA, 1); c.Drops[walk.ReasonUnansweredUnknown] != 1 {
					t.Fatalf("the drops are %+v, want one for an unknown address", c.Drops)
				}
				r.RetryUnanswered()
				if got := a.Sent(); len(got) != 0 {
					t.Fatalf("got an answer before the host was known: %x", got)
				}
				BindVM(r.Node, r.PortB)
				r.Publish(r.Snapshot())
				r.Must(r.Quiesce(t.Context(), r.Published().Version))
				r.RetryUnanswered()
				got := a.Sent()
				if len(got) != 1 || packet.MAC(got[0][6:]) != MACVM || packet.MAC(got[0]) != MACA {
					t.Fatalf("A got %x, want one answer from %v", got, MACVM)
				}
				r.RetryUnanswered()
				if again, other := a.Sent(), b.Sent(); len(again)+len(other) != 0 {
					t.Errorf("got a second answer %x, or an answer on another port %x", again, other)
				}
				if c := r.Counters(r.PortA.Index()); unaccounted(c) != 0 || c.RX != 1 {
					t.Errorf("the counters are %+v, want one frame with a verdict", c)
				}
				if n, _ := r.Observations().Counts(); n != 0 {
					t.Errorf("the request caused %d observations, want 0", n)
				}
			})
		}
	}
}

func TestCountsAreOfAllWorkers(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	if r.places[r.PortA].Worker == r.places[r.PortB].Worker {
		t.Fatal("both ports have one worker")
	}
	r.Must(r.SetNetwork(model.Network{ID: uint32(Red), Name: "red", Learning: model.Learning{Enabled: true}}))
	r.Publish(r.Snapshot())
	r.Must(r.Quiesce(t.Context(), r.Published().Version))
	for _, id := range []table.PortID{r.PortA, r.PortB} {
		r.Must(r.Snoop(id, snoop.DefaultSuppressorOptions()))
		r.deliver(r.kernels[id], UDPFrom(t, MACVM, IPVM, IPD))
		r.accounted(id, 1)
	}
	if reported, _ := r.Observations().Counts(); reported != 2 {
		t.Errorf("%d reported, want one of each worker", reported)
	}
}
