// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Windows and NetworkManager choose an IPv6 link-local address that does not follow from the MAC (RFC 7217), so
// the endpoint cannot list it. Port security MACAndIP therefore gives such an address to the first port that uses
// it, as RFC 6620 does. The walk allows the address at once and reports it to learning, which stores a Neighbor.
// From then on every node resolves the address, and refuses it on all other ports.

// linkLocalHold is how long a link-local address without a Neighbor counts against its port's limit.
const linkLocalHold = int64(time.Minute)

// newLinkLocals holds the link-local addresses that a port has started to use before they had a Neighbor. Its
// size limits how often a port can make the agent write a new Neighbor.
//
// All workers share it, so each entry is one word. The high 32 bits hold the second from which another address may
// replace the entry, and the low 32 bits a secret hash of the address.
type newLinkLocals [model.MaxLinkLocals]atomic.Uint64

// admit reports whether the address with this hash, which must not be 0, is in the set. It adds the address if there
// is room.
func (set *newLinkLocals) admit(hash uint32, now int64) bool {
	const second = int64(time.Second)
	for {
		var seen [model.MaxLinkLocals]uint64
		oldest := 0
		for i := range set {
			seen[i] = set[i].Load()
			if uint32(seen[i]) == hash {
				return true
			}
			if seen[i] < seen[oldest] {
				oldest = i
			}
		}
		if now/second < int64(seen[oldest]>>32) {
			return false
		}
		until := uint64((now + linkLocalHold) / second)
		if set[oldest].CompareAndSwap(seen[oldest], until<<32|uint64(hash)) {
			return true
		}
	}
}

// mayUseLinkLocal reports whether ip is a link-local address that port p may use although its endpoint does not
// list it.
func (w *Walk) mayUseLinkLocal(s *table.Snapshot, p *table.Port, ip packet.IP) bool {
	if !ip.IsLinkLocal6() || ip.Lo == 0 { // fe80:: is the routers' anycast address (RFC 4291 section 2.6.1)
		return false
	}
	if s.Networks[p.Net].RoutesLinkLocal6(ip) { // it belongs to the route's next hops
		return false
	}
	// Refuse the address that follows from the MAC of another host, of the gateway or of picot itself.
	if mac, derived := ip.LinkLocalMAC(); derived && (mac == model.ReservedMAC() || s.FDB(p.Net, mac.Uint64()) != 0) {
		return false
	}
	if n, bound := s.Neighbor(p.Net, ip); bound {
		return n.MAC() == p.MAC
	}
	// picot does not know the hosts behind an external port. So refuse the addresses that a workload could guess.
	if s.Networks[p.Net].External.Enabled() && !ip.IsRandomLinkLocal() {
		return false
	}
	hash := uint32(maphash.Comparable(w.shared.seed, ip)) | 1
	return w.sharedOf(p).linkLocals.admit(hash, w.Now)
}

// fromOwnLinkLocal reports whether the IP packet b comes from an unlisted link-local address that port p may use.
// If so, it reports the address to learning.
func (w *Walk) fromOwnLinkLocal(s *table.Snapshot, p *table.Port, b []byte, l *packet.Layout) bool {
	if !w.mayUseLinkLocal(s, p, l.Source) {
		return false
	}
	class, ip, _ := arpnd.FrameEvidence(b, l)
	w.report(s, p, p.MAC.Uint64(), ip, class, 0, b, l)
	return true
}

// claimsLinkLocal reports whether the message m, which has passed port security, shows that the workload of port p
// uses an unlisted link-local address or is about to. With port security such an address gets a Neighbor even if
// the network does not learn.
func (w *Walk) claimsLinkLocal(s *table.Snapshot, p *table.Port, m *arpnd.Message) bool {
	ip := m.Sender
	if m.Op == arpnd.NA || m.Probe {
		ip = m.Target
	}
	if !ip.IsLinkLocal6() || !p.Security.Enforced() || isOwn(p, ip) {
		return false
	}
	return p.Security == model.SecurityMAC || w.mayUseLinkLocal(s, p, ip)
}

// ownerMustAnswer reports whether the Neighbor Solicitation m comes from an unlisted link-local address that has
// no Neighbor, as is always the case with manifests. The owner of the requested address could not resolve that
// source. It learns the source's MAC if it gets the solicitation itself (RFC 4861 section 7.2.3).
func ownerMustAnswer(s *table.Snapshot, p *table.Port, m *arpnd.Message, v *arpnd.View) bool {
	if !m.Sender.IsLinkLocal6() || p.Security != model.SecurityMACAndIP || v.Gateway {
		return false
	}
	if isOwn(p, m.Sender) || routedTo(s, p, m.Sender) {
		return false
	}
	_, bound := s.Neighbor(p.Net, m.Sender)
	return !bound
}

// askOwner forwards the ARP request or Neighbor Solicitation in f to the given MAC alone (RFC 6085 section 3).
func (w *Walk) askOwner(s *table.Snapshot, p *table.Port, f *Frame, in *ingress, owner packet.MAC) {
	b := f.Bytes()
	*(*packet.MAC)(b) = owner
	w.deliver(s, p, f, b, in, s.FDB(p.Net, owner.Uint64()))
}
