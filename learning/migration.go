// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"maps"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
)

// A learned binding belongs to a workload, not to its port. When a VM's static MAC moves to a local endpoint, this
// node takes over all that the VM's former endpoint has learned. The hosts behind the guest do not notice a migration,
// so they announce nothing.
//
// The former node deletes its bindings when its port closes, which can be before the MAC moves: the guest is paused,
// or the migration fails late. A dormant endpoint therefore remembers the bindings that were deleted last. The former
// node cannot see whether a target exists. If it delayed the deletion, picot would keep answering for the addresses of
// every stopped VM. Tests: TestScripts/migration, TestHostsBehindAGuestMigrateWithIt.

const (
	// inheritFor is how long after the move of a VM's MAC a binding of its former endpoint still follows. The watch
	// may report that binding late, or the former node may have stored it late.
	inheritFor = 30 * second
	// maxDeleted is the number of deleted bindings that one dormant endpoint remembers.
	maxDeleted = 1024
)

// migration is the state of a local endpoint that waits for its VM, or has just got it.
type migration struct {
	from    model.EndpointRef // the VM's other endpoint, which has or had the MAC
	deleted []deletedBinding  // the oldest first
	until   int64             // the time at which bindings no longer follow, or 0 until the MAC has moved
}

// deletedBinding is a learned binding that the cluster no longer stores.
type deletedBinding struct {
	key model.Key
	b   *model.Binding
	at  int64
}

// trackMigrations updates the migrations after a change of the stored binding of e.
func (c *Core) trackMigrations(e *entry) {
	if !e.b.Static {
		if p := c.heirOf(e.b.Endpoint); p != nil {
			c.inherit(e.key, e.b, p)
		}
		return
	}
	if e.key.IsNeighbor() || e.b.InstanceID == "" {
		return
	}
	for k, ep := range c.endpoints { // only one of them can own the MAC, so their order has no effect
		if ep.MAC == e.key.MAC && ep.Network == e.key.Network {
			c.trackMigration(k)
		}
	}
}

// trackMigration notes which other endpoint has the MAC of the local endpoint k. Once k has that MAC and its port is
// up, trackMigration claims the learned bindings of the other endpoint.
func (c *Core) trackMigration(k model.EndpointKey) {
	ep := c.endpoints[k]
	if ep == nil || ep.InstanceID == "" {
		delete(c.migrations, k)
		return
	}
	f := c.entries[model.MACKey(ep.Network, ep.MAC)]
	if f == nil || !f.have || !f.b.MayMigrateTo(ep) {
		return
	}
	m := c.migrations[k]
	if f.b.Endpoint != ep.EndpointRef {
		if m == nil || m.from != f.b.Endpoint || m.until != 0 {
			c.migrations[k] = &migration{from: f.b.Endpoint}
		}
		return
	}
	p := c.portOf[k]
	if m != nil && m.until == 0 && p != nil && p.Up {
		m.until = c.now.Mono + inheritFor
		c.inheritAll(m, p)
	}
}

// inheritAll claims the stored and the recently deleted bindings of a VM's former endpoint for its new port p.
func (c *Core) inheritAll(m *migration, p *port) {
	found := map[*entry]*model.Binding{}
	for _, d := range m.deleted {
		e := c.entries[d.key]
		if c.now.Mono-d.at < c.opt.Expiry.Nanoseconds() && (e == nil || !e.have) {
			found[c.entry(d.key)] = d.b
		}
	}
	m.deleted = nil
	for _, e := range c.entries {
		if e.have && !e.b.Static && e.b.Endpoint == m.from {
			found[e] = e.b
		}
	}
	all := slices.Collect(maps.Keys(found))
	sortEntries(all) // an address needs the claim of its MAC
	for _, e := range all {
		c.inherit(e.key, found[e], p)
		c.reconcile(e)
	}
}

// inherit claims a binding b of a VM's former endpoint for its new port p, within the limits of that port.
func (c *Core) inherit(k model.Key, b *model.Binding, p *port) {
	e := c.entry(k)
	ep := c.endpoints[p.Endpoint]
	n := c.networks[k.Network]
	if n == nil || e.want.class != arpnd.None {
		return
	}
	if k.IsNeighbor() {
		secured := ep.PortSecurity == model.SecurityMACAndIP && !k.IP.IsLinkLocal6()
		if secured || c.atAddressLimit(p, n, e, b.MAC) {
			return
		}
	} else if ep.PortSecurity.Enforced() || p.macs >= c.macLimit(n) || !c.mayChange(p, n) {
		return
	}
	class := arpnd.Strong
	if !e.have {
		class = arpnd.Weak // it must not displace a host that has taken the address meanwhile
	}
	c.setWant(e, pendingClaim{class: class, port: p.ID, at: c.now.Mono, mac: b.MAC, router: b.Router, tags: b.Tags})
	e.seen = c.now.Mono
	e.tags = b.Tags
}

// heirOf returns the local port to which the VM of an endpoint has just migrated, or nil.
func (c *Core) heirOf(from model.EndpointRef) *port {
	for k, m := range c.migrations {
		switch p := c.portOf[k]; {
		case m.until == 0:
		case c.now.Mono >= m.until:
			delete(c.migrations, k)
		case m.from == from && p != nil && p.Up:
			return p
		}
	}
	return nil
}

// rememberDeleted records the binding of e, which the cluster has deleted, for the endpoints that wait for its VM.
func (c *Core) rememberDeleted(e *entry) {
	for _, m := range c.migrations {
		if m.until == 0 && m.from == e.b.Endpoint && !e.b.Static {
			kept := m.deleted[max(len(m.deleted)-maxDeleted+1, 0):]
			kept = append(kept, deletedBinding{e.key, e.b, c.now.Mono})
			m.deleted = kept
		}
	}
}
