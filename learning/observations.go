// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Observe processes one observation from a worker.
func (c *Core) Observe(o snoop.Observation, now Now) {
	c.now = now
	c.stats.Observations++
	c.learnFrom(o)
}

func (c *Core) learnFrom(o snoop.Observation) {
	p := c.ports[o.Port]
	if p == nil || !p.Up {
		c.stats.NoPort++
		return
	}
	ep := c.endpoints[p.Endpoint]
	if ep == nil {
		c.stats.NoPort++
		return
	}
	n := c.networks[ep.Network]
	if n == nil || !learns(n, ep, o.IP) {
		c.stats.Off++
		return
	}
	if o.Class == arpnd.None || o.MAC.IsGroup() || o.MAC.IsZero() || o.MAC == model.ReservedMAC() {
		return
	}
	if o.MAC == n.Gateway.MAC {
		c.stats.Gateway++
		return
	}
	o.Time = min(o.Time, c.now.Mono)
	here := c.observeMAC(p, ep, n, &o)
	if here && o.Class == arpnd.Strong && o.IP != (packet.IP{}) {
		if f := c.entries[model.MACKey(n.Name, o.MAC)]; f != nil && f.charged == p.ID {
			f.lastIP = o.IP
		}
	}
	switch {
	case !here || o.IP == packet.IP{}:
	case n.Gateway.Has(o.IP.Addr()), n.IsServer(o.IP.Addr()), foreignNextHop(n, ep, o.IP):
		c.stats.Gateway++
	case !n.Contains(o.IP.Addr()):
		c.stats.OutOfPrefix++
	case o.Flags&snoop.Tentative != 0:
		c.noteTentative(p, n, &o)
	default:
		c.observeIP(p, ep, n, &o)
	}
	c.sendRefreshes()
}

// observeMAC learns the source MAC of an observed frame, if the rules allow that. It reports whether the MAC
// is bound to this port or is about to be; only then may the frame's IP address be learned.
func (c *Core) observeMAC(p *port, ep *model.Endpoint, n *model.Network, o *snoop.Observation) bool {
	k := model.MACKey(n.Name, o.MAC)
	e := c.entries[k]
	if holder, ok := c.staticHolder(k, e); ok {
		if holder != ep.EndpointKey {
			c.stats.Static++
			return false
		}
		return true
	}
	if e != nil && e.ours(c.node, ep) && (e.want.class == arpnd.None || e.want.port == p.ID) {
		c.markSeen(e, o.Time, o.Tags)
		return true
	}
	if e != nil && e.want.class != arpnd.None && e.want.port == p.ID && o.Class <= e.want.class {
		c.local(e).want.at = o.Time
		c.markSeen(e, o.Time, o.Tags)
		return true
	}
	if o.Class == arpnd.Weak && e != nil && (e.have || e.want.class != arpnd.None) {
		c.stats.Weak++
		return false
	}
	if c.isolated(e, n, ep, o.MAC) {
		c.stats.Isolated++
		return false
	}
	if o.Flags&snoop.Solicited != 0 && e.isRival(p) && !c.silent(e) {
		c.stats.Contested++ // picot's own probes must not keep a duplicate MAC moving
		return false
	}
	if c.atMACLimit(p, n, e) {
		c.stats.MACLimit++
		c.waitForRoom(p, n, o)
		return false
	}
	if !c.mayChange(p, n) {
		return false
	}
	e = c.entry(k)
	if e.have && o.Class == arpnd.Strong && n.Contains(o.IP.Addr()) {
		// The host may lose the MAC again, to a host with other addresses. Remember one for which it answers.
		x := c.addClaimant(e, p)
		x.mac = o.MAC
		x.ip = o.IP
		x.tags = o.Tags
	}
	c.addClaim(e, pendingClaim{class: o.Class, port: p.ID, at: o.Time, tags: o.Tags})
	c.noteArrival(p, n, allMACs())
	if o.Class != arpnd.Weak {
		c.follow(k, p, ep, o)
	}
	return true
}

// follow is called after a MAC has moved to port p. It requests that the MAC's learned Neighbors move there
// too. This is needed for a host that announces its move only by RARP, because RARP names no IP address. If the
// Neighbors stayed with the old node, it would delete them at their expiry, and a silent VM would be unreachable. Test:
// TestScripts/move.
func (c *Core) follow(k model.Key, p *port, ep *model.Endpoint, o *snoop.Observation) {
	for _, ip := range sortedIPs(c.bound[k]) {
		e := c.entries[model.IPKey(k.Network, ip)]
		if e == nil || e.ours(c.node, ep) {
			continue
		}
		tags := e.b.Tags // one MAC can have addresses in several VLANs, and a hypervisor's RARP has no tag
		if ip == o.IP {
			tags = o.Tags
		}
		c.addClaim(e, pendingClaim{class: arpnd.Strong, port: p.ID, at: o.Time, mac: o.MAC, router: e.b.Router, tags: tags})
	}
}

// followLate moves the Neighbor e to this node if the Neighbor's MAC has already moved here. This is needed
// when the previous node wrote the Neighbor before the MAC moved, but the watch reported the Neighbor only
// after the move. The resourceVersions of the Neighbor and of the MAC's FDBEntry show which was written
// first.
func (c *Core) followLate(e *entry) {
	if f, p := c.orphanNeighbor(e); p != nil && older(e.b.Version, f.b.Version) {
		c.adopt(e, f, p)
	}
}

// followOrphan moves the Neighbor e to this node if its MAC's FDBEntry belongs to this node but the Neighbor
// belongs to another. Such a mismatch arises from concurrent writes. followOrphan first waits for the duration
// Options.ReReport, because the other node may be about to take over the MAC too. It does not wait if the MAC is
// that of a VM which has just migrated here.
func (c *Core) followOrphan(e *entry) {
	f, p := c.orphanNeighbor(e)
	if p == nil {
		return
	}
	var at int64
	if !f.b.Static || !older(e.b.Version, f.b.Version) {
		at = max(e.since, f.since) + c.opt.ReReport.Nanoseconds()
	}
	if c.now.Mono < at {
		c.wakeAt(at)
		return
	}
	c.adopt(e, f, p)
}

// orphanNeighbor checks whether the learned Neighbor e was left behind: another node manages it, although its
// MAC is learned on this node or is the static MAC of a VM on this node. If so, and if the MAC's port is up,
// it returns the MAC's entry and that port. Otherwise it returns nil.
func (c *Core) orphanNeighbor(e *entry) (*entry, *port) {
	learnedElsewhere := e.have && !e.b.Static && e.b.Node != c.node
	if !e.key.IsNeighbor() || !learnedElsewhere || e.want.class != arpnd.None {
		return nil, nil
	}
	f := c.entries[model.MACKey(e.key.Network, e.b.MAC)]
	macIsHere := f != nil && f.have && f.b.Node == c.node
	if !macIsHere || (f.b.Static && f.b.InstanceID == "") {
		return nil, nil
	}
	if p := c.portOf[f.b.Endpoint.EndpointKey]; p != nil && p.Up {
		return f, p
	}
	return nil, nil
}

// adopt requests that a Neighbor move to port p, because the Neighbor's MAC was learned on that port. The
// argument e is the entry of the Neighbor, and f is the entry of the MAC.
func (c *Core) adopt(e, f *entry, p *port) {
	c.setWant(e, pendingClaim{class: arpnd.Strong, port: p.ID, at: c.now.Mono, mac: e.b.MAC, router: e.b.Router, tags: e.b.Tags})
	n := c.local(e)
	n.seen = max(n.seen, f.seen)
	n.tags = e.b.Tags
}

// observeIP learns the IP address in an observation, if the rules allow that. The sender's MAC must be bound
// to port p, or be about to be.
func (c *Core) observeIP(p *port, ep *model.Endpoint, n *model.Network, o *snoop.Observation) {
	k := model.IPKey(n.Name, o.IP)
	e := c.entries[k]
	if _, ok := c.staticHolder(k, e); ok {
		c.stats.Static++
		return
	}
	if c.staticLinkLocal(n, o.IP) {
		if o.IP != o.MAC.LinkLocal() {
			c.stats.Static++
		}
		return
	}
	router := model.RouterUnknown
	if o.Flags&snoop.Advert != 0 {
		router = model.RouterNo
		if o.Flags&snoop.AdvertRouter != 0 {
			router = model.RouterYes
		}
	}
	if e != nil && e.ours(c.node, ep) && e.b.MAC == o.MAC && e.wantedBy(p, o.MAC) {
		if router != model.RouterUnknown && (router == e.b.Router || router == e.router || c.mayChange(p, n)) {
			c.local(e).router = router
		}
		c.markSeen(e, o.Time, o.Tags)
		return
	}
	class := o.Class
	if e == nil || (!e.have && e.want.class == arpnd.None) {
		class = evidenceForFreeAddress(n, o)
	}
	if n.External.Enabled() && o.Flags&snoop.Solicited != 0 && (e == nil || !e.ours(c.node, ep)) {
		// Several guests may answer for the router's address. A move between them would be announced to all members.
		class = min(class, arpnd.Packet)
	}
	class = evidenceFor(ep, o.IP, class)
	switch {
	case class == arpnd.Weak:
		c.stats.Weak++
		return
	case c.isolated(e, n, ep, o.MAC):
		c.stats.Isolated++
		return
	case class == arpnd.Packet && e != nil && c.hasRival(e, p, o.MAC):
		c.stats.Contested++
		c.contest(e, n, p, o)
		return
	case c.atAddressLimit(p, n, e, o.MAC):
		c.stats.AddressLimit++
		c.waitForRoom(p, n, o)
		return
	case (e == nil || e.want.class == arpnd.None || !e.wantedBy(p, o.MAC)) && !c.mayChange(p, n):
		return
	}
	c.addClaim(c.entry(k), pendingClaim{class: class, port: p.ID, at: o.Time, mac: o.MAC, router: router, tags: o.Tags})
	c.noteArrival(p, n, quota(o.MAC))
}

// evidenceForFreeAddress returns the strength of o for an address that no member has or claims.
func evidenceForFreeAddress(n *model.Network, o *snoop.Observation) arpnd.Class {
	mayBeOutside := n.External.Enabled() && !o.IP.IsLinkLocal6()
	switch {
	case o.Class == arpnd.Weak && o.Flags&snoop.Solicited != 0:
		// The answer to picot's probe lacks the Override flag if the host is a proxy (RFC 4861 section 7.2.8). Linux
		// also omits the flag if the probe was unicast.
		return arpnd.Packet
	case o.Class == arpnd.Packet && mayBeOutside:
		// The member may be routing for a host behind the external port.
		return arpnd.Weak
	}
	return o.Class
}

// staticHolder returns the endpoint that has the MAC or IP address k as a static address, or false if there
// is none. If a static binding is stored for k, that binding names the endpoint. Otherwise it is the first
// local endpoint that was configured with k. If the endpoint is on another node, staticHolder returns the
// zero key and true.
func (c *Core) staticHolder(k model.Key, e *entry) (model.EndpointKey, bool) {
	if e != nil && e.have && e.b.Static {
		if e.b.Node != c.node {
			return model.EndpointKey{}, true
		}
		return e.b.Endpoint.EndpointKey, true
	}
	if claims := c.staticClaims[k]; len(claims) > 0 {
		return claims[0], true
	}
	return model.EndpointKey{}, false
}

// ours reports whether e is a learned binding of the given node and endpoint.
func (e *entry) ours(node string, ep *model.Endpoint) bool {
	return e.have && !e.b.Static && e.b.Node == node && e.b.Endpoint == ep.EndpointRef
}

// wantedBy reports whether the host with this MAC on port p has no competitor for the IP address of e. That
// is the case if no host is waiting to be bound to the address, or if the waiting host is this one.
func (e *entry) wantedBy(p *port, mac packet.MAC) bool {
	return e.want.class == arpnd.None || (e.want.port == p.ID && e.want.mac == mac)
}

// markSeen records that the host of the entry e has sent a frame, and then decides whether its binding needs
// a write or a probe.
func (c *Core) markSeen(e *entry, at int64, tags packet.Tags) {
	if at > e.seen {
		p := c.local(e)
		p.seen, p.tags = at, tags
	}
	c.reconcile(e)
}

// addClaim records in e that a host on a local port uses e's MAC or IP address. The claim w replaces any
// earlier claim. addClaim then decides whether the binding must be written.
func (c *Core) addClaim(e *entry, w pendingClaim) {
	c.setWant(e, w)
	c.markSeen(e, w.at, w.tags)
}

func (c *Core) setWant(e *entry, w pendingClaim) {
	if e.want.class != arpnd.None && e.want.port != w.port {
		removeFromSet(c.wanted, e.want.port, e)
	}
	c.local(e).want = w
	if w.class != arpnd.None {
		addToSet(c.wanted, w.port, e)
	}
}

func (c *Core) dropWant(e *entry) {
	if e.want.class != arpnd.None {
		removeFromSet(c.wanted, e.want.port, e)
		c.local(e).want = pendingClaim{}
	}
	if e.seen != 0 && (!e.have || e.b.Static || e.b.Node != c.node) {
		// This node does not own the binding, so forget the time and the VLAN tags of the host's last frame
		// on this node.
		e.seen, e.tags = 0, 0
		e.lastIP = packet.IP{}
	}
}

// hasRival reports whether a host other than mac on port p has a pending claim for the address of e, or has the
// address and is not known to be down.
func (c *Core) hasRival(e *entry, p *port, mac packet.MAC) bool {
	return !e.wantedBy(p, mac) || (e.have && e.b.MAC != mac && !c.ownerDown(e))
}

// setsOwner reports whether a write of this kind can give a binding to a host.
func setsOwner(op model.Op) bool {
	return op == model.OpCreate || op == model.OpMove || op == model.OpUpdate
}
