// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"
	"maps"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// reconcile decides and requests the next action for one MAC or IP address, such as a write or a probe. It
// then updates the entry's timer and its port's counts of learned addresses, and deletes the entry if it is
// no longer needed.
func (c *Core) reconcile(e *entry) {
	c.next = 0
	if c.open && !e.forgotten {
		if op, b := c.decide(e); op != 0 {
			c.write(e, op, b)
		} else {
			c.resetFailures(e)
		}
	}
	if c.next != 0 {
		c.local(e)
	}
	c.timers.set(e, c.next)
	c.updateCounts(e)
	if e.tentative.port != 0 || e.announced != nil || (e.inquiry != nil && len(e.inquiry.claimants) > 0) {
		c.unconfirmed[e] = true
	} else {
		delete(c.unconfirmed, e)
	}
	if e.fails == 0 {
		delete(c.failed, e)
	}
	c.releaseLocal(e)
	pending := e.want.class != arpnd.None || e.tentative.port != 0 || e.inFlight.Seq != 0 || e.deletedUID != ""
	if !e.have && !pending && len(c.staticClaims[e.key]) == 0 {
		c.timers.set(e, 0)
		e.forgotten = true
		delete(c.entries, e.key)
		delete(c.vacated, e)
		delete(c.failed, e)
		delete(c.unconfirmed, e)
	}
}

// wakeAt asks Core.reconcile to process the current MAC or IP address again at the given monotonic time. Call
// it only from within Core.reconcile. If it is called several times, the earliest time that is still in the
// future applies.
func (c *Core) wakeAt(at int64) {
	if at > c.now.Mono && (c.next == 0 || at < c.next) {
		c.next = at
	}
}

// decide chooses the next write for one MAC or IP address, following the state table in the package comment.
// It returns the operation and the binding to write, or operation 0 if no write is needed.
func (c *Core) decide(e *entry) (model.Op, model.Binding) {
	c.probeTentative(e)
	c.inquire(e)
	c.sendTake(e)
	if (e.have && e.b.Static) || len(c.staticClaims[e.key]) > 0 {
		c.dropWant(e)
		return 0, model.Binding{} // learning never writes a static binding; package k8s/bindings does that
	}
	c.followOrphan(e)
	c.checkWant(e)
	if e.have && e.b.Node == c.node {
		return c.decideOurs(e)
	}
	if e.want.class == arpnd.None {
		return 0, model.Binding{}
	}
	if !e.have {
		return model.OpCreate, c.wantedBinding(e)
	}
	if c.waitsForOwner(e) {
		return 0, model.Binding{}
	}
	return c.move(e)
}

// checkWant checks e.want, the pending request to bind e's MAC or IP address to a local port. It discards the
// request if the binding has been stored. It also discards a request that is outdated or no longer
// allowed.
func (c *Core) checkWant(e *entry) {
	w := e.want
	if w.class == arpnd.None {
		return
	}
	p := c.ports[w.port]
	if p == nil || !p.Up {
		c.dropWant(e)
		return
	}
	ep := c.endpoints[p.Endpoint]
	n := c.networks[e.key.Network]
	switch {
	case ep == nil || n == nil || !learns(n, ep, e.key.IP) || ep.Network != n.Name:
	case e.key.IsNeighbor() && (!c.learnable(n, ep, e.key.IP) || !c.atPort(model.MACKey(n.Name, w.mac), ep, p)):
	case e.ours(c.node, ep) && (!e.key.IsNeighbor() || e.b.MAC == w.mac):
		if e.inFlight.Seq != 0 && e.inFlight.Op != model.OpRefresh {
			// The stored binding already points to the port on which the host was seen, but an unfinished
			// write may still change it. Keep the wanted binding (e.want) until that write has finished.
			return
		}
		c.local(e).router = w.router
		if at := c.now.Mono - c.opt.Probe.Nanoseconds(); e.seen < at {
			// The claim has waited for long. The host gets all its probes before the binding expires.
			e.seen, e.writtenSeen = at, at
		}
	case e.have && w.class == arpnd.Weak:
		c.stats.Weak++
	case c.isolated(e, n, ep, w.mac):
		c.stats.Isolated++
	case e.have && w.class == arpnd.Packet && e.b.MAC != w.mac && !c.ownerDown(e):
		c.stats.Contested++
	case e.have && c.now.Mono-w.at > c.opt.ReReport.Nanoseconds() && c.observedAfter(e, w.at):
		// The host has stopped sending here, and the owner was seen after its last frame: it has moved on.
		c.stats.Stale++
	default:
		return
	}
	c.dropWant(e)
}

// waitsForOwner is for a claim on another node's binding. If the claim is old, the host may have returned there since,
// and lastObserved need not show that for hours. So waitsForOwner keeps asking for the owner, whose answer ends the
// claim. It reports whether the move must still wait for the first answer.
//
// A host that leaves and returns during an outage of the API server causes no write at its own node. The node with the
// old claim asks during the outage too, so that the move need not wait afterwards. Test:
// TestOldClaimAgainstAnOldLastObserved.
func (c *Core) waitsForOwner(e *entry) bool {
	w := &e.want
	// A claim that only waits for the move limit is not old, however short ReReport is.
	if old := w.at + max(c.opt.ReReport.Nanoseconds(), ownerWait); c.now.Mono <= old {
		w.firstAsked, w.lastAsked = 0, 0
		c.wakeAt(old + 1)
		return false
	}
	if w.firstAsked == 0 || c.now.Mono >= w.lastAsked+repeatFor/2 {
		w.firstAsked = cmp.Or(w.firstAsked, c.now.Mono)
		w.lastAsked = c.now.Mono
		c.doubt(e, snoop.Request)
		c.inquire(e)
	}
	c.wakeAt(w.lastAsked + repeatFor/2)
	c.wakeAt(w.firstAsked + ownerWait)
	return c.now.Mono < w.firstAsked+ownerWait
}

// observedAfter reports whether the stored binding of e is newer than the given monotonic time, by the nodes' clocks.
func (c *Core) observedAfter(e *entry, at int64) bool {
	return e.b.LastObserved > c.now.Wall-(c.now.Mono-at)/1000
}

// atPort reports whether the MAC in the key k has a binding to port p. A MAC that was seen on p also counts
// while its binding is waiting to be stored.
func (c *Core) atPort(k model.Key, ep *model.Endpoint, p *port) bool {
	e := c.entries[k]
	if holder, ok := c.staticHolder(k, e); ok {
		return holder == ep.EndpointKey
	}
	if e == nil {
		return false
	}
	if e.want.class != arpnd.None {
		return e.want.port == p.ID
	}
	return e.ours(c.node, ep)
}

// wantedBinding returns the binding to write for e, so that its MAC or IP address points to the local port on
// which it was seen.
func (c *Core) wantedBinding(e *entry) model.Binding {
	ep := c.endpoints[c.ports[e.want.port].Endpoint]
	b := model.Binding{Node: c.node, Endpoint: ep.EndpointRef, Tags: e.tags, LastObserved: c.lastObserved(e)}
	if e.key.IsNeighbor() {
		b.MAC = e.want.mac
		b.Router = e.want.router
		if b.Router == model.RouterUnknown && e.have && e.b.MAC == b.MAC {
			b.Router = e.b.Router
		}
	} else {
		b.Segment = ep.Segment
		b.Profile = ep.Profile
	}
	return b
}

// lastObserved returns when this node last saw a frame from the entry's MAC or IP address, in Unix
// microseconds.
func (c *Core) lastObserved(e *entry) int64 {
	return c.now.Wall - (c.now.Mono-e.seen)/1000
}

// decideOurs decides the next write for a learned binding that this node manages.
func (c *Core) decideOurs(e *entry) (model.Op, model.Binding) {
	if e.want.class != arpnd.None {
		ep := c.endpoints[c.ports[e.want.port].Endpoint]
		switch b := c.wantedBinding(e); {
		case !e.ours(c.node, ep):
			return c.move(e)
		case e.b.MAC != b.MAC && c.now.Mono < c.nextMACChange(e):
			c.wakeAt(c.nextMACChange(e))
			return 0, model.Binding{}
		case e.b.MAC != b.MAC: // an IP address that changes to another MAC on the same port does not count as a move
			b.Moves = e.b.Moves
			return model.OpUpdate, b
		}
	}
	ep := c.endpoints[e.b.Endpoint.EndpointKey]
	p := c.portOf[e.b.Endpoint.EndpointKey]
	n := c.networks[e.key.Network]
	switch {
	case ep == nil || ep.EndpointRef != e.b.Endpoint, p != nil && !p.Up, c.superseded(e),
		n != nil && (!learns(n, ep, e.key.IP) || (e.key.IsNeighbor() && !c.learnable(n, ep, e.key.IP))):
		return model.OpDelete, model.Binding{}
	case n == nil:
		return 0, model.Binding{}
	}
	b := *e.b
	b.LastObserved = c.lastObserved(e)
	b.Tags = e.tags
	if e.key.IsNeighbor() && e.router != model.RouterUnknown {
		b.Router = e.router
	} else if !e.key.IsNeighbor() {
		b.Segment = ep.Segment
		b.Profile = ep.Profile
	}
	if !b.Same(*e.b) {
		return model.OpUpdate, b
	}
	if e.yields && p != nil && c.hasLeft(e, p) {
		if c.workersAgree(e, p) {
			return model.OpDelete, model.Binding{}
		}
		return 0, model.Binding{}
	}
	if e.yields {
		e.yields = false
	}
	if c.neverExpires(n, e) {
		return 0, model.Binding{}
	}
	if c.expired(e, p) {
		return model.OpDelete, model.Binding{}
	}
	c.probe(e, p)
	c.queueRefresh(e)
	return 0, model.Binding{}
}

// neverExpires reports whether the learned binding e lasts as long as its endpoint's port. That is the case
// for an IPv6 link-local address that is bound to the endpoint's own static MAC.
func (c *Core) neverExpires(n *model.Network, e *entry) bool {
	if !e.key.IsNeighbor() || !e.key.IP.IsLinkLocal6() {
		return false
	}
	k := model.MACKey(n.Name, e.b.MAC)
	holder, static := c.staticHolder(k, c.entries[k])
	return static && holder == e.b.Endpoint.EndpointKey
}

// expired reports whether the host of a learned binding has sent no frame for Options.Expiry. The workers do
// not report every frame, so expired first asks them for the time of the host's last frame, and returns false
// until they have answered.
func (c *Core) expired(e *entry, p *port) bool {
	if n := c.networks[e.key.Network]; n != nil && n.External.Enabled() && c.silent(e) {
		return true // an outside host may have taken over, and the binding would hide it from members with MACAndIP
	}
	if c.now.Mono < e.seen+c.opt.Expiry.Nanoseconds() {
		if e.asked != 0 || e.answered != 0 {
			e.asked, e.answered = 0, 0
		}
		c.wakeAt(e.seen + c.opt.Expiry.Nanoseconds())
		return false
	}
	return p == nil || c.workersAgree(e, p)
}

// workersAgree is for a host on port p that seems silent. It asks the workers for the host's last frame, and returns
// true once e.seen includes their answer.
func (c *Core) workersAgree(e *entry, p *port) bool {
	timeout := c.opt.AskTimeout.Nanoseconds()
	if e.answered != 0 && c.now.Mono <= e.answered+timeout {
		return true
	}
	if e.asked == 0 || c.now.Mono >= e.asked+timeout {
		c.local(e).asked = c.now.Mono
		c.out.Asks = append(c.out.Asks, Ask{Key: e.key, Port: p.ID, IP: e.key.IP, MAC: e.mac()})
	}
	c.wakeAt(e.asked + timeout)
	return false
}

// mac returns the MAC of the host that the entry describes. For an FDB entry, this is the MAC in its key. For
// a Neighbor, it is the MAC that has the IP address.
func (e *entry) mac() packet.MAC {
	if e.key.IsNeighbor() {
		return e.b.MAC
	}
	return e.key.MAC
}

// probe sends an ARP or ND probe to a host that has been silent for Options.Probe. The host's reply arrives
// as a normal observation.
func (c *Core) probe(e *entry, p *port) {
	if !e.key.IsNeighbor() || p == nil {
		return
	}
	at := e.seen + c.opt.Probe.Nanoseconds()
	repeated := e.probed > e.seen
	if repeated {
		at = max(at, e.probed+c.opt.ProbeEvery.Nanoseconds())
	}
	if c.now.Mono < at {
		c.wakeAt(at)
		return
	}
	c.local(e).probed = c.now.Mono
	c.wakeAt(e.probed + c.opt.ProbeEvery.Nanoseconds())
	x := Probe{Port: p.ID, IP: e.key.IP, MAC: e.b.MAC, Tags: e.tags, Decisive: repeated}
	c.sendProbe(c.withEcho(x, c.networks[e.key.Network], 0))
}

func (c *Core) sendProbe(x Probe) {
	c.stats.Probes++
	c.out.Probes = append(c.out.Probes, x)
}

// probeOldPort checks whether a host is still on its old local port after another node has taken over its
// MAC. It sends an ARP probe, whose reply moves the binding back to this node. This is needed because the
// host may have returned before this node heard of the move, and may send nothing more. Timestamps cannot decide this,
// because the nodes' clocks differ. Test: TestScripts/aba-unheard.
//
// If a port loses the same MAC a second time, its answer does not move the binding, and picot only probes the MAC's
// current owner. Otherwise the probes alone would keep a duplicate MAC moving.
func (c *Core) probeOldPort(k model.Key, old model.Binding, tags packet.Tags) {
	p := c.portOf[old.Endpoint.EndpointKey]
	n := c.networks[k.Network]
	if !c.open || p == nil || !p.Up || n == nil {
		return
	}
	all := sortedIPs(c.bound[k])
	if x := c.entries[k].claimantOn(p); x != nil {
		all = slices.Insert(all, 0, x.ip)
	}
	for _, ip := range all {
		if ip.Is4() {
			c.sendProbe(Probe{Port: p.ID, IP: ip, MAC: k.MAC, Tags: tags, Decisive: true})
			return
		}
	}
}

// sortedIPs returns the addresses in ascending order, so that the core's output is deterministic.
func sortedIPs(set map[packet.IP]bool) []packet.IP {
	return slices.SortedFunc(maps.Keys(set), func(a, b packet.IP) int {
		return cmp.Or(cmp.Compare(a.Hi, b.Hi), cmp.Compare(a.Lo, b.Lo))
	})
}

func sortEntries(all []*entry) { slices.SortFunc(all, compareEntries) }

func compareEntries(a, b *entry) int {
	return cmp.Or(
		cmp.Compare(a.key.Network, b.key.Network), cmp.Compare(a.key.IP.Hi, b.key.IP.Hi),
		cmp.Compare(a.key.IP.Lo, b.key.IP.Lo), cmp.Compare(a.key.MAC.Uint64(), b.key.MAC.Uint64()))
}
