// SPDX-License-Identifier: Apache-2.0

package xsktest

import (
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/xsk"
)

// Memory creates an xsk.Memory of the given size and closes it when the test ends.
func Memory(tb testing.TB, shards, chunksPerShard int) *xsk.Memory {
	tb.Helper()
	m, err := xsk.NewMemory(xsk.MemoryOptions{Shards: shards, ChunksPerShard: chunksPerShard})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { m.Close() })
	return m
}

// Kernel simulates the kernel for one socket on a device in copy mode, like veth. Any goroutine may call its
// methods.
type Kernel struct {
	peer   *xsk.Peer
	mem    *xsk.Memory
	region xsk.Region
	opts   xsk.Options

	mu       sync.Mutex
	stats    xsk.Stats
	budget   int
	down     bool
	gone     bool
	hold     bool         // if true, the buffers of sent frames are not returned on the completion ring until Release
	inflight []uint64     // the addresses of sent frames that are not yet on the completion ring
	busy     int          // how many of the next frames the simulated device drops with EBUSY
	failures []unix.Errno // the errors that the next calls of Socket.Kick return, without sending frames
	kicks    int
	wakes    int
	partial  []byte // the bytes collected so far of a transmitted frame that spans several chunks
	sent     [][]byte
}

// New creates a socket on region r of m, and its simulated kernel.
func New(tb testing.TB, m *xsk.Memory, r xsk.Region, o xsk.Options) (*xsk.Socket, *Kernel) {
	tb.Helper()
	return NewAt(tb, m, r, o, 0)
}

// NewAt is like New, but every ring index starts at first, so that a test can cross the wrap at 2^32.
func NewAt(tb testing.TB, m *xsk.Memory, r xsk.Region, o xsk.Options, first uint32) (*xsk.Socket, *Kernel) {
	tb.Helper()
	s, p, err := xsk.NewPeer(m, r, o, first)
	if err != nil {
		tb.Fatal(err)
	}
	k := &Kernel{peer: p, mem: m, region: r, opts: o, budget: s.Options().TXBudget}
	p.OnKick = k.kick
	p.OnWakeFill = k.wakeFill
	p.OnStats = k.statistics
	return s, k
}

// Peer returns the raw rings, so that a test can write invalid values.
func (k *Kernel) Peer() *xsk.Peer { return k.peer }

// statistics returns the simulated counters of the socket option XDP_STATISTICS.
func (k *Kernel) statistics() xsk.Stats {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stats
}

// Kicks returns the number of calls to the socket's Kick.
func (k *Kernel) Kicks() int { return k.count(&k.kicks) }

// WakeFills returns the number of calls to the socket's WakeFill.
func (k *Kernel) WakeFills() int { return k.count(&k.wakes) }

func (k *Kernel) count(n *int) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return *n
}

// InFlight returns the number of frames that were sent and are not completed yet.
func (k *Kernel) InFlight() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.inflight)
}

// Sent returns the frames that were transmitted since the last call, in order.
func (k *Kernel) Sent() [][]byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	sent := k.sent
	k.sent = nil
	return sent
}

// bytes returns the n bytes at a ring address, which counts from the start of the region.
func (k *Kernel) bytes(addr uint64, n int) []byte {
	return k.mem.Frame(k.region.Base()+xsk.Addr(addr), n)
}
