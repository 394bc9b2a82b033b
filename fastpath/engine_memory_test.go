// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/fifo"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

const shardBytes = xsk.DefaultChunksPerShard * xsk.ChunkSize

// newLimitedEngine returns an engine for 16 ports whose workers do not run.
func newLimitedEngine(t *testing.T, limit MemoryLimit) *Engine {
	e, err := New(optiontest.Override(DefaultConfig(), Config{MaxPorts: 16, Uplinks: 1, ShardsPerUplink: 2, MemoryLimit: limit}))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, e.Stop()) })
	return e
}

func openPort(t *testing.T, e *Engine, port int) error {
	at, err := e.Place()
	if err != nil {
		return err
	}
	xs, _ := xsktest.New(t, e.Memory(), e.Memory().Shard(at.Shard), xsk.Options{})
	return e.AddPort(port, 0, at, xs)
}

// The kernel registers and releases only whole pages, which have up to 64 KiB on arm64. So each shard (a block of frame
// buffers) must consist of whole pages.
func TestShardsAreWholePagesOfEverySize(t *testing.T) {
	if size := DefaultConfig().ChunksPerShard * xsk.ChunkSize; size%(64<<10) != 0 {
		t.Errorf("a shard has %d bytes, want a multiple of 64 KiB", size)
	}
}

// With pages of 64 KiB, the four rings of a socket alone take 256 KiB.
func TestEstimateForAPortGrowsWithThePageSize(t *testing.T) {
	for pageSize, want := range map[int]int{4096: 256 << 10, 65536: 736 << 10} {
		if got := portMemoryWith(pageSize); got != want {
			t.Errorf("with pages of %d bytes a port counts as %d bytes, want %d", pageSize, got, want)
		}
	}
}

// The memory reserve must cover the workers' buffers and rings, and the buffers of the UDP transport. The kernel
// allocates these pages only under traffic, long after the memory limit was checked.
func TestReserveCoversTheMemoryOfTheWorkers(t *testing.T) {
	for _, workers := range []int{1, 8, 32, 64} {
		c := optiontest.Override(DefaultConfig(), Config{Workers: workers, Uplinks: 1})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		e, err := New(c)
		testkit.Must(t, err)
		runtime.ReadMemStats(&after)
		testkit.Must(t, e.Stop())
		heap := int(after.TotalAlloc - before.TotalAlloc)
		need := heap + workers*shardBytes + udp.MaxQueued(workers) + fifo.SmallSize
		reserve := c.memoryReserve()
		t.Logf("%d workers: %d MiB of heap, %d MiB in all, a reserve of %d MiB", workers, heap>>20, need>>20, reserve>>20)
		if need > reserve {
			t.Errorf("%d workers can take %d MiB, but only %d MiB stay free", workers, need>>20, reserve>>20)
		}
	}
}

func TestOnlyShardsInUseHavePages(t *testing.T) {
	e := newLimitedEngine(t, nil)
	var waiting xsk.Addr
	for _, step := range []struct {
		name   string
		do     func() error
		shards int
	}{
		{"two ports open", func() error { return errors.Join(openPort(t, e, 1), openPort(t, e, 2)) }, 2},
		// The pages of three shards (blocks of frame buffers) stay allocated. The two ports and the UDP transport each
		// use one of these shards.
		{"another process allocates all pages", e.mem.Populate, 3},
		{"a port closes while its frame waits", func() error {
			waiting = e.pool.Shards[0].Alloc()
			return e.RemovePort(1)
		}, 3},
		{"that frame is sent", func() error {
			e.workers[0].chunks.Free(waiting)
			return nil
		}, 2},
		{"an uplink opens", func() error {
			xs, _ := xsktest.New(t, e.mem, e.UplinkRegion(0, 0), xsk.Options{})
			return errors.Join(e.mem.Populate(), e.AddUplink(0, 0, xs))
		}, 3},
		{"the other port closes", func() error { return e.RemovePort(2) }, 2},
		{"the uplink closes", func() error { return e.RemoveUplink(0) }, 1},
	} {
		testkit.Must(t, step.do())
		testkit.Must(t, errors.Join(e.ReleaseMemory(), e.ReleaseMemory()))
		e.mem.TouchAllocated()
		if got := e.mem.Allocated(); got != step.shards*shardBytes {
			t.Errorf("%s: %.2f shards have pages, want %d", step.name, float64(got)/shardBytes, step.shards)
		}
	}
}

func TestPortsShareShardsBeforeTheLimitRefusesOne(t *testing.T) {
	refusal, limit := errors.New("no room"), 0
	e := newLimitedEngine(t, func(need, frames int) error {
		if need+frames > limit {
			return refusal
		}
		return nil
	})
	if _, err := e.StartCapture(ledger.CaptureOptions{}); !errors.Is(err, refusal) {
		t.Errorf("start a capture at the memory limit: got %v, want the limit's error", err)
	}
	limit = e.config.memoryReserve() + 3*shardBytes - 1
	for port := 1; port <= 8; port++ {
		testkit.Must(t, openPort(t, e, port))
	}
	if err := openPort(t, e, 9); !errors.Is(err, refusal) {
		t.Errorf("open a port that needs a third shard: got %v, want the limit's error", err)
	}
	if _, err := e.PlaceAgain(); err != nil {
		t.Errorf("place a port that was open before: got %v, want no error", err)
	}
	testkit.Must(t, e.RemovePort(1))
	testkit.Must(t, openPort(t, e, 9))
}

// Several ports share the frame buffers of one shard, and the port that is added last still gets its share. Idle ports
// never return buffers, so the earlier ports must not take the buffers that later or busy ports need.
func TestLastPortOfAShardHasItsShare(t *testing.T) {
	const seats = fullShard
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: 1, MaxPorts: seats}))
	if err != nil {
		t.Fatal(err)
	}
	for port := 1; port <= seats; port++ {
		at, err := e.Place()
		if err != nil {
			t.Fatal(err)
		}
		xs, _ := xsktest.New(t, e.Memory(), e.Memory().Shard(at.Shard), xsk.Options{})
		if err := e.AddPort(port, 0, at, xs); err != nil {
			t.Fatal(err)
		}
	}
	socks, err := e.Sockets()
	if err != nil {
		t.Fatal(err)
	}
	const share = 512 // the number of buffers that an idle port gets at the start
	for _, s := range socks {
		if s.Filled < share {
			t.Errorf("idle port %d in shard %d has %d frames to receive into, want %d", s.Port, s.Shard, s.Filled, share)
		}
	}
	if free := e.Audit().Free; free < xsk.DefaultChunksPerShard/8 {
		t.Errorf("only %d buffers are left for frames in flight", free)
	}
	if err := e.Stop(); err != nil {
		t.Error(err)
	}
}

// The kernel drops a whole packet unless the fill ring has chunks for all of it.
func TestPortOfACrowdedShardCanReceiveTheLongestPacket(t *testing.T) {
	e, err := New(optiontest.Override(DefaultConfig(), Config{MaxPorts: 8, PortsPerShard: 8, ChunksPerShard: 8 * minShare}))
	testkit.Must(t, err)
	xs, _ := xsktest.New(t, e.Memory(), e.Memory().Shard(0), xsk.Options{})
	unused, err := unix.Eventfd(0, unix.EFD_CLOEXEC) // a real packet socket would need root
	testkit.Must(t, err)
	testkit.Must(t, e.AddWholePort(1, Place{}, xs, xsk.PacketFromFD(unused)))
	if n := e.Frames().Fill; n < maxParts {
		t.Errorf("the port has %d chunks to receive into, want at least %d", n, maxParts)
	}
	testkit.Must(t, e.Stop())
}

func TestQueuesSpreadAsFarAsSeatsAndMemoryAllow(t *testing.T) {
	oneShard := func(_, frames int) error {
		if frames > 0 {
			return errors.New("no room")
		}
		return nil
	}
	for _, c := range []struct {
		name            string
		config          Config
		workers, shards int
		fullShare       bool
	}{
		{"a worker for each", Config{Workers: 8, MaxPorts: 32}, 8, 8, true},
		{"two workers", Config{Workers: 2, MaxPorts: 32}, 2, 2, true},
		{"one worker", Config{Workers: 1, MaxPorts: 32}, 1, 2, true},
		{"the last seats stay free", Config{Workers: 1, MaxPorts: 8, PortsPerShard: 1}, 1, 6, true},
		{"no memory", Config{Workers: 2, MaxPorts: 32, MemoryLimit: oneShard}, 1, 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			e, err := New(optiontest.Override(DefaultConfig(), c.config))
			testkit.Must(t, err)
			defer func() { testkit.Must(t, e.Stop()) }()
			at, err := e.Place()
			for queue := range 8 {
				testkit.Must(t, err)
				xs, _ := xsktest.New(t, e.mem, e.mem.Shard(at.Shard), xsk.Options{})
				testkit.Must(t, e.AddPort(1, queue, at, xs))
				at, err = e.PlaceQueue(1)
			}
			workers, shards := map[*worker]bool{}, map[*pool.Shard]bool{}
			for _, s := range e.portSlots(1) {
				workers[s.worker] = true
				shards[s.sock.shard] = true
				if c.fullShare && s.sock.quota.Filled() < 512 {
					t.Errorf("queue %d has %d chunks", s.sock.queue, s.sock.quota.Filled())
				}
			}
			if len(workers) != c.workers || len(shards) != c.shards {
				t.Errorf("8 queues have %d workers and %d shards, want %d and %d", len(workers), len(shards), c.workers, c.shards)
			}
		})
	}
}

func TestFanoutSocketBorrowsAQuarterOfItsWorkersShard(t *testing.T) {
	r := newStillRig(t, Config{Workers: 2})
	r.plugTap(r.PortA, 0)
	r.Must(r.RemovePort(r.PortB.Index()))
	xs, _ := xsktest.New(t, r.mem, r.mem.Shard(r.places[r.PortA].Shard), r.options)
	r.Must(r.AddPort(r.PortB.Index(), 0, r.places[r.PortA], xs))
	b := r.Snapshot().Ports[r.PortB.Index()]
	b.Worker = r.places[r.PortA].Worker
	r.Must(r.SetPort(b))
	r.publish()
	a, second := openTap(r.t, 0, xsk.OpenPacket)
	r.Must(r.AddFanout(r.PortA.Index(), func(*xsk.PacketSocket, int) ([]*xsk.PacketSocket, error) {
		return []*xsk.PacketSocket{second}, nil
	}))
	const frames = 400
	func() {
		// The other worker reads the frames, and they wait for B's.
		defer r.pause()()
		s := r.portSlots(r.PortA.Index())[1]
		s.worker.loadSnapshot()
		for range frames {
			a.write(offload.Header{}, UDPTo(t, MACB, IPB, 9))
			s.sock.readable = true
			s.worker.receive(s.sock, 1)
			s.worker.flushAll()
		}
	}()
	waited := frames - int(r.accounted(r.PortA, frames).Drops[walk.ReasonHandoffFull])
	if want := r.config.ChunksPerShard / 4; waited != want {
		t.Errorf("%d frames waited, want %d", waited, want)
	}
}

func TestFrameMemoryOfPortsDoesNotGrowWithTheWorkers(t *testing.T) {
	const ports = 28
	for workers := 1; workers <= 8; workers++ {
		e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: workers, MaxPorts: 64, ChunksPerShard: 256}))
		testkit.Must(t, err)
		shards := map[int]bool{}
		for port := 1; port <= ports; port++ {
			at, err := e.Place()
			testkit.Must(t, err)
			xs, _ := xsktest.New(t, e.mem, e.mem.Shard(at.Shard), xsk.Options{})
			testkit.Must(t, e.AddPort(port, 0, at, xs))
			shards[at.Shard] = true
		}
		if len(shards) != 16 {
			t.Errorf("with %d workers the ports use %d shards, want 16", workers, len(shards))
		}
		testkit.Must(t, e.Stop())
	}
}

// On an idle engine, Frames returns the same buffer counts as Audit. Unlike Audit, Frames pauses no worker: while
// Frames waits for a blocked worker, the other worker keeps forwarding.
func TestCountingFramesStopsNoWorker(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, IPB, 9))
	r.accounted(r.PortA, 1)
	testkit.Until(t, "no buffer is between two workers", func() bool { return r.Frames().Handoff == 0 })
	if got, want := r.Frames(), r.Audit(); got != want {
		t.Errorf("counted %+v, want %+v", got, want)
	}
	from := r.PortA
	busy := r.workers[1-r.Snapshot().Ports[from.Index()].Worker]
	answer, counted := make(chan struct{}), make(chan Census, 1)
	t.Cleanup(func() {
		close(answer)
		<-counted
	}) // this cleanup runs before the engine stops
	busy.post(func() { <-answer })
	testkit.Until(t, "the worker is busy", func() bool { return !busy.pending.Load() })
	go func() { counted <- r.Frames() }()
	testkit.Until(t, "Frames has sent its request to the busy worker", busy.pending.Load)
	for range 100 {
		r.deliver(r.kernels[from], UDPTo(t, MACD, IPD, 9))
	}
	testkit.Until(t, "frames of the other worker are received", func() bool { return r.Counters(from.Index()).RX == 101 })
}
