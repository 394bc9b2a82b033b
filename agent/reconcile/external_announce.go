// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/packet"
)

// A switch sends the frames for a MAC to the port on which it last saw that MAC. So the node that opens an
// external port sends one frame from each inside MAC. The MACs stay the same, so no host needs a gratuitous ARP.

const (
	// announceTimes is how often all MACs are announced, because a switch can lose the first frames after its port
	// has come up. announcePause is the time between the end of one pass and the start of the next.
	announceTimes = 3
	announcePause = time.Second
	// A port announces announceBatch MACs every announceEvery, which is 2,000 per second.
	announceBatch = 40
	announceEvery = 20 * time.Millisecond
)

// announcement is the progress of announcing the inside MACs at one external port.
type announcement struct {
	times   int          // the number of passes that have not begun
	pending []packet.MAC // the MACs that the current pass has not announced yet
	due     time.Time
}

// announce sends the announcements that are due, and returns the time at which to call it again. Call it after the
// workers have the tables with the open ports.
func (s *externals) announce(now time.Time) (next time.Time) {
	for _, x := range s.all {
		a := &x.announcement
		if x.device != "" && !now.Before(a.due) {
			s.announceSome(now, x)
		}
		if x.device != "" && (a.times > 0 || len(a.pending) > 0) {
			next = Earliest(next, a.due)
		}
	}
	return next
}

func (s *externals) announceSome(now time.Time, x *externalPort) {
	a, port := &x.announcement, s.ports.attached[x.device].entry.ID.Index()
	if len(a.pending) == 0 && a.times > 0 {
		a.times, a.pending = a.times-1, s.insideMACs(x.network)
	}
	var frame [arpnd.RARPLen]byte
	for range min(announceBatch, len(a.pending)) {
		if mac := a.pending[0]; s.isInside(x.network, mac) && s.announcer.engine.Send(port, frame[:arpnd.BuildRARP(frame[:], mac)]) != nil {
			break // the worker's queue is full
		}
		a.pending = a.pending[1:]
	}
	if a.due = now.Add(announceEvery); len(a.pending) == 0 {
		a.pending, a.due = nil, now.Add(announcePause)
	}
}

// insideMACs returns the MACs of the network's gateway and of its members.
func (s *externals) insideMACs(network string) (list []packet.MAC) {
	if mac := s.tables.state.Networks[network].Gateway.MAC; !mac.IsZero() {
		list = append(list, mac)
	}
	if m := s.tables.members[network]; m != nil {
		for mac := range m.fdb {
			if s.isInside(network, mac) {
				list = append(list, mac)
			}
		}
	}
	return list
}

// isInside reports whether a MAC belongs to the gateway, or to a member on a node that is not known to be down.
func (s *externals) isInside(network string, mac packet.MAC) bool {
	if m := s.tables.members[network]; m != nil && m.fdb[mac] != nil {
		return !m.fdb[mac].Endpoint.IsExternal() && s.tables.alive(m.fdb[mac].Node)
	}
	return mac == s.tables.state.Networks[network].Gateway.MAC
}
