// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"sync"
	"time"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file lets the agent read the workers' events, counters and load.

// Beats returns how many iterations of its main loop each worker has completed. If a number stops growing,
// that worker is stuck. Any goroutine may call Beats.
func (e *Engine) Beats() []uint64 {
	b := make([]uint64, len(e.workers))
	for i, w := range e.workers {
		b[i] = w.beat.Load()
	}
	return b
}

// SocketEvent reports that a socket can no longer send, so that the agent can remove or replace it.
type SocketEvent struct {
	Port   int // the index of the workload port; ignore it for an uplink
	Uplink int // the uplink's number, or -1 for a workload port
	Queue  int
	State  SocketState
}

// Events returns the reader for reports about sockets that cannot send. Reports are lost if the reader falls
// far behind, but Sockets always shows the current state.
func (e *Engine) Events() *outbox.Reader[SocketEvent] { return e.events }

// Echoes returns the reader for the answers to requests that SendUplink sent, and for the probes of other
// nodes.
func (e *Engine) Echoes() *outbox.Reader[walk.EchoAnswer] { return e.echoes }

// Refusals returns the reader for samples of the frames that were dropped because of their source.
func (e *Engine) Refusals() *outbox.Reader[walk.Refusal] { return e.refusals }

// GroupReports returns the reader for the records of the workloads' IGMP and MLD reports.
func (e *Engine) GroupReports() *outbox.Reader[walk.GroupReport] { return e.groupReports }

// ForwardedReports is [walk.Walk.ForwardedReports] for all workers.
func (e *Engine) ForwardedReports(p *table.Port) uint64 { return e.workers[0].walk.ForwardedReports(p) }

// Punts returns the reader for one kind of frames that the workers pass to the agent. The workers have applied
// port security and a rate limit for each port. The reader may run on a goroutine of its own, and answer with
// [Engine.Reply].
func (e *Engine) Punts(kind walk.Punt) *outbox.Reader[walk.Punted] { return e.punts[kind] }

// DroppedFlows returns the reader for the samples of dropped flows that become Events.
func (e *Engine) DroppedFlows() *outbox.Reader[walk.DroppedFlow] { return e.droppedFlows }

// Flows returns the reader for the reports of the workers' flow logs.
func (e *Engine) Flows() *outbox.Reader[flowlog.Report] { return e.flows }

// TimeOf converts the time in a worker's report to the time of day.
func (e *Engine) TimeOf(monotonic int64) time.Time {
	return time.Now().Add(time.Duration(monotonic - e.clock()))
}

// WatchAllFlows makes the workers also report the frames that they do not drop, until the caller calls stop. Any
// goroutine may call either.
func (e *Engine) WatchAllFlows() (stop func()) {
	e.watchers.Add(1)
	return sync.OnceFunc(func() { e.watchers.Add(-1) })
}

// Counters returns a workload port's counters, summed over all workers. Any goroutine may call it.
func (e *Engine) Counters(port int) ledger.Counters { return e.counters(port) }

// UplinkCounters returns an uplink's counters, summed over all workers. Any goroutine may call it.
func (e *Engine) UplinkCounters(uplink int) ledger.Counters {
	return e.counters(e.firstUplinkRow() + uplink)
}

func (e *Engine) counters(row int) (c ledger.Counters) {
	if row == e.firstUplinkRow()+e.UDPUplink() {
		c = e.outsideCounters()
	}
	for _, w := range e.workers {
		w.ledger.Row(row).AddTo(&c)
	}
	return c
}

// Load is the work of one worker since the engine started.
//
// A worker is busy during the rounds in which it has frames, also while it waits for a CPU in such a round. It is not
// busy while it sleeps, pauses or polls empty sockets. So unlike CPU time, the figure is useful with Config.Polling.
type Load struct {
	Frames uint64        // the worker's part of Counters.RX, including the ports that are gone
	Busy   time.Duration // how long the worker has been busy
	Share  float64       // the busy part of the last whole second, from 0 to 1
}

// Loads returns the load of each worker.
func (e *Engine) Loads() []Load {
	all := make([]Load, len(e.workers))
	for i, w := range e.workers {
		e.runOn(w, func() { all[i] = Load{Frames: w.ledger.Frames(), Busy: w.meter.total, Share: w.meter.share} })
	}
	return all
}

// SocketInfo describes the state and the statistics of one socket.
type SocketInfo struct {
	Port, Uplink, Queue int
	Worker, Shard       int
	State               SocketState
	ZeroCopy            bool
	Filled              int    // the number of buffers put into the fill ring that have not come back with a frame
	Outstanding         int    // the number of descriptors that the kernel has not finished sending
	Received, Sent      uint64 // the total numbers of received packets and of sent descriptors
	Stats               xsk.Stats
}

// SocketsPerWorker returns the number of sockets that each worker serves, without asking the workers.
func (e *Engine) SocketsPerWorker() map[int]int {
	count := map[int]int{}
	for _, s := range e.slots {
		if s != nil {
			count[s.worker.id]++
		}
	}
	return count
}

// Sockets describes all sockets, including the statistics that the kernel keeps for them.
func (e *Engine) Sockets() ([]SocketInfo, error) {
	var all []SocketInfo
	var err error
	for _, s := range e.slots {
		if s == nil {
			continue
		}
		k := s.sock
		info := SocketInfo{
			Port: k.port, Uplink: k.uplink, Queue: k.queue, Worker: s.worker.id, Shard: k.shard.Index,
			ZeroCopy: k.is(anyXDP) && k.xs.Options().ZeroCopy,
		}
		e.runOn(s.worker, func() {
			info.Received = k.received
			info.Sent = k.sent
			info.State = k.state
			if k.is(anyXDP) {
				info.Filled, info.Outstanding = k.quota.Filled(), k.xs.Outstanding()
			}
		})
		st, serr := k.stats()
		info.Stats = st
		err = errors.Join(err, serr)
		all = append(all, info)
	}
	return all, err
}

// stats returns the kernel's statistics of the sockets on which k receives.
func (k *sock) stats() (xsk.Stats, error) {
	if !k.is(anyXDP) {
		return k.packet.Stats()
	}
	stats, err := k.xs.Stats()
	if err != nil || !k.is(xdpGSOPort) {
		return stats, err
	}
	other, err := k.packet.Stats()
	stats.RXRingFull += other.RXRingFull
	return stats, err
}

// Handoffs returns the number of frames that each worker has handed to other workers.
func (e *Engine) Handoffs() []uint64 {
	n := make([]uint64, len(e.workers))
	for i, w := range e.workers {
		e.runOn(w, func() { n[i] = w.handoffCount })
	}
	return n
}
