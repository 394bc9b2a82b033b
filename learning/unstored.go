// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"
	"maps"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A host may announce itself only once. So the next agent must get everything that this Core knows about local hosts
// and that the cluster does not store.
//
// A claim can therefore be old when it is stored. If its host has sent nothing for Options.ReReport, it loses against an
// owner that answers a probe, or whose lastObserved is later by the nodes' clocks. The owner may still lose the binding
// until it sends again: if it ignores probes, if its node is out of reach, or if it answers after the move was queued.

// Claim is a host's use of a MAC or an address that the cluster does not store.
type Claim struct {
	snoop.Observation
	// Unconfirmed is true if the host gets the binding only when it answers a probe. Time is then not set.
	Unconfirmed bool
}

// HasUnstored is a cheap test that returns false only if [Core.Unstored] would return nothing.
func (c *Core) HasUnstored() bool { return len(c.wanted)+len(c.unconfirmed) > 0 }

// Unstored returns the claims that another Core needs to continue this one's work, in the order for [Core.Restore].
func (c *Core) Unstored() []Claim {
	set := maps.Clone(c.unconfirmed)
	for _, wanted := range c.wanted {
		maps.Copy(set, wanted)
	}
	entries := slices.Collect(maps.Keys(set))
	sortEntries(entries)
	var certain, unconfirmed []Claim
	ask := func(id table.PortID, mac packet.MAC, ip packet.IP, tags packet.Tags) {
		if c.ports[id] == nil {
			return
		}
		o := snoop.Observation{Port: id, MAC: mac, IP: ip, Tags: tags}
		unconfirmed = append(unconfirmed, Claim{Observation: o, Unconfirmed: true})
	}
	for _, e := range entries {
		switch w, p := e.want, c.ports[e.want.port]; {
		case p == nil:
		case w.class == arpnd.Weak && e.key.IsNeighbor(): // no weak frame could create it again
			ask(w.port, w.mac, e.key.IP, e.tags)
		default:
			certain = append(certain, Claim{Observation: w.observation(e.key)})
		}
		if a := e.announced; a != nil && c.portOf[a.Endpoint.EndpointKey] != nil {
			certain = append(certain, Claim{Observation: a.observation(c.portOf[a.Endpoint.EndpointKey])})
		}
		ask(e.tentative.port, e.tentative.mac, e.key.IP, e.tentative.tags)
		if e.inquiry == nil {
			continue
		}
		for _, x := range e.inquiry.claimants {
			ask(x.port, x.mac, x.ip, x.tags)
		}
	}
	slices.SortStableFunc(certain, func(a, b Claim) int { return cmp.Compare(a.Time, b.Time) })
	return append(certain, unconfirmed...)
}

// observation returns a frame that causes the claim w for the key k.
func (w pendingClaim) observation(k model.Key) snoop.Observation {
	o := snoop.Observation{Port: w.port, MAC: cmp.Or(k.MAC, w.mac), IP: k.IP, Class: w.class, Time: w.at, Tags: w.tags}
	if w.router != model.RouterUnknown {
		o.Flags = snoop.Advert
	}
	if w.router == model.RouterYes {
		o.Flags |= snoop.AdvertRouter
	}
	return o
}

// observation returns a frame on port p that causes the announcement a.
func (a *announcement) observation(p *port) snoop.Observation {
	o := snoop.Observation{Port: p.ID, IP: a.Key.IP, Time: a.at, Flags: snoop.Virtual}
	if a.Router {
		o.Flags |= snoop.AdvertRouter
	}
	return o
}

// Restore takes over a claim from an earlier agent. Its port and time must be this Core's, and the bindings of its
// network must be known. All rules apply to it again, except the port's rate of changes, which it has passed once.
func (c *Core) Restore(x Claim, now Now) {
	c.now = now
	p := c.ports[x.Port]
	if p == nil || c.endpoints[p.Endpoint] == nil {
		return
	}
	if x.Flags&snoop.Virtual != 0 {
		c.Announce(x.Observation, now)
		return
	}
	if !x.Unconfirmed {
		changes := p.changes
		c.Observe(x.Observation, now)
		p.changes = changes
		return
	}
	n := c.networks[c.endpoints[p.Endpoint].Network]
	if n == nil {
		return
	}
	s := snoop.Signal{Kind: snoop.Claim, Network: n.Name, Port: x.Port, MAC: x.MAC, IP: x.IP, Tags: x.Tags}
	c.Signal(s, now)
	if x.IP != (packet.IP{}) {
		c.noteTentative(p, n, &snoop.Observation{IP: x.IP, MAC: x.MAC, Tags: x.Tags, Time: now.Mono})
	}
}
