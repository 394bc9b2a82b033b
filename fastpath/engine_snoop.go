// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"slices"

	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// snoopedPort is a port whose source addresses the workers report.
type snoopedPort struct {
	id      table.PortID
	options snoop.SuppressorOptions
	workers []*worker         // the workers that read the port
	first   *snoop.Suppressor // belongs to workers[0]; the others have its siblings
}

// Snoop makes the workers report the source addresses of a port's frames to learning, until the port's
// sockets are removed. A second call with the same options does nothing. A call with different options makes
// the workers forget which addresses they have already reported.
func (e *Engine) Snoop(id table.PortID, o snoop.SuppressorOptions) error {
	if p := e.snooped[id.Index()]; p != nil && p.id == id && p.options == o {
		return nil
	}
	s, err := snoop.NewSuppressor(o)
	if err != nil {
		return fmt.Errorf("port %d: %w", id.Index(), err)
	}
	p := &snoopedPort{id: id, options: o, first: s}
	e.snooped[id.Index()] = p
	for _, slot := range e.slots {
		if slot != nil && slot.sock.port == id.Index() && slot.sock.is(anyPort) {
			e.snoopOn(slot.worker, id.Index())
		}
	}
	if len(p.workers) == 0 {
		delete(e.snooped, id.Index())
		return fmt.Errorf("port %d: %w", id.Index(), ErrUnknown)
	}
	return nil
}

// snoopOn makes worker w report the source addresses of a port, if Snoop was called for that port.
func (e *Engine) snoopOn(w *worker, port int) {
	p := e.snooped[port]
	if p == nil || slices.Contains(p.workers, w) {
		return
	}
	s := p.first
	if len(p.workers) > 0 {
		s = s.Sibling()
	}
	p.workers = append(p.workers, w)
	e.runOn(w, func() { w.walk.Snoop(p.id, s) })
}

// stopSnooping undoes Snoop for a port whose sockets are removed.
func (e *Engine) stopSnooping(port int) {
	for _, w := range e.snoopingWorkers(port) {
		e.runOn(w, func() { w.walk.StopSnooping(port) })
	}
	delete(e.snooped, port)
}

func (e *Engine) snoopingWorkers(port int) []*worker {
	if p := e.snooped[port]; p != nil {
		return p.workers
	}
	return nil
}

// Sighting holds a query for [Engine.LastSeen] and its answer. The query asks when a frame with this source
// MAC and IP address last arrived on the port. A zero IP matches any address.
type Sighting struct {
	Port table.PortID
	MAC  packet.MAC
	IP   packet.IP

	OK bool  // true if a worker remembers a frame with the queried MAC and IP address
	At int64 // when the last matching frame arrived, on the clock of Observation.Time; valid if OK is true
}

// maxSightings is the number of LastSeen queries that a worker answers at a time. The worker does not forward
// while it answers, so the limit keeps that pause short.
const maxSightings = 32

// LastSeen answers each query by filling in its fields OK and At. It is slow, because each query scans the
// port's whole table of recently seen addresses.
func (e *Engine) LastSeen(questions []Sighting) {
	byWorker := map[*worker][]*Sighting{}
	for i := range questions {
		q := &questions[i]
		q.OK = false
		q.At = 0
		for _, w := range e.snoopingWorkers(q.Port.Index()) {
			byWorker[w] = append(byWorker[w], q)
		}
	}
	for w, list := range byWorker {
		for len(list) > 0 {
			some := list[:min(len(list), maxSightings)]
			list = list[len(some):]
			e.runOn(w, func() {
				for _, q := range some {
					if s := w.walk.Suppressor(q.Port); s != nil {
						at, ok := s.LastSeen(q.MAC.Uint64(), q.IP)
						q.At = max(q.At, at)
						q.OK = q.OK || ok
					}
				}
			})
		}
	}
}

// Limited returns, for each port, the number of frames that were not reported to learning because the port
// exceeded its observation rate.
func (e *Engine) Limited() map[table.PortID]uint64 {
	all := map[table.PortID]uint64{}
	for _, w := range e.workers {
		e.runOn(w, func() {
			for _, p := range e.snooped {
				if s := w.walk.Suppressor(p.id); s != nil && s.Limited() > 0 {
					all[p.id] += s.Limited()
				}
			}
		})
	}
	return all
}

// Observations lets learning read the source addresses that the workers report, and the clock that their
// timestamps use.
type Observations struct {
	*outbox.Reader[snoop.Observation]
	engine *Engine
}

// Observations returns the source addresses that the workers saw on observed ports.
func (e *Engine) Observations() Observations { return Observations{e.observations, e} }

// Signals returns the reader for the signals about the owners of learned and virtual addresses.
func (o Observations) Signals() *outbox.Reader[snoop.Signal] { return o.engine.signals }

// Now returns the time of the engine's monotonic clock, in nanoseconds.
func (o Observations) Now() int64 { return o.engine.clock() }
