// SPDX-License-Identifier: Apache-2.0

package external

import (
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A switch sends the frames for a MAC to the port on which it last saw that MAC. So a node sends one frame from each
// member that arrives, and from all members when its link changes. Their MACs stay the same, so no host needs a
// gratuitous ARP.
//
// The tables can still place a VM here after its guest has left: until its pod ends if it has migrated to another CNI
// plugin, and while this node is cut off from the API server. An announcement would then take the guest's frames away. So
// unless the link has changed, a VM's MACs wait until its guest sends a frame.
//
// The guest's own announcement on the LAN does not prove that it has left, because any outside host can forge it. A
// changed link is announced at once, because a silent guest would otherwise be unreachable. Test:
// TestAVMsMACsWaitForItsGuestUnlessTheLinkHasChanged.

const (
	// announceTimes is how often all MACs are announced, because a switch can lose the first frames after its port
	// has come up. announcePause is the time between the end of one pass and the start of the next.
	announceTimes = 3
	announcePause = time.Second
	// A port announces announceBatch MACs every announceEvery, which is 2,000 per second.
	announceBatch = 40
	announceEvery = 20 * time.Millisecond
)

// announcement is the progress of announcing the members' MACs at one external port.
type announcement struct {
	times   int          // the number of passes that have not begun
	pending []packet.MAC // the MACs that the current pass has not announced yet
	due     time.Time
	// withheld is true if a pass has left out the MACs that can move. Until the API server has answered they come from
	// the checkpoint, and their hosts may have moved away.
	withheld bool
	// linkChanged is true if the switch may know the MACs on another link.
	linkChanged bool
	// guests holds the VMs whose MACs wait for a frame, each with the result of framesFrom when they began to.
	guests map[model.EndpointKey]uint64
}

// announce starts to tell the switch about the members' MACs.
func (x *port) announce(linkChanged bool) {
	x.announcement = announcement{times: announceTimes, linkChanged: linkChanged}
}

// remind starts one pass, unless one is about to begin.
func (x *port) remind() {
	if a := &x.announcement; a.times == 0 {
		a.times = 1
		a.linkChanged = false
	}
}

// announceArrivals queues the MACs that have come to this node, perhaps without a frame that the switch has seen: those
// of new endpoints, of VMs, and of the hosts behind a VM.
func (m *Manager) announceArrivals(d model.Delta, replaced tables.Replaced) {
	for k, b := range d.FDB {
		x := m.all[k.Network]
		if x == nil || x.device == "" || !m.isLocal(b) || m.isLocal(replaced.FDB[k]) {
			continue
		}
		if b.Static || m.tables.State().Endpoints[b.Endpoint.EndpointKey].InstanceID != "" {
			x.announcement.pending = append(x.announcement.pending, k.MAC)
			x.announcement.due = time.Time{}
		}
	}
}

// announceWithheld starts again at the ports that have left out the MACs that can move.
func (m *Manager) announceWithheld() {
	for _, x := range m.all {
		if x.announcement.withheld && x.device != "" {
			x.announce(x.announcement.linkChanged)
		}
	}
}

// Announce sends the announcements that are due. Call it after the workers have the tables with the open ports.
func (m *Manager) Announce(now time.Time) (r manager.Result) {
	for _, x := range m.all {
		a := &x.announcement
		m.announceHeardGuests(a)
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
		m.beginPass(x)
	}
	var frame [arpnd.RARPLen]byte
	for range min(announceBatch, len(a.pending)) {
		mac := a.pending[0]
		if m.isHere(x.network, mac) && m.sender.Send(index, frame[:arpnd.BuildRARP(frame[:], mac)]) != nil {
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

// beginPass queues the MACs of the network's members on this node, without withheld ones and those that wait for a guest.
func (m *Manager) beginPass(x *port) {
	a := &x.announcement
	a.withheld = !m.listed
	a.guests = map[model.EndpointKey]uint64{}
	for mac := range m.tables.MACs(x.network) {
		if !m.isHere(x.network, mac) {
			continue
		}
		endpoint := m.tables.State().FDB[model.MACKey(x.network, mac)].Endpoint.EndpointKey
		if p, _ := m.tables.Port(endpoint); p.Migratable && !a.linkChanged {
			a.guests[endpoint] = m.framesFrom(p.ID)
		} else {
			a.pending = append(a.pending, mac)
		}
	}
}

// announceHeardGuests queues the MACs of the waiting VMs whose guests have sent a frame. It runs at least once in each
// round. A guest that leaves within that time corrects the switch, because QEMU repeats its announcement for longer.
func (m *Manager) announceHeardGuests(a *announcement) {
	for endpoint, before := range a.guests {
		p, attached := m.tables.Port(endpoint)
		switch {
		case !attached:
			delete(a.guests, endpoint)
		case m.framesFrom(p.ID) != before:
			delete(a.guests, endpoint)
			for k := range m.tables.Bound(endpoint) {
				a.pending = append(a.pending, k.MAC)
			}
			a.due = time.Time{}
		}
	}
}

// framesFrom returns how many frames of a port picot has forwarded or answered. The network stack of a VM's pod sends others.
func (m *Manager) framesFrom(id table.PortID) uint64 {
	v := m.meter.Counters(id.Index()).Verdicts
	return v[walk.Local] + v[walk.Remote] + v[walk.Answered]
}

// isHere reports whether the host with this MAC is on this node. Announcing any other would take its frames away.
func (m *Manager) isHere(network string, mac packet.MAC) bool {
	b := m.tables.State().FDB[model.MACKey(network, mac)]
	if !m.isLocal(b) {
		return false
	}
	if b.Static {
		return m.listed || b.InstanceID == ""
	}
	// A learned binding outlasts its port's link, or its VM's stay, until the API server has stored the change.
	p, _ := m.tables.Port(b.Endpoint.EndpointKey)
	return m.listed && !p.Down && !p.Dormant
}
