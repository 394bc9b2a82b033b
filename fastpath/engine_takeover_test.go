// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// succeed returns a new engine that takes over r's sockets, as Prepare does with real sockets in a takeover. The new
// engine has its own mapping of the same packet memory.
func (r *rig) succeed(h *Offer) *Engine {
	r.t.Helper()
	fd, err := unix.FcntlInt(uintptr(r.Memory().FD()), unix.F_DUPFD_CLOEXEC, 0)
	r.Must(err)
	o, err := h.Config.MemoryOptions()
	r.Must(err)
	mem, err := xsk.MemoryFromFD(fd, o)
	r.Must(err)
	e, err := build(h.Config, mem)
	r.Must(err)
	for i := range h.Sockets {
		s := &h.Sockets[i]
		if !e.validSocket(s) {
			r.t.Fatalf("the new engine refuses the socket %+v", s)
		}
		if s.Packet {
			fd, err := unix.FcntlInt(uintptr(r.slots[s.Slot].sock.fd()), unix.F_DUPFD_CLOEXEC, 0)
			r.Must(err)
			r.Must(e.prepareSocket(s, []int{fd}))
			continue
		}
		k := &sock{xs: r.slots[s.Slot].sock.xs}
		if s.SharesTCP {
			fd, err := unix.FcntlInt(uintptr(r.slots[s.Slot].sock.packet.FD()), unix.F_DUPFD_CLOEXEC, 0)
			r.Must(err)
			k.packet = xsk.PacketFromFD(fd)
		}
		r.Must(e.reserve(s, k))
	}
	e.hold()
	e.Publish(r.Snapshot())
	r.Must(e.launch())
	return e
}

func yes() error { return nil }

// bareRig is like newRig, but does not check the buffers at cleanup, because another engine takes the buffers over.
func bareRig(t *testing.T, c Config) *rig {
	t.Helper()
	c.ChunksPerShard = 512
	c.PortsPerShard = 2
	c.MaxPorts = 16
	e, err := New(optiontest.Override(DefaultConfig(), c))
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{
		Engine: e, Node: NewNode(t), t: t, kernels: map[table.PortID]*xsktest.Kernel{}, places: map[table.PortID]Place{},
		options: xsk.Options{MultiBuffer: true, Fill: 256, RX: 256, TX: 256, Completion: 512},
	}
	xs, k := xsktest.New(t, e.Memory(), e.UplinkRegion(0, 0), r.options)
	r.Must(e.AddUplink(0, 0, xs))
	r.uplinks = append(r.uplinks, k)
	for _, id := range []table.PortID{r.PortA, r.PortB} {
		r.plug(id)
	}
	e.Publish(r.Snapshot())
	r.Must(e.Start())
	return r
}

// A takeover by a new engine loses no IPv4 or IPv6 frame, and sends none twice. The test covers frames that wait in an
// rx ring, and sent frames that the kernel has not completed yet. It also covers a jumbo frame that the old engine has
// only half read.
func TestTakeoverCarriesEveryFrameOn(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := bareRig(t, Config{Workers: workers, Uplinks: 1})
		a := r.kernels[r.PortA]
		b := r.kernels[r.PortB]
		up := r.uplinks[0]
		up.HoldCompletions()
		next := uint16(1)
		send := func(n int) {
			for range n { // alternate between IPv4 and IPv6
				f := Families[next%2]
				r.deliver(a, UDPTo(t, MACB, f.B, next))
				r.deliver(a, UDPTo(t, MACD, f.D, next))
				next++
			}
		}
		send(20)
		// piece makes the port receive one buffer of a frame that spans several buffers.
		piece := func(options uint32) {
			t.Helper()
			testkit.Until(t, "a chunk to receive into", func() bool {
				addr, ok := a.Peer().TakeFill()
				return ok && a.ReceiveRaw(addr+headroom, xsk.MaxFrame, options)
			})
		}

		h, fds := r.Offer()
		if len(fds) != 3 {
			t.Fatalf("the offer has %d sockets, want 3", len(fds))
		}
		e := r.succeed(h)
		send(10) // the old engine still forwards these frames
		piece(xsk.OptionContinues)
		testkit.Until(t, "half a frame", func() bool { return r.Audit().Batch == 1 })
		n, err := h.StateLen()
		r.Must(err)
		state := make([]byte, n)
		r.Freeze(state, func() {})
		if c := r.Engine.census(); c.Batch != 1 || c.Handoff != 0 {
			t.Errorf("%d workers: the frozen engine's buffers are %+v, want 1 in a batch and none in a handoff", workers, c)
		}
		piece(0) // this is the second half of the long frame
		send(30) // neither engine reads these frames yet
		_, err = e.Adopt(h, state, yes, yes)
		r.Must(err)
		r.stopFrozen()
		send(20)

		var got, out []uint16
		all := int(next) - 1
		testkit.Until(t, "all frames out", func() bool {
			for _, f := range b.Sent() {
				got = append(got, binary.BigEndian.Uint16(UDPOf(f)[2:]))
			}
			for _, f := range up.Sent() {
				out = append(out, binary.BigEndian.Uint16(UDPOf(f[srv6.BaseOverhead:])[2:]))
			}
			return len(got) >= all && len(out) >= all
		})
		for _, ports := range [][]uint16{got, out} {
			if len(ports) != all || !slices.IsSorted(ports) || ports[0] != 1 || ports[all-1] != uint16(all) {
				t.Errorf("%d workers: %d frames in this order: %v", workers, all, ports)
			}
		}
		// The new engine continues the old engine's counters, and the long frame counts as one more frame. Wait for the
		// counters, because a worker counts a frame only after sending the frame.
		want := uint64(2*all + 1)
		var c ledger.Counters
		testkit.Until(t, "every frame's verdict", func() bool {
			c = e.Counters(r.PortA.Index())
			return c.RX >= want && unaccounted(c) == 0
		})
		if c.RX != want {
			t.Errorf("%d workers: %d frames received, want %d", workers, c.RX, want)
		}
		if c := e.Audit(); c.Batch != 0 {
			t.Errorf("%d workers: the first half of the long frame is still held: %+v", workers, c)
		}
		up.Release(false)
		testkit.Until(t, "completions", func() bool { return e.Frames().Handoff == 0 && e.Audit().TX == 0 })
		if c := e.Audit(); c.Total() != e.chunks() || c.Batch != 0 || c.Handoff != 0 {
			t.Errorf("%d workers: %+v of %d frames", workers, c, e.chunks())
		}
		r.Must(e.Stop())
	}
}

// The saved state has no place for a frame that waits for another worker, so Freeze must send that frame.
func TestFreezeSendsTheFramesBetweenWorkers(t *testing.T) {
	const frames = 20
	s := newStepped(t, 2)
	from := s.port(0)
	to := s.port(1)
	offer(from.queues[0], from.frame(to.mac, 100), frames)
	s.run(s.workers[0])
	if waiting := s.census().Handoff; waiting != frames {
		t.Fatalf("%d frames wait for the other worker, want %d", waiting, frames)
	}
	offered, _ := s.Offer()
	n, err := offered.StateLen()
	s.Must(err)
	s.Freeze(make([]byte, n), func() {
		if c := s.census(); c.Handoff != 0 || c.Batch != 0 {
			t.Errorf("the workers still hold chunks when the state is written: %+v", c)
		}
		s.wantSent(to.queues[0], frames)
	})
}

// In a takeover, new workers wait until the engine releases them. A worker must report its start time even if its
// thread first runs after that release.
func TestWorkerLateForTheHold(t *testing.T) {
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: 2, MaxPorts: 2, PortsPerShard: 2, ChunksPerShard: 256}))
	if err != nil {
		t.Fatal(err)
	}
	e.hold()
	e.release()
	if err := e.launch(); err != nil {
		t.Fatal(err)
	}
	for i := range e.workers {
		select {
		case <-e.life.began:
		case <-time.After(testkit.Patience):
			t.Fatalf("only %d of %d workers reported their start", i, len(e.workers))
		}
	}
	if err := e.Stop(); err != nil {
		t.Error(err)
	}
}

// If a takeover fails after the new engine was prepared, the old engine's buffers and sockets are unchanged.
func TestAbandonTouchesNothing(t *testing.T) {
	r := bareRig(t, Config{Workers: 2, Uplinks: 1})
	a, b := r.kernels[r.PortA], r.kernels[r.PortB]
	fd, err := unix.FcntlInt(uintptr(r.Memory().FD()), unix.F_DUPFD_CLOEXEC, 0)
	r.Must(err)
	o, err := r.config.MemoryOptions()
	r.Must(err)
	mem, err := xsk.MemoryFromFD(fd, o)
	r.Must(err)
	h, _ := r.Offer()
	h.Sockets = nil // Prepare cannot use the rig's fake sockets
	e, err := Prepare(r.config, h, mem, nil)
	r.Must(err)
	gone := errors.New("gone")
	fail := func() error { return gone }
	if _, err := e.Adopt(h, nil, fail, yes); !errors.Is(err, gone) {
		t.Errorf("Adopt when the old engine is gone: got %v, want the callback's error", err)
	}

	offered, _ := r.Offer()
	n, err := offered.StateLen()
	r.Must(err)
	state := make([]byte, n)
	written := make(chan struct{})
	resume := r.Freeze(state, func() { close(written) })
	wait := func() error {
		<-written
		return nil
	}
	if _, err := e.Adopt(h, state, wait, fail); !errors.Is(err, gone) {
		t.Errorf("Adopt when the old engine keeps its buffers: got %v, want the callback's error", err)
	}
	r.Must(e.Abandon())
	for _, f := range Families {
		r.deliver(a, UDPTo(t, MACB, f.B, 7))
	}
	time.Sleep(time.Millisecond)
	if got := b.Sent(); len(got) != 0 {
		t.Errorf("the frozen engine sent %d frames, want 0", len(got))
	}
	resume()
	waited := map[byte]int{}
	testkit.Until(t, "the frames that waited", func() bool {
		for _, f := range b.Sent() {
			waited[f[12]]++
		}
		return waited[0x08] == 1 && waited[0x86] == 1
	})
	if c := r.Audit(); c.Total() != r.Engine.chunks() {
		t.Errorf("the buffer counts %+v do not add up to all buffers", c)
	}
	r.Must(r.Stop())

	if _, err := Prepare(r.config, offered, r.Memory(), nil); !errors.Is(err, ErrTakeover) {
		t.Errorf("sockets without descriptors: %v", err)
	}
}

func TestTakeoverGivesEachWorkerItsOwnFragments(t *testing.T) {
	twoWorkers := func() *Engine {
		e := &Engine{workers: []*worker{{}, {}}}
		for _, w := range e.workers {
			w.udp.unpacker = aggfrag.NewReassembler()
		}
		return e
	}
	old := twoWorkers()
	startOfAPacket := []byte{aggfrag.HeaderLen: 0x60}
	old.workers[1].udp.unpacker.Unpack(aggfrag.Origin{}, startOfAPacket, nil)
	state := make([]byte, fragmentsLen(2, 1))
	old.saveFragments(state)
	next := twoWorkers()
	next.restoreFragments(state)
	if !next.workers[0].udp.unpacker.Empty() || next.workers[1].udp.unpacker.Empty() {
		t.Error("the second worker did not get its fragment back")
	}
}

func TestHandshakesArriveAfterATakeoverOrItsFailure(t *testing.T) {
	r := bareRig(t, Config{Workers: 2, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	trust := func(e *Engine, key string) {
		keys := keyring(p.own)
		keys.AddPeer(esp.NewPeer("node1", "node2", nil, []byte(key)))
		e.SetKeys(keys)
	}
	wantHandshake := func(e *Engine, key string) {
		p.send(ownPort, esp.NewPeer("node2", "node1", []byte(key), nil).Wrap(&[esp.BodyLen]byte{}, 1))
		testkit.Until(t, "a handshake with the "+key+" key", func() bool { return e.Handshakes().Drain(1, func(esp.Message) {}) == 1 })
	}
	next, h, state := r.udpSuccessor(p)
	trust(r.Engine, "old")
	trust(next, "new")
	resume := r.Freeze(state, func() {})
	resume()
	wantHandshake(r.Engine, "old")

	r.Freeze(state, func() {})
	_, err := next.Adopt(h, state, yes, yes)
	r.Must(err)
	r.stopFrozen()
	wantHandshake(next, "new")
	r.Must(next.Stop())
	r.Must(r.close())
}

// During a takeover, UDP packets that arrive while neither engine forwards wait in the sockets. The new engine is
// configured with another UDP port, and receives on both the old and the new port. It also completes a frame whose
// first datagram the old engine has read.
func TestTakeoverKeepsUDPPacketsCountersAndSequenceNumbers(t *testing.T) {
	r := bareRig(t, Config{Workers: 2, Uplinks: 1})
	p := useUDP(t, r.Engine, r.Node)
	in := UDPFrame(MACA, MACD, false, 5, 30)
	e, h, state := r.udpSuccessor(p)
	r.Must(p.ns.Do(func() error { return e.OpenUDP(ownPort + 1) }))
	split := p.datagrams(UDPFrame(MACA, MACD, false, 5, 1400))
	p.send(ownPort, split[0])
	before := p.probeFrom()
	r.Freeze(state, func() {})
	p.send(ownPort, split[1])
	for range 20 {
		p.send(ownPort, p.datagram(Red, in))
	}
	_, err := e.Adopt(h, state, yes, yes)
	r.Must(err)
	r.stopFrozen()
	p.send(ownPort+1, p.datagram(Red, in))
	p.send(ownPort, before)
	p.probeFrom()
	if c := udpAccounted(t, e, 25); c.Verdicts[walk.Local] != 22 || c.Drops[walk.ReasonUDPReplayed] != 1 {
		t.Errorf("the counters are %+v, want 22 packets forwarded and 1 dropped as replayed", c)
	}
	r.Must(e.Stop())
	r.Must(r.close())
}
