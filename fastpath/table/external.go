// SPDX-License-Identifier: Apache-2.0

package table

import (
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Strict reports whether port security limits the port to its endpoint's addresses. All other members are relaxed.
func (p *Port) Strict() bool { return p.Security == model.SecurityMACAndIP }

// IsDefended reports whether no member may believe an outside host that claims ip. That holds for a static binding, for
// a link-local address that a strict member may have chosen, and if the isolation rules keep the outside from the owner.
func (s *Snapshot) IsDefended(net NetIndex, ip packet.IP) bool {
	n, known := s.Neighbor(net, ip)
	if !known || n.Static() {
		return known
	}
	v := s.Networks[net]
	owner := s.FDB(net, n.MAC48())
	return (owner.Static() && ip.IsRandomLinkLocal()) || (owner != 0 && !s.Allows(v, v.Outside, owner))
}

// IsInside is like [Snapshot.IsDefended], for strict members and for policies. It adds all learned addresses, and those
// that are kept for members, whom this node may not know yet.
func (s *Snapshot) IsInside(net NetIndex, ip packet.IP) bool {
	n, known := s.Neighbor(net, ip)
	if known && (n.Static() || s.FDB(net, n.MAC48()) != 0) {
		return true
	}
	return s.Networks[net].KeepsForMembers(ip.Addr())
}

// HidesOutside reports whether the member at port p must not reach an outside host that has ip.
func (s *Snapshot) HidesOutside(p *Port, ip packet.IP) bool {
	if p.Strict() {
		return s.IsInside(p.Net, ip)
	}
	return s.IsDefended(p.Net, ip)
}

// AllHearLAN reports whether the network's settings connect each of its members to the LAN.
func (v *NetworkView) AllHearLAN() bool {
	return v.External.NodeSelector == "" && !v.Isolation.MayDenyOutside()
}

// IsPresent reports whether t, which may be 0, is a member whose node has an SRv6Node and is alive.
func (s *Snapshot) IsPresent(t Target) bool {
	if t.Kind() != KindRemote {
		return t != 0
	}
	node := s.Node(t)
	return node != nil && node.Alive
}

// compileExternal recomputes the target of a network's external port, and the list of its relaxed members.
func (b *Builder) compileExternal(n *network) {
	var t Target
	var relaxed []GroupMember
	p := b.port(n.externalPort)
	if n.spec.External.Enabled() && p != nil && p.network == n && p.spec.External {
		t = p.spec.Target()
		relaxed = b.relaxedMembers(n)
	}
	same := func(x, y GroupMember) bool { return x.Target == y.Target }
	if t != n.external || !slices.EqualFunc(relaxed, n.relaxed, same) {
		n.external = t
		n.relaxed = relaxed
		b.dirtyNetworks = append(b.dirtyNetworks, n)
	}
}

func (b *Builder) relaxedMembers(n *network) (list []GroupMember) {
	for i := range b.ports {
		p := &b.ports[i].spec
		if b.ports[i].network == n && !p.External && !p.Dormant && !p.Strict() {
			list = append(list, GroupMember{Target: p.Target()})
		}
	}
	return list
}
