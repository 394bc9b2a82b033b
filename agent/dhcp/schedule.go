// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"math/rand/v2"
	"reflect"
	"time"

	"picot.dev/picot/fastpath/table"
)

// These values follow RFC 4861 sections 6.2.1 and 10.
const (
	// Periodic advertisements follow each other after a random time between minInterval and maxInterval.
	minInterval = 100 * time.Second
	maxInterval = 300 * time.Second
	// A port that opens, or whose advertisement changes, gets initialCount advertisements, minDelay apart. No two
	// unsolicited advertisements to one port are closer than that.
	initialCount = 3
	minDelay     = 3 * time.Second
)

// schedule decides when each port gets an unsolicited Router Advertisement. The zero value is ready to use.
type schedule struct {
	tables *table.Snapshot // the tables from which the advertisements were computed
	ports  map[table.PortID]*listener
}

// listener is a port that gets advertisements.
type listener struct {
	current *advertisement // nil if picot has stopped advertising to the port, and must still tell the host
	sent    *advertisement // the last one that was sent, or nil
	paused  bool           // true while no guest can receive on the port
	initial int            // the number of initial advertisements that are still to be sent
	last    time.Time
	due     time.Time
}

// isFor reports whether the schedule already reflects the ports and networks of the given tables. Snapshots
// share these slices until one of their elements changes, so most changes of the tables cost nothing here.
func (s *schedule) isFor(tables *table.Snapshot) bool {
	return s.tables != nil && sameSlice(s.tables.Ports, tables.Ports) && sameSlice(s.tables.Networks, tables.Networks)
}

func sameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// update schedules advertisements for the ports that have opened, and for those whose content has changed.
func (s *schedule) update(tables *table.Snapshot) {
	if s.isFor(tables) {
		return
	}
	before := s.ports
	s.tables = tables
	s.ports = map[table.PortID]*listener{}
	for i := range tables.Ports {
		p := &tables.Ports[i]
		c, ok := clientAt(tables, p)
		if !ok {
			continue
		}
		a, l := c.advertisement(), before[p.ID]
		if a == nil && (l == nil || l.sent == nil) {
			continue
		}
		if l == nil {
			l = &listener{}
		}
		// The guest of a dormant port still runs on another node. It gets its advertisements when it has arrived.
		paused := p.Down || p.Dormant
		if paused != l.paused || !reflect.DeepEqual(a, l.current) {
			l.current = a
			l.paused = paused
			l.initial = initialCount
			l.due = l.last.Add(minDelay)
		}
		s.ports[p.ID] = l
	}
}

// sendDue sends the advertisements that are due, and returns the time until it must be called again.
func (s *schedule) sendDue(now time.Time, send func(table.PortID, [][]byte)) time.Duration {
	wait := maxInterval
	for id, l := range s.ports {
		if l.paused {
			continue
		}
		if !now.Before(l.due) {
			send(id, l.advance(now))
			if l.current == nil {
				delete(s.ports, id)
				continue
			}
		}
		wait = min(wait, l.due.Sub(now))
	}
	return wait
}

// advance returns the frames of the advertisement that is due, and schedules the next one.
func (l *listener) advance(now time.Time) (frames [][]byte) {
	a := l.current
	if a == nil {
		// A router that stops advertising withdraws its routes (RFC 4861 section 6.2.5). The prefixes stay until
		// they expire, because a router in the network may advertise the same ones.
		final := *l.sent
		final.router = false
		final.routes = nil
		a = &final
	}
	if l.sent != nil {
		frames = l.sent.withdrawal(a)
	}
	l.sent = a
	l.last = now
	l.initial = max(l.initial-1, 0)
	l.due = now.Add(minDelay)
	if l.initial == 0 {
		l.due = now.Add(minInterval + rand.N(maxInterval-minInterval))
	}
	return append(frames, a.frames()...)
}
