// SPDX-License-Identifier: Apache-2.0

package xsk_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// A veth has no zero-copy mode. If the options prefer zero-copy, Open falls back to copy mode and reports the fallback.
// If the options require zero-copy, Open fails.
func TestZeroCopyFallsBackToCopy(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, b := veth(t, "v", 1, 1500)
	if _, err := xsk.Open(m, m.Whole(), xsk.Options{IfIndex: a.Attrs().Index, ZeroCopy: xsk.ZeroCopyRequire}); err == nil {
		t.Fatal("Open succeeded although zero-copy is required and veth has none")
	} else {
		t.Log(err)
	}
	s := open(t, m, m.Whole(), a, xsk.Options{ZeroCopy: xsk.ZeroCopyPrefer, NeedWakeup: true})
	got := s.Options()
	if got.ZeroCopy || len(got.Fallbacks) != 1 || got.Fallbacks[0].What != "zero-copy" || got.Fallbacks[0].Err == nil {
		t.Fatalf("negotiated %+v, want copy mode with one fallback for zero-copy", got)
	}
	app := openPacket(t, b)
	s.Transmit([]xsk.Desc{write(m, 0, frame(1, 64))})
	drain(t, s, 1)
	app.receive(t)
}

// In copy mode, sending always needs a system call (kick), and receiving never does.
func TestNeedWakeup(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, b := veth(t, "v", 1, 1500)
	s := open(t, m, m.Whole(), a, xsk.Options{NeedWakeup: true})
	slot(t, redirector(t, a, false), s)
	app := openPacket(t, b)
	s.Fill(chunks(m.Whole(), 0, 4))
	if !s.NeedWakeupTX() || s.NeedWakeupFill() {
		t.Errorf("need wake-up: tx %v, fill %v", s.NeedWakeupTX(), s.NeedWakeupFill())
	}
	app.send(t, frame(1, 64))
	receiveOne(t, s)
	if k := s.WakeFill(); k != xsk.KickOK && k != xsk.KickAgain {
		t.Errorf("WakeFill = %v (%v), want KickOK or KickAgain", k, s.Errno())
	}
}

func TestSendBuffer(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, _ := veth(t, "v", 2, 1500)
	for queue, want := range map[int]int{0: 1 << 22, 1: 8192 * xsk.ChunkSize} {
		o := xsk.Options{Queue: queue, SndBuf: want}
		if queue == 1 {
			o.SndBuf, o.TX = 0, 8192 // the default send buffer has the size of one chunk for each tx ring entry
		}
		s := open(t, m, m.Whole(), a, o)
		if got, err := unix.GetsockoptInt(s.FD(), unix.SOL_SOCKET, unix.SO_SNDBUF); err != nil || got != 2*want {
			t.Errorf("send buffer is %d (%v), want twice %d", got, err, want)
		}
	}
}

// With multi-buffer, a frame that is longer than a chunk is received and sent as a chain of descriptors.
func TestMultiBuffer(t *testing.T) {
	inNetns(t)
	if !xsk.HasMultiBuffer() {
		t.Skip("needs Linux 6.6, whose AF_XDP has frames of several buffers")
	}
	m := xsktest.Memory(t, 1, 128)
	a, b := veth(t, "v", 1, 9000)
	s := open(t, m, m.Whole(), a, xsk.Options{MultiBuffer: true})
	slot(t, redirector(t, a, true), s)
	app := openPacket(t, b)
	s.Fill(chunks(m.Whole(), 0, 32))
	want := frame(1, 9000)
	app.send(t, want)
	var got []byte
	var parts []xsk.Desc
	for more := true; more; {
		d := receiveOne(t, s)
		got = append(got, m.Frame(d.Addr, int(d.Len))...)
		parts = append(parts, d)
		more = d.Options&xsk.OptionContinues != 0
	}
	t.Logf("%d bytes in %d chunks", len(got), len(parts))
	if !bytes.Equal(got, want) || len(parts) < 3 {
		t.Fatalf("received %d bytes in %d parts", len(got), len(parts))
	}
	s.Transmit(parts)
	done := drain(t, s, len(parts))
	for i, a := range done {
		if a != parts[i].Addr {
			t.Errorf("completion %d is %d, want %d", i, a, parts[i].Addr)
		}
	}
	if back := app.receive(t); !bytes.Equal(back, want) {
		t.Errorf("sent %d bytes back", len(back))
	}
	// A wrongly set continuation bit in a descriptor joins two frames into one. That is why Transmit always writes the
	// descriptor's Options field, and refuses the bit if the socket has no multi-buffer support.
	one := write(m, 100*xsk.ChunkSize, frame(1, 64))
	two := write(m, 101*xsk.ChunkSize, frame(2, 64))
	one.Options = xsk.OptionContinues
	s.Transmit([]xsk.Desc{one, two})
	drain(t, s, 2)
	if merged := app.receive(t); len(merged) != 128 {
		t.Errorf("a stray bit gave a frame of %d bytes, want 128", len(merged))
	}
	noFaults(t, s)
}

// The kernel does not send a frame with more than MAX_SKB_FRAGS fragments. It counts the frame's descriptors in
// tx_invalid_descs, and still puts them into the completion ring. So no chunk is lost, and the ring indices alone show
// how many descriptors the kernel still has.
func TestTooManyFragmentsAreCompleted(t *testing.T) {
	requireRecentTXRing(t)
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, b := veth(t, "v", 1, 9000)
	o := xsk.Options{IfIndex: a.Attrs().Index, MultiBuffer: true}
	s := open(t, m, m.Whole(), a, o)
	app := openPacket(t, b)
	const parts = 20
	for i := range parts {
		d := write(m, xsk.Addr(i*xsk.ChunkSize), frame(i, 64))
		if i < parts-1 {
			d.Options = xsk.OptionContinues
		}
		s.Transmit([]xsk.Desc{d})
	}
	s.Transmit([]xsk.Desc{write(m, 30*xsk.ChunkSize, frame(99, 64))})
	var out [64]xsk.Addr
	done := 0
	testkit.Until(t, "the next frame arrives", func() bool {
		s.Kick()
		done += s.Complete(out[:])
		got := app.tryReceive()
		return got != nil && seqOf(got) == 99
	})
	st, err := s.Stats()
	if err != nil || st.TXInvalid != parts || done != parts+1 || s.Outstanding() != 0 {
		t.Errorf("%d of %d completed, %d outstanding, %+v, %v", done, parts+1, s.Outstanding(), st, err)
	}
	fd := dup(t, s.FD())
	s.Close()
	adopted, err := xsk.FromFD(fd, m, m.Whole(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer adopted.Close()
	if n := adopted.Outstanding(); n != 0 {
		t.Errorf("%d outstanding after adoption: nothing will complete", n)
	}
}

func TestWithoutMultiBuffer(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 128)
	a, b := veth(t, "v", 1, 3900) // an MTU above MaxFrame, but small enough for single-buffer XDP on a veth
	s := open(t, m, m.Whole(), a, xsk.Options{})
	app := openPacket(t, b)
	one := write(m, 0, frame(1, 64))
	two := write(m, xsk.ChunkSize, frame(2, 64))
	one.Options = xsk.OptionContinues
	if n := s.Transmit([]xsk.Desc{one, two}); n != 0 || s.Faults().RejectedTX != 1 {
		t.Errorf("Transmit accepted %d descriptors with a stray continuation bit, want 0; faults %+v", n, s.Faults())
	}
	one.Options = 0
	s.Transmit([]xsk.Desc{one, two})
	drain(t, s, 2)
	if got := app.receive(t); len(got) != 64 || seqOf(got) != 1 {
		t.Errorf("first frame has %d bytes", len(got))
	}

	slot(t, redirector(t, a, true), s)
	s.Fill(chunks(m.Whole(), 32, 8))
	app.send(t, frame(3, xsk.MaxFrame+1))
	statsReach(t, s, func(st xsk.Stats) bool { return st.RXDropped == 1 })
	app.send(t, frame(4, xsk.MaxFrame)) // the longest frame that fits into one chunk
	if d := receiveOne(t, s); d.Len != xsk.MaxFrame || uint64(d.Addr)%xsk.ChunkSize != xsk.KernelHeadroom {
		t.Errorf("received %d bytes at %d, want MaxFrame bytes after the kernel's headroom", d.Len, d.Addr)
	}
}

func statsReach(t *testing.T, s *xsk.Socket, ok func(xsk.Stats) bool) {
	t.Helper()
	var st xsk.Stats
	deadline := time.Now().Add(testkit.Patience)
	for {
		var err error
		st, err = s.Stats()
		if err != nil {
			t.Fatal(err)
		}
		if ok(st) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the statistics never reached the expected values: %+v", st)
		}
		time.Sleep(time.Millisecond)
	}
}

// Stats has a counter for each way in which the kernel drops a received frame. Without these counters, bursts would be
// lost silently (xdp-tutorial#115, #116).
func TestStatsCountEveryLoss(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 128)
	a, b := veth(t, "v", 1, 1500)
	s := open(t, m, m.Whole(), a, xsk.Options{RX: 8, Fill: 64})
	slot(t, redirector(t, a, false), s)
	app := openPacket(t, b)
	for i := range 10 {
		app.send(t, frame(i, 64))
	}
	statsReach(t, s, func(st xsk.Stats) bool { return st.RXFillEmpty >= 10 })
	s.Fill(chunks(m.Whole(), 0, 64))
	for i := range 20 {
		app.send(t, frame(i, 64))
	}
	statsReach(t, s, func(st xsk.Stats) bool { return st.RXRingFull >= 12 })
	if s.Received() != 8 {
		t.Errorf("%d frames in a ring of 8", s.Received())
	}
	st, _ := s.Stats()
	t.Logf("%+v", st)
}

// poll does not wake up when the link goes down or is deleted. So a caller that sleeps on a socket needs a timeout and
// a link monitor.
func TestPollIsDeafToLinkDown(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, b := veth(t, "v", 1, 1500)
	s := open(t, m, m.Whole(), a, xsk.Options{NeedWakeup: true})
	slot(t, redirector(t, a, false), s)
	app := openPacket(t, b)
	s.Fill(chunks(m.Whole(), 0, 8))
	app.send(t, frame(1, 64))
	testkit.Until(t, "poll reports the waiting frame", func() bool { return pollIn(t, s) == 1 })
	receiveOne(t, s)
	down(t, a)
	if n := pollIn(t, s); n != 0 {
		t.Errorf("poll returned %d when the link went down, want 0 as on all known kernels", n)
	}
	if err := netlink.LinkDel(a); err != nil {
		t.Fatal(err)
	}
	if n := pollIn(t, s); n != 0 {
		t.Errorf("poll returned %d when the link was deleted, want 0 as on all known kernels", n)
	}
}

func pollIn(t *testing.T, s *xsk.Socket) int {
	t.Helper()
	fds := []unix.PollFd{{Fd: int32(s.FD()), Events: unix.POLLIN}}
	n, err := unix.Poll(fds, 100)
	if err != nil && err != unix.EINTR {
		t.Fatal(err)
	}
	if n > 0 {
		t.Logf("poll: events %#x", fds[0].Revents)
	}
	return n
}
