// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// This file decides which members believe an outside host that uses a member's MAC or address:
//
//	binding                relaxed member  strict member
//	static                 no              no
//	learned                yes             no
//	none, in the ranges    yes             no
//
// Each node decides for itself, so a failover to the LAN needs neither the owner's node nor the API server. An address
// needs no state, because the members' caches follow the host's own ARP and ND. For a MAC the walk remembers, as a switch
// does, on which side it was last heard.
//
// The learned binding itself stays. Only the owner's node may delete it, and a failover is needed just when that node
// is dead.
//
// The workers also remember the addresses that outside hosts have used, and learn none of these from a member's answer.
// Learning from no answer at all would miss a guest's silent second address, which an ipBlock would then drop. Sending
// an isolated member's request to the LAN would stop one-way traffic, and lose the Event IsolationDenied.

// posesAsMember reports whether the current frame b from outside claims a MAC or an address that is defended for the
// member at port "to". For the external port itself, the answer holds for all members.
func (w *Walk) posesAsMember(s *table.Snapshot, to *table.Port, b []byte) bool {
	l, m := &w.ingress.layout, &w.ingress.message
	if defendsMAC(s, to, s.FDB(to.Net, mac48(b[6:]))) {
		return true
	}
	if !isARPOrND(b, l) {
		return b[0]&1 != 0 && s.HidesOutside(to, l.Source) // a router forwards only a member's unicast
	}
	if m.ShaMismatch && (m.SenderMAC == w.ingress.network.ServerMAC() || defendsMAC(s, to, s.FDB(to.Net, m.SenderMAC.Uint64()))) {
		return true
	}
	return s.HidesOutside(to, m.Sender) || s.HidesOutside(to, claimed(m)) || w.ingress.network.IsServerIP(claimed(m))
}

// defendsMAC reports whether the member at port p must not take an outside host for the owner of a MAC, which may be 0.
func defendsMAC(s *table.Snapshot, p *table.Port, owner table.Target) bool {
	if owner == 0 {
		return false
	}
	n := s.Networks[p.Net]
	if owner.Static() || p.Strict() || !s.Allows(n, n.Outside, owner) {
		return true
	}
	// The broadcasts of an isolated owner arrive only by the LAN, and so look like a claim.
	otherMember := !p.External && !owner.IsHost(p.Target())
	return otherMember && !canTalk(s, n, p.Target(), owner)
}

// canTalk reports whether the isolation rules let two hosts send to each other.
func canTalk(s *table.Snapshot, n *table.NetworkView, a, b table.Target) bool {
	return s.Allows(n, a, b) && s.Allows(n, b, a)
}

// refuseClaim drops the current ARP or ND message f, for which posesAsMember is true. It reports the conflict to the
// member that has the address, or else to the member at port "to", from which a range hides the sender.
func (w *Walk) refuseClaim(s *table.Snapshot, to *table.Port, f *Frame) {
	f.Drop(ReasonExternalSource)
	m := &w.ingress.message
	d := DroppedFlow{Peer: claimed(m), MAC: m.EtherSrc, Inbound: true}
	switch owner := hostWith(s, to, d.Peer); {
	case owner.Kind() == table.KindLocal && s.Port(owner) != nil && s.IsDefended(to.Net, d.Peer):
		d.Cause = CauseConflict
		w.sample(s.Port(owner), f, d)
	case owner == 0 && w.ingress.network.KeepsForMembers(d.Peer.Addr()):
		d.Cause = CauseHostInRange
		w.sample(to, f, d)
	}
}

// heardOutside reports whether an outside host has named ip as its own in ARP or ND. If another address has taken its
// slot since, the host counts again from its next message.
func (w *Walk) heardOutside(p *table.Port, ip packet.IP) bool {
	slot, hash := w.outsideAddressSlot(p, ip)
	return slot.Load() == hash
}

// noteOutsideAddress records that a host behind the external port p has named ip as its own.
func (w *Walk) noteOutsideAddress(p *table.Port, ip packet.IP) {
	if ip.IsRoutable() {
		slot, hash := w.outsideAddressSlot(p, ip)
		slot.Store(hash)
	}
}

func (w *Walk) outsideAddressSlot(p *table.Port, ip packet.IP) (slot *atomic.Uint64, hash uint64) {
	slots := &w.shared.outsideAddresses
	hash = maphash.Comparable(w.shared.seed, [3]uint64{uint64(p.Network), ip.Hi, ip.Lo})
	return &slots[hash%uint64(len(slots))], hash
}

// The switch also brings the members' own broadcasts, and they claim nothing. The walk knows them because it has heard
// the same sender inside, at most heardBefore earlier or heardAfter later.
const (
	heardBefore = int64(time.Second)
	heardAfter  = int64(time.Second) / 4
)

// macClaims is the state of the learned MACs that appear on a LAN. If two share a slot, a claim is missed until its host
// sends again.
type macClaims struct {
	heardUntil [4096]atomic.Int64 // by the MAC and the IP source, because two VRRP routers differ only in the latter
	claims     [1024]macClaim
}

// macClaim records that an outside host has taken a MAC from its owner.
type macClaim struct {
	key   atomic.Uint64 // the table.FDBKey, or 0
	owner atomic.Uint64 // a table.Target; the claim ends when the FDB names another
	from  atomic.Int64  // the time from which the claim counts
}

func (w *Walk) claimOf(s *table.Snapshot, key uint64) *macClaim {
	claims := &w.shared.macs.claims
	return &claims[packet.Scramble(key^s.HashKey[0])%uint64(len(claims))]
}

// heardUntil returns the slot for the sender of the current frame, whose MAC has this FDB key.
func (w *Walk) heardUntil(key uint64) *atomic.Int64 {
	var ip packet.IP
	if l := &w.ingress.layout; l.L3Len != 0 {
		ip = l.Source
	}
	slots := &w.shared.macs.heardUntil
	return &slots[maphash.Comparable(w.shared.seed, [3]uint64{key, ip.Hi, ip.Lo})%uint64(len(slots))]
}

// heardInside records that a member has sent the current frame b, which must be parsed if it is for a group.
func (w *Walk) heardInside(s *table.Snapshot, net table.NetIndex, b []byte) {
	mac := mac48(b[6:])
	if b[0]&1 != 0 && !s.FDB(net, mac).Static() {
		w.heardUntil(table.FDBKey(net, mac)).Store(w.Now + heardBefore)
	}
	w.endClaim(s, table.FDBKey(net, mac))
}

func (w *Walk) endClaim(s *table.Snapshot, key uint64) {
	if c := w.claimOf(s, key); c.key.Load() == key {
		c.key.Store(0)
	}
}

// claimsMAC reports whether an outside host has sent the current frame b, although its source MAC is learned at "owner".
func (w *Walk) claimsMAC(s *table.Snapshot, p *table.Port, b []byte, owner table.Target) bool {
	in := &w.ingress
	key := table.FDBKey(p.Net, mac48(b[6:]))
	from := w.Now
	switch {
	case b[0]&1 == 0: // unicast between members never crosses the LAN
	case in.layout.EtherType == packet.EtherTypeRARP, w.Now < w.heardUntil(key).Load(): // the agents send RARP too
		return false
	case owner.Kind() == table.KindLocal, !s.IsPresent(owner):
	case in.network.Multicast.Enabled && reachesAllNodes(b, in):
		from += heardAfter
	default:
		return w.hasGivenWay(s, p, mac48(b[6:]), owner)
	}
	c := w.claimOf(s, key)
	if c.key.Load() != key || c.owner.Load() != uint64(owner) || from < c.from.Load() {
		c.from.Store(from)
		c.owner.Store(uint64(owner))
		c.key.Store(key)
	}
	return w.Now >= min(from, c.from.Load()) || restoresVirtualMAC(s, p, b, in, owner)
}

// restoresVirtualMAC reports whether b, for which reachesAllNodes is true, announces an address that is learned with
// another MAC of "owner". A Linux router sends ARP requests from its virtual address with its card's MAC. Members that
// cache this need the first announcements of its backup, so these pass at the risk of a duplicate.
func restoresVirtualMAC(s *table.Snapshot, p *table.Port, b []byte, in *ingress, owner table.Target) bool {
	if !isARPOrND(b, &in.layout) {
		return false
	}
	ip := claimed(&in.message)
	n, _ := s.Neighbor(p.Net, ip)
	return hostWith(s, p, ip).IsHost(owner) && n.MAC48() != mac48(b[6:]) && !s.IsDefended(p.Net, ip)
}

// reachesAllNodes reports whether b is an announcement or heartbeat that a member would send by the underlay too.
func reachesAllNodes(b []byte, in *ingress) bool {
	l := &in.layout
	if isARPOrND(b, l) {
		return arpnd.Parse(b, l, &in.message) == arpnd.OK && carriesAnnouncement(in.network, b, in)
	}
	return protocol.Of(b, l).IsHeartbeat() && carried(in.network, b, l) == group.AllHosts
}

// hasGivenWay reports whether the frames of port p for a MAC go to the LAN, although the FDB has that MAC at "owner".
func (w *Walk) hasGivenWay(s *table.Snapshot, p *table.Port, mac uint64, owner table.Target) bool {
	key := table.FDBKey(p.Net, mac)
	c := w.claimOf(s, key)
	return c.key.Load() == key && c.owner.Load() == uint64(owner) && w.Now >= c.from.Load() && !defendsMAC(s, p, owner)
}
