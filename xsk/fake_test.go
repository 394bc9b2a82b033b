// SPDX-License-Identifier: Apache-2.0

package xsk_test

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// Kick maps each errno of the send system call to the right KickResult.
func TestKickClassification(t *testing.T) {
	m := xsktest.Memory(t, 1, 8)
	for errno, want := range map[unix.Errno]xsk.KickResult{
		0:               xsk.KickOK,
		unix.EAGAIN:     xsk.KickAgain,
		unix.EINTR:      xsk.KickAgain,
		unix.EBUSY:      xsk.KickBusy,
		unix.ENETDOWN:   xsk.KickDown,
		unix.ENXIO:      xsk.KickGone,
		unix.EBADF:      xsk.KickGone,
		unix.EINVAL:     xsk.KickPoisoned,
		unix.ENOBUFS:    xsk.KickNoBufs,
		unix.ENOMEM:     xsk.KickNoBufs,
		unix.EOPNOTSUPP: xsk.KickOther,
		unix.EMSGSIZE:   xsk.KickOther,
	} {
		s, k := xsktest.New(t, m, m.Whole(), small)
		k.FailKicks(errno)
		if got := s.Kick(); got != want || s.Errno() != errno {
			t.Errorf("%v: %v (%v), want %v", errno, got, s.Errno(), want)
		}
		if s.Kick() != xsk.KickOK || s.Errno() != 0 {
			t.Errorf("after %v, a successful Kick left the errno %v", errno, s.Errno())
		}
	}
	names := map[string]bool{}
	for k := range xsk.NumKickResults {
		names[k.String()] = true
	}
	if len(names) != int(xsk.NumKickResults) || names["invalid"] || xsk.NumKickResults.String() != "invalid" {
		t.Errorf("the names of the KickResults are not distinct or complete: %v", names)
	}
}

// For each errno, the fake kernel behaves like the real devices in veth_test.go.
func TestFakeErrnos(t *testing.T) {
	m := xsktest.Memory(t, 1, 64)
	o := xsk.Options{Fill: 64, Completion: 64, RX: 64, TX: 64}
	s, k := xsktest.New(t, m, m.Whole(), o)
	send := func(i int) { s.Transmit([]xsk.Desc{{Addr: xsk.Addr(i*xsk.ChunkSize + 256), Len: 60}}) }
	var out [64]xsk.Addr

	k.SetDown(true)
	send(0)
	if got := s.Kick(); got != xsk.KickDown || s.TXQueued() != 1 || s.WakeFill() != xsk.KickDown || k.Deliver(frame(0, 60)) {
		t.Errorf("a device that is down must neither send nor receive; Kick returned %v", got)
	}
	k.SetDown(false)
	if got := s.Kick(); got != xsk.KickOK || s.Complete(out[:]) != 1 {
		t.Errorf("Kick after the device came up again returned %v, or the frame was not completed", got)
	}

	k.DropBusy(2)
	for i := range 3 {
		send(i)
	}
	for i, want := range []xsk.KickResult{xsk.KickBusy, xsk.KickBusy, xsk.KickOK} {
		if got := s.Kick(); got != want || s.Complete(out[:]) != 1 || out[0] != xsk.Addr(i*xsk.ChunkSize+256) {
			t.Errorf("Kick %d on a busy device returned %v, or did not complete its frame", i, got)
		}
	}
	k.Sent()

	for i := range 50 {
		send(i)
	}
	if got := s.Kick(); got != xsk.KickAgain || s.TXQueued() != 50-xsk.KernelTXBudget {
		t.Errorf("Kick beyond the budget returned %v with %d frames queued, want KickAgain and the rest queued", got, s.TXQueued())
	}
	k.SetBudget(4)
	s.Kick()
	if s.TXQueued() != 14 || len(k.Sent()) != 36 {
		t.Errorf("with a small budget, %d frames are still queued, want 14", s.TXQueued())
	}
	k.SetBudget(32)
	s.Kick()
	if n := s.Complete(out[:]); n != 50 || s.Outstanding() != 0 {
		t.Errorf("%d completions, want 50", n)
	}

	k.HoldCompletions()
	for i := range 3 {
		send(i)
	}
	s.Kick()
	if s.Complete(out[:]) != 0 || s.Outstanding() != 3 || k.InFlight() != 3 {
		t.Error("completions were not held")
	}
	k.Release(true)
	if n := s.Complete(out[:]); n != 3 || out[0] != 2*xsk.ChunkSize+256 {
		t.Errorf("after Release, got the completions %v, want 3 in reverse order", out[:n])
	}

	k.Delete()
	if s.Kick() != xsk.KickGone || s.WakeFill() != xsk.KickGone {
		t.Error("Kick or WakeFill on a deleted device did not return KickGone")
	}
	if k.Kicks() == 0 || k.WakeFills() != 2 {
		t.Errorf("counted %d calls of Kick and %d of WakeFill, want some and 2", k.Kicks(), k.WakeFills())
	}
	if s.Close() != nil || s.Close() == nil {
		t.Error("want the first Close to succeed, and the second to fail")
	}
}

func TestFakeMultiBuffer(t *testing.T) {
	m := xsktest.Memory(t, 1, 8)
	o := small
	o.MultiBuffer = true
	s, k := xsktest.New(t, m, m.Whole(), o)
	s.Fill(chunks(m.Whole(), 0, 8))
	want := frame(1, 2*xsk.MaxFrame+1)
	var d [8]xsk.Desc
	if !k.Deliver(want) || s.Receive(d[:]) != 3 {
		t.Fatal("the long frame did not arrive in three buffers")
	}
	s.Transmit(d[:3])
	s.Kick()
	if sent := k.Sent(); len(sent) != 1 || !bytes.Equal(sent[0], want) {
		t.Error("the sent frame differs from the received one")
	}
	plain, pk := xsktest.New(t, m, m.Whole(), small)
	plain.Fill(chunks(m.Whole(), 0, 8))
	if st, _ := plain.Stats(); pk.Deliver(want) || st.RXDropped != 0 {
		t.Error("delivered without multi-buffer")
	}
	if st, _ := plain.Stats(); st.RXDropped != 1 {
		t.Errorf("the statistics are %+v, want one dropped frame", st)
	}
}

func TestFakeNeedWakeup(t *testing.T) {
	m := xsktest.Memory(t, 1, 8)
	s, _ := xsktest.New(t, m, m.Whole(), small)
	if !s.NeedWakeupTX() || s.NeedWakeupFill() {
		t.Error("without XDP_USE_NEED_WAKEUP, NeedWakeupTX must be true and NeedWakeupFill false")
	}
	o := small
	o.NeedWakeup = true
	s, k := xsktest.New(t, m, m.Whole(), o)
	for _, fill := range []bool{false, true} {
		for _, tx := range []bool{false, true} {
			k.SetWakeup(fill, tx)
			if s.NeedWakeupFill() != fill || s.NeedWakeupTX() != tx {
				t.Errorf("the kernel's flags are fill %v and tx %v, but the socket reports %v and %v", fill, tx, s.NeedWakeupFill(), s.NeedWakeupTX())
			}
		}
	}
}
