// SPDX-License-Identifier: Apache-2.0

package xsk_test

import (
	"errors"
	"os/exec"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// In copy mode, the kernel puts a frame into the completion ring when it frees the packet, not when it sends the
// packet. Until then the frame's chunk stays in use. A packet that is not freed yet also keeps the queue of a closed
// socket busy, so Open must wait.
func TestCompletionWhenPacketIsFreed(t *testing.T) {
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, b := veth(t, "v", 1, 1500)
	out, far := veth(t, "w", 1, 1500)
	bridge(t, b, out)
	warmUp(t, m, a, openPacket(t, far))
	release := holdPackets(t, out)

	s := open(t, m, m.Whole(), a, xsk.Options{})
	s.Transmit([]xsk.Desc{write(m, 0, frame(1, heldSize)), write(m, xsk.ChunkSize, frame(2, heldSize))})
	if k := s.Kick(); k != xsk.KickOK || s.TXQueued() != 0 {
		t.Fatalf("Kick = %v (%v) with %d frames queued, want KickOK and none", k, s.Errno(), s.TXQueued())
	}
	if n := s.Complete(make([]xsk.Addr, 2)); n == 2 {
		t.Fatal("both packets are completed, but the second is held")
	}
	s.Close()
	o := xsk.Options{IfIndex: a.Attrs().Index, BindTimeout: 200 * time.Millisecond}
	if _, err := xsk.Open(m, m.Whole(), o); !errors.Is(err, xsk.ErrQueueBusy) {
		t.Fatalf("Open with a packet in flight: got %v, want ErrQueueBusy", err)
	}
	released := make(chan error, 1)
	time.AfterFunc(50*time.Millisecond, func() { released <- release() })
	open(t, m, m.Whole(), a, xsk.Options{})
	testkit.Must(t, <-released)
}

// The send buffer limits the bytes in flight. While the device holds the packets, a small buffer makes Kick return
// EAGAIN without progress. The default buffer has room for a full ring.
func TestSendBufferBoundsPacketsInFlight(t *testing.T) {
	requireRecentTXRing(t)
	inNetns(t)
	m := xsktest.Memory(t, 1, 64)
	a, b := veth(t, "v", 1, 1500)
	out, far := veth(t, "w", 1, 1500)
	const frames = 20
	bridge(t, b, out)
	app := openPacket(t, far)
	warmUp(t, m, a, app)
	for _, sndbuf := range []int{1, 0} { // 1 selects the kernel's minimum size, and 0 selects picot's default size
		release := holdPackets(t, out)
		s := open(t, m, m.Whole(), a, xsk.Options{SndBuf: sndbuf})
		for i := range frames {
			s.Transmit([]xsk.Desc{write(m, xsk.Addr(i*xsk.ChunkSize), frame(i, heldSize))})
		}
		k := s.Kick()
		t.Logf("send buffer %d: %v (%v), %d of %d queued", sndbuf, k, s.Errno(), s.TXQueued(), frames)
		if small := sndbuf != 0; small != (k == xsk.KickAgain) || small != (s.TXQueued() > 0) {
			t.Errorf("send buffer %d: %v, %d queued", sndbuf, k, s.TXQueued())
		}
		refused := s.TXQueued()
		testkit.Must(t, release())
		drain(t, s, frames)
		for next := frames - refused; next < frames; {
			if got := seqOf(app.receive(t)); got == next {
				next++
			} else if got >= frames-refused {
				t.Fatalf("frame %d, want %d", got, next)
			}
		}
		s.Close()
	}
}

// heldSize is the length of the frames that the tests send through the slow qdisc of holdPackets.
const heldSize = 1500

// holdPackets adds a very slow qdisc to a device. The device sends at most one frame, and the next frame waits for four
// minutes. The returned function frees the waiting frames without sending them. Any goroutine may call that function.
func holdPackets(t *testing.T, l netlink.Link) (release func() error) {
	t.Helper()
	tc := exec.Command("tc", "qdisc", "add", "dev", l.Attrs().Name, "root", "tbf", "rate", "48bit", "burst", "1514", "limit", "100000")
	if out, err := tc.CombinedOutput(); err != nil {
		t.Fatalf("add a tbf qdisc: %v: %s", err, out)
	}
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	testkit.Must(t, err)
	t.Cleanup(func() { h.Close() })
	return func() error {
		return h.QdiscDel(&netlink.Tbf{LinkIndex: l.Attrs().Index, Parent: netlink.HANDLE_ROOT})
	}
}

func bridge(t *testing.T, in, out netlink.Link) {
	t.Helper()
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "br"
	br := &netlink.Bridge{LinkAttrs: attrs}
	if err := netlink.LinkAdd(br); err != nil {
		t.Fatalf("add a bridge: %v", err)
	}
	up(t, br)
	for _, l := range []netlink.Link{in, out} {
		if err := netlink.LinkSetMaster(l, br); err != nil {
			t.Fatal(err)
		}
	}
}

// warmUp waits until the bridge forwards.
func warmUp(t *testing.T, m *xsk.Memory, l netlink.Link, app packetSocket) {
	t.Helper()
	s := open(t, m, m.Whole(), l, xsk.Options{})
	var out [8]xsk.Addr
	testkit.Until(t, "forwarding bridge", func() bool {
		s.Transmit([]xsk.Desc{write(m, 0, frame(0, 64))})
		s.Kick()
		for s.Outstanding() > 0 {
			s.Complete(out[:])
			time.Sleep(time.Millisecond)
		}
		return app.tryReceive() != nil
	})
	s.Close()
	time.Sleep(10 * time.Millisecond)
	for app.tryReceive() != nil {
	}
}
