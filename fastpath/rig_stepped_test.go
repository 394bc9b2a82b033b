// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// stepped is an engine with the agent's real shard and ring sizes. The workers are not started. The test runs each
// round of a worker itself, so that no result depends on timing. The first uplink belongs to worker 0, and the second
// uplink has no socket yet.
type stepped struct {
	*Engine
	*Node
	t      *testing.T
	time   *stillClock
	uplink *xsktest.Kernel
}

// steppedPort is a workload port of a stepped engine.
type steppedPort struct {
	id     table.PortID
	mac    packet.MAC
	queues []*xsktest.Kernel
}

func newStepped(t *testing.T, workers int) *stepped {
	t.Helper()
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: workers, MaxPorts: 48, Uplinks: 2}))
	if err != nil {
		t.Fatal(err)
	}
	s := &stepped{Engine: e, Node: NewNode(t), t: t, time: stopClock(e)}
	s.SetNode2(9200)
	s.uplink = s.addUplink(0)
	t.Cleanup(func() { s.Must(s.Stop()) })
	return s
}

func (s *stepped) addUplink(uplink int) *xsktest.Kernel {
	xs, k := xsktest.New(s.t, s.Memory(), s.UplinkRegion(uplink, 0), xsk.Options{MultiBuffer: true, Fill: 2048, RX: 2048, TX: 1024, Completion: 2048})
	s.Must(s.AddUplink(uplink, 0, xs))
	return k
}

// port adds a port with one queue to the first shard of a worker.
func (s *stepped) port(worker int) *steppedPort { return s.portIn(Red, worker) }

func (s *stepped) portIn(network table.NetworkID, worker int) *steppedPort {
	p := &steppedPort{mac: packet.MAC{2, 7, 0, 0, 0, byte(len(s.Snapshot().Ports))}}
	p.id = s.AddEndpoint(p.mac.String(), network, p.mac)
	entry := s.Snapshot().Ports[p.id.Index()]
	entry.Worker = worker
	entry.MTU = 9000
	s.Must(s.SetPort(entry))
	s.Publish(s.Snapshot())
	s.addQueue(p, worker)
	return p
}

func (s *stepped) addQueue(p *steppedPort, worker int) {
	xs, k := xsktest.New(s.t, s.Memory(), s.Memory().Shard(worker), xsk.Options{MultiBuffer: true, Fill: 2048, RX: 2048, TX: 512, Completion: 512})
	s.Must(s.AddPort(p.id.Index(), len(p.queues), Place{Worker: worker, Shard: worker}, xs))
	p.queues = append(p.queues, k)
}

// run gives the workers enough rounds to empty every rx ring. Without an argument, it runs all workers.
func (s *stepped) run(workers ...*worker) {
	if workers == nil {
		workers = s.workers
	}
	s.time.advance(idleTick) // advance the clock, so that the fill rings grow with the traffic
	for range 2 + fillRingSize/burst {
		for _, w := range workers {
			w.loadSnapshot()
			w.round()
		}
	}
}

// offer delivers n copies of a frame to a device at once. It returns how many copies got a buffer from the device's
// fill ring.
func offer(k *xsktest.Kernel, frame []byte, n int) (taken int) {
	for taken < n && k.Deliver(frame) {
		taken++
	}
	return taken
}

func (p *steppedPort) frame(to packet.MAC, size int) []byte {
	return UDPFrame(to, p.mac, false, 7, size)
}

// flood makes a port send more frames to another node than the port's shard has buffers.
func (s *stepped) flood(p *steppedPort, size int) {
	for range 16 {
		offer(p.queues[0], p.frame(MACD, size), burst)
		s.run()
	}
}

// passes delivers n copies of a frame to the device "from" at once. It fails the test unless all copies leave through
// the device "to".
func (s *stepped) passes(what string, from, to *xsktest.Kernel, frame []byte, n int) {
	s.t.Helper()
	to.Sent()
	taken := offer(from, frame, n)
	s.run()
	if got := len(to.Sent()); got != n {
		s.t.Errorf("%s: of %d frames, %d were received and %d sent", what, n, taken, got)
	}
}

// receives fails the test unless a burst from another node reaches the port.
func (s *stepped) receives(what string, p *steppedPort) {
	s.t.Helper()
	s.passes(what, s.uplink, p.queues[0], Outer(s.t, UDPFrame(p.mac, MACD, false, 7, 30), nil, uint32(Red), 7), 512)
}

// losesOnlyTo fails the test unless the port has dropped frames for the reason r, and for no other.
func (s *stepped) losesOnlyTo(p *steppedPort, r walk.DropReason) {
	s.t.Helper()
	if c := s.Counters(p.id.Index()); c.Drops[r] == 0 || c.Drops[r] != c.Verdicts[walk.Dropped] || unaccounted(c) != 0 {
		s.t.Errorf("%d frames were dropped as %s, %d in all, and %d have no verdict", c.Drops[r], r, c.Verdicts[walk.Dropped], unaccounted(c))
	}
}

// recovers lets the stalled uplink finish sending. It fails the test unless all buffers are then released and the port
// can send a full burst again.
func (s *stepped) recovers(p *steppedPort) {
	s.t.Helper()
	s.uplink.Release(true)
	s.run()
	for _, w := range s.workers {
		w.housekeeping()
	}
	wantChunksBack(s.t, s.Engine)
	s.passes("after the stall", p.queues[0], s.uplink, p.frame(MACD, 30), 512)
}

// forAnyWorkers runs a test with several numbers of workers. The worker "last" is the receiver's.
func forAnyWorkers(t *testing.T, name string, test func(s *stepped, last int)) {
	for _, workers := range []int{1, 2, 4, 8} {
		t.Run(fmt.Sprint(name, ", ", workers, " workers"), func(t *testing.T) { test(newStepped(t, workers), workers-1) })
	}
}

// runLate runs all workers but one for a long time, and then all of them.
func (s *stepped) runLate(late int) {
	for range 20 {
		s.run(slices.Delete(slices.Clone(s.workers), late, late+1)...)
	}
	for range 4 {
		s.run()
	}
}

// ports adds n ports to the first shard of a worker.
func (s *stepped) ports(worker, n int) (ports []*steppedPort) {
	for range n {
		ports = append(ports, s.port(worker))
	}
	return ports
}

// deepen makes the fill ring of a port grow as far as its shard allows.
func (s *stepped) deepen(p *steppedPort) {
	for range 4 {
		offer(p.queues[0], p.frame(MACUnknown, 1400), fillRingSize)
		s.run()
	}
}

// makeWhole replaces the socket of a port by one that delivers whole packets.
func (s *stepped) makeWhole(p *steppedPort, worker int) {
	unused, err := unix.Eventfd(0, unix.EFD_CLOEXEC) // a real packet socket would need root
	s.Must(err)
	s.makeWholeWith(p, worker, xsk.PacketFromFD(unused))
}

func (s *stepped) makeWholeWith(p *steppedPort, worker int, socket *xsk.PacketSocket) {
	s.Must(s.RemovePort(p.id.Index()))
	xs, ring := xsktest.New(s.t, s.Memory(), s.Memory().Shard(worker), xsk.Options{MultiBuffer: true, Fill: 2048, RX: 2048})
	s.Must(s.AddWholePort(p.id.Index(), Place{Worker: worker, Shard: worker}, xs, socket))
	p.queues[0] = ring
}

func (s *stepped) wantSent(k *xsktest.Kernel, want int) {
	s.t.Helper()
	if got := len(k.Sent()); got != want || want == 0 {
		s.t.Errorf("%d of %d frames arrived", got, want)
	}
}
