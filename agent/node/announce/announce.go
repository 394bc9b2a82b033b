// SPDX-License-Identifier: Apache-2.0

// Package announce updates the neighbour caches of local workloads when an address gets a new MAC. It sends a
// gratuitous ARP or an unsolicited NA to every local port of the network except the owner's port. No
// announcement leaves the node, because every node announces to its own ports. On an external port, a node
// announces each static address that is new at its own members, because the outside may know another MAC.
//
// Only the agent's event loop may call a [Manager].
package announce

import (
	"log/slog"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/ratelimit"
)

// Manager queues and sends the announcements.
type Manager struct {
	config manager.Config
	engine manager.Sender
	tables *tables.Tables
	ports  *ports.Manager
	log    *slog.Logger

	// gone holds the last MAC of each IP address whose Neighbor was recently deleted. A pod's
	// address often reappears with another MAC a moment later, and that change must be announced too.
	gone   map[model.Key]lastMAC
	expire time.Time // the time at which expired entries are next removed from the map of deleted addresses
	// pending holds, for each IP address with a new MAC, the indexes of the ports that still need a
	// gratuitous ARP or unsolicited NA.
	pending map[model.Key]map[int]bool
	bucket  ratelimit.Bucket
	start   time.Time
}

type lastMAC struct {
	mac packet.MAC
	at  time.Time // the time at which the binding of the IP address to this MAC was deleted
}

const (
	announceRate  = 1000 // the maximum number of gratuitous ARPs and unsolicited NAs sent per second
	announceBurst = 1000
	// rememberFor is how long the agent remembers which MAC an IP address had after its Neighbor was deleted.
	// If the address reappears with another MAC in that time, the agent announces the change. After that
	// time, the old MAC has expired from the hosts' neighbour caches anyway.
	rememberFor = 20 * time.Minute
	// staleFor is how long a workload may trust a MAC that the previous agent has given it. Linux does so for up
	// to 45 s, and that agent may have missed changes for some more.
	staleFor = time.Minute
)

// New returns a manager that has nothing to announce yet.
func New(c manager.Config, t *tables.Tables, p *ports.Manager) *Manager {
	return &Manager{
		config: c, tables: t, ports: p, log: c.Log, start: time.Now(),
		gone: map[model.Key]lastMAC{}, pending: map[model.Key]map[int]bool{},
	}
}

// OnUpdate implements [manager.Manager].
func (m *Manager) OnUpdate(u *manager.Update) {
	if u.DataPath != nil {
		m.engine = u.DataPath.Sender
	}
	m.onDesired(u.Now, u.Desired, u.Replaced)
}

// Apply implements [manager.Manager].
func (m *Manager) Apply(now time.Time) manager.Result { return manager.Result{Next: m.sync(now)} }

// Findings returns nil, because an announcement that cannot be sent is retried.
func (*Manager) Findings() finding.List { return nil }

// Report adds nothing.
func (*Manager) Report(*status.Status) {}

// onDesired queues an announcement for each IP address whose MAC changes in the delta d. The announcement is
// a gratuitous ARP or an unsolicited Neighbor Advertisement.
func (m *Manager) onDesired(now time.Time, d model.Delta, replaced tables.Replaced) {
	for k, v := range d.Neighbors {
		old, known := m.gone[k]
		if nb := replaced.Neighbors[k]; nb != nil {
			old, known = lastMAC{nb.MAC, now}, true
		}
		switch {
		case v == nil && known:
			m.gone[k] = old
		case v != nil:
			moved := (known && old.mac != v.MAC) || (!known && m.movedAroundStart(v))
			if moved || (replaced.Neighbors[k] == nil && m.isAssignedOnLAN(k.Network, v)) {
				m.pending[k] = nil
			} else if port, ok := m.externalPort(k.Network, v); ok && m.isNewHere(k, replaced.Neighbors[k]) {
				m.pending[k] = map[int]bool{port: true}
			}
			delete(m.gone, k)
		}
	}
	if now.Before(m.expire) {
		return
	}
	m.expire = now.Add(rememberFor / 20)
	for k, l := range m.gone {
		if now.Sub(l.at) > rememberFor {
			delete(m.gone, k)
		}
	}
}

// isAssignedOnLAN reports whether picot has assigned the address of nb, and the network has an open external port. Other
// hosts may then know an outside host's MAC for it. The host of a learned or virtual address speaks for itself: it may
// have left before its binding is stored, or may only have answered for an address of another interface.
func (m *Manager) isAssignedOnLAN(network string, nb *model.Binding) bool {
	_, open := m.tables.Port(model.ExternalEndpoint(network))
	return open && nb.Static && !nb.Virtual && !nb.Derived
}

// movedAroundStart reports whether an address may have moved shortly before this agent started. The previous
// agent may not have seen that move, and this one does not know which MAC the workloads have.
func (m *Manager) movedAroundStart(nb *model.Binding) bool {
	return nb.Moves > 0 && m.start.Sub(time.UnixMicro(nb.LastObserved)).Abs() < staleFor
}

// sync sends the queued gratuitous ARPs and unsolicited NAs, within the rate limit. Call it after the workers
// have the tables with the new MACs. Otherwise a workload that reacts with an ARP or ND request would be
// answered with the old MAC.
func (m *Manager) sync(now time.Time) (next time.Time) {
	var frame [arpnd.NALen]byte
	for k, todo := range m.pending {
		nb, ok := m.tables.State().Neighbors[k]
		if !ok {
			delete(m.pending, k)
			continue
		}
		if todo == nil {
			todo = m.recipients(k.Network, nb)
			m.pending[k] = todo
		}
		if port, ok := m.externalPort(k.Network, nb); !ok {
			delete(todo, port) // the address may have left this node while it waited
		}
		n := buildAnnouncement(frame[:], k.IP, nb)
		for port := range todo {
			if !m.isInNetwork(port, k.Network) {
				delete(todo, port)
				continue
			}
			if !m.bucket.Take(int64(now.Sub(m.start)), ratelimit.PerSecond(announceRate, announceBurst)) {
				return now.Add(10 * time.Millisecond)
			}
			if m.tables.Last().Ports[port].External {
				m.checkOutside(port, k.IP, nb.MAC)
			}
			if err := m.engine.Send(port, frame[:n]); err == nil || !m.ports.IsOpen(port) {
				delete(todo, port)
			}
		}
		if len(todo) > 0 {
			next = now.Add(10 * time.Millisecond)
			continue
		}
		m.log.Debug("announced a changed MAC to the local ports", "network", k.Network, "address", k.IP, "mac", nb.MAC)
		delete(m.pending, k)
	}
	return next
}

// checkOutside asks whether an outside host has a member's new address. A quiet host, such as a printer, shows that only
// by its answer, which the walk reports as a conflict.
func (m *Manager) checkOutside(port int, ip packet.IP, mac packet.MAC) {
	var frame [arpnd.ProbeLen]byte
	_ = m.engine.Send(port, frame[:arpnd.BuildDAD(frame[:], ip, mac)]) // fails if the worker's queue is full
}

// isInNetwork reports whether the port with the given index is in the network. While an announcement waits, the
// index can pass to a port of another network.
func (m *Manager) isInNetwork(port int, network string) bool {
	s := m.tables.Last()
	return port < len(s.Ports) && s.Networks[s.Ports[port].Net].Name == network
}

// recipients returns the indexes of all local ports in a network, except the port that owns the address.
func (m *Manager) recipients(network string, nb *model.Binding) map[int]bool {
	indexes := map[int]bool{}
	for p := range m.ports.Attached() {
		own := nb.Node == m.config.NodeName && (p.Endpoint == nb.Endpoint.EndpointKey || p.MAC == nb.MAC)
		if p.ID != 0 && !own && m.tables.State().Endpoints[p.Endpoint].Network == network {
			indexes[p.ID.Index()] = true
		}
	}
	if port, ok := m.externalPort(network, nb); ok {
		indexes[port] = true
	}
	return indexes
}

// externalPort returns the index of the network's external port, if it is open and this node may announce nb there.
func (m *Manager) externalPort(network string, nb *model.Binding) (int, bool) {
	p, _ := m.tables.Port(model.ExternalEndpoint(network))
	owner, _ := m.tables.Port(nb.Endpoint.EndpointKey)
	here := nb.Node == m.config.NodeName && !owner.Dormant
	return p.ID.Index(), here && m.isAssignedOnLAN(network, nb)
}

// isNewHere reports whether no local workload has had the address k until now, and no announcement of it is queued.
func (m *Manager) isNewHere(k model.Key, old *model.Binding) bool {
	_, queued := m.pending[k]
	return !queued && (old == nil || old.Node != m.config.NodeName)
}

func buildAnnouncement(b []byte, ip packet.IP, nb *model.Binding) int {
	if ip.Is4() {
		return arpnd.BuildGARP(b, ip, nb.MAC)
	}
	return arpnd.BuildUnsolicitedNA(b, ip, nb.MAC, nb.Router == model.RouterYes)
}
