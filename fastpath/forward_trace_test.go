// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"testing"
	"time"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// A trace must predict exactly how the counters change, and what the devices send, when a worker processes the same
// frame. The test checks this for every drop reason.
func TestTraceAgreesWithTheWorkers(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := newRig(t, Config{Workers: workers, Uplinks: 1})
		full := FullNode(t)
		set := func(p table.Port) {
			p.Worker = r.places[p.ID].Worker
			r.Must(full.SetPort(p))
		}
		plain := full.Snapshot().Ports
		for _, id := range []table.PortID{r.PortA, r.PortB, r.PortC} {
			set(plain[id.Index()])
		}
		// Snapshot versions must increase, so advance the new tables past the version that the rig has published.
		for last := r.Snapshot().Version; full.Snapshot().Version <= last; {
		}
		for _, c := range AllCases(t) {
			p := plain[r.PortA.Index()]
			if c.Change != nil {
				c.Change(&p)
				if p.Net == 0 {
					p.Network = 4711 // an unknown network; the table builder derives Port.Net from it
				}
			}
			set(p)
			s := full.Snapshot()
			r.Publish(s)
			r.Must(r.Quiesce(testkit.Context(t), s.Version))
			r.agree(c, s, full)
		}
	}
}

// agree traces the frame of a test case, and then really sends the frame. It fails the test unless the trace predicted
// the real result.
func (r *rig) agree(c Case, s *table.Snapshot, full *Node) {
	r.t.Helper()
	in, at := r.kernels[full.PortA], full.PortA.Index()
	read := func() ledger.Counters { return r.Counters(at) }
	trace := func() (walk.Trace, error) { return walk.TracePort(s, &s.Ports[at], walk.DefaultLimits(), c.Frame) }
	if c.Uplink {
		in = r.uplinks[0]
		read = func() ledger.Counters { return r.UplinkCounters(0) }
		trace = func() (walk.Trace, error) { return walk.TraceUplink(s, 0, walk.DefaultLimits(), c.Frame) }
	}
	counters := func() ledger.Counters {
		c := read()
		// Ignore the TX counters, because the worker may still be counting the frame of the previous test case.
		c.TX, c.TXBytes = 0, 0
		return c
	}
	before := counters()
	got, err := trace()
	if err != nil {
		r.t.Fatalf("%s: %v", c.Name, err)
	}
	if now := counters(); now != before {
		r.t.Errorf("%s: the trace was counted: %+v", c.Name, now)
	}
	if sent := r.sent(); len(sent) != 0 {
		r.t.Errorf("%s: the trace sent %x", c.Name, sent)
	}
	if again, err := trace(); err != nil || again.Verdict != got.Verdict || again.Reason != got.Reason || !bytes.Equal(again.Out, got.Out) {
		r.t.Errorf("%s: traced twice, %v %v and %v %v", c.Name, got.Verdict, got.Reason, again.Verdict, again.Reason)
	}
	r.deliver(in, c.Frame)
	want := before
	want.RX++
	want.RXBytes += uint64(len(c.Frame))
	want.Verdicts[got.Verdict]++
	if got.Reason != walk.ReasonNone {
		want.Drops[got.Reason]++
		if got.Out != nil {
			want.Errors++
		}
	}
	// The counters are not updated atomically, so wait until the worker has written all of them.
	now := counters()
	for end := time.Now().Add(time.Minute); now != want && time.Now().Before(end); time.Sleep(time.Millisecond) {
		now = counters()
	}
	if now != want {
		r.t.Errorf("%s: traced %v %v; counted %+v\nbefore %+v", c.Name, got.Verdict, got.Reason, now, before)
	}
	var out [][]byte
	testkit.Until(r.t, c.Name+": the frame leaves", func() bool {
		out = append(out, r.sent()...)
		return (len(out) > 0) == (got.Out != nil)
	})
	if got.Out != nil && (len(out) != 1 || !bytes.Equal(out[0], got.Out)) {
		r.t.Errorf("%s: sent %x, the trace said %x", c.Name, out, got.Out)
	}
}

// sent returns the frames that any socket has sent since the last call.
func (r *rig) sent() (all [][]byte) {
	for _, k := range r.kernels {
		all = append(all, k.Sent()...)
	}
	for _, k := range r.uplinks {
		all = append(all, k.Sent()...)
	}
	return all
}

// A trace has no side effects. It does not count against the port's rate limit for ARP and ND answers, and reports
// nothing for address learning. So the first real request after a trace is still answered and reported.
func TestTraceUsesNothingUp(t *testing.T) {
	l := walk.Limits{AnswerRate: 1, AnswerBurst: 1, ErrorRate: 1, ErrorBurst: 1}
	for i, f := range Families {
		r := newStillRig(t, Config{Workers: 1, Uplinks: 1, Limits: l})
		network := r.Snapshot().Networks[r.Snapshot().Ports[r.PortA.Index()].Net].Network
		network.Learning.Enabled = true
		r.Must(r.SetNetwork(network))
		s := r.Snapshot()
		r.Publish(s)
		r.Must(r.Snoop(r.PortA, snoop.DefaultSuppressorOptions()))
		group, sol := Solicited(IP6D)
		ask := NSFrame(t, group, MACUnknown, Addr("fd00:10::99"), sol, IP6D)
		if i == 0 {
			ask = ARPFrame(t, packet.Broadcast, MACUnknown, 1, Addr("10.0.0.99"), IPD)
		}
		asked := func(what string) {
			t.Helper()
			for range 5 {
				got, err := walk.TracePort(s, &s.Ports[r.PortA.Index()], l, ask)
				if err != nil || got.Verdict != walk.Answered || len(got.Claims) != 1 || got.Claims[0].MAC != MACUnknown {
					t.Errorf("%s: traced %s: %v %v, claims %+v, %v", f.Name, what, got.Verdict, got.Reason, got.Claims, err)
				}
			}
		}
		asked("before")
		if told, _ := r.Observations().Counts(); told != 0 {
			t.Errorf("%s: learning received %d claims by traces", f.Name, told)
		}
		r.deliver(r.kernels[r.PortA], ask)
		if c := r.accounted(r.PortA, 1); c.Verdicts[walk.Answered] != 1 {
			t.Errorf("%s: the traces used up the port's rate limit: %+v", f.Name, c.Verdicts)
		}
		if told, _ := r.Observations().Counts(); told != 1 {
			t.Errorf("%s: learning received %d claims by a frame", f.Name, told)
		}
		asked("after")
	}
}
