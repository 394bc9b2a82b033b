// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"time"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// sliceBatches is the number of frame batches in one timed interval (a "slice") of an in-memory benchmark.
// The intervals are short, so that other work on the machine disturbs only a few of them.
const sliceBatches = 16

// inMemory measures f by calling it repeatedly on forwardCPU for the duration d. Each call of f must process
// table.Batch frames. The function prepare runs before each call and is not timed.
//
// The first result holds the nanoseconds per frame, with one value for every sliceBatches calls. The second
// result is the number of allocations per frame.
func inMemory(ctx context.Context, d time.Duration, prepare, f func()) (slices []float64, allocs float64, err error) {
	err = onCPU(forwardCPU, func() error {
		slices = make([]float64, 0, 1<<20)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		frames := 0
		for end := time.Now().Add(d); time.Now().Before(end) && len(slices) < cap(slices) && ctx.Err() == nil; {
			var took time.Duration
			for range sliceBatches {
				prepare()
				start := time.Now()
				f()
				took += time.Since(start)
			}
			frames += sliceBatches * table.Batch
			slices = append(slices, float64(took.Nanoseconds())/(sliceBatches*table.Batch))
		}
		runtime.ReadMemStats(&after)
		allocs = float64(after.Mallocs-before.Mallocs) / float64(frames)
		return ctx.Err()
	})
	return slices, allocs, err
}

// clockCost returns the time that reading the clock twice per batch adds to each frame, in nanoseconds.
func clockCost() float64 {
	var cost []float64
	for range 1000 {
		start := time.Now()
		for range 16 {
			_ = time.Since(time.Now())
		}
		cost = append(cost, float64(time.Since(start).Nanoseconds())/16/table.Batch)
	}
	return quantile(cost, 0.1)
}

// slicesRow returns the report row for an in-memory benchmark, given the nanoseconds per frame of many short
// measurements. The result is their 10th percentile, which is the cost of the code when no other work
// interrupts it. The time has no goal, because it depends on the CPU, but the row fails if the code allocates.
func slicesRow(name string, slices []float64, allocs, clock float64) Row {
	for i := range slices {
		slices[i] = max(0, slices[i]-clock)
	}
	s := Spread{Median: quantile(slices, 0.1), Min: quantile(slices, 0), Max: quantile(slices, 0.9), N: len(slices)}
	r := single("walk", name, "ns/frame", s, Goal{})
	r.Note = fmt.Sprintf("p10 [fastest..p90] of %d slices, median %.1f; %.4f allocations a frame", len(slices), quantile(slices, 0.5), allocs)
	if allocs >= 0.001 {
		r.Outcome = Fail
	}
	return r
}

// bigTables returns forwarding tables with one port and the given number of FDB entries, which all point to
// the remote node.
func bigTables(entries int) (*table.Builder, error) {
	b, err := newTables()
	if err != nil {
		return nil, err
	}
	id, err := b.NewPortID()
	if err != nil {
		return nil, err
	}
	p := sourcePort()
	p.ID, p.Name, p.Network, p.Segment, p.MTU = id, "source", benchNetwork, benchSegment, 1500
	if err := b.SetPort(p); err != nil {
		return nil, err
	}
	for i := range entries {
		err := b.SetFDB(benchNetwork, table.FDBEntry{MAC: bigMAC(i), Node: otherNode, Segment: benchSegment, Static: true})
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

func bigMAC(i int) packet.MAC { return packet.MACFromUint64(0x020000100000 + uint64(i)) }

// onlyPort returns the single port in tables that bigTables created.
func onlyPort(s *table.Snapshot) *table.Port {
	for i := range s.Ports {
		if s.Ports[i].ID != 0 {
			return &s.Ports[i]
		}
	}
	return nil
}

// benchWalk measures the forwarding decision and the encapsulation of a frame, without sockets.
func benchWalk(ctx context.Context, s *session) error {
	clock := clockCost()
	s.setup("walk: walk.Walk on batches of %d UDP frames of 64 bytes to random MACs of another node, port security mac+ip, frames in as many chunks as a shard has, frame bytes as the kernel leaves them; preparing a batch is not counted, nor reading the clock (%.2f ns a frame)", table.Batch, clock)
	for _, entries := range []int{1000, s.memory} {
		b, err := bigTables(entries)
		if err != nil {
			return err
		}
		slices, allocs, err := s.walkSlices(ctx, b.Snapshot(), toRandomMAC(entries))
		if err != nil {
			return err
		}
		s.add(slicesRow(fmt.Sprintf("decision + encapsulation, %d FDB entries", entries), slices, allocs, clock))
	}
	return benchRoutes(ctx, s, clock)
}

// benchRoutes measures frames that the gateway routes, with as many routes as a Network can have.
func benchRoutes(ctx context.Context, s *session, clock float64) error {
	const routes = 10_000
	s.setup("walk: %d IPv4 routes of 16 to 32 bits, each with two next hops on another node; every frame goes to a random route", routes)
	b, err := bigTables(1000)
	if err != nil {
		return err
	}
	n := b.Snapshot().Networks[onlyPort(b.Snapshot()).Net].Network
	gateway := netip.MustParseAddr("10.0.255.1")
	via := []netip.Addr{gateway.Next(), gateway.Next().Next()}
	n.Gateway = model.Gateway{Addresses: []netip.Addr{gateway}, MAC: model.ReservedMAC()}
	list := make([]model.NetworkRoute, routes)
	for i := range list {
		list[i] = model.NetworkRoute{To: netip.PrefixFrom(routedIP(i).Addr(), 16+i%17), Via: via}
	}
	n.SetRoutes(list)
	if err := b.SetNetwork(n); err != nil {
		return err
	}
	b.SetRouters(benchNetwork, []table.Router{{Address: via[0], MAC: bigMAC(0), Alive: true}, {Address: via[1], MAC: bigMAC(1), Alive: true}})
	slices, allocs, err := s.walkSlices(ctx, b.Snapshot(), func(frame []byte, rng *rand.Rand) {
		*(*packet.MAC)(frame) = n.Gateway.MAC
		packet.IPv4(frame[packet.EthernetLen:]).SetDestination(routedIP(rng.IntN(routes)))
	})
	if err != nil {
		return err
	}
	s.add(slicesRow(fmt.Sprintf("routing + encapsulation, %d routes", routes), slices, allocs, clock))
	return nil
}

// toRandomMAC returns a function that addresses a frame to one of the first FDB entries of bigTables.
func toRandomMAC(entries int) func(frame []byte, rng *rand.Rand) {
	return func(frame []byte, rng *rand.Rand) { *(*packet.MAC)(frame) = bigMAC(rng.IntN(entries)) }
}

// routedIP returns the first address of route i.
func routedIP(i int) packet.IP { return packet.IPFrom4(11<<24 + uint32(i)<<16) }

// walkSlices measures frames from the only port of snap. The function "address" sets the destination of each frame.
func (s *session) walkSlices(ctx context.Context, snap *table.Snapshot, address func(frame []byte, rng *rand.Rand)) (slices []float64, allocs float64, err error) {
	o, err := load64()
	if err != nil {
		return nil, 0, err
	}
	port := onlyPort(snap)
	w := walk.New(16, walk.DefaultLimits())
	mem := make([]byte, chunks*xsk.ChunkSize)
	rng := rand.New(rand.NewPCG(1, 2))
	frames := make([]walk.Frame, table.Batch)
	next := 0
	prepare := func() {
		// Write each test frame into a different buffer just before it is processed, as the kernel does when
		// it receives frames.
		for i := range frames {
			next = (next + 1) % chunks
			chunk := mem[next*xsk.ChunkSize : (next+1)*xsk.ChunkSize]
			frame := chunk[xsk.KernelHeadroom:]
			copy(frame, o.Frame)
			address(frame, rng)
			frames[i] = walk.Frame{Buf: chunk, Off: xsk.KernelHeadroom, Len: len(o.Frame)}
		}
	}
	slices, allocs, err = inMemory(ctx, max(s.Duration, 20*time.Millisecond), prepare, func() { w.FromPort(snap, port, frames) })
	for i := range frames {
		if err == nil && frames[i].Verdict != walk.Remote {
			err = fmt.Errorf("verdict %v, reason %v: the frame was not encapsulated", frames[i].Verdict, frames[i].Reason)
		}
	}
	return slices, allocs, err
}
