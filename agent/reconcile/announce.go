// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"log/slog"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// announcer updates the neighbour caches of local workloads when an address gets a new MAC. It sends a
// gratuitous ARP or an unsolicited NA to every local port of the network except the owner's port. No
// announcement leaves the node, because every node announces to its own ports. The holder of an external port also
// announces each new or changed inside address there, because the outside may know it with an earlier MAC.
type announcer struct {
	config *Config
	engine Sender
	tables *tables
	ports  *ports
	log    *slog.Logger

	// The map "gone" holds the last MAC of each IP address whose Neighbor was recently deleted. A pod's
	// address often reappears with another MAC a moment later, and that change must be announced too.
	gone   map[model.Key]lastMAC
	expire time.Time // the time at which expired entries are next removed from the map of deleted addresses
	// pending holds, for each IP address with a new MAC, the indexes of the ports that still need a
	// gratuitous ARP or unsolicited NA.
	pending map[model.Key]map[int]bool
	bucket  arpnd.Bucket
	start   time.Time
}

// Sender is the part of [fastpath.Engine] that sends a frame to a local port.
type Sender interface {
	Send(port int, frame []byte) error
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
)

func newAnnouncer(c *Config, t *tables, p *ports) *announcer {
	return &announcer{
		config: c, tables: t, ports: p, log: c.Log, start: time.Now(),
		gone: map[model.Key]lastMAC{}, pending: map[model.Key]map[int]bool{},
		bucket: arpnd.NewBucket(announceRate, announceBurst, 0),
	}
}

// onDesired queues an announcement for each IP address whose MAC changes in the delta d. The announcement is
// a gratuitous ARP or an unsolicited Neighbor Advertisement. Call onDesired before applying d to the tables,
// because it reads the old MAC from them.
func (r *announcer) onDesired(now time.Time, d model.Delta) {
	for k, v := range d.Neighbors {
		old, known := r.gone[k]
		if nb := r.tables.state.Neighbors[k]; nb != nil {
			old, known = lastMAC{nb.MAC, now}, true
		}
		switch {
		case v == nil && known:
			r.gone[k] = old
		case v != nil:
			if known && old.mac != v.MAC {
				r.pending[k] = nil
			} else if port, ok := r.externalPort(k.Network, v); ok && r.isNewInside(k) {
				r.pending[k] = map[int]bool{port: true}
			}
			delete(r.gone, k)
		}
	}
	if now.Before(r.expire) {
		return
	}
	r.expire = now.Add(rememberFor / 20)
	for k, l := range r.gone {
		if now.Sub(l.at) > rememberFor {
			delete(r.gone, k)
		}
	}
}

// sync sends the queued gratuitous ARPs and unsolicited NAs, within the rate limit. Call it after the workers
// have the tables with the new MACs. Otherwise a workload that reacts with an ARP or ND request would be
// answered with the old MAC.
func (r *announcer) sync(now time.Time) (next time.Time) {
	var frame [arpnd.NALen]byte
	for k, todo := range r.pending {
		nb, ok := r.tables.state.Neighbors[k]
		if !ok {
			delete(r.pending, k)
			continue
		}
		if todo == nil {
			todo = r.recipients(k.Network, nb)
			r.pending[k] = todo
		}
		n := buildAnnouncement(frame[:], k.IP, nb)
		for port := range todo {
			if !r.bucket.Take(int64(now.Sub(r.start))) {
				return now.Add(10 * time.Millisecond)
			}
			if err := r.engine.Send(port, frame[:n]); err == nil || !r.ports.has(port) {
				delete(todo, port)
			}
		}
		if len(todo) > 0 {
			next = now.Add(10 * time.Millisecond)
			continue
		}
		r.log.Debug("announced a changed MAC to the local ports", "network", k.Network, "address", k.IP, "mac", nb.MAC)
		delete(r.pending, k)
	}
	return next
}

// recipients returns the indexes of all local ports in a network, except the port that owns the address.
func (r *announcer) recipients(network string, nb *model.Binding) map[int]bool {
	ports := map[int]bool{}
	for _, p := range r.ports.attached {
		own := nb.Node == r.config.NodeName && (p.key == nb.Endpoint.EndpointKey || p.entry.MAC == nb.MAC)
		if p.entry.ID != 0 && !own && r.tables.state.Endpoints[p.key].Network == network {
			ports[p.entry.ID.Index()] = true
		}
	}
	if port, ok := r.externalPort(network, nb); ok {
		ports[port] = true
	}
	return ports
}

// externalPort returns the index of the network's external port, if this node holds it and may announce nb there.
func (r *announcer) externalPort(network string, nb *model.Binding) (int, bool) {
	p, ok := r.tables.ports[model.ExternalEndpoint(network).EndpointKey]
	return p.ID.Index(), ok && !nb.Endpoint.IsExternal() && !nb.Derived && !nb.MAC.IsZero()
}

// isNewInside reports whether no workload has had the address k until now, and no announcement of it is queued.
func (r *announcer) isNewInside(k model.Key) bool {
	_, queued := r.pending[k]
	old := r.tables.state.Neighbors[k]
	return !queued && (old == nil || old.Endpoint.IsExternal())
}

func buildAnnouncement(b []byte, ip packet.IP, nb *model.Binding) int {
	if ip.Is4() {
		return arpnd.BuildGARP(b, ip, nb.MAC)
	}
	return arpnd.BuildUnsolicitedNA(b, ip, nb.MAC, nb.Router == model.RouterYes)
}
