// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// This file counts the learned MACs and addresses of each port against its limits. room.go makes room at a limit.

// quota names a limit of a port: that of the addresses of a MAC, or allMACs.
type quota packet.MAC

// allMACs returns the quota of a port's learned MACs.
func allMACs() quota { return quota{} }

// macLimit returns the number of MACs that a port may learn.
func (c *Core) macLimit(n *model.Network) int { return cmp.Or(n.Learning.MACs, c.opt.MaxMACs) }

// addressLimit returns the number of IP addresses that a MAC may have.
func (c *Core) addressLimit(n *model.Network) int {
	return cmp.Or(n.Learning.AddressesPerMAC, c.opt.MaxAddresses)
}

// usage returns how much port p has of a quota, and how much it may have.
func (c *Core) usage(p *port, n *model.Network, q quota) (count, limit int) {
	if q == allMACs() {
		return p.macs, c.macLimit(n)
	}
	return p.addresses[packet.MAC(q)], c.addressLimit(n)
}

// atMACLimit reports whether port p may learn no further MAC. It returns false if the MAC of e already counts.
func (c *Core) atMACLimit(p *port, n *model.Network, e *entry) bool {
	return (e == nil || e.charged != p.ID) && p.macs >= c.macLimit(n)
}

// atAddressLimit reports whether a MAC on port p may learn no further IP address, because it has reached its
// limit. It returns false if the IP address of the entry e already counts towards that limit.
func (c *Core) atAddressLimit(p *port, n *model.Network, e *entry, mac packet.MAC) bool {
	if e != nil && e.charged == p.ID && e.chargedMAC == mac {
		return false
	}
	return p.addresses[mac] >= c.addressLimit(n)
}

// reportLimit records that the host with this MAC has found no room in a quota of port p.
func (c *Core) reportLimit(p *port, n *model.Network, q quota, mac packet.MAC) {
	kind := EventAddressLimit
	if q == allMACs() {
		kind = EventMACLimit
		p.macsLimited = true
	} else {
		p.limitedMAC = mac
	}
	if p.reported[kind] != 0 {
		return
	}
	_, limit := c.usage(p, n, q)
	p.reported[kind] = limit
	c.event(Event{Kind: kind, Key: model.MACKey(n.Name, mac), Endpoint: c.ref(p.Endpoint), Limit: limit})
}

// updateCounts keeps each port's count of learned MACs and IP addresses up to date after the entry e has
// changed. The address of e counts for the port that is about to get it, or else for the port that has it
// now.
func (c *Core) updateCounts(e *entry) {
	var id table.PortID
	var mac packet.MAC
	switch {
	case e.want.class != arpnd.None:
		id, mac = e.want.port, e.want.mac
	case e.inFlight.Seq != 0 && setsOwner(e.inFlight.Op) && !e.inFlight.New.Static:
		// The binding is no longer wanted, but an unfinished write to the API server may still store it.
		// Until that write ends, the binding counts against its port's limit of learned addresses.
		if p := c.portOf[e.inFlight.New.Endpoint.EndpointKey]; p != nil {
			id, mac = p.ID, e.inFlight.New.MAC
		}
	case e.have && !e.b.Static && e.b.Node == c.node:
		if p := c.portOf[e.b.Endpoint.EndpointKey]; p != nil {
			id, mac = p.ID, e.b.MAC
		}
	}
	if id == e.charged && mac == e.chargedMAC {
		return
	}
	c.charge(e, -1)
	own := c.local(e)
	own.charged = id
	own.chargedMAC = mac
	c.charge(e, 1)
}

func (c *Core) charge(e *entry, n int) {
	p := c.ports[e.charged]
	if p == nil {
		return
	}
	if !e.key.IsNeighbor() {
		p.macs += n
		p.rearmEvent(EventMACLimit, p.macs)
		return
	}
	p.addresses[e.chargedMAC] += n
	p.rearmEvent(EventAddressLimit, p.addresses[e.chargedMAC])
	if p.addresses[e.chargedMAC] == 0 {
		delete(p.addresses, e.chargedMAC)
	}
}

// rearmEvent lets a port report again that it has reached its limit of MACs or addresses. It does so only
// after count has fallen below three quarters of that limit.
func (p *port) rearmEvent(kind EventKind, count int) {
	if count*4 < p.reported[kind]*3 {
		p.reported[kind] = 0
	}
}
