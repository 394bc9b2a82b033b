// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// The tests in this file send frames between the ports and uplinks of an engine with two workers. The tests check that
// the frames, the counters and the buffers (chunks) add up. A "way" is a path from an ingress to an egress device.

// end is the ingress or egress device of a path. It is a port or an uplink.
type end struct {
	s      *stepped
	name   string
	port   *steppedPort // the port, or nil if the device is an uplink
	number int          // the number of the uplink, or of the port's worker
	kernel *xsktest.Kernel
}

type way struct{ from, to *end }

func (w way) String() string { return w.from.name + " to " + w.to.name }

func everyWay(t *testing.T) (*stepped, []way) {
	s := newStepped(t, 2)
	port := func(name string, worker int) *end {
		p := s.port(worker)
		return &end{s, name, p, worker, p.queues[0]}
	}
	a := port("a port", 0)
	b := port("a port of the same worker", 0)
	c := port("a port of the second worker", 1)
	first, second := &end{s, "the uplink", nil, 0, s.uplink}, &end{s, "the second uplink", nil, 1, s.addUplink(1)}
	return s, []way{{a, b}, {a, c}, {c, a}, {a, first}, {c, first}, {first, a}, {first, c}, {second, a}, {second, c}}
}

func (e *end) counters() ledger.Counters {
	if e.port == nil {
		return e.s.UplinkCounters(e.number)
	}
	return e.s.Counters(e.port.id.Index())
}

func (e *end) sock() *sock {
	if e.port == nil {
		return e.s.workers[e.number].uplinkSock(e.number)
	}
	return e.s.workers[e.number].byPort[e.port.id.Index()]
}

func (e *end) unplug() {
	switch {
	case e.sock() == nil:
	case e.port == nil:
		e.s.Must(e.s.RemoveUplink(e.number))
	default:
		e.s.Must(e.s.RemovePort(e.port.id.Index()))
	}
}

// replug replaces the socket by a new one whose tx ring has the given number of entries.
func (e *end) replug(txRing int) {
	e.unplug()
	s := e.s
	o := xsk.Options{MultiBuffer: true, Fill: 2048, RX: 2048, TX: txRing, Completion: 2048}
	var xs *xsk.Socket
	if e.port == nil {
		xs, e.kernel = xsktest.New(s.t, s.Memory(), s.UplinkRegion(e.number, 0), o)
		s.Must(s.AddUplink(e.number, 0, xs))
		return
	}
	xs, e.kernel = xsktest.New(s.t, s.Memory(), s.Memory().Shard(e.number), o)
	s.Must(s.AddPort(e.port.id.Index(), 0, Place{Worker: e.number, Shard: e.number}, xs))
}

// send delivers a frame of each length to the ingress device, and runs the workers. It returns the frames that the
// device accepted, without outer headers, and their total size with those headers.
func (w way) send(t *testing.T, v6 bool, lengths []int) (frames [][]byte, size uint64) {
	from := MACD
	to := MACD
	headers := packet.EthernetLen + 20 + 8
	if w.from.port != nil {
		from = w.from.port.mac
	}
	if w.to.port != nil {
		to = w.to.port.mac
	}
	if v6 {
		headers += 20
	}
	for _, length := range lengths {
		frame := UDPFrame(to, from, v6, 7, length-headers)
		clear(frame[headers-2 : headers]) // clear the UDP checksum
		for i := headers; i < length; i += 61 {
			frame[i] = byte(length + i)
		}
		wire := frame
		if w.from.port == nil {
			wire = Outer(t, frame, nil, uint32(Red), 7)
		}
		if w.from.kernel.Deliver(wire) {
			frames, size = append(frames, frame), size+uint64(len(wire))
		}
	}
	w.from.s.run()
	return frames, size
}

// arrived returns the frames that the egress device has sent, without outer headers. It also returns their total size
// including the outer headers.
func (w way) arrived() (frames [][]byte, size uint64) {
	for _, frame := range w.to.kernel.Sent() {
		size += uint64(len(frame))
		if w.to.port == nil {
			frame = frame[srv6.BaseOverhead:]
		}
		frames = append(frames, frame)
	}
	return frames, size
}

func TestFramesOfEveryLengthPassEveryWayAndAreCounted(t *testing.T) {
	var lengths []int
	for n := 62; n <= 9014; n++ {
		// Test all lengths up to 1514. Above that, test the maximum and the lengths near a chunk boundary, with and
		// without outer headers.
		if n <= 1514 || n == 9014 || (n+1)%xsk.MaxFrame < 3 || (n+1+srv6.BaseOverhead)%xsk.MaxFrame < 3 {
			lengths = append(lengths, n)
		}
	}
	s, ways := everyWay(t)
	for _, w := range ways {
		for _, v6 := range []bool{false, true} {
			for some := range slices.Chunk(lengths, batch) {
				rx, tx := w.from.counters(), w.to.counters()
				want, received := w.send(t, v6, some)
				got, sent := w.arrived()
				if len(got) != len(some) || !slices.EqualFunc(got, want, bytes.Equal) {
					t.Fatalf("%v, IPv6 %t, %d lengths from %d: %d frames arrived, or they have changed", w, v6, len(some), some[0], len(got))
				}
				n, verdict := uint64(len(some)), walk.Local
				if w.to.port == nil {
					verdict = walk.Remote
				}
				rx.RX = rx.RX + n
				rx.RXBytes = rx.RXBytes + received
				rx.Verdicts[verdict] = rx.Verdicts[verdict] + n
				tx.TX = tx.TX + n
				tx.TXBytes = tx.TXBytes + sent
				if from, to := w.from.counters(), w.to.counters(); from != rx || to != tx {
					t.Fatalf("%v, %d lengths from %d: got the counters\n%v\n%v\nwant\n%v\n%v", w, n, some[0], from, to, rx, tx)
				}
			}
		}
		wantChunksBack(t, s.Engine)
	}
}

// starve reserves all chunks of a shard until undo is called.
func starve(s *pool.Shard) (undo func()) {
	hog := s.NewQuota(pool.Socket{ID: 1 << 20, PacketChunks: xsk.DefaultChunksPerShard})
	_ = hog.Join()
	s.Rebalance(fullShard)
	return hog.Leave
}

func TestEveryObstacleCountsItsDropsAndFreesTheirChunks(t *testing.T) {
	s, ways := everyWay(t)
	undo := func() {}
	for _, c := range []struct {
		name         string
		block        func(way)
		port, uplink walk.DropReason // the expected drop reason if the egress device is a port, and if it is an uplink
	}{
		{"no socket", func(w way) { w.to.unplug() }, walk.ReasonNoSocket, walk.ReasonNoSocket},
		{"no completions", func(w way) {
			w.to.replug(256)
			w.to.kernel.HoldCompletions()
		}, walk.ReasonReceiverBacklog, walk.ReasonUplinkBacklog},
		{"full tx ring", func(w way) {
			w.to.replug(16)
			w.to.kernel.SetBudget(0)
		}, walk.ReasonTXFull, walk.ReasonUplinkBacklog},
		{"no chunks at the sender", func(w way) { undo = starve(w.from.sock().shard) }, walk.ReasonNoFreeFrame, walk.ReasonNoFreeFrame},
		{"no chunks at the receiver", func(w way) { undo = starve(w.to.sock().shard) }, walk.ReasonNoFreeFrame, walk.ReasonUplinkBacklog},
	} {
		for _, w := range ways {
			reason := c.port
			if w.to.port == nil {
				reason = c.uplink
			}
			for _, length := range []int{100, 2*xsk.MaxFrame + 100} {
				what := fmt.Sprintf("%s, %v, %d bytes", c.name, w, length)
				undo()
				w.from.replug(1024)
				w.to.replug(1024)
				if used := w.from.counters(); used != (ledger.Counters{}) {
					t.Fatalf("%s: a new socket begins with the counters %v", what, used)
				}
				c.block(w)
				var frames, size uint64
				for range 32 {
					taken, n := w.send(t, false, slices.Repeat([]int{length}, batch))
					frames, size = frames+uint64(len(taken)), size+n
					if w.from.counters().Drops[reason] > 0 {
						break
					}
				}
				w.to.kernel.SetBudget(batch)
				w.to.kernel.Release(false)
				s.run()
				arrived, _ := w.arrived()
				got := w.from.counters()
				allCounted := got.RX == frames && got.RXBytes == size && unaccounted(got) == 0
				if !allCounted || got.Drops[reason] == 0 || got.Verdicts[walk.Dropped] != frames-uint64(len(arrived)) {
					t.Fatalf("%s: %d of %d frames arrived, want drops for %v; the counters are %+v", what, len(arrived), frames, reason, got)
				}
				wantChunksBack(t, s.Engine)
			}
		}
	}
}

func TestChunksOfUnusableFramesAreFreed(t *testing.T) {
	s := newStepped(t, 1)
	p := s.port(0)
	tooLong := make([]byte, walk.MaxLen+xsk.MaxFrame)
	offer(p.queues[0], tooLong, 1)
	s.run()
	if c := s.Counters(p.id.Index()); c.RX != 1 || c.RXBytes != uint64(len(tooLong)) || c.Drops[walk.ReasonMalformed] != 1 {
		t.Errorf("a frame that is too long: got the counters %+v", c)
	}
	// The port is removed when the worker has read only the first chunk of a frame.
	offer(p.queues[0], p.frame(MACD, 2*xsk.MaxFrame), 1)
	s.workers[0].receiveRing(s.workers[0].byPort[p.id.Index()], 1)
	s.Must(s.RemovePort(p.id.Index()))
	wantChunksBack(t, s.Engine)
}
