// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"maps"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Apply processes one message from the cluster: a change of a stored binding, the result of a
// write, or a restore of the API server.
func (c *Core) Apply(f *model.Feedback, now Now) {
	switch f.Kind {
	case model.BindingStored:
		c.onStored(f.Key, f.Binding, now)
	case model.BindingGone:
		c.onGone(f.Key, f.Binding.Version.UID, now)
	case model.WriteDone:
		c.onDone(f.Key, f.Seq, f.Result, now)
	case model.ServerRestored:
		c.onRestored(now)
	}
}

// onStored processes a new or changed binding from the watch of the API server. b.Node must be set; a binding
// without a node is treated as deleted, and is passed to onGone instead.
func (c *Core) onStored(k model.Key, b *model.Binding, now Now) {
	c.now = now
	e := c.entry(k)
	if (e.deletedUID != "" && b.Version.UID == e.deletedUID) || older(b.Version, e.ownVersion) {
		c.reconcile(e)
		return // ignore a watch event that is older than this node's last write of the binding
	}
	known := *e.b
	known.Created = b.Created // the result of this node's own write lacks it
	same := e.have && known == *b
	if e.localState != c.noState {
		e.ownVersion = model.Version{}
		e.deletedUID = ""
		if !same {
			c.retrySoon(e)
		}
	}
	if same {
		// The binding has not changed. Replace the entry's copy with the one from the watch. This saves
		// memory, because the cache in k8s/source holds the watch's copy anyway.
		e.b = b
		c.reconcile(e)
		return
	}
	c.setBinding(e, b)
	c.reconcile(e)
	c.sendRefreshes()
}

// onGone processes the deletion of a binding from the watch. uid identifies the deleted object; "" matches
// any object.
func (c *Core) onGone(k model.Key, uid string, now Now) {
	c.now = now
	e := c.entries[k]
	if e == nil {
		return
	}
	if e.deletedUID != "" && (uid == "" || uid == e.deletedUID) {
		e.deletedUID = ""
	}
	if e.have && (uid == "" || uid == e.b.Version.UID) {
		if e.localState != c.noState {
			e.ownVersion = model.Version{}
			c.retrySoon(e)
		}
		c.recreate(e)
	}
	c.reconcile(e)
	c.sendRefreshes()
}

// onRestored handles a restore of etcd from a backup, after which resourceVersions from before the restore
// cannot be compared with new ones. The watch then reports all bindings again. Until it does, any write of
// this node that the watch has not yet confirmed is assumed to be lost.
func (c *Core) onRestored(now Now) {
	c.now = now
	var lost []*entry
	for _, e := range c.entries {
		if e.localState == c.noState {
			continue
		}
		if e.ownVersion != (model.Version{}) && e.have {
			lost = append(lost, e)
		} else if e.deletedUID != "" {
			e.deletedUID = ""
			lost = append(lost, e)
		}
		e.ownVersion = model.Version{}
	}
	sortEntries(lost)
	for _, e := range lost {
		if e.have {
			c.recreate(e)
		}
		// After a restore of etcd, delay the next write of the binding, so that the watch has time to report
		// the binding's restored state first.
		c.local(e).retryAt = c.now.Mono + c.backoff(e.fails)
		c.reconcile(e)
	}
	c.sendRefreshes()
}

// setBinding updates the entry e with b, the binding that the cluster now stores for the entry's MAC or IP
// address. If the binding has moved to another node or endpoint, setBinding handles that move. It also
// re-evaluates the Neighbors that depend on the binding.
func (c *Core) setBinding(e *entry, b *model.Binding) {
	old, had := *e.b, e.have
	c.unindex(e)
	e.have, e.b = true, b
	c.index(e)

	ours := b.Node == c.node && !b.Static
	wasOurs := had && old.Node == c.node && !old.Static
	moved := old.Node != b.Node || old.Endpoint.EndpointKey != b.Endpoint.EndpointKey
	if e.announced != nil && e.announced.sent {
		e.announced = nil
	}
	if had && moved {
		c.onMove(e, &old)
		c.history.Note(Move{Wall: c.now.Wall, Key: e.key, From: old, To: *b})
	}
	c.noteSuccessor(e)
	if had && (moved || old.MAC != b.MAC) {
		c.changeOwner(e, &old)
	}
	switch {
	case ours && !wasOurs:
		p := c.local(e)
		if p.seen == 0 {
			// This node owns the binding but has seen no frame from its host yet, for example after a
			// restart. Treat the host as seen now, so that the binding does not expire at once.
			p.seen = c.now.Mono
			p.tags = b.Tags
		}
		if p.written == 0 {
			p.written = c.now.Mono
			p.writtenSeen = p.seen
		}
	case wasOurs && !ours:
		c.onLost(e, old)
	case ours && !moved && old.MAC != b.MAC:
		c.local(e).macChanged = c.now.Mono
	}
	c.trackMigrations(e)
	if !old.Static {
		c.reconcileLinkLocal(e)
	}
	if !had || old.Node != b.Node || old.MAC != b.MAC {
		e.since = c.now.Mono
		c.followLate(e)
		c.reconcileAddresses(e)
	}
	if !wasOurs && c.guestLinkLocal(e) {
		c.reconcileSet(c.held[b.Endpoint.EndpointKey]) // the new address may supersede an older one
	}
}

// reconcileAddresses is called when a MAC has moved to this node. It checks whether the learned Neighbors
// with that MAC should move to this node too. f is the MAC's entry.
func (c *Core) reconcileAddresses(f *entry) {
	if f.key.IsNeighbor() || f.b.Node != c.node {
		return
	}
	for _, ip := range sortedIPs(c.bound[f.key]) {
		if e := c.entries[model.IPKey(f.key.Network, ip)]; e != nil && e.b.Node != c.node {
			c.followGuest(e, f)
			c.reconcile(e)
		}
	}
}

// onLost clears the local state of a binding that this node no longer manages. If another node has taken the
// binding over, onLost reports an event. If that binding is for a MAC, it also probes whether the host is
// still on its old port.
func (c *Core) onLost(e *entry, old model.Binding) {
	p := c.local(e)
	tags := p.tags
	if p.want.class == arpnd.None {
		p.seen, p.tags = 0, 0
		p.lastIP = packet.IP{}
	}
	p.checked = 0
	p.silentSince = 0
	p.yields = false
	p.written = 0
	p.writtenSeen = 0
	p.router = 0
	p.probed = 0
	p.asked = 0
	p.answered = 0
	p.macChanged = 0
	if !e.have || e.b.Static || e.b.Node == c.node {
		return
	}
	c.event(Event{Kind: EventLost, Key: e.key, Endpoint: old.Endpoint, Holder: *e.b})
	if !e.key.IsNeighbor() && !e.isRival(c.portOf[old.Endpoint.EndpointKey]) {
		c.probeOldPort(e.key, old, tags)
	}
}

// clearBinding records that the cluster no longer stores a binding for the MAC or IP address of the entry e.
func (c *Core) clearBinding(e *entry) {
	if !e.have {
		return
	}
	if e.yields {
		c.deleteAddressesOf(e)
	}
	old := *e.b
	if old.Virtual && !old.MAC.IsZero() {
		c.vacated[e] = old
	}
	c.rememberDeleted(e)
	c.unindex(e)
	e.have = false
	e.b = c.unbound
	c.loseOwner(e)
	if old.Node == c.node && !old.Static {
		c.onLost(e, old)
	}
}

// recreate records that the stored binding of e is gone, and restores it if it was a learned binding of this node.
// For example, the controller deletes the bindings of a node that seems dead. The binding is restored only if
// its host was seen recently, and only if no other owner has taken the address in the meantime.
func (c *Core) recreate(e *entry) {
	old := *e.b
	seen := e.seen
	tags := e.tags
	c.clearBinding(e)
	learnedHere := !old.Static && old.Node == c.node
	expired := seen == 0 || c.now.Mono-seen >= c.opt.Expiry.Nanoseconds()
	if !learnedHere || e.inFlight.Op == model.OpDelete || e.want.class != arpnd.None || expired {
		return
	}
	n := c.local(e)
	n.seen, n.tags = seen, tags
	if p := c.portOf[old.Endpoint.EndpointKey]; p != nil && p.Up {
		c.setWant(e, pendingClaim{class: arpnd.Weak, port: p.ID, at: c.now.Mono, mac: old.MAC, router: old.Router})
	}
}

func (c *Core) index(e *entry) {
	c.countMember(e, 1)
	c.countOwner(e.b.Node, 1)
	if e.b.Node == c.node {
		addToSet(c.held, e.b.Endpoint.EndpointKey, e)
	}
	if e.key.IsNeighbor() && !e.b.Static {
		addToSet(c.bound, model.MACKey(e.key.Network, e.b.MAC), e.key.IP)
	}
}

func (c *Core) unindex(e *entry) {
	if !e.have {
		return
	}
	c.countMember(e, -1)
	c.countOwner(e.b.Node, -1)
	if e.b.Node == c.node {
		removeFromSet(c.held, e.b.Endpoint.EndpointKey, e)
	}
	if e.key.IsNeighbor() && !e.b.Static {
		removeFromSet(c.bound, model.MACKey(e.key.Network, e.b.MAC), e.key.IP)
	}
}

func addToSet[K, V comparable](m map[K]map[V]bool, k K, v V) {
	if m[k] == nil {
		m[k] = map[V]bool{}
	}
	m[k][v] = true
}

func removeFromSet[K, V comparable](m map[K]map[V]bool, k K, v V) {
	delete(m[k], v)
	if len(m[k]) == 0 {
		delete(m, k)
	}
}

// reconcilePort re-evaluates the bindings of a port's endpoint, and the addresses that were seen on the port
// but are not stored yet.
func (c *Core) reconcilePort(p *port) {
	c.reconcileEndpoint(p.Endpoint, nil)
	c.reconcileSet(c.wanted[p.ID])
	c.sendRefreshes()
}

// reconcileEndpoint re-evaluates the bindings of the endpoint k. It also re-evaluates the addresses that were
// seen on the endpoint's port but have no binding yet, and the endpoint's static MAC and IP addresses. The
// caller passes those static addresses in the argument claims.
func (c *Core) reconcileEndpoint(k model.EndpointKey, claims []model.Key) {
	c.trackMigration(k)
	c.reconcileSet(c.held[k])
	if p := c.portOf[k]; p != nil {
		c.reconcileSet(c.wanted[p.ID])
	}
	for _, key := range claims {
		if e := c.entries[key]; e != nil {
			c.reconcile(e)
		}
	}
	c.sendRefreshes()
}

func (c *Core) reconcileSet(set map[*entry]bool) { c.reconcileEach(slices.Collect(maps.Keys(set))) }

// reconcileAll re-evaluates each MAC and IP address that this node owns or may have to take over. It does so
// only in the named network, or in all networks if the name is empty.
func (c *Core) reconcileAll(network string) {
	var all []*entry
	for _, e := range c.entries {
		if (network == "" || e.key.Network == network) && c.relevant(e) {
			all = append(all, e)
		}
	}
	c.reconcileEach(all)
	c.sendRefreshes()
}

// relevant reports whether the MAC or IP address of e concerns this node. That is so if the node owns the
// address, is trying to obtain it, or may have to take it over.
func (c *Core) relevant(e *entry) bool {
	if e.localState != c.noState || e.b.Node == c.node || len(c.staticClaims[e.key]) > 0 {
		return true
	}
	_, p := c.orphanNeighbor(e)
	return p != nil
}

// reconcileEach decides the next action for each of the given MACs and IP addresses. It sorts them by key, so
// that the result is deterministic. FDB entries come first, because Neighbors depend on them.
func (c *Core) reconcileEach(all []*entry) {
	sortEntries(all)
	for _, e := range all {
		c.reconcile(e)
	}
}
