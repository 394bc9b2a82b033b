// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"context"
	"sync"
	"testing"

	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk/xsktest"
)

// A worker adds up the unsent frames of a shard's sockets, but another goroutine closes a removed socket. The race
// detector fails this test if the worker still reads that socket.
func TestPortsComeAndGoBesideBusyPortsOfFourWorkers(t *testing.T) {
	r := newRig(t, Config{Workers: 4, Uplinks: 1}).withQueues(4)
	a, b := r.kernels[r.PortA], r.kernels[r.PortB]
	ctx, stop := context.WithCancel(t.Context())
	var traffic sync.WaitGroup
	defer traffic.Wait()
	defer stop()
	traffic.Go(func() {
		for ctx.Err() == nil {
			a.Deliver(UDPFrame(MACB, MACA, false, 7, 30))
			b.Deliver(UDPFrame(MACA, MACB, false, 7, 30))
			a.Sent()
			b.Sent()
		}
	})
	const visitor = 16
	for range 10 {
		for _, at := range []Place{r.places[r.PortA], r.places[r.PortB]} {
			xs, _ := xsktest.New(t, r.Memory(), r.Memory().Shard(at.Shard), r.options)
			r.Must(r.AddPort(visitor, 0, at, xs))
			before := r.Counters(r.PortB.Index()).TX
			testkit.Until(t, "frames pass", func() bool { return r.Counters(r.PortB.Index()).TX > before })
			r.Must(r.RemovePort(visitor))
		}
	}
}
