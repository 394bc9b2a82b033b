// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// plugWhole gives a port the two sockets for whole packets. It returns the other ends of its rings and of its packet
// socket.
func (r *rig) plugWhole(id table.PortID) (*xsktest.Kernel, *guest) {
	r.t.Helper()
	g, s := openTap(r.t, tapTSO, xsk.OpenPacketDirect)
	r.Must(r.RemovePort(id.Index()))
	xs, k := xsktest.New(r.t, r.Memory(), r.Memory().Shard(r.places[id].Shard), r.options)
	r.Must(r.AddWholePort(id.Index(), r.places[id], xs, s))
	r.kernels[id] = k
	r.publish()
	return k, g
}

// described returns a frame behind the prefix that the XDP program writes. For a single frame, size is 0.
func described(frame []byte, size int) []byte {
	if size == 0 {
		return behindPrefix(offload.Header{}, frame)
	}
	return behindPrefix(whole(frame, size), frame)
}

// behindPrefix returns a frame behind the prefix that stands for a virtio header.
func behindPrefix(full offload.Header, frame []byte) []byte {
	var h offload.Prefix
	h[2] = full[1]         // the type
	copy(h[:2], full[4:6]) // the segment size
	return append(h[:], frame...)
}

// wantSegments checks that the sent frames are the segments of a packet from tcpTo, behind "outer" bytes of headers.
func wantSegments(t *testing.T, sent [][]byte, outer int, frame, payload []byte, size int) {
	t.Helper()
	var got []byte
	for i, b := range sent {
		got = append(got, segment(t, b[outer:], frame, i, len(got), i == len(sent)-1, len(frame)-len(payload)-packet.EthernetLen+size)...)
	}
	if !bytes.Equal(got, payload) {
		t.Errorf("%d segments carry %d of %d bytes, or other bytes", len(sent), len(got), len(payload))
	}
}

func TestRingPacketsAreCutByTheirSegmentSize(t *testing.T) {
	for _, c := range []struct {
		to            packet.MAC
		size, workers int
	}{{MACB, 999, 1}, {MACB, 1200, 2}, {MACD, 1374, 1}, {MACD, 1374, 2}, {MACB, 8928, 1}, {MACB, 8928, 2}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			r := newRig(t, Config{Workers: c.workers, Uplinks: 1, ChunksPerShard: 2432})
			p := r.Snapshot().Ports[r.PortB.Index()]
			network := r.Snapshot().Networks[p.Net].Network
			network.MTU = 9000
			p.MTU = 9000
			r.Must(r.SetNetwork(network))
			r.Must(r.SetPort(p))
			a, _ := r.plugWhole(r.PortA)
			out, outer := r.kernels[r.PortB], 0
			if c.to == MACD {
				out, outer = r.uplinks[0], srv6.BaseOverhead
			}
			total := 0
			for i, n := range []int{c.size, c.size + 1, 2 * c.size, 30000, 65400} {
				frame, payload := tcpTo(t, c.to, i%2 == 0, n)
				total += (n + c.size - 1) / c.size
				r.deliver(a, described(frame, c.size))
				r.accounted(r.PortA, uint64(total))
				wantSegments(t, out.Sent(), outer, frame, payload, c.size)
			}
		})
	}
}

func TestHostileHeadersInTheRingAreCounted(t *testing.T) {
	tcp, _ := tcpTo(t, MACB, false, 20000)
	changed := func(at int, value byte) []byte {
		b := described(tcp, 100)
		b[at] = value
		return b
	}
	r := newRig(t, Config{Workers: 1})
	a, _ := r.plugWhole(r.PortA)
	good := UDPTo(t, MACB, IPB, 9)
	var rounds uint64
	for name, bad := range map[string][]byte{
		"segments of one byte":   described(tcp, 1),
		"segments of no bytes":   changed(0, 0),
		"an unknown type":        changed(2, 0x7f),
		"TCP that is cut as UDP": changed(2, 5),
		"a truncated packet":     described(tcp, 100)[:5000],
		"a truncated IP header":  described(tcp, 100)[:30],
		"no frame":               described(tcp, 100)[:offload.PrefixLen],
		"more than 64 KiB":       append(described(tcp, 100), make([]byte, 60000)...),
	} {
		rounds++
		for _, b := range [][]byte{described(good, 0), bad, described(good, 0)} {
			r.deliver(a, b)
		}
		c := r.accounted(r.PortA, 3*rounds)
		sent := r.kernels[r.PortB].Sent()
		if c.Verdicts[walk.Dropped] != rounds || !slices.EqualFunc(sent, [][]byte{good, good}, bytes.Equal) {
			t.Fatalf("%s: the verdicts are %v, and %d frames were sent", name, c.Verdicts, len(sent))
		}
		if held := r.Audit().Batch; held != 0 {
			t.Fatalf("%s: the worker still holds %d chunks", name, held)
		}
	}
}

func TestRingPacketsStayWholeAndInOrderBetweenWorkers(t *testing.T) {
	r := newRig(t, Config{Workers: 2})
	a, _ := r.plugWhole(r.PortA)
	ring, b := r.plugWhole(r.PortB)
	lengths := []int{100, 20000, 101, 102, 3000, 103}
	r.paused(func() {
		for _, n := range lengths {
			frame, _ := tcpTo(t, MACB, false, n)
			size := 0
			if n > 1000 {
				size = 1000
			}
			r.deliver(a, described(frame, size))
		}
	})
	for _, n := range lengths {
		frame, payload := tcpTo(t, MACB, false, n)
		h, got := b.read()
		if len(got) != len(frame) || !bytes.HasSuffix(got, payload) || (n > 1000 && int(binary.NativeEndian.Uint16(h[4:])) != 1000) {
			t.Fatalf("got %d bytes in segments of %d, want the packet of %d bytes", len(got), int(binary.NativeEndian.Uint16(h[4:])), len(frame))
		}
	}
	r.deliver(a, described(UDPTo(t, MACB, IPB, 9), 0))
	r.accounted(r.PortA, 28)
	if n := slices.Max(r.Handoffs()); n != 1 || len(ring.Sent()) != 1 {
		t.Errorf("%d frames were handed to another worker, want only the UDP frame for the tx ring", n)
	}
}

// A turn ends after one packet of tiny segments, and the packet socket gets its share of it.
func TestRingWithTinySegmentsGetsShortTurns(t *testing.T) {
	r := newStillRig(t, Config{Workers: 1})
	a, redirected := r.plugWhole(r.PortA)
	costly, _ := tcpTo(t, MACUnknown, false, offload.MaxSegments)
	defer r.pause()()
	for range 20 {
		r.deliver(a, described(costly, 1))
	}
	redirected.write(offload.Header{}, UDPTo(t, MACB, IPB, 9))
	w := r.workers[0]
	k := w.byPort[r.PortA.Index()]
	w.waitEvents(0)
	w.serve()
	w.flushAll()
	if left := k.xs.Received(); left != 19 {
		t.Errorf("%d of 20 packets are left after one turn, want 19", left)
	}
	if len(r.kernels[r.PortB].Sent()) != 1 {
		t.Error("the frame in the packet socket had to wait")
	}
}

func TestTakeoverInTheMiddleOfARingPacket(t *testing.T) {
	r := bareRig(t, Config{Workers: 2, Uplinks: 1})
	a, redirected := r.plugWhole(r.PortA)
	_, b := r.plugWhole(r.PortB)
	frame, payload := tcpTo(t, MACB, false, 65400)
	pieces := slices.Collect(slices.Chunk(described(frame, 1000), xsk.MaxFrame))
	base := r.Memory().Shard(r.places[r.PortA].Shard).Base()
	receive := func(piece []byte, options uint32) {
		testkit.Until(t, "a chunk to receive into", func() bool {
			addr, ok := a.Peer().TakeFill()
			if ok {
				copy(r.Memory().Frame(base+xsk.Addr(addr)+xsk.KernelHeadroom, len(piece)), piece)
			}
			return ok && a.ReceiveRaw(addr+xsk.KernelHeadroom, uint32(len(piece)), options)
		})
	}
	last := len(pieces) - 1
	for _, piece := range pieces[:last] {
		receive(piece, xsk.OptionContinues)
	}
	testkit.Until(t, "the worker holds the pieces", func() bool { return r.Audit().Batch == last })
	h, _ := r.Offer()
	next := r.succeed(h)
	n, err := h.StateLen()
	r.Must(err)
	state := make([]byte, n)
	r.Freeze(state, func() {})
	receive(pieces[last], 0)
	redirected.write(offload.Header{}, UDPTo(t, MACB, IPB, 9))
	_, err = next.Adopt(h, state, yes, yes)
	r.Must(err)
	r.stopFrozen()
	if _, got := b.read(); len(got) != len(frame) || !bytes.HasSuffix(got, payload) {
		t.Errorf("got %d of %d bytes, or other bytes", len(got), len(frame))
	}
	testkit.Until(t, "the frame in the packet socket is sent", func() bool { return len(r.kernels[r.PortB].Sent()) == 1 })
	if c := next.Audit(); c.Batch != 0 || c.Total() != next.chunks() {
		t.Errorf("chunks are lost: %+v", c)
	}
	r.Must(next.Stop())
}

func TestRingPacketsDoNotAllocate(t *testing.T) {
	r := newStillRig(t, Config{Workers: 1})
	a, _ := r.plugWhole(r.PortA)
	r.plugWhole(r.PortB)
	long, _ := tcpTo(t, MACB, false, 20000)
	short, _ := tcpTo(t, MACB, false, 100)
	packets := [][]byte{described(long, 1000), described(short, 1000), described(short, 0)}
	w := r.workers[0]
	w.do(func() {
		k := w.byPort[r.PortA.Index()]
		allocs := testing.AllocsPerRun(20, func() {
			for _, p := range packets {
				a.Deliver(p)
				w.activate(k)
				w.serve()
				w.flushAll()
			}
		})
		if frames := k.row[ledger.RX].Load(); allocs != 0 || frames != 21*22 {
			t.Errorf("%v allocations in each round, %d frames", allocs, frames)
		}
	})
}

func TestBogusRingEntriesAreCountedAndHarmless(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	a := r.kernels[r.PortA]
	r.deliver(a, UDPTo(t, MACB, IPB, 9))
	r.accounted(r.PortA, 1)
	a.ReceiveRaw(500*xsk.ChunkSize+256, 64, 0) // a descriptor of a buffer that was not in the fill ring
	a.ReceiveRaw(1<<40, 64, 0)                 // a descriptor with an address outside the packet memory
	r.kernels[r.PortB].CompleteRaw(0, 0, 77*xsk.ChunkSize, 1<<50)
	r.deliver(a, UDPTo(t, MACB, IPB, 9))
	r.deliver(a, UDPTo(t, MACB, IPB, 9))
	c := r.accounted(r.PortA, 3)
	if c.Verdicts[walk.Local] != 3 || c.Bogus == 0 {
		t.Errorf("%d frames were forwarded and %d descriptors counted as invalid, want 3 and at least 1", c.Verdicts[walk.Local], c.Bogus)
	}
	testkit.Until(t, "bogus completions counted", func() bool { return r.Counters(r.PortB.Index()).Bogus >= 3 })
}
