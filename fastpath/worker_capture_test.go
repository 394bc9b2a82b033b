// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/xsk"
)

// A worker sends a captured frame, and reuses its buffer (chunk) in the same batch for a frame that is not captured.
// If that second frame is dropped, the capture must not report the first one as dropped.
func TestCaptureTellsChunksApart(t *testing.T) {
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: 2, ChunksPerShard: 4096, MaxPorts: 16, Uplinks: 1}))
	if err != nil {
		t.Fatal(err)
	}
	n := NewNode(t)
	t.Cleanup(func() { n.Must(e.Stop()) })
	peers := map[table.PortID]*xsk.Peer{}
	places := map[table.PortID]Place{}
	for _, id := range []table.PortID{n.PortA, n.PortB} {
		at, err := e.Place()
		n.Must(err)
		xs, peer, err := xsk.NewPeer(e.Memory(), e.Memory().Shard(at.Shard), xsk.Options{TX: maxStaged, Completion: 2 * maxStaged}, 0)
		n.Must(err)
		n.Must(e.AddPort(id.Index(), 0, at, xs))
		p := n.Snapshot().Ports[id.Index()]
		p.Worker = at.Worker
		n.Must(n.SetPort(p))
		peers[id], places[id] = peer, at
	}
	e.Publish(n.Snapshot())
	from := e.workers[places[n.PortA].Worker]
	to := e.workers[places[n.PortB].Worker]
	if from == to {
		t.Fatal("both ports belong to the same worker, want different workers")
	}
	from.loadSnapshot()
	to.loadSnapshot()
	a, b := peers[n.PortA], peers[n.PortB]
	b.SetWakeup(false, true)
	base := uint64(e.Memory().ShardBase(places[n.PortA].Shard))
	frame := UDPTo(t, MACB, IPB, 9)
	// A round would stop reading port A before so many of its frames wait.
	read := func() {
		from.chunks.CollectReturns()
		for from.receive(from.byPort[n.PortA.Index()], batch) > 0 {
			from.flushAll()
		}
	}
	send := func(frames int) {
		t.Helper()
		for round := 0; frames > 0; round++ {
			if addr, ok := a.TakeFill(); ok {
				copy(e.Memory().Frame(xsk.Addr(base+addr+headroom), len(frame)), frame)
				a.PutRX(addr+headroom, uint32(len(frame)), 0)
				frames--
				continue
			}
			read()
			if round > 10_000 {
				t.Fatal("the fill ring stays empty")
			}
		}
		read()
		to.round()
	}

	// Send one frame. The fake kernel does not yet report it in the completion ring.
	var owed uint64
	b.OnKick = func() unix.Errno {
		if addr, _, _, ok := b.TakeTX(); ok {
			owed = addr
		}
		return 0
	}
	send(1)
	c, err := e.StartCapture(ledger.CaptureOptions{})
	n.Must(err)
	defer e.EndCapture(c)
	// Leave only one free capture record; the first frame gets that record.
	frame = UDPTo(t, MACUnknown, IPB, 9)
	send(recordsEach - 1)
	frame = UDPTo(t, MACB, IPB, 9)
	// When the tx ring is full, the fake kernel sends the first frame in the ring. That frees two buffers (chunks) and
	// one slot of the ring.
	b.OnKick = func() unix.Errno {
		if owed != 0 {
			addr, _, _, _ := b.TakeTX()
			b.PutCompletion(addr)
			b.PutCompletion(owed)
			owed = 0
		}
		return unix.EAGAIN
	}
	// The worker copies the next frame before it flushes the tx ring. It copies the later frames into the two freed
	// buffers.
	send(maxStaged + 3)
	if k := e.Counters(n.PortA.Index()); k.Drops[walk.ReasonTXFull] != 2 || k.Verdicts[walk.Local] != maxStaged+2 {
		t.Fatalf("%d frames were sent, and the drops are %v; want 2 drops for the full tx ring", k.Verdicts[walk.Local], k.Drops)
	}
	got := drained(t, c, recordsEach)[recordsEach-1:]
	if len(got) != 1 || got[0].Verdict != walk.Local || missedOf(c) != maxStaged+2 {
		t.Errorf("the capture missed %d frames and shows %v %v; want one frame with a local verdict", missedOf(c), got[0].Verdict, got[0].Reason)
	}
}

// A jumbo frame that spans several buffers is captured once and in full, also if it is handed to another worker.
func TestCaptureJumboFrames(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := jumboRig(t, workers)
		c, err := r.StartCapture(ledger.CaptureOptions{Snaplen: 8000})
		r.Must(err)
		for i, x := range []struct {
			frame []byte
			want  walk.Verdict
		}{
			{UDPFrame(MACB, MACA, false, 7, 8900), walk.Local}, {UDPFrame(MACD, MACA, true, 7, 8900), walk.Remote},
			{UDPTo(t, MACB, IPB, 9), walk.Local}, {UDPFrame(MACD, MACA, true, 7, 9190), walk.Dropped},
		} {
			r.deliver(r.kernels[r.PortA], x.frame)
			got := drained(t, c, 1)
			if len(got) != 1 || got[0].Verdict != x.want || got[0].Len != len(x.frame) || !bytes.Equal(got[0].data, x.frame[:min(8000, len(x.frame))]) {
				t.Errorf("%d workers, frame %d: %d shown, %v %v, %d of %d bytes", workers, i, len(got), got[0].Verdict, got[0].Reason, len(got[0].data), len(x.frame))
			}
		}
		r.EndCapture(c)
	}
}
