// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"os"

	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/xsk"
)

// This file has the sockets of native uplinks. The queues go to the workers in turn, and each worker sends on the first
// queue that it gets. That queue has a shard to itself. The worker's further queues only receive, and share its other
// shards of that uplink. So the layout of the memory does not depend on the number of queues.
//
// By default an uplink has 32 shards, so an upgrade does not depend on the card either. The number is rounded up so
// that all workers have equally many, and at least two. Each of 128 queues can then receive about 400 frames at once.
//
// If the card has fewer queues than there are workers, the workers without one hand off their frames to the others. A
// packet socket would save that step. But the kernel may choose its queue by the CPU (XPS), so a worker that changes
// its CPU could reorder a flow.
//
// A frame is copied into the shard of the sending queue, so a stalled uplink holds no chunk of a port.
//
// Workers also call uplinkSeats, isFirstQueue and uplinkSender, which only read this layout.

// uplinkShard returns the shard for a queue of an uplink. Each uplink begins with another worker.
func (e *Engine) uplinkShard(uplink, queue int) *pool.Shard {
	c := &e.config
	position := 0 // among the worker's shards of this uplink
	if queue >= c.Workers {
		shared := c.shardsOfUplink()/c.Workers - 1
		position = 1 + (queue/c.Workers-1)%shared
	}
	first := c.workloadShards() + uplink*c.shardsOfUplink()
	return e.pool.Shards[first+position*c.Workers+(queue+uplink)%c.Workers]
}

// ExpectQueues sets the number of queues that an uplink's device can have. Call it before AddUplink. Otherwise the first
// queues leave few chunks to the later ones, because chunks cannot be taken back from a fill ring.
func (e *Engine) ExpectQueues(uplink, n int) { e.maxQueues[uplink] = n }

// uplinkSeats returns the number of parts into which the shard of the uplink's socket k is divided.
func (e *Engine) uplinkSeats(k *sock) int {
	if e.isFirstQueue(k) {
		return 2 // one to receive, and one to send
	}
	queues := e.maxQueues[k.uplink] - e.config.Workers
	shards := e.config.shardsOfUplink() - e.config.Workers
	return max(1, (queues+shards-1)/shards)
}

// UplinkRegion returns the part of [Engine.Memory] that the socket for a queue of an uplink must register.
func (e *Engine) UplinkRegion(uplink, queue int) xsk.Region {
	return e.uplinkShard(uplink, queue).Region
}

// CheckUplinkMemory returns the error of the MemoryLimit unless there is room for an uplink to have that many sockets.
func (e *Engine) CheckUplinkMemory(uplink, queues int) error {
	need := 0
	for q := len(e.UplinkSockets(uplink)); q < queues; q++ {
		need += portMemoryWith(os.Getpagesize())
		if q < e.config.shardsOfUplink() && !e.mem.HasPages(e.UplinkRegion(uplink, q)) {
			need += e.UplinkRegion(uplink, q).Len()
		}
	}
	if need == 0 {
		return nil
	}
	if err := e.CheckRoom(need); err != nil {
		return fmt.Errorf("%w for the %d MiB that the uplink's queues need", err, need>>20+1)
	}
	return nil
}

// AddUplink passes the socket for one queue of an uplink to the worker that serves the queue. The Engine then owns the
// socket.
func (e *Engine) AddUplink(uplink, queue int, xs *xsk.Socket) error {
	if uplink >= e.config.Uplinks || e.config.ShardsPerUplink == 0 {
		return fmt.Errorf("uplink %d: %w", uplink, ErrUnknown)
	}
	k := &sock{kind: xdpUplink, xs: xs, port: e.firstUplinkRow() + uplink, uplink: uplink, queue: queue, shard: e.uplinkShard(uplink, queue)}
	return e.add(k, e.workers[k.shard.Owner])
}

// UseQueues lets the workers send on the first n queues of an uplink. At first they use only one.
func (e *Engine) UseQueues(uplink, n int) { e.inUse[uplink].Store(int32(max(1, n))) }

// isFirstQueue reports whether k is its worker's first queue of an uplink.
func (e *Engine) isFirstQueue(k *sock) bool { return k.is(anyUplink) && k.queue < e.config.Workers }

// uplinkSender returns the worker that sends the frames of the given worker on an uplink. That is the same worker, unless
// the device has too few queues.
func (e *Engine) uplinkSender(uplink, worker int) int {
	if uplink >= len(e.inUse) {
		return worker // the UDP transport
	}
	workers := len(e.workers)
	queues := int(e.inUse[uplink].Load())
	if queues >= workers {
		return worker
	}
	firstQueue := (worker + workers - uplink%workers) % workers
	return (firstQueue%queues + uplink) % workers
}

// RemoveUplink is [Engine.RemovePort] for an uplink.
func (e *Engine) RemoveUplink(uplink int) error {
	defer e.UseQueues(uplink, 1)
	return e.removeAll(e.firstUplinkRow()+uplink, uplink)
}

// UplinkSockets returns the file descriptors of an uplink's sockets, by queue. The Engine still owns them.
func (e *Engine) UplinkSockets(uplink int) map[int]int {
	return e.descriptors(e.firstUplinkRow()+uplink, uplink)
}

// UplinkBinding returns the Binding of an uplink.
func (e *Engine) UplinkBinding(uplink int) Binding {
	return e.binding(e.firstUplinkRow()+uplink, uplink)
}

// UplinkMTU returns the largest MTU that the sockets of an uplink support.
func (e *Engine) UplinkMTU(uplink int) int {
	for _, s := range e.slots {
		if s != nil && s.sock.uplink == uplink && !s.sock.xs.Options().MultiBuffer {
			return ChunkMTU
		}
	}
	return MaxMTU
}

// Stalled reports whether a queue of the uplink has frames to send, but has finished none for [StallAfter]. It
// does not wait for the workers.
func (e *Engine) Stalled(uplink int) bool {
	for _, s := range e.slots {
		if s != nil && s.sock.uplink == uplink && s.sock.stalled.Load() {
			return true
		}
	}
	return false
}
