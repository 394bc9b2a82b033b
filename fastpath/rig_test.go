// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// rig is a running engine with fake AF_XDP sockets. For each socket, an xsktest.Kernel simulates the kernel in memory.
type rig struct {
	*Engine
	*Node
	t       *testing.T
	kernels map[table.PortID]*xsktest.Kernel
	uplinks []*xsktest.Kernel
	places  map[table.PortID]Place
	options xsk.Options
	time    *stillClock // nil if the engine uses the real clock
}

func newRig(t *testing.T, c Config) *rig {
	t.Helper()
	return startRig(t, c, func(*Engine) *stillClock { return nil })
}

// newStillRig is like newRig, but only the test advances the engine's clock. Use it if the result depends on time.
func newStillRig(t *testing.T, c Config) *rig {
	t.Helper()
	return startRig(t, c, stopClock)
}

func startRig(t *testing.T, c Config, setClock func(*Engine) *stillClock) *rig {
	t.Helper()
	if c.ChunksPerShard == 0 {
		c.ChunksPerShard = 512
	}
	if c.PortsPerShard == 0 {
		c.PortsPerShard = 2
	}
	c.MaxPorts = max(c.MaxPorts, 16)
	e, err := New(optiontest.Override(DefaultConfig(), c))
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{
		Engine: e, Node: NewNode(t), t: t, kernels: map[table.PortID]*xsktest.Kernel{}, places: map[table.PortID]Place{},
		options: xsk.Options{MultiBuffer: true, Fill: 256, RX: 256, TX: 256, Completion: 512},
		time:    setClock(e),
	}
	if c.Uplinks > 0 {
		r.withQueues(1)
	}
	for _, id := range []table.PortID{r.PortA, r.PortB, r.PortC} {
		r.plug(id)
	}
	e.Publish(r.Snapshot())
	r.Must(e.Start())
	t.Cleanup(func() {
		total := r.Audit().Total()
		if want := e.chunks(); total != want {
			t.Errorf("the engine accounts for %d buffers, want %d", total, want)
		}
		r.Must(e.Stop())
		c := e.census()
		if c.Free != e.chunks() {
			t.Errorf("some buffers are not free after Stop: %+v", c)
		}
		wantChunksBack(t, e)
	})
	return r
}

// withQueues adds fake sockets to the first uplink until it has n queues.
func (r *rig) withQueues(n int) *rig {
	for q := len(r.uplinks); q < n; q++ {
		xs, k := xsktest.New(r.t, r.Memory(), r.UplinkRegion(0, q), r.options)
		r.Must(r.AddUplink(0, q, xs))
		r.uplinks = append(r.uplinks, k)
	}
	r.UseQueues(0, n)
	return r
}

// plug adds a fake socket for a port, and records the port's worker in the tables.
func (r *rig) plug(id table.PortID) {
	r.t.Helper()
	at, err := r.Place()
	r.Must(err)
	xs, k := xsktest.New(r.t, r.Memory(), r.Memory().Shard(at.Shard), r.options)
	r.Must(r.AddPort(id.Index(), 0, at, xs))
	r.kernels[id] = k
	r.places[id] = at
	p := r.Snapshot().Ports[id.Index()]
	p.Worker = at.Worker
	r.Must(r.SetPort(p))
	r.Publish(r.Snapshot())
}

// deliver waits until a fake device's fill ring has a buffer, and then makes the device receive a frame.
func (r *rig) deliver(k *xsktest.Kernel, frame []byte) {
	r.t.Helper()
	testkit.Until(r.t, "room in the fill ring", func() bool { return k.Deliver(frame) })
}

// accounted waits until the port has received "want" frames and each has a verdict. It returns the port's counters.
func (r *rig) accounted(id table.PortID, want uint64) ledger.Counters {
	r.t.Helper()
	var c ledger.Counters
	testkit.Until(r.t, "all frames accounted for", func() bool {
		c = r.Counters(id.Index())
		if unaccounted(c) < 0 {
			r.paused(func() { c = r.Counters(id.Index()) })
			if unaccounted(c) < 0 {
				r.t.Fatalf("%d frames have the verdicts %v", c.RX, c.Verdicts)
			}
		}
		return c.RX == want && unaccounted(c) == 0
	})
	// Read the counters while the workers are paused. A worker writes its counters one by one, and may count a frame
	// before sending the frame.
	r.paused(func() { c = r.Counters(id.Index()) })
	return c
}

// jumboRig returns a rig that accepts jumbo frames, both on its ports and on the path to the other node. A jumbo frame
// spans several buffers.
func jumboRig(t *testing.T, workers int) *rig {
	t.Helper()
	r := newRig(t, Config{Workers: workers, Uplinks: 1})
	for _, id := range []table.PortID{r.PortA, r.PortB} {
		p := r.Snapshot().Ports[id.Index()]
		p.MTU = 9000
		r.Must(r.SetPort(p))
	}
	r.SetNode2(9200)
	s := r.Snapshot()
	r.Publish(s)
	r.Must(r.Quiesce(t.Context(), s.Version))
	return r
}

// stillClock is a clock for the engine, and only the test advances this clock. Time slices, the number of buffers in
// each ring, and rate limits then do not depend on the machine's speed or load. With this clock, a running worker never
// sleeps and does no housekeeping, so tests of sleeping and housekeeping need the real clock.
type stillClock struct{ now atomic.Int64 }

// stopClock replaces the clock of an engine whose workers do not run yet.
func stopClock(e *Engine) *stillClock {
	c := &stillClock{}
	c.advance(time.Second) // start above 0, which the engine often uses to mean "never"
	e.clock = c.now.Load
	return c
}

func (c *stillClock) advance(d time.Duration) { c.now.Add(int64(d)) }

// The tests rely on these values of package pool and of DefaultConfig.
const (
	minShare        = 32
	fillRingSize    = 2048
	minRateInterval = 5 * time.Millisecond
	fullShard       = 4
)

// savedPlaces returns the place of each chunk, as a takeover would save it.
func (e *Engine) savedPlaces() []uint32 {
	saved := make([]byte, pool.SavedLen*e.chunks())
	e.pool.Save(saved)
	places := make([]uint32, e.chunks())
	_, _ = binary.Decode(saved, binary.LittleEndian, places)
	return places
}

// census counts the chunks by their recorded places. No worker may run.
func (e *Engine) census() Census {
	var n [256]int
	for _, at := range e.savedPlaces() {
		n[at>>24]++
	}
	c := Census{Free: n[0], Fill: n[1], Batch: n[2], TX: n[3]}
	for _, w := range e.workers {
		for _, ring := range w.in {
			if ring != nil {
				c.Handoff += ring.Len()
			}
		}
	}
	c.Batch -= c.Handoff
	return c
}

// Audit pauses every worker between two rounds, and counts all chunks by their location.
func (e *Engine) Audit() (c Census) {
	e.paused(func() {
		for _, w := range e.workers {
			w.chunks.CollectReturns()
		}
		c = e.census()
	})
	return c
}

// unaccounted returns the number of received frames that have no verdict. It is 0 once the port is idle.
func unaccounted(c ledger.Counters) int64 {
	n := int64(c.RX)
	for _, v := range c.Verdicts {
		n -= int64(v)
	}
	return n
}

// wantChunksBack checks that each buffer (chunk) is either in a fill ring, or exactly once in the free list of its pool
// (shard).
func wantChunksBack(t *testing.T, e *Engine) {
	t.Helper()
	if err := e.pool.Check(); err != nil {
		t.Fatal(err)
	}
}
