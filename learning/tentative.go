// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// tentative describes an address that a local host is about to use. The host has checked that no other
// host has the address, by duplicate address detection (RFC 4862 section 5.4) or an ARP probe (RFC 5227
// section 2.1). It may then use the address without announcing it.
type tentative struct {
	port table.PortID // the port of the host that checked the address for duplicates, or 0 if no host did
	mac  packet.MAC
	tags packet.Tags
	// next is the monotonic time at which picot next probes whether the host has kept the address.
	// After the last probe, it is the time at which picot stops waiting for an answer.
	next  int64
	asked int
}

const (
	// dadDuration is the time from a host's last DAD solicitation until it uses the address: the RetransTimer
	// of 1 s (RFC 4862 section 5.4, RFC 4861 section 10) plus a margin.
	dadDuration = 3 * second / 2
	// After a host's duplicate address detection, picot probes the host to see whether it has kept the
	// address. tentativeProbes is the number of these probes. They are sent dadDuration apart.
	tentativeProbes = 3
	// maxTentative limits the tentative addresses per port. An address is tentative from a host's duplicate
	// address detection until picot has finished probing the host.
	maxTentative = 64
)

// noteTentative records that a host has started duplicate address detection for an address. If the address
// has no binding when the detection is over, the Core probes the host. The host answers only if it has kept
// the address.
func (c *Core) noteTentative(p *port, n *model.Network, o *snoop.Observation) {
	k := model.IPKey(n.Name, o.IP)
	e := c.entries[k]
	if o.Flags&snoop.ARPProbe != 0 {
		c.contest(e, n, p, o) // the workers report a DHCP request as an ARP probe
	}
	_, static := c.staticHolder(k, e)
	taken := e != nil && (e.have || e.want.class != arpnd.None)
	if static || taken || c.staticLinkLocal(n, o.IP) {
		return
	}
	if (e == nil || e.tentative.port != p.ID) && p.tentatives >= maxTentative {
		return
	}
	e = c.entry(k)
	c.setTentative(e, tentative{port: p.ID, mac: o.MAC, tags: o.Tags, next: o.Time + dadDuration})
	c.reconcile(e)
}

func (c *Core) setTentative(e *entry, v tentative) {
	if p := c.ports[e.tentative.port]; p != nil {
		p.tentatives--
	}
	if p := c.ports[v.port]; p != nil {
		p.tentatives++
	}
	c.local(e).tentative = v
}

// probeTentative finds out whether a host now uses an address for which it earlier ran duplicate address
// detection. It sends the host a probe if one is due, and otherwise sets a timer.
func (c *Core) probeTentative(e *entry) {
	v := e.tentative
	if v.port == 0 {
		return
	}
	p, n := c.ports[v.port], c.networks[e.key.Network]
	free := !e.have && e.want.class == arpnd.None && len(c.staticClaims[e.key]) == 0
	open := p != nil && p.Up && n != nil && free
	if open {
		ep := c.endpoints[p.Endpoint]
		open = ep != nil && learns(n, ep, e.key.IP) && c.atPort(model.MACKey(n.Name, v.mac), ep, p)
	}
	if !open || (v.asked == tentativeProbes && c.now.Mono >= v.next) {
		c.setTentative(e, tentative{})
		return
	}
	if c.now.Mono >= v.next {
		v.asked = v.asked + 1
		v.next = c.now.Mono + dadDuration
		x := Probe{Port: p.ID, IP: e.key.IP, MAC: v.mac, Tags: v.tags, Decisive: v.asked > 1}
		c.sendProbe(c.withEcho(x, n, 0))
	}
	e.tentative = v
	c.wakeAt(v.next)
}
