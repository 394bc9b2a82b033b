// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
)

func traffic(c fastpath.Counters) status.Traffic {
	t := status.Traffic{
		RX: c.RX, RXBytes: c.RXBytes, TX: c.TX, TXBytes: c.TXBytes, TXBusy: c.TXBusy, TXMerged: c.TXMerged,
		Local: c.Verdicts[walk.Local], Remote: c.Verdicts[walk.Remote],
		Answered: c.Verdicts[walk.Answered], Dropped: c.Verdicts[walk.Dropped],
		ICMPErrors: c.Errors, ECNMarked: c.Marked, Bogus: c.Bogus, Drops: map[string]uint64{},
	}
	for r, n := range c.Drops {
		if n > 0 {
			t.Drops[walk.DropReason(r).String()] = n
		}
	}
	return t
}

func addKernel(t *status.Traffic, p device.Program, sockets []fastpath.SocketInfo, mine func(fastpath.SocketInfo) bool) {
	if p != nil {
		if c, err := p.Counters(); err == nil {
			t.XDP = &status.XDP{Redirected: c.Redirected, DroppedEmpty: c.DroppedEmpty, Passed: c.Passed, Errors: c.Errors, Tags: c.VLANReinserted}
		}
	}
	for _, s := range sockets {
		if mine(s) {
			t.Socket.RXDropped += s.Stats.RXDropped
			t.Socket.RingFull += s.Stats.RXRingFull
			t.Socket.FillEmpty += s.Stats.RXFillEmpty
			t.Socket.RXInvalid += s.Stats.RXInvalid
			t.Socket.TXInvalid += s.Stats.TXInvalid
		}
	}
}

func frames(c fastpath.Census) status.Frames {
	return status.Frames{Total: c.Total(), Free: c.Free, Fill: c.Fill, Batch: c.Batch, TX: c.TX, Handoff: c.Handoff}
}

func (r *Reconciler) portStatus(s *status.Status, sockets []fastpath.SocketInfo) {
	for name, p := range r.ports.attached {
		index := p.entry.ID.Index()
		st := status.Port{
			Port: index, Device: name, Endpoint: p.key.String(), Network: r.tables.state.Endpoints[p.key].Network,
			MAC: p.entry.MAC.String(), Up: p.link.Up, MTU: p.mtu, Worker: p.entry.Worker, Driver: p.driver(),
			IngressLimit: uint64(p.entry.Bandwidth.Ingress), EgressLimit: uint64(p.entry.Bandwidth.Egress),
		}
		if p.key.IsExternal() {
			st.Network = p.key.Name
		}
		if p.entry.ID != 0 {
			st.Traffic = traffic(r.engine.Counters(index))
			for _, k := range sockets {
				if k.Uplink < 0 && k.Port == index {
					st.Sockets = append(st.Sockets, socketStatus(k))
				}
			}
			addKernel(&st.Traffic, p.program, sockets, func(k fastpath.SocketInfo) bool { return k.Uplink < 0 && k.Port == index })
		}
		if p.program != nil {
			st.Mode = p.program.Mode().String()
		}
		if b := r.ports.retry[name]; b != nil {
			st.Error = b.err.Error()
		}
		s.Ports = append(s.Ports, st)
	}
	for device, endpoint := range r.ports.missing {
		s.Ports = append(s.Ports, status.Port{Device: device, Endpoint: endpoint.String(), Error: r.ports.missingError(device).Error()})
	}
	for name, b := range r.ports.retry {
		if !errors.Is(b.err, device.ErrWorkload) {
			continue
		}
		if e, wanted := r.ports.wanted()[name]; wanted && r.ports.attached[name] == nil {
			s.Ports = append(s.Ports, status.Port{Device: name, Endpoint: e.String(), Error: b.err.Error()})
		}
	}
	slices.SortFunc(s.Ports, func(x, y status.Port) int {
		return cmp.Or(cmp.Compare(x.Port, y.Port), cmp.Compare(x.Device, y.Device))
	})
}

func (r *Reconciler) uplinkStatus(s *status.Status, sockets []fastpath.SocketInfo) {
	for _, u := range r.ups.all {
		if u.name == "" {
			continue // no device has been found for this uplink
		}
		l := r.ports.links[u.name]
		st := status.Uplink{Device: u.name, Idle: u.idle, Up: l.Up, MTU: l.MTU, Traffic: traffic(r.engine.UplinkCounters(u.number))}
		addKernel(&st.Traffic, u.program, sockets, func(k fastpath.SocketInfo) bool { return k.Uplink == u.number })
		for _, k := range sockets {
			if k.Uplink == u.number {
				st.Queues++
				st.Sockets = append(st.Sockets, socketStatus(k))
			}
		}
		if u.program != nil {
			st.Mode = u.program.Mode().String()
		}
		if u.backoff.err != nil {
			st.Error = u.backoff.err.Error()
		}
		s.Uplinks = append(s.Uplinks, st)
	}
}

func (r *Reconciler) nodeStatus(s *status.Status) {
	for name, n := range r.tables.state.Nodes {
		if name == r.config.NodeName {
			continue
		}
		st := status.Node{Node: name, Locator: n.Locator.String(), Alive: r.tables.alive(name), NextHops: []string{}}
		r.pathStatus(&st)
		if len(st.NextHops) == 0 {
			st.Error = r.nodes.logged["node "+name]
		}
		s.Nodes = append(s.Nodes, st)
	}
	slices.SortFunc(s.Nodes, func(x, y status.Node) int { return cmp.Compare(x.Node, y.Node) })
}

// pathStatus adds the transport, the next hops and the probe results to the status of another node.
func (r *Reconciler) pathStatus(st *status.Node) {
	path, udp := r.tables.hops[st.Node], r.tables.usesUDP(st.Node)
	if !udp {
		st.PathMTU = path.pathMTU
	}
	for _, h := range path.over(udp) {
		hop := "udp " + path.udpTo.String()
		if _, dst := h.Encap.MACs(); !udp {
			hop = r.ups.all[h.Uplink].name + " " + dst.String()
		}
		mtu := min(h.MTU, cmp.Or(st.PathMTU, h.MTU)) - h.Encap.Overhead()
		st.NextHops, st.MTU, st.Transport = append(st.NextHops, hop), min(mtu, cmp.Or(st.MTU, mtu)), string(transportOf(udp))
	}
	st.TransportReason = r.peers.reason(time.Now(), st.Node)
	if x := r.peers.all[st.Node]; x != nil && st.Alive {
		t := x.over(udp)
		st.RTT, st.Answered, st.Lost, st.RecentLoss, st.Error = t.rtt.Seconds(), x.answered, x.lost, t.short.loss(), x.problem
		if e := x.over(!udp).evidence(path.over(!udp)); e.short == passes && e.long != fails {
			st.Standby = string(transportOf(!udp))
		}
	}
}

func socketStatus(k fastpath.SocketInfo) status.Socket {
	return status.Socket{
		Queue: k.Queue, Worker: k.Worker, State: k.State.String(), ZeroCopy: k.ZeroCopy,
		Received: k.Received, Sent: k.Sent, Filled: k.Filled, Outstanding: k.Outstanding,
	}
}

// Status returns the part of the agent's status that describes the data path.
func (r *Reconciler) Status() status.Status {
	s := status.Status{
		Node: r.config.NodeName, Snapshot: r.published, Repairs: r.ports.repairs + r.ups.repairs,
		FDBSize: len(r.tables.state.FDB), Neighbors: len(r.tables.state.Neighbors),
		PortsUsed: r.ports.used, MaxPorts: r.config.MaxPorts,
		Ports: []status.Port{}, Uplinks: []status.Uplink{}, Nodes: []status.Node{},
	}
	if n, ok := r.tables.state.Nodes[r.config.NodeName]; ok {
		s.Locator = n.Locator.String()
	}
	s.LastMinute, s.DroppedLastMinute = r.LastMinute()
	sockets, _ := r.engine.Sockets()
	perWorker := map[int]int{}
	for _, k := range sockets {
		perWorker[k.Worker]++
	}
	handed := r.engine.Handoffs()
	for i, n := range r.engine.Beats() {
		s.Workers = append(s.Workers, status.Worker{Worker: i, Rounds: n, Sockets: perWorker[i], HandedOver: handed[i]})
	}
	s.Frames = frames(r.engine.Frames())
	r.portStatus(&s, sockets)
	r.uplinkStatus(&s, sockets)
	s.UDP = r.udpStatus()
	r.nodeStatus(&s)
	s.External = r.externals.status()
	s.NextHops = r.tables.nextHopStatus()
	return s
}
