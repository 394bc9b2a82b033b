// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// seen is a captured frame with a copy of its bytes.
type seen struct {
	ledger.Captured
	data []byte
}

// drained reads from a capture until it has the wanted number of frames, and returns them.
func drained(t *testing.T, c *ledger.Capture, want int) (all []seen) {
	t.Helper()
	testkit.Until(t, fmt.Sprint(want, " captured frames"), func() bool {
		c.Drain(func(r *ledger.Captured) { all = append(all, seen{*r, bytes.Clone(r.Data)}) })
		return len(all) >= want
	})
	return all
}

// recordsEach is the number of records that a capture with the default snaplen has for each of a few workers.
const recordsEach = 4096

func missedOf(c *ledger.Capture) (n uint64) {
	c.Missed(func(_ bool, _ int, frames uint64) { n += frames })
	return n
}

// A capture shows each frame once, with its verdict, its ingress and egress device, and its bytes as they are on its
// port. This holds for IPv4 and IPv6, and for an egress port on any worker.
func TestCaptureShowsFramesAsTheyCame(t *testing.T) {
	group, sol := Solicited(IP6D)
	asks := map[string][]byte{"v4": ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD), "v6": NSFrame(t, group, MACA, IP6A, sol, IP6D)}
	for _, workers := range []int{1, 2} {
		for _, f := range Families {
			t.Run(fmt.Sprint(f.Name, " ", workers), func(t *testing.T) {
				r := newRig(t, Config{Workers: workers, Uplinks: 1}).withQueues(2)
				c, err := r.StartCapture(ledger.CaptureOptions{})
				r.Must(err)
				defer r.EndCapture(c)
				a, up := ledger.PortDevice(r.PortA), ledger.UplinkDevice(0)
				inner := UDPFrame(MACA, MACD, f.A.Is6(), 5, 30)
				back := Outer(t, inner, nil, uint32(Red), 7)
				for _, x := range []struct {
					frame []byte
					want  ledger.Captured
				}{
					{UDPTo(t, MACB, f.B, 9), ledger.Captured{From: a, To: ledger.PortDevice(r.PortB), Network: Red, Verdict: walk.Local}},
					{UDPTo(t, MACD, f.D, 9), ledger.Captured{From: a, To: up, Network: Red, Verdict: walk.Remote}},
					{asks[f.Name], ledger.Captured{From: a, To: a, Network: Red, Verdict: walk.Answered}},
					{UDPTo(t, MACUnknown, f.D, 9), ledger.Captured{From: a, Network: Red, Reason: walk.ReasonUnknownUnicast}},
					{back, ledger.Captured{From: up, To: a, Network: Red, Verdict: walk.Local}},
				} {
					k := r.kernels[r.PortA]
					if x.want.From == up {
						k = r.uplinks[1]
					}
					r.deliver(k, x.frame)
					if x.want.From == up {
						x.frame = inner
					}
					got := drained(t, c, 1)
					g := got[0]
					if len(got) != 1 || !bytes.Equal(g.data, x.frame) || g.Len != len(x.frame) {
						t.Fatalf("%v: captured %d frames, the first is %x with length %d; want one frame %x", x.want.Verdict, len(got), g.data, g.Len, x.frame)
					}
					if x.want.Verdict == walk.Remote {
						if hi := g.SID.Hi; hi != OtherLocator.Hi {
							t.Errorf("the captured SID is %v, want one in the remote node's locator", g.SID)
						}
						g.SID = packet.IP{}
					}
					x.want.Time = g.Time
					x.want.Len = g.Len
					g.Data = nil
					if fmt.Sprintf("%+v", g.Captured) != fmt.Sprintf("%+v", x.want) {
						t.Errorf("captured %+v\nwant %+v", g.Captured, x.want)
					}
				}
				if n := missedOf(c); n != 0 {
					t.Errorf("the capture missed %d frames, want 0", n)
				}
			})
		}
	}
}

// For each verdict and drop reason, the number of frames in a capture equals the ports' counters. This includes frames
// that are dropped because a tx ring is full, no buffer is free, or the handoff to another worker fails.
func TestCaptureCountsAsTheCountersDo(t *testing.T) {
	for _, workers := range []int{1, 2} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			r := newRig(t, Config{Workers: workers, Uplinks: 1})
			c, err := r.StartCapture(ledger.CaptureOptions{Snaplen: 64})
			r.Must(err)
			defer r.EndCapture(c)
			var reading sync.WaitGroup
			var got ledger.Counters
			stop := make(chan struct{})
			read := func() int {
				return c.Drain(func(r *ledger.Captured) {
					got.RX++
					got.Verdicts[r.Verdict]++
					if r.Reason != walk.ReasonNone {
						got.Drops[r.Reason]++
					}
				})
			}
			reading.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
						read()
					}
				}
			})
			b := r.kernels[r.PortB]
			b.HoldCompletions()
			errs := make([]unix.Errno, 100_000)
			for i := range errs {
				errs[i] = unix.EAGAIN
			}
			b.FailKicks(errs...)
			var n uint64
			for range 600 {
				for _, f := range Families {
					r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, f.B, 9))
					r.deliver(r.kernels[r.PortA], UDPTo(t, MACD, f.D, 9))
					r.deliver(r.kernels[r.PortA], UDPTo(t, MACUnknown, f.D, 9))
					n += 3
				}
			}
			// Remove the target's socket. If another worker owns the target, that worker drops the frames.
			r.Must(r.RemovePort(r.PortB.Index()))
			for range 10 {
				r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, IPB, 9))
				n++
			}
			want := r.accounted(r.PortA, n)
			close(stop)
			reading.Wait()
			testkit.Until(t, "every frame is captured or counted as missed", func() bool {
				read()
				return got.RX+missedOf(c) >= n
			})
			if lost := want.Drops[walk.ReasonTXFull] + want.Drops[walk.ReasonNoFreeFrame] + want.Drops[walk.ReasonReceiverBacklog]; lost == 0 || want.Drops[walk.ReasonNoSocket] == 0 {
				t.Errorf("nothing was lost on the path to the target: %v", want.Drops)
			}
			if got.RX != n || missedOf(c) != 0 {
				t.Fatalf("of %d frames, the capture shows %d and missed %d; want it to show all", n, got.RX, missedOf(c))
			}
			if got.Verdicts != want.Verdicts || got.Drops != want.Drops {
				t.Errorf("the capture shows %v %v\nbut the counters have %v %v", got.Verdicts, got.Drops, want.Verdicts, want.Drops)
			}
		})
	}
}

// If a capture's filter excludes a frame, the capture neither shows the frame nor counts it as missed.
func TestCaptureFilters(t *testing.T) {
	for name, x := range map[string]struct {
		options func(*rig) ledger.CaptureOptions
		want    int // how many of the frames that are sent below pass the filter
	}{
		"all":     {func(*rig) ledger.CaptureOptions { return ledger.CaptureOptions{} }, 6},
		"port":    {func(r *rig) ledger.CaptureOptions { return ledger.CaptureOptions{Device: ledger.PortDevice(r.PortB)} }, 2}, // one frame from port B, and one to it
		"uplink":  {func(r *rig) ledger.CaptureOptions { return ledger.CaptureOptions{Device: ledger.UplinkDevice(0)} }, 2},
		"network": {func(r *rig) ledger.CaptureOptions { return ledger.CaptureOptions{Network: Blue} }, 1},
		"dropped": {func(r *rig) ledger.CaptureOptions { return ledger.CaptureOptions{Filter: filter.Set{Dropped: true}} }, 3},
		"reason": {func(r *rig) ledger.CaptureOptions {
			return ledger.CaptureOptions{Filter: filter.Set{Reasons: []string{walk.ReasonGroupOther.String(), "runt"}}}
		}, 1},
		"port, reason": {func(r *rig) ledger.CaptureOptions {
			return ledger.CaptureOptions{Device: ledger.PortDevice(r.PortB), Filter: filter.Set{Dropped: true}}
		}, 1},
		"verdict": {func(*rig) ledger.CaptureOptions {
			return ledger.CaptureOptions{Filter: filter.Set{Verdicts: []string{"forwarded"}}}
		}, 3},
		"inner MAC": {func(*rig) ledger.CaptureOptions {
			return ledger.CaptureOptions{Snaplen: 1, Filter: filter.Set{MAC: MACD.String()}}
		}, 2},
		"uplink, inner MAC": {func(*rig) ledger.CaptureOptions {
			return ledger.CaptureOptions{Device: ledger.UplinkDevice(0), Filter: filter.Set{MAC: MACD.String(), Protocol: "udp"}}
		}, 2},
		"protocol": {func(*rig) ledger.CaptureOptions { return ledger.CaptureOptions{Filter: filter.Set{Protocol: "tcp"}} }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Config{Workers: 2, Uplinks: 1})
			c, err := r.StartCapture(x.options(r))
			r.Must(err)
			defer r.EndCapture(c)
			a := r.kernels[r.PortA]
			r.deliver(a, UDPTo(t, MACB, IPB, 9))                                                       // forwarded to the local port B
			r.deliver(a, UDPTo(t, MACD, IPD, 9))                                                       // forwarded to the uplink
			r.deliver(a, UDPTo(t, packet.MAC{1, 0, 0x5e, 0, 0, 1}, IPD, 9))                            // dropped as not_flooded_other
			r.deliver(r.kernels[r.PortB], UDPFrame(MACUnknown, MACB, false, 1, 9))                     // from port B, dropped as unknown_unicast
			r.deliver(r.kernels[r.PortC], UDPFrame(MACUnknown, MACA, false, 1, 9))                     // in network blue, dropped as unknown_unicast
			r.deliver(r.uplinks[0], Outer(t, UDPFrame(MACA, MACD, false, 5, 30), nil, uint32(Red), 7)) // from the uplink, forwarded to port A
			all := drained(t, c, x.want)
			for _, id := range []table.PortID{r.PortA, r.PortB, r.PortC} {
				testkit.Until(t, "accounted", func() bool {
					k := r.Counters(id.Index())
					return k.RX > 0 && unaccounted(k) == 0
				})
			}
			r.Audit() // waits until each worker has finished its round and passed on its capture records
			c.Drain(func(r *ledger.Captured) { all = append(all, seen{Captured: *r}) })
			if len(all) != x.want || missedOf(c) != 0 {
				t.Errorf("%d frames, %d missed, want %d: %+v", len(all), missedOf(c), x.want, all)
			}
		})
	}
}

// Forwarding never waits for the reader of a capture. If no capture record is free, the frame is counted as missed.
func TestCaptureNobodyReads(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	c, err := r.StartCapture(ledger.CaptureOptions{Filter: filter.Set{Dropped: true}})
	r.Must(err)
	records, n := recordsEach, uint64(0)
	for range records + 50 {
		r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, IPB, 9)) // the filter excludes this frame, so it does not count as missed
		r.deliver(r.kernels[r.PortA], UDPTo(t, MACUnknown, IPB, 9))
		n += 2
	}
	if got := r.accounted(r.PortA, n); got.Verdicts[walk.Local] != n/2 {
		t.Errorf("the verdicts are %v, want half of the frames forwarded locally", got.Verdicts)
	}
	r.EndCapture(c)
	// A frame that the filter excludes still occupies a record until the end of its batch.
	got, missed := c.Drain(func(*ledger.Captured) {}), int(missedOf(c))
	if got+missed != records+50 || got > records || got <= records-batch {
		t.Errorf("%d shown, %d missed: want %d together, and %d records used", got, missed, records+50, records)
	}
}

// The engine refuses a second capture while the first capture runs. After a capture has ended, no worker captures
// frames.
func TestCaptureOneAtATime(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	r.capture.number = 245 // a token has room for 255 numbers, so they wrap around during the test
	for round := range 20 {
		c, err := r.StartCapture(ledger.CaptureOptions{Snaplen: 64})
		r.Must(err)
		if _, err := r.StartCapture(ledger.CaptureOptions{}); !errors.Is(err, ErrCapturing) {
			t.Fatalf("start a second capture: got %v, want ErrCapturing", err)
		}
		r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, IPB, 9))
		if round%5 == 0 {
			drained(t, c, 1)
		}
		r.EndCapture(c)
		r.EndCapture(c) // a second call has no effect
		c.Drain(func(*ledger.Captured) {})
		r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, IPB, 9))
		r.accounted(r.PortA, uint64(2*round+2))
		if c.Drain(func(*ledger.Captured) {}) != 0 {
			t.Fatal("a worker still captures after EndCapture")
		}
	}
	if _, err := r.StartCapture(ledger.CaptureOptions{Snaplen: ledger.MaxSnaplen + 1}); err == nil {
		t.Error("StartCapture accepted a snaplen above ledger.MaxSnaplen")
	}
}
