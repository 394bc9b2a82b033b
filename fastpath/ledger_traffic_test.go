// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// lossyTraffic has functions that open the books of a new engine, and send traffic of which it loses some.
func lossyTraffic() map[string]func(*books) {
	all := map[string]func(*books){
		"packets that the walk does not see": unreadableTraffic,
		"UDP transport":                      udpTraffic,
		"a worker without a CPU":             trafficToALateWorker,
	}
	for name, change := range settingsThatDrop() {
		all["walk, "+name] = func(b *books) { walkTraffic(b, change) }
	}
	for name, block := range obstacles() {
		all["frames, "+name] = func(b *books) { blockedTraffic(b, block, false) }
		all["whole packets, "+name] = func(b *books) { blockedTraffic(b, block, true) }
	}
	for name, way := range waysIn() {
		all["slow receiver, "+name] = func(b *books) { trafficToASlowReceiver(b, way) }
	}
	return all
}

// settingsThatDrop change the tables of FullNode, or its port A.
func settingsThatDrop() map[string]func(*Node, *table.Port) {
	changeRed := func(n *Node, change func(*model.Network)) {
		s := n.Snapshot()
		red := s.Networks[s.PortByID(n.PortA).Net].Network
		change(&red)
		n.Must(n.SetNetwork(red))
	}
	policy := func(p model.Policy) func(*Node, *table.Port) {
		return func(n *Node, a *table.Port) {
			p.Namespace, p.Name = "default", "closed"
			n.Must(n.SetPolicy(Red, &p))
			a.Flows = conntrack.New(conntrack.FewWords)
		}
	}
	external := func(n *Node) {
		changeRed(n, func(red *model.Network) {
			red.External = model.External{Device: "eth1"}
			red.Learning.Enabled = true
		})
	}
	lan := func(n *Node) {
		external(n)
		id, err := n.NewPortID()
		n.Must(err)
		n.Must(n.SetPort(table.Port{ID: id, Name: "eth1", Network: Red, MTU: 1500, External: true}))
	}
	return map[string]func(*Node, *table.Port){
		"plain":          func(*Node, *table.Port) {},
		"egress policy":  policy(model.Policy{Egress: model.Direction{Isolates: true}}),
		"ingress policy": policy(model.Policy{Ingress: model.Direction{Isolates: true}}),
		"rate limits":    func(_ *Node, a *table.Port) { a.Bandwidth = model.Bandwidth{Ingress: 1000, Egress: 1000} },
		"groups":         func(n *Node, _ *table.Port) { joinGroup(n, n.PortB) },
		"isolated member": func(n *Node, a *table.Port) {
			joinGroup(n, n.PortB)
			a.Segment = 66
			a.Member = Member("closed")
			changeRed(n, func(red *model.Network) {
				red.Isolation.Rules = []model.IsolationRule{{From: Apps("closed"), To: Apps("open")}}
			})
			n.Must(n.SetFDB(Red, table.FDBEntry{MAC: MACA, Port: a.ID, Segment: 66, Static: true}))
		},
		"LAN": func(n *Node, _ *table.Port) { lan(n) },
		"LAN, dormant VM": func(n *Node, a *table.Port) {
			lan(n)
			a.Dormant = true
		},
		"no DHCP server": func(n *Node, _ *table.Port) {
			changeRed(n, func(red *model.Network) { red.DHCP.ServerInNetwork = true })
		},
		"MAC of another port": func(n *Node, _ *table.Port) { BindVM(n, n.PortB) },
		"empty group": func(n *Node, _ *table.Port) {
			changeRed(n, func(red *model.Network) { red.Multicast.Enabled = true })
		},
		"external port": func(n *Node, a *table.Port) {
			external(n)
			joinGroup(n, n.PortB)
			*a = table.Port{ID: a.ID, Name: "eth1", Network: Red, MTU: 1500, External: true}
		},
	}
}

// walkTraffic sends bursts of the frames of package walktest, some with a changed bit. Then it exceeds the rate limits.
func walkTraffic(b *books, change func(*Node, *table.Port)) {
	s := newStepped(b.T, 2)
	s.Node = FullNode(b)
	a := *s.Snapshot().PortByID(s.PortA)
	change(s.Node, &a)
	from, to := &steppedPort{id: s.PortA}, &steppedPort{id: s.PortB}
	s.addQueue(from, 0)
	s.addQueue(to, 0)
	b.open(s.Engine)
	send := func(c Case, n int) {
		port, device := a, from.queues[0]
		if c.Change != nil {
			c.Change(&port)
		}
		s.Must(s.SetPort(port))
		s.Publish(s.Snapshot())
		if c.Uplink {
			device = s.uplink
		}
		offer(device, c.Frame, n)
		w := s.workers[0]
		w.loadSnapshot()
		w.activate(w.byPort[s.PortA.Index()])
		w.activate(w.uplinks[0])
		for w.round() > 0 { // the clock stands still, so no rate limit recovers
			b.read()
		}
		for _, k := range []*xsktest.Kernel{from.queues[0], to.queues[0], s.uplink} {
			k.Sent()
		}
	}
	floods := []Case{
		{Frame: groupFrame(b, MACA, 1400, 1)},
		{Frame: UDPFrame(MACB, MACA, false, 7, 1400)},
		{Frame: UDPFrame(MACD, MACVM, false, 7, 30)},
		{Frame: Tagged(UDPTo(b, MACUnknown, IPD, 9), 5)},
		{Frame: UDPTo(b, MACUnknown, Addr("2001:db8:0:2::1"), 9)},
		{Frame: ARPFrame(b, packet.Broadcast, MACA, 1, IPA, IPB)},
		{Frame: ARPFrame(b, packet.Broadcast, MACUnknown, 1, Addr("10.0.0.201"), Addr("10.0.0.201"))},
		{Frame: ARPFrame(b, packet.Broadcast, MACUnknown, 1, Addr("10.0.0.201"), IPB)},
		{Frame: Outer(b, UDPFrame(MACA, MACD, false, 7, 1400), nil, uint32(Red), 7), Uplink: true},
		{Frame: Outer(b, ProbeFrame(packet.ICMPv6Echo), nil, 0, 7), Uplink: true},
	}
	cases := append(AllCases(b), floods...)
	for pass := range 3 {
		for _, i := range b.Perm(len(cases)) {
			c := cases[i]
			if pass > 0 && b.IntN(2) == 0 {
				c.Frame = slices.Clone(c.Frame)
				c.Frame[b.IntN(min(len(c.Frame), 64))] ^= 1 << b.IntN(8)
			}
			send(c, 1+b.IntN(1+pass*batch))
		}
	}
	for _, c := range floods {
		for range 40 {
			send(c, batch)
		}
	}
	s.DeletePort(s.PortA)
	s.Publish(s.Snapshot())
	offer(from.queues[0], floods[1].Frame, batch)
	s.run()
}

// obstacles keep frames from a device.
func obstacles() map[string]func(*end) (undo func()) {
	nothing := func() {}
	return map[string]func(*end) func(){
		"no socket": func(e *end) func() {
			e.unplug()
			return nothing
		},
		"no completions": func(e *end) func() {
			e.replug(256)
			e.kernel.HoldCompletions()
			return nothing
		},
		"full tx ring": func(e *end) func() {
			e.replug(16)
			e.kernel.SetBudget(0)
			return nothing
		},
		"no chunks": func(e *end) func() { return starve(e.sock().shard) },
	}
}

// blockedTraffic sends frames, fragments, copies for a group and ARP requests, or else whole packets, to devices behind an obstacle.
func blockedTraffic(b *books, block func(*end) func(), wholePackets bool) {
	s := newStepped(b.T, 2)
	sender := s.port(0)
	targets := []*end{{s, "uplink", nil, 0, s.uplink}}
	var members []table.PortID
	for _, worker := range []int{0, 1, 1, 1} {
		p := s.port(worker)
		targets = append(targets, &end{s, "port", p, worker, p.queues[0]})
		members = append(members, p.id)
	}
	joinGroup(s.Node, members...)
	narrow := *s.Snapshot().PortByID(members[1])
	narrow.MTU = 1000
	s.Must(s.SetPort(narrow))
	s.Publish(s.Snapshot())
	if wholePackets {
		s.makeWhole(sender, 0)
	}
	second := s.addUplink(1)
	s.run()
	for _, e := range targets[:3] {
		defer block(e)()
	}
	b.open(s.Engine)
	b.mayMiss = true
	for range 100 {
		to, size := MACD, []int{30, 1400, 5000}[b.IntN(3)]
		if p := targets[b.IntN(len(targets))].port; p != nil {
			to = p.mac
		}
		device, frame := sender.queues[0], sender.frame(to, size)
		switch kind := b.IntN(5); {
		case wholePackets:
			frame = sender.wholeUDP(to, 2+b.IntN(30), min(size, 1400))
		case kind == 0:
			frame = groupFrame(b, sender.mac, size, 1)
		case kind == 1:
			device, frame = second, Outer(b, UDPFrame(to, MACD, false, 7, size), nil, uint32(Red), 7)
		case kind == 2:
			device, frame = second, Outer(b, groupFrame(b, MACD, size, 1), nil, uint32(Red), 7)
		}
		offer(device, frame, 1+b.IntN(batch/2))
		s.run()
		b.read()
	}
	// Frames that still wait in a queue have no end yet.
	for _, e := range targets {
		e.unplug()
	}
}

// trafficToALateWorker fills the ring between two workers with the copies for a group.
func trafficToALateWorker(b *books) {
	s := newStepped(b.T, 2)
	var members []table.PortID
	for _, p := range s.ports(1, 3) {
		members = append(members, p.id)
	}
	joinGroup(s.Node, members...)
	s.Publish(s.Snapshot())
	b.open(s.Engine)
	for range 2 * handoffRing / batch {
		offer(s.uplink, Outer(b, groupFrame(b, MACD, 30+b.IntN(1000), 1), nil, uint32(Red), 7), batch)
		s.run(s.workers[0])
		b.read()
	}
	s.Must(s.RemovePort(members[0].Index()))
	s.DeletePort(members[0])
	s.Publish(s.Snapshot())
	s.run()
}

func trafficToASlowReceiver(b *books, way func(*timedRig, *timedReceiver) func() int) {
	r := newTimedRig(b.T)
	send := way(r, r.receiver(4*costlyFrame))
	b.filter.Dropped = true // otherwise the capture would also miss delivered frames
	b.open(r.Engine)
	b.mayMiss = true
	r.repeat(2*maxWait, func() {
		r.time.advance(time.Duration(b.IntN(20)) * time.Millisecond)
		for range 1 + b.IntN(8) {
			send()
		}
		b.read()
	})
	r.finish()
}

// unreadableTraffic sends what a pod with BIG TCP sends, and other packets whose offloads cannot be performed.
func unreadableTraffic(b *books) {
	s := newStepped(b.T, 1)
	plain, offloaded := s.port(0), s.port(0)
	s.makeWhole(offloaded, 0)
	b.open(s.Engine)
	tcp, _ := tcpTo(b, MACD, true, 60000)
	for range 30 {
		offer(plain.queues[0], make([]byte, walk.MaxLen+1+b.IntN(xsk.MaxFrame)), 1)
		offer(offloaded.queues[0], described(append(tcp, make([]byte, 10000+b.IntN(10000))...), 1400), 1)
		offer(offloaded.queues[0], behindPrefix(offload.Header{1: 0x7f, 4: 100}, tcp[:1000]), 1)
		s.run()
	}
}

// udpTraffic sends datagrams that the kernel's filter or a worker refuses, and frames that the transport cannot send.
func udpTraffic(b *books) {
	r := newRig(b.T, Config{Workers: 2, Uplinks: 1})
	p := useUDP(b.T, r.Engine, r.Node)
	own3, node3 := connect(b, r.Engine, "node3", 0x200)
	_, deleted := connect(b, r.Engine, "node4", 0x300)
	r.SetKeys(keyring(p.own, own3))
	a, _ := r.plugWhole(r.PortA)
	b.open(r.Engine)
	b.mayMiss = true
	outer := Outer(b, UDPFrame(MACA, MACD, false, 5, 30), nil, uint32(Red), 7)
	good, changed := seal(p.session, 1, outer), seal(p.session, 1, outer)
	changed[len(changed)/2] ^= 1
	dummy, _ := p.session.Seal(nil, 0, 0, nil)
	datagrams := [][]byte{
		nil, good, good, changed, dummy, seal(deleted, 1, outer), seal(node3, 1, outer), seal(p.session, 1, outer[:30]),
		esp.NewPeer("node9", "node1", nil, nil).Wrap(&[esp.BodyLen]byte{}, 1),
	}
	for i, at := range b.Perm(len(datagrams)) {
		p.send(ownPort, datagrams[at])
		udpAccounted(b.T, r.Engine, uint64(i+1))
	}
	sent := uint64(0)
	for _, breakPath := range []func(){
		func() { p.node.UDP = netip.MustParseAddrPort("192.0.2.1:4754") }, // the namespace has no route
		func() { r.SetKeys(keyring()) },
	} {
		breakPath()
		r.Must(r.SetNode(p.node))
		r.publishAndWait()
		for _, segments := range []int{1 + b.IntN(5), 40 + b.IntN(20)} {
			frame, _ := tcpTo(b, MACD, true, segments*1000)
			r.deliver(a, described(frame, 1000))
			sent += uint64(segments)
			r.accounted(r.PortA, sent)
		}
	}
	r.Must(r.CloseUDP(ownPort))
}
