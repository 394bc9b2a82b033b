// SPDX-License-Identifier: Apache-2.0

package external

import (
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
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
	// withheld is true if a pass has left out the learned MACs. Until the API server has answered they come from the
	// checkpoint, and their hosts may have moved to the outside.
	withheld bool
}

// announce starts to tell the switch about the inside MACs and groups.
func (x *port) announce() {
	x.announcement = announcement{times: announceTimes}
	x.groups.passes = announceTimes
}

// announceWithheld starts again at the ports that have left out the learned MACs.
func (m *Manager) announceWithheld() {
	for _, x := range m.all {
		if x.announcement.withheld && x.election.Serves() {
			x.announce()
		}
	}
}

// Announce sends the announcements that are due. Call it after the workers have the tables with the open ports.
func (m *Manager) Announce(now time.Time) (r manager.Result) {
	for _, x := range m.all {
		a := &x.announcement
		if x.device != "" && !now.Before(a.due) {
			m.announceSome(now, x)
		}
		if x.device != "" && (a.times > 0 || len(a.pending) > 0) {
			r.Next = manager.Earliest(r.Next, a.due)
		}
	}
	return r
}

func (m *Manager) announceSome(now time.Time, x *port) {
	a := &x.announcement
	index := m.ports.External(x.device).ID.Index()
	if len(a.pending) == 0 && a.times > 0 {
		a.times--
		a.pending = m.insideMACs(x.network)
		a.withheld = !m.listed
	}
	var frame [arpnd.RARPLen]byte
	for range min(announceBatch, len(a.pending)) {
		if mac := a.pending[0]; m.isInside(x.network, mac) && m.sender.Send(index, frame[:arpnd.BuildRARP(frame[:], mac)]) != nil {
			break // the worker's queue is full
		}
		a.pending = a.pending[1:]
	}
	a.due = now.Add(announceEvery)
	if len(a.pending) == 0 {
		a.pending = nil
		a.due = now.Add(announcePause)
	}
}

// insideMACs returns the MACs of the network's gateway and of its members, without withheld ones.
func (m *Manager) insideMACs(network string) (list []packet.MAC) {
	if mac := m.tables.State().Networks[network].Gateway.MAC; !mac.IsZero() {
		list = append(list, mac)
	}
	for mac := range m.tables.MACs(network) {
		if m.isInside(network, mac) && (m.listed || !isLearnedInside(m.tables.State().FDB[model.MACKey(network, mac)])) {
			list = append(list, mac)
		}
	}
	return list
}

// isInside reports whether a MAC belongs to the gateway, or to a member on a node that is not known to be down.
func (m *Manager) isInside(network string, mac packet.MAC) bool {
	if b := m.tables.State().FDB[model.MACKey(network, mac)]; b != nil {
		return !b.Endpoint.IsExternal() && m.tables.Alive(b.Node)
	}
	return mac == m.tables.State().Networks[network].Gateway.MAC
}
