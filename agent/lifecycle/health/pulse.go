// SPDX-License-Identifier: Apache-2.0

package health

import "time"

// pulseEvery is the shortest time between two beats of a Pulse.
const pulseEvery = 500 * time.Millisecond

// Pulse shows another process that the event loop and all workers make progress. It needs no goroutine or timer. It
// is suspended at first. Only the event loop may use it.
type Pulse struct {
	// Send gets a new number with each beat, and 0 when the Pulse is suspended. If it is nil, the Pulse does nothing.
	Send func(count uint64)
	// Workers, if set, returns a counter for each worker.
	Workers func() []uint64

	running bool
	count   uint64
	last    time.Time
	counted []uint64 // the result of Workers at the last beat
}

// Resume announces regular beats.
func (p *Pulse) Resume() {
	p.running = p.Send != nil
	p.last = time.Time{}
	p.counted = nil
	p.Beat()
}

// Suspend announces that no beats follow.
func (p *Pulse) Suspend() {
	if p.running {
		p.running = false
		p.Send(0)
	}
}

// Beat records a step of the event loop. It sends a beat only if every worker has made progress since the last one.
func (p *Pulse) Beat() {
	if !p.running || time.Since(p.last) < pulseEvery {
		return
	}
	if p.Workers != nil {
		now := p.Workers()
		for i, before := range p.counted {
			if now[i] == before {
				return
			}
		}
		p.counted = now
	}
	p.count = p.count + 1
	p.last = time.Now()
	p.Send(p.count)
}
