// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"maps"
	"slices"
	"sync/atomic"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/learning"
)

// Only the agent's loop may call the methods in this file, because only the loop may send commands to the
// workers.

// Workers is the part of [fastpath.Engine] that learning uses.
type Workers interface {
	Snoop(table.PortID, snoop.SuppressorOptions) error
	LastSeen([]fastpath.Sighting)
	Limited() map[table.PortID]uint64
	Send(port int, frame []byte) error
	SendUplink(uplink int, hash uint64, frame []byte) (at *atomic.Int64, err error)
}

// Requests returns a channel that receives a value when the caller should call RunRequests. For a nil Learner
// the channel never receives.
func (l *Learner) Requests() <-chan struct{} {
	if l == nil {
		return nil
	}
	return l.requests
}

// RunRequests sends the learner's pending probes, notices and queries to the workers, whose tables are s.
func (l *Learner) RunRequests(e Workers, s *table.Snapshot) {
	l.mu.Lock()
	asks := l.asks
	probes := l.probes
	notices := l.notices
	defences := l.defences
	counts := l.counts
	l.asks = nil
	l.probes = nil
	l.notices = nil
	l.defences = nil
	l.counts = false
	checks := l.checks
	l.checks = nil
	l.mu.Unlock()
	for _, c := range checks {
		if c.Node != "" {
			notices = append(notices, learning.Notice{Kind: snoop.Present, Node: c.Node, Network: c.Network, IP: c.IP, MAC: c.MAC})
		} else if p := s.PortByID(c.Port); p != nil {
			if n, ok := s.Neighbor(p.Net, c.IP); ok && n.MAC() != c.MAC {
				defences = append(defences, learning.Defence{Port: c.Port, To: c.MAC, Tags: c.Tags, IP: c.IP, MAC: n.MAC(), Router: n.Router()})
			}
		}
	}
	sendNotices(e, s, notices)
	for _, d := range defences {
		var frame [arpnd.NALen + 2*packet.VLANLen]byte
		if l.portNetworks[d.Port] != nil {
			// A defence that cannot be sent is lost, as on a link.
			_ = e.Send(d.Port.Index(), frame[:arpnd.BuildDefence(frame[:], d.IP, d.MAC, d.To, d.Router, d.Tags)])
		}
	}
	// A host that the workers have not seen is silent only if they have missed no frame of its port.
	if counts || len(asks) > 0 {
		l.onLimited(e.Limited())
	}
	l.lastSeen(e, asks)
	for _, p := range probes {
		l.probe(e, p)
	}
}

// lastSeen asks the workers when they last saw each host, and passes the answers to the core.
func (l *Learner) lastSeen(e Workers, asks []learning.Ask) {
	if len(asks) == 0 {
		return
	}
	questions := make([]fastpath.Sighting, len(asks))
	for i, q := range asks {
		questions[i] = fastpath.Sighting{Port: q.Port, MAC: q.MAC, IP: q.IP}
	}
	e.LastSeen(questions)
	l.post(func() {
		for i, q := range questions {
			l.core.LastSeen(asks[i].Key, q.At+l.skew, q.OK, l.now)
		}
	})
}

// probe sends an ARP or ND probe to a host, on the host's port only. A probe that cannot be sent is dropped,
// because the core repeats its probes.
func (l *Learner) probe(e Workers, p learning.Probe) {
	n := l.portNetworks[p.Port]
	if n == nil {
		return
	}
	send := func(frame []byte) {
		if err := e.Send(p.Port.Index(), frame); err != nil {
			l.log.Debug("send probe failed", "endpoint", l.knownPorts[p.Port].Endpoint.String(), "address", p.IP.String(), "error", err)
		}
	}
	var frame [arpnd.MarkedLen + 2*packet.VLANLen]byte
	ask := func(size int, trail arpnd.Trail) { send(frame[:arpnd.Mark(frame[:], size, p.Tags, trail.With(n.ID))]) }
	if !p.Sender.IsZero() {
		ask(arpnd.BuildSearch(frame[:], arpnd.Prober{MAC: p.Sender.MAC, IP: p.Sender.IP, Tags: p.Tags}, p.IP, p.MAC), p.Trail)
	}
	for _, sender := range sendersOf(n, p) {
		from := arpnd.Prober{MAC: n.ServerMAC(), IP: sender, Tags: p.Tags}
		if p.Search {
			ask(arpnd.BuildSearch(frame[:], from, p.IP, p.MAC), p.Trail)
		} else {
			ask(arpnd.BuildProbe(frame[:], from, p.IP, p.MAC), arpnd.Trail{}) // the host may be in any network
		}
	}
	if p.EchoFrom != (packet.IP{}) {
		to := p.MAC
		if p.Search {
			to = packet.Broadcast
		}
		size := arpnd.BuildEcho(frame[:], arpnd.Prober{MAC: n.ServerMAC(), IP: p.EchoFrom, Tags: p.Tags}, p.IP, to)
		send(frame[:size])
	}
}

// sendersOf returns picot's own addresses from which p is sent. A host that ignores one sender must not count as silent.
func sendersOf(n *model.Network, p learning.Probe) []packet.IP {
	if p.Search && p.From == (packet.IP{}) {
		return nil
	}
	if p.Search {
		return []packet.IP{p.From}
	}
	senders := arpnd.Senders(n, p.IP)
	onLAN := n.AnySubnet() && n.External.Enabled()
	if first := packet.IPFrom4(p.IP.V4() &^ 0xff); p.Decisive && p.IP.Is4() && onLAN && first != p.IP {
		// A strict reverse path filter needs a sender in the host's subnet, which picot does not know. The first address
		// of its /24 nearly always fits. It is the last resort, because in a larger subnet a host may have it.
		senders[0] = first
	}
	return slices.Compact(senders[:])
}

// SnoopPorts makes the workers report the source addresses seen on the given ports, and passes the ports to
// the learner. The caller sets the flag "all" once s is the complete desired state, which means that no port
// is missing. The agent's loop calls SnoopPorts each time it has given the workers new forwarding tables.
func (l *Learner) SnoopPorts(e Workers, ports map[table.PortID]learning.Port, s *model.State, all bool) {
	l.Snoop(e, ports, s)
	if !maps.Equal(ports, l.knownPorts) || (all && !l.knowsAll) {
		l.knownPorts = ports
		l.knowsAll = all
		l.onPorts(ports, all)
	}
}

// Snoop only makes the workers report. Their reports wait in their queues until the learner starts.
func (l *Learner) Snoop(e Workers, ports map[table.PortID]learning.Port, s *model.State) {
	l.portNetworks = make(map[table.PortID]*model.Network, len(ports))
	for id, p := range ports {
		n := s.Networks[s.Endpoints[p.Endpoint].Network]
		o := l.opts.Config.suppression(n.Learning.ObservationsPerSecond)
		l.portNetworks[id] = &n
		if err := e.Snoop(id, o); err != nil {
			l.log.Error("learning is not enabled on the port", "endpoint", p.Endpoint.String(), "error", err)
		}
	}
}
