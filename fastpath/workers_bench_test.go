// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// BenchmarkWorkers gives each worker a port that sends to a port of the same worker, or of the next worker. One or two
// threads run the workers' rounds and simulate the kernel. The result ns/frame is per thread. If no frame passes
// between workers, a second thread should not raise that result. A higher result means that the workers share cache
// lines.
func BenchmarkWorkers(b *testing.B) {
	for _, workers := range []int{1, 2, 4, 8, 16} {
		for handoff := range min(workers, 2) {
			for threads := 1; threads <= min(workers, 2); threads++ {
				b.Run(fmt.Sprintf("workers=%d/handoff=%d/threads=%d", workers, handoff, threads), func(b *testing.B) {
					e, steps := busyWorkers(b, workers, handoff)
					var group sync.WaitGroup
					var over atomic.Bool
					b.ResetTimer()
					for thread := range threads {
						group.Go(func() {
							for i, n := thread, 0; n < b.N && !over.Load(); i = (i + threads) % workers {
								n += steps[i]()
							}
							over.Store(true)
						})
					}
					group.Wait()
					var delivered uint64
					for port := range e.config.MaxPorts {
						delivered += e.Counters(port).TX
					}
					b.ReportMetric(float64(threads)*float64(b.Elapsed())/float64(max(delivered, 1)), "ns/frame")
					b.ReportMetric(0, "ns/op")
				})
			}
		}
	}
}

// busyWorkers returns one function for each worker. Each function delivers a batch of frames, runs one round of its
// worker, and returns the batch's size.
func busyWorkers(b *testing.B, workers, handoff int) (e *Engine, steps []func() int) {
	n := NewNode(b)
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: workers, MaxPorts: 8 * workers}))
	n.Must(err)
	b.Cleanup(func() { n.Must(e.Stop()) })
	mac := func(port int) packet.MAC { return packet.MAC{2, 1, 5: byte(port)} }
	for port := range 2 * workers { // first the sending ports, then the receiving ones
		at, err := e.Place()
		n.Must(err)
		id := n.AddEndpoint(fmt.Sprint(port), Red, mac(port))
		p := n.Snapshot().Ports[id.Index()]
		p.Worker = at.Worker
		xs, peer, err := xsk.NewPeer(e.Memory(), e.Memory().Shard(at.Shard), xsk.Options{TX: 512}, 0)
		n.Must(errors.Join(err, n.SetPort(p), e.AddPort(id.Index(), 0, at, xs)))
		peer.OnKick = func() unix.Errno {
			for addr, _, _, ok := peer.TakeTX(); ok; addr, _, _, ok = peer.TakeTX() {
				peer.PutCompletion(addr)
			}
			return 0
		}
		w := e.workers[at.Worker]
		frame := UDPFrame(mac(workers+(port+handoff)%workers), mac(port), false, 1, 22)
		steps = append(steps, func() (sent int) {
			ring := w.out[(w.id+handoff)%workers]
			for fits := ring == nil || ring.Free() >= handoffRing-2*batch; fits && sent < batch; sent++ {
				addr, ok := peer.TakeFill()
				if !ok {
					break
				}
				copy(e.mem.Frame(e.mem.ShardBase(at.Shard)+xsk.Addr(addr+headroom), len(frame)), frame)
				peer.PutRX(addr+headroom, uint32(len(frame)), 0)
			}
			w.loadSnapshot()
			w.activate(w.byPort[id.Index()])
			w.round()
			return sent
		})
	}
	e.Publish(n.Snapshot())
	n.Must(e.mem.Populate())
	return e, steps[:workers]
}
