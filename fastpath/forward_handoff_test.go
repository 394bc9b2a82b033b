// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"fmt"
	"sync"
	"testing"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/spsc"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// A worker may hand off a frame for a port that exists only in that worker's newer snapshot of the tables. The
// receiving worker must then load the newer snapshot and deliver the frame. With the older snapshot, the port's index
// would be out of range. If the port has been deleted meanwhile, the frame is dropped and counted.
func TestHandoffForAPortOfANewerSnapshot(t *testing.T) {
	for _, c := range []struct {
		name   string
		frozen bool // if true, the frame is still queued between the workers when a takeover freezes them
		gone   bool // if true, the port is deleted before its worker takes the frame
	}{{"round", false, false}, {"freeze", true, false}, {"round, port deleted", false, true}, {"freeze, port deleted", true, true}} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t, Config{Workers: 2, Uplinks: 1})
			from := r.workers[r.places[r.PortA].Worker]
			to := r.workers[1-r.places[r.PortA].Worker]
			var id table.PortID
			for id.Index() < 4 || r.places[id].Worker != to.id {
				var err error
				id, err = r.NewPortID()
				r.Must(err)
				at, err := r.Place()
				r.Must(err)
				r.Must(r.SetPort(table.Port{ID: id, Name: fmt.Sprint("new", id.Index()), Network: Red, MAC: packet.MAC{2, 9, byte(id.Index())}, MTU: 1500, Worker: at.Worker}))
				xs, k := xsktest.New(t, r.Memory(), r.Memory().Shard(at.Shard), r.options)
				r.Must(r.AddPort(id.Index(), 0, at, xs))
				r.kernels[id] = k
				r.places[id] = at
			}
			resume := sync.OnceFunc(r.pause())
			defer resume() // lets the workers exit even if the test panics
			r.Publish(r.Snapshot())
			from.loadSnapshot()
			if old := len(to.snap.Ports); old > id.Index() {
				t.Fatalf("the older snapshot has %d ports already", old)
			}
			frame := UDPFrame(MACD, MACA, false, 1, 22)
			home := r.pool.Shards[r.places[r.PortA].Shard]
			chunk := home.Alloc()
			at := chunk + headroom
			copy(r.Memory().Frame(at, len(frame)), frame)
			part := handoffDesc{addr: at, len: uint32(len(frame)), to: id, entry: ledger.Entry{Ingress: uint16(r.PortA.Index()), Verdict: walk.Local}}
			from.handOff(to.id, []handoffDesc{part})
			from.publishHandoffs() // a running worker makes this call at the end of each round
			if c.gone {
				r.DeletePort(id)
				r.Publish(r.Snapshot())
			}
			if c.frozen {
				r.drainRings()
			} else {
				to.receiveHandoffs()
			}
			resume()
			got := r.Counters(r.PortA.Index())
			if c.gone {
				if got.Drops[walk.ReasonNoSocket] != 1 {
					t.Errorf("the drops are %v, want 1 for the missing socket", got.Drops)
				}
			} else if sent := r.kernels[id].Sent(); got.Verdicts[walk.Local] != 1 || len(sent) != 1 {
				t.Errorf("verdicts %v, %d frames sent to the new port", got.Verdicts, len(sent))
			}
		})
	}
}

// If a frame does not fit into the ring to another worker, the drop is counted, and all of the frame's buffers are
// freed immediately.
func TestFullHandoffRingFreesEveryChunk(t *testing.T) {
	for name, frame := range map[string][]byte{
		"one chunk to a port":      UDPFrame(MACB, MACA, false, 7, 100),
		"three chunks to a port":   UDPFrame(MACB, MACA, false, 7, 8900),
		"one chunk from an uplink": Outer(t, UDPFrame(MACB, MACD, true, 7, 100), nil, uint32(Red), 7),
	} {
		t.Run(name, func(t *testing.T) {
			r := jumboRig(t, 2)
			from := r.workers[r.places[r.PortA].Worker]
			to := r.places[r.PortB].Worker
			device := r.kernels[r.PortA]
			counters := func() ledger.Counters { return r.Counters(r.PortA.Index()) }
			if packet.MAC(frame[:6]) == UplinkMAC {
				device = r.uplinks[0]
				counters = func() ledger.Counters { return r.UplinkCounters(0) }
			}
			// Replace the sending worker's handoff ring by a full one that no worker reads.
			full := spsc.New[handoffDesc](1)
			full.Push(handoffDesc{})
			r.paused(func() { from.out[to] = full })
			const frames = 10
			for range frames {
				r.deliver(device, frame)
			}
			testkit.Until(t, "every frame has a verdict", func() bool {
				c := counters()
				return c.RX == frames && unaccounted(c) == 0
			})
			if c := r.Audit(); c.Batch+c.Handoff+c.TX != 0 {
				t.Errorf("chunks that are neither free nor in a fill ring: %+v", c)
			}
			if got := counters().Drops; got[walk.ReasonHandoffFull] != frames {
				t.Errorf("drops %v, want %d for the full ring", got, frames)
			}
		})
	}
}

// A port's index is reused, possibly in another network. The new port must not get a frame that was queued for the old
// port.
func TestHandoffForAnEarlierPortWithTheSameIndexIsDropped(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	from := r.workers[r.places[r.PortA].Worker]
	to := r.workers[r.places[r.PortB].Worker]
	earlier := table.NewPortID(r.PortB.Index(), r.PortB.Generation()-1)
	r.paused(func() {
		_, d := from.newFrame(r.pool.Shards[r.places[r.PortA].Shard], 60)
		from.handOff(to.id, []handoffDesc{{addr: d.Addr, len: d.Len, to: earlier, entry: ledger.Entry{Ingress: uint16(r.PortA.Index()), Verdict: walk.Local}}})
		from.publishHandoffs()
		to.receiveHandoffs()
	})
	if sent, drops := len(r.kernels[r.PortB].Sent()), r.Counters(r.PortA.Index()).Drops[walk.ReasonNoSocket]; sent != 0 || drops != 1 {
		t.Errorf("the new port got %d frames, and %d were dropped for lack of a socket", sent, drops)
	}
}

// A dropped frame is counted with only one drop reason, even if the ICMP error about that frame is dropped too.
func TestUnsentICMPErrorIsNoSecondDrop(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1}).withQueues(2)
	r.UseQueues(0, 1)
	r.uplinks[0].Delete()
	tooLong := Outer(t, UDPFrame(MACA, MACD, true, 5, 1600), nil, uint32(Red), 7)
	// The worker notices that its socket is gone only when it sends the first ICMP error.
	for i := range 3 {
		r.deliver(r.uplinks[1], tooLong)
		testkit.Until(t, "the workers are done with the frame", func() bool { return r.UplinkCounters(0).RX > uint64(i) && r.Audit().Handoff == 0 })
	}
	var c ledger.Counters
	r.paused(func() { c = r.UplinkCounters(0) })
	if c.Drops[walk.ReasonTooBig] != 3 || c.Verdicts[walk.Dropped] != 3 {
		t.Errorf("%d drops for 3 frames, of which %d are too big", c.Verdicts[walk.Dropped], c.Drops[walk.ReasonTooBig])
	}
}

// TestHandoffKeepsOrderAndFrames sends numbered IPv4 and IPv6 flows from port A to port B and to the uplink.
// Port B belongs to another worker than port A.
func TestHandoffKeepsOrderAndFrames(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1}).withQueues(2)
	if r.places[r.PortA].Worker == r.places[r.PortB].Worker {
		t.Fatal("A and B are on one worker: there is no handoff")
	}
	const flows, each = 8, 2000
	a := r.kernels[r.PortA]
	sent := uint64(0)
	for i := range each {
		for flow := range flows {
			family := Families[flow/2%2]
			dst, ip := MACB, family.B
			if flow%2 == 1 {
				dst, ip = MACD, family.D
			}
			f := UDPTo(t, dst, ip, 9)
			udp := UDPOf(f)
			udp[0], udp[1] = 0, byte(flow) // set the source port
			udp[6], udp[7] = 0, 0          // clear the UDP checksum
			binary.BigEndian.PutUint32(udp[8:], uint32(i))
			r.deliver(a, f)
			sent++
		}
	}
	c := r.accounted(r.PortA, sent)
	next := map[byte]uint32{}
	queues := map[byte]int{}
	check := func(queue int, f []byte) {
		udp := UDPOf(f)
		flow, seq := udp[1], binary.BigEndian.Uint32(udp[8:])
		if queue >= 0 {
			if q, ok := queues[flow]; ok && q != queue {
				t.Fatalf("flow %d on two queues", flow)
			}
			queues[flow] = queue
		}
		if seq < next[flow] {
			t.Fatalf("flow %d: frame %d after %d", flow, seq, next[flow]-1)
		}
		next[flow] = seq + 1
	}
	got := 0
	for _, f := range r.kernels[r.PortB].Sent() {
		check(-1, f)
		got++
	}
	for q, u := range r.uplinks {
		for _, f := range u.Sent() {
			check(q, f[srv6.BaseOverhead:])
			got++
		}
	}
	if want := int(c.Verdicts[walk.Local] + c.Verdicts[walk.Remote]); got != want {
		t.Errorf("%d frames arrived, %d counted as delivered (drops %v)", got, want, c.Drops)
	}
	if c.Verdicts[walk.Dropped] > sent/2 {
		t.Errorf("%d of %d frames were dropped, want at most half", c.Verdicts[walk.Dropped], sent)
	}
}

// These tests are about the sockets that many tenants share.

// tapPort is an AF_XDP port with a packet socket, as each port of an agent with several workers is.
type tapPort struct {
	*steppedPort
	guest *guest // receives the frames of the packet socket
}

func (s *stepped) tapPort(worker int) tapPort {
	g, socket := openTap(s.t, tapTSO, xsk.OpenPacketDirect)
	g.ns.IP(s.t, "link set tap0 mtu 9000 txqueuelen 8192")
	p := s.port(worker)
	s.makeWholeWith(p, worker, socket)
	return tapPort{p, g}
}

// delivered returns the number of frames that both sockets of a port have sent.
func (s *stepped) delivered(p tapPort) int { return int(s.Counters(p.id.Index()).TX) }

func (s *stepped) wantDelivered(p tapPort, want int) {
	s.t.Helper()
	if got := s.delivered(p); got != want || want == 0 {
		s.t.Errorf("%d of %d frames arrived", got, want)
	}
}

// A sharedSocket is a socket of worker 0 that has the frames of many tenants.
type sharedSocket struct {
	receive  func(frame []byte)
	counters func() ledger.Counters
}

var sharedSockets = map[string]func(s *stepped) sharedSocket{
	"a native uplink": func(s *stepped) sharedSocket {
		return sharedSocket{
			receive:  func(frame []byte) { s.uplink.Deliver(Outer(s.t, frame, nil, uint32(Red), 7)) },
			counters: func() ledger.Counters { return s.UplinkCounters(0) },
		}
	},
	"the UDP transport": func(s *stepped) sharedSocket {
		peer := useUDP(s.t, s.Engine, s.Node)
		return sharedSocket{
			receive:  func(frame []byte) { peer.send(ownPort, peer.datagram(Red, frame)) },
			counters: func() ledger.Counters { return s.UplinkCounters(s.UDPUplink()) },
		}
	},
	"an external port": func(s *stepped) sharedSocket {
		s.Must(s.SetNetwork(model.Network{Name: "red", ID: uint32(Red), External: model.External{Device: "eth1"}}))
		id, err := s.NewPortID()
		s.Must(err)
		s.Must(s.SetPort(table.Port{ID: id, Name: "eth1", Network: Red, MTU: 1500, Packet: true, External: true}))
		s.Publish(s.Snapshot())
		lan, socket := openTap(s.t, 0, xsk.OpenPromiscuous)
		s.Must(s.AddPacketPort(id.Index(), Place{}, socket))
		return sharedSocket{
			receive:  func(frame []byte) { lan.write(offload.Header{}, frame) },
			counters: func() ledger.Counters { return s.Counters(id.Index()) },
		}
	},
}

// feed passes batches of a frame to a shared socket, and runs only worker 0.
func (s *stepped) feed(from sharedSocket, frame []byte, batches int) {
	s.t.Helper()
	reader := s.workers[0]
	for range batches {
		want := from.counters().RX + batch
		for range batch {
			from.receive(frame)
		}
		testkit.Until(s.t, "the worker has read the frames", func() bool {
			reader.waitEvents(0)
			s.run(reader)
			if reader.hasBlocked() {
				s.t.Fatal("the socket waits for another worker")
			}
			return from.counters().RX >= want
		})
	}
}

func TestASharedSocketWaitsForNoWorker(t *testing.T) {
	const batches = handoffRing / batch
	host := packet.MAC{2, 0, 0, 0, 9, 1}
	frameTo := func(p tapPort) []byte { return UDPFrame(p.mac, host, false, 7, 30) }
	for name, open := range sharedSockets {
		t.Run(name, func(t *testing.T) {
			s := newStepped(t, 4)
			from := open(s)
			to := s.tapPort(1)
			s.feed(from, frameTo(to), batches)
			s.wantDelivered(to, batches*batch)
		})
		t.Run(name+" with frames that need a handoff", func(t *testing.T) {
			s := newStepped(t, 4)
			from := open(s)
			for worker := 1; worker < len(s.workers); worker++ {
				frame := Tagged(frameTo(s.tapPort(worker)), 0)
				binary.BigEndian.PutUint16(frame[12:], packet.EtherTypeQinQ)
				s.feed(from, frame, batches)
			}
			other := s.tapPort(1)
			s.feed(from, frameTo(other), batches)
			s.wantDelivered(other, batches*batch)
			s.run()
			c := from.counters()
			if lost := c.Drops[walk.ReasonHandoffFull]; lost == 0 || lost != c.Verdicts[walk.Dropped] || unaccounted(c) != 0 {
				t.Errorf("the counters are %+v, want drops only at the handoff", c)
			}
		})
	}
}

// If the burst's receiver is slow, each of its frames that goes first is a delay for the other tenant.
func TestABurstFromAnotherNodeDelaysOtherLanesByOneRound(t *testing.T) {
	const workers = 4
	s := newStepped(t, workers)
	slow := s.tapPort(1)
	other := s.tapPort(1)
	peer := useUDP(t, s.Engine, s.Node)
	step := func() {
		for _, w := range s.workers {
			w.loadSnapshot()
			w.waitEvents(0)
			w.round()
		}
	}
	sent := len(peer.mergedBurst(slow, 50, 6))
	testkit.Until(t, "the burst has begun", func() bool {
		step()
		return s.delivered(slow) > 0
	})
	before := s.delivered(slow)
	// Worker 0 reads this lane too.
	peer.send(ownPort, seal(peer.session, workers, Outer(t, UDPFrame(other.mac, MACD, false, 7, 30), nil, uint32(Red), 7)))
	testkit.Until(t, "the other tenant has its frame", func() bool {
		step()
		return s.delivered(other) > 0
	})
	if first := s.delivered(slow) - before; first > burst+batch || before > sent/2 {
		t.Errorf("%d frames of the burst went first, after %d of %d had arrived", first, before, sent)
	}
}
