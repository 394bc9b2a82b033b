// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"testing"

	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
)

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
	counters func() Counters
}

var sharedSockets = map[string]func(s *stepped) sharedSocket{
	"a native uplink": func(s *stepped) sharedSocket {
		return sharedSocket{
			receive:  func(frame []byte) { s.uplink.Deliver(Outer(s.t, frame, nil, uint32(Red), 7)) },
			counters: func() Counters { return s.UplinkCounters(0) },
		}
	},
	"the UDP transport": func(s *stepped) sharedSocket {
		peer := useUDP(s.t, s.Engine, s.Node)
		return sharedSocket{
			receive:  func(frame []byte) { peer.send(ownPort, peer.datagram(Red, frame)) },
			counters: func() Counters { return s.UplinkCounters(s.UDPUplink()) },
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
			counters: func() Counters { return s.Counters(id.Index()) },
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
			if lost := c.Drops[walk.ReasonHandoffFull]; lost == 0 || lost != c.Verdicts[walk.Dropped] || c.Unaccounted() != 0 {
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
