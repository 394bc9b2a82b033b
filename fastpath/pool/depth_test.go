// SPDX-License-Identifier: Apache-2.0

package pool

import (
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// fullShard is the number of ports that share a shard by default.
const fullShard = 4

// seats is a shard of the default size, whose members have simulated kernels.
type seats struct {
	*testing.T
	pool    *Pool
	shard   *Shard
	quotas  []*Quota
	kernels []*xsktest.Kernel
	now     int64
	size    uint32 // the length of the received frames
	ring    int    // the number of entries in the fill and rx rings
}

// newPool returns a Pool with one shard for each worker.
func newPool(t *testing.T, workers int) *Pool {
	mem, err := xsk.NewMemory(xsk.MemoryOptions{Shards: workers, ChunksPerShard: xsk.DefaultChunksPerShard})
	testkit.Must(t, err)
	p := New(mem, workers, workers)
	t.Cleanup(func() { testkit.Must(t, p.Check(), mem.Close()) })
	return p
}

// seated returns a shard with the given number of ports.
func seated(t *testing.T, ports int) *seats {
	p := newPool(t, 1)
	s := &seats{T: t, pool: p, shard: p.Shards[0], size: 60, ring: fillRingSize}
	for range ports {
		s.join(0)
	}
	return s
}

// join adds a port with that value of Socket.PacketChunks.
func (s *seats) join(packetChunks int) *Quota {
	xs, kernel := xsktest.New(s, s.pool.mem, s.shard.Region, xsk.Options{Fill: s.ring, RX: s.ring})
	s.Cleanup(func() { _ = xs.Close() })
	q := s.shard.NewQuota(Socket{ID: len(s.quotas), XDP: xs, PacketChunks: packetChunks})
	testkit.Must(s, q.Join())
	s.shard.Rebalance(fullShard)
	q.Refill()
	s.kernels = append(s.kernels, kernel)
	s.quotas = append(s.quotas, &q)
	return &q
}

// read drops one batch of a port's frames, and returns their number.
func (s *seats) read(port int) int {
	q := s.quotas[port]
	descs := make([]xsk.Desc, Batch)
	descs = descs[:q.socket.XDP.Receive(descs)]
	q.Received(descs, s.now, false)
	for _, d := range descs {
		s.shard.put(d.Addr.Chunk())
	}
	return len(descs)
}

// carry lets each given port receive that many frames per second for the duration d.
func (s *seats) carry(rate int, d time.Duration, ports ...int) {
	s.Helper()
	const step = 5 * time.Millisecond
	for range d / step {
		s.now += int64(step)
		for _, p := range ports {
			for n := rate * int(step/time.Microsecond) / 1_000_000; n > 0; {
				at, ok := s.kernels[p].Peer().TakeFill()
				if ok && s.kernels[p].ReceiveRaw(at+xsk.KernelHeadroom, s.size, 0) {
					n--
					continue
				}
				if s.read(p) == 0 {
					s.Fatalf("port %d has no chunk in its fill ring", p)
				}
			}
			for s.read(p) > 0 {
			}
		}
	}
}

// A fill ring grows until it can absorb the port's traffic while the worker is delayed, as far as the shard allows. It
// does not grow if the rate is so high that no depth would help.
func TestRingIsAsDeepAsTheRateAsks(t *testing.T) {
	alone := seated(t, 1).shard
	share, most := alone.share, alone.share+alone.borrowLimit*7/8
	for _, c := range []struct {
		name        string
		rate        int
		size        uint32
		after       time.Duration
		depth, most int
	}{
		{"idle", 0, 60, 10 * time.Second, share, share},
		{"little", 1000, 60, 10 * time.Second, share, share},
		{"a new port with a high rate", 30_000, 60, 15 * time.Millisecond, 1500, 1500},
		{"the ring holds 50 ms of traffic", 20_000, 60, time.Second, 1000, 1000},
		{"the rate needs more than a port's maximum", 200_000, 60, 100 * time.Millisecond, most, most},
		{"too fast for any depth", 600_000, 60, 500 * time.Millisecond, busyDepth, busyDepth},
		{"the same rate with large frames", 600_000, 1460, 100 * time.Millisecond, most, most},
	} {
		s := seated(t, 1)
		s.size = c.size
		s.carry(c.rate, c.after, 0)
		if q := s.quotas[0]; q.depth < c.depth || q.depth > c.most || q.inFill != q.depth {
			t.Errorf("%s: depth %d, %d frames in the ring, want %d to %d", c.name, q.depth, q.inFill, c.depth, c.most)
		}
	}
}

// The ring of a flooded port is shorter than its guarantee. It must be long again before the next burst arrives.
func TestIdlePortGetsItsShareBackAfterAFlood(t *testing.T) {
	s := seated(t, 1)
	q := s.quotas[0]
	s.carry(600_000, 500*time.Millisecond, 0)
	q.RestoreShare(s.now)
	if q.inFill != busyDepth {
		t.Errorf("%d chunks in the ring during the flood, want %d", q.inFill, busyDepth)
	}
	s.carry(0, bufferTime, 0)
	q.RestoreShare(s.now)
	if q.inFill != s.shard.share {
		t.Errorf("%d chunks in the ring after the flood, want %d", q.inFill, s.shard.share)
	}
}

// The number of chunks in a fill ring never exceeds the ring's size. After a takeover, a port may still have a smaller
// ring that the old agent created.
func TestDepthFitsTheRing(t *testing.T) {
	s := seated(t, 0)
	s.ring = 1024
	s.join(0)
	s.carry(100_000, time.Second, 0)
	if q := s.quotas[0]; q.depth != s.ring || q.inFill != s.ring {
		t.Errorf("depth %d, %d frames in a ring of %d", q.depth, q.inFill, s.ring)
	}
}

// A short pause in the traffic hardly reduces the number of chunks in the fill ring. A lower rate over a long time
// does reduce that number.
func TestDepthOutlastsAGap(t *testing.T) {
	s := seated(t, 1)
	q := s.quotas[0]
	s.carry(50_000, time.Second, 0)
	deep := q.depth
	s.carry(0, 100*time.Millisecond, 0)
	s.carry(50_000, 5*time.Millisecond, 0)
	if q.depth < deep*7/8 {
		t.Errorf("the depth is %d after a pause in the traffic, and was %d before", q.depth, deep)
	}
	s.carry(12_000, time.Second, 0)
	if q.depth > 620 || q.inFill != q.depth {
		t.Errorf("depth %d at a lower rate, want 600 or so; %d in the ring", q.depth, q.inFill)
	}
}

// Busy ports share the spare chunks of their shard equally. One port may have borrowed all spare chunks before
// the others became busy. That port returns the excess as it receives frames.
func TestBusyPortsShareTheGrowth(t *testing.T) {
	s := seated(t, 2)
	s.carry(100_000, time.Second, 0)
	s.carry(100_000, time.Second, 0, 1)
	for i, q := range s.quotas {
		if each := s.shard.borrowLimit / 2; q.inFill < s.shard.share+each*3/4 || q.inFill > s.shard.share+each*5/4 {
			t.Errorf("port %d: %d in the ring, want about %d", i, q.inFill, s.shard.share+each)
		}
	}
}

// A port may get many chunks while it is alone in its shard, and keeps these chunks after it becomes idle.
// Ports that are added later still get their minimum share, and enough chunks remain for frames in flight.
func TestPortsJoinBesideADeepIdleRing(t *testing.T) {
	s := seated(t, 1)
	s.carry(100_000, time.Second, 0)
	deep := s.quotas[0].inFill
	for len(s.quotas) < fullShard {
		s.join(0)
	}
	s.carry(0, time.Minute, 0)
	if q := s.quotas[0]; q.inFill != deep || deep < 3*s.shard.share {
		t.Errorf("%d frames in the idle port's ring, had %d, want three shares", q.inFill, deep)
	}
	for i, q := range s.quotas[1:] {
		if q.inFill < minShare {
			t.Errorf("port %d has %d frames to receive into, want %d", i+1, q.inFill, minShare)
		}
	}
	if free, want := len(s.shard.free), s.shard.sendBudget(); free < want {
		t.Errorf("%d frames are left for those in flight, want %d", free, want)
	}
}

func TestPortBesideADeepIdleRingCanReceiveTheLongestPacket(t *testing.T) {
	const longest = minShare + 5
	s := seated(t, 1)
	s.carry(100_000, time.Second, 0)
	for port := 1; port < fullShard; port++ {
		if n := s.join(longest).inFill; n < longest {
			t.Errorf("port %d has %d chunks to receive into, want at least %d", port, n, longest)
		}
	}
}

// An idle port with many chunks in its fill ring leaves spare chunks for the next busy port. The idle port does not
// use another port's share.
func TestIdlePortLetsOthersGrow(t *testing.T) {
	s := seated(t, 3)
	s.carry(12_000, time.Second, 0)
	s.carry(0, time.Minute, 0)
	s.carry(100_000, time.Second, 1)
	sh := s.shard
	if q := s.quotas[1]; q.inFill < sh.share*3/2 {
		t.Errorf("%d frames in the ring, want %d", q.inFill, sh.share*3/2)
	}
	for i, q := range s.quotas[2:] {
		if q.inFill < sh.share {
			t.Errorf("port %d has %d frames to receive into, want %d", i+2, q.inFill, sh.share)
		}
	}
	if free, want := len(sh.free), sh.sendBudget(); free < want {
		t.Errorf("%d frames are left for those in flight, want %d", free, want)
	}
}

// A fill ring keeps its number of chunks when the engine divides the shard again. The engine does that when
// ports are added or removed, and in a takeover.
func TestDepthOutlastsNewNeighbours(t *testing.T) {
	s := seated(t, 2)
	q := s.quotas[0]
	s.carry(50_000, time.Second, 0)
	deep := q.inFill
	s.shard.Rebalance(fullShard)
	q.Refill()
	if q.depth != deep || q.inFill != deep {
		t.Errorf("depth %d, %d in the ring, was %d", q.depth, q.inFill, deep)
	}
}
