// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/packet"
)

func (r *rig) startCapture(o ledger.CaptureOptions) *ledger.Capture {
	r.t.Helper()
	c, err := r.StartCapture(o)
	r.Must(err)
	r.t.Cleanup(func() { r.EndCapture(c) })
	return c
}

// wantRecords fails the test unless the capture has exactly these frames. It returns their records.
func (r *rig) wantRecords(c *ledger.Capture, frames ...[]byte) []seen {
	r.t.Helper()
	got := drained(r.t, c, len(frames))
	r.Audit() // waits until each worker has finished its round
	c.Drain(func(x *ledger.Captured) { got = append(got, seen{*x, bytes.Clone(x.Data)}) })
	if len(got) != len(frames) || missedOf(c) != 0 {
		r.t.Fatalf("captured %d frames and missed %d, want %d frames", len(got), missedOf(c), len(frames))
	}
	for i, g := range got {
		if !bytes.Equal(g.data, frames[i]) || g.Len != len(frames[i]) {
			r.t.Errorf("record %d has %d of %d bytes, want %d:\n%.80x, want\n%.80x", i, len(g.data), g.Len, len(frames[i]), g.data, frames[i])
		}
	}
	return got
}

func TestCaptureOfAPortHasWhatThePortSentAndGot(t *testing.T) {
	for workers := 1; workers <= 2; workers++ {
		r := newRig(t, Config{Workers: workers, Uplinks: 1})
		a := r.kernels[r.PortA]
		c := r.startCapture(ledger.CaptureOptions{Device: ledger.PortDevice(r.PortA)})
		for _, x := range []struct {
			name  string
			frame []byte
		}{
			{"an ARP request", ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD)},
			{"a packet that is too big", UDPFrame(MACD, MACA, true, 7, 1450)},
		} {
			r.deliver(a, x.frame)
			got := drained(t, c, 2)
			r.Audit()
			if sent := a.Sent(); len(sent) != 1 || !bytes.Equal(got[0].data, x.frame) || !bytes.Equal(got[1].data, sent[0]) || got[1].From != (ledger.Device{}) {
				t.Errorf("%s: captured %+v, want the frame and picot's answer", x.name, got)
			}
		}
		inner := UDPFrame(MACA, MACD, false, 5, 30)
		r.deliver(r.uplinks[0], Outer(t, inner, nil, uint32(Red), 7))
		if got := r.wantRecords(c, inner)[0]; got.From != ledger.UplinkDevice(0) || got.Verdict != walk.Local || got.Network != Red {
			t.Errorf("the frame from another node is captured as %+v", got.Captured)
		}
	}
}

func TestCaptureOfAnUplinkHasTheOuterHeadersInBothDirections(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	c := r.startCapture(ledger.CaptureOptions{Device: ledger.UplinkDevice(0)})
	outer := Outer(t, UDPFrame(MACA, MACD, false, 5, 30), nil, uint32(Red), 7)
	r.deliver(r.uplinks[0], outer)
	r.wantRecords(c, outer)
	r.deliver(r.kernels[r.PortA], UDPTo(t, MACD, IPD, 9))
	r.accounted(r.PortA, 1)
	if got := r.wantRecords(c, r.uplinks[0].Sent()[0])[0]; got.Verdict != walk.Remote || got.SID.Hi != OtherLocator.Hi {
		t.Errorf("the frame for another node is captured as %+v", got.Captured)
	}
}

func TestCaptureHasAWholePacketAsOneRecord(t *testing.T) {
	const size, segments = 1000, 65
	for _, x := range []struct {
		to      packet.MAC
		size    int
		verdict walk.Verdict
	}{{MACB, size, walk.Local}, {MACD, size, walk.Remote}, {MACUnknown, size, walk.Dropped}, {MACD, 5 * size, walk.Dropped}} {
		for workers := 1; workers <= 2; workers++ {
			t.Run(fmt.Sprint(x.verdict, " ", workers), func(t *testing.T) {
				r := newRig(t, Config{Workers: workers, Uplinks: 1})
				a, _ := r.plugWhole(r.PortA)
				c := r.startCapture(ledger.CaptureOptions{})
				frame, _ := tcpTo(t, x.to, true, segments*size)
				r.deliver(a, described(frame, x.size))
				n := segments * size / x.size
				counted := r.accounted(r.PortA, uint64(n))
				if got := r.wantRecords(c, frame)[0]; got.Verdict != x.verdict || got.Segments != n || counted.Verdicts[x.verdict] != uint64(n) {
					t.Errorf("captured %v with %d segments, and counted %v", got.Verdict, got.Segments, counted.Verdicts)
				}
			})
		}
	}
}

func TestCaptureOfAnUplinkHasAWholePacketBehindItsOuterHeaders(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	a, _ := r.plugWhole(r.PortA)
	c := r.startCapture(ledger.CaptureOptions{Device: ledger.UplinkDevice(0)})
	frame, _ := tcpTo(t, MACD, true, 9500)
	r.deliver(a, described(frame, 1000))
	got := drained(t, c, 1)[0]
	var l packet.Layout
	if !packet.Parse(got.data, &l) || l.End() != got.Len || !bytes.Equal(got.data[srv6.BaseOverhead:], frame) {
		t.Errorf("captured %d bytes: %.120x", got.Len, got.data)
	}
}

// The worker sends the longer packet in place, and queues the segments of the shorter one.
func TestCaptureShowsAWholePacketThatCannotBeSentAsDropped(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	useUDP(t, r.Engine, r.Node)
	r.SetKeys(keyring())
	a, _ := r.plugWhole(r.PortA)
	c := r.startCapture(ledger.CaptureOptions{Filter: filter.Set{Dropped: true, L4Port: "80"}})
	for _, n := range []int{60000, 3000} {
		frame, _ := tcpTo(t, MACD, true, n)
		r.deliver(a, described(frame, 1000))
		if got := r.wantRecords(c, frame)[0]; got.Reason != walk.ReasonUDPNoSession || got.Delivered != 0 {
			t.Errorf("%d bytes are captured as %v %v, with %d segments sent", n, got.Verdict, got.Reason, got.Delivered)
		}
	}
}

func TestCaptureLeavesPacketsWhole(t *testing.T) {
	for _, x := range []struct {
		name     string
		options  func(*rig) ledger.CaptureOptions
		captured bool
	}{
		{"another port", func(r *rig) ledger.CaptureOptions { return ledger.CaptureOptions{Device: ledger.PortDevice(r.PortC)} }, false},
		{"another network", func(*rig) ledger.CaptureOptions { return ledger.CaptureOptions{Network: Blue} }, false},
		{"another TCP port", func(*rig) ledger.CaptureOptions { return ledger.CaptureOptions{Filter: filter.Set{L4Port: "81"}} }, false},
		{"only drops", func(*rig) ledger.CaptureOptions { return ledger.CaptureOptions{Filter: filter.Set{Dropped: true}} }, false},
		{"the receiver", func(r *rig) ledger.CaptureOptions { return ledger.CaptureOptions{Device: ledger.PortDevice(r.PortB)} }, true},
	} {
		t.Run(x.name, func(t *testing.T) {
			r := newRig(t, Config{Workers: 2})
			a, b := r.plugTap(r.PortA, 0), r.plugTap(r.PortB, tapTSO)
			c := r.startCapture(x.options(r))
			frame, _ := tcpTo(t, MACB, false, 30000) // its flags would keep the worker from merging its segments again
			a.write(whole(frame, 1000), frame)
			_, got := b.read()
			if len(got) != len(frame) {
				t.Errorf("the receiver got %d of %d bytes at once", len(got), len(frame))
			}
			if x.captured {
				r.wantRecords(c, got)
			} else {
				r.wantRecords(c)
			}
		})
	}
}

func TestCaptureOfASenderHasAFrameForAGroupOnce(t *testing.T) {
	const n = 12
	r, _ := newGroupRig(t, 2, n)
	c := r.startCapture(ledger.CaptureOptions{Device: ledger.PortDevice(r.PortA)})
	frame := groupFrame(t, MACA, 30, 1)
	r.deliver(r.kernels[r.PortA], slices.Clone(frame))
	r.accounted(r.PortA, n+1)
	r.wantRecords(c, frame)
}

// A copy for a member without a socket fails on the sender's worker or on the member's. One for another node fails when
// the worker flushes its queue.
func TestCaptureOfASenderHasEachDroppedCopyForAGroup(t *testing.T) {
	const n = 12
	for workers := 1; workers <= 2; workers++ {
		t.Run(fmt.Sprint(workers, " workers"), func(t *testing.T) {
			r, members := newGroupRig(t, workers, n)
			gone := members[n/2:]
			for _, id := range gone {
				r.Must(r.RemovePort(id.Index()))
			}
			c := r.startCapture(ledger.CaptureOptions{Device: ledger.PortDevice(r.PortA), Filter: filter.Set{Dropped: true}})
			frame := groupFrame(t, MACA, 30, 1)
			r.deliver(r.kernels[r.PortA], slices.Clone(frame))
			r.accounted(r.PortA, n+1)
			for _, got := range r.wantRecords(c, slices.Repeat([][]byte{frame}, len(gone))...) {
				if got.Reason != walk.ReasonNoSocket || got.From.Port != r.PortA || !slices.Contains(gone, got.To.Port) {
					t.Errorf("a dropped copy is captured as %+v", got.Captured)
				}
			}
		})
	}
	t.Run("another node", func(t *testing.T) {
		r, _ := newGroupRig(t, 1, n)
		useUDP(t, r.Engine, r.Node)
		r.SetKeys(keyring())
		c := r.startCapture(ledger.CaptureOptions{Device: ledger.PortDevice(r.PortA), Filter: filter.Set{Dropped: true}})
		frame := groupFrame(t, MACA, 30, 1)
		r.deliver(r.kernels[r.PortA], slices.Clone(frame))
		if got := r.wantRecords(c, frame)[0]; got.Reason != walk.ReasonUDPNoSession {
			t.Errorf("the dropped copy is captured as %+v", got.Captured)
		}
	})
}

func TestCaptureOfAReceiverHasTheSegmentsOfAPacketThatWasCut(t *testing.T) {
	const segments = 30
	for workers := 1; workers <= 2; workers++ {
		r := newRig(t, Config{Workers: workers})
		a, _ := r.plugWhole(r.PortA)
		c := r.startCapture(ledger.CaptureOptions{Device: ledger.PortDevice(r.PortB)})
		frame, _ := tcpTo(t, MACB, true, segments*1000)
		r.deliver(a, described(frame, 1000))
		r.accounted(r.PortA, segments)
		sent := r.kernels[r.PortB].Sent()
		if len(sent) != segments {
			t.Fatalf("the receiver got %d frames, want %d", len(sent), segments)
		}
		r.wantRecords(c, sent...)
	}
}

func TestCaptureWithoutFreeRecordsCountsFramesThatCannotBeSentAsMissed(t *testing.T) {
	for workers := 1; workers <= 2; workers++ {
		r := newRig(t, Config{Workers: workers, Uplinks: 1})
		r.Must(r.RemovePort(r.PortB.Index()))
		c := r.startCapture(ledger.CaptureOptions{Filter: filter.Set{Dropped: true}})
		for range recordsEach {
			r.deliver(r.kernels[r.PortA], UDPTo(t, MACUnknown, IPD, 9))
		}
		r.deliver(r.kernels[r.PortA], UDPTo(t, MACD, IPD, 9))
		r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, IPB, 9))
		r.accounted(r.PortA, recordsEach+2)
		if n := missedOf(c); n != 1 {
			t.Errorf("%d workers: missed %d frames, want only the one for the port without a socket", workers, n)
		}
	}
}

// Once Drain has run, every record is free again, whether its frame was sent or dropped.
func TestCaptureLosesNoRecord(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	a, _ := r.plugWhole(r.PortA)
	c := r.startCapture(ledger.CaptureOptions{})
	r.kernels[r.PortB].HoldCompletions()
	frame, _ := tcpTo(t, MACB, true, 65000)
	packets := 2 * ledger.CaptureMemory(1) / 65000
	for i := range packets {
		r.deliver(a, described(frame, 1000))
		if i == packets/2 {
			r.Must(r.RemovePort(r.PortB.Index()))
		}
	}
	counted := r.accounted(r.PortA, uint64(65*packets))
	r.Audit()
	shown := c.Drain(func(*ledger.Captured) {})
	if missed := int(missedOf(c)); shown*65+missed < packets*65 || shown == packets || counted.Verdicts[walk.Dropped] == 0 {
		t.Errorf("of %d packets, %d are shown and %d missed; the verdicts are %v", packets, shown, missed, counted.Verdicts)
	}
	for range recordsEach {
		r.deliver(a, described(UDPTo(t, MACUnknown, IPD, 9), 0))
	}
	r.accounted(r.PortA, counted.RX+recordsEach)
	if free := c.Drain(func(*ledger.Captured) {}); free != recordsEach {
		t.Errorf("the worker has %d of %d records", free, recordsEach)
	}
}
