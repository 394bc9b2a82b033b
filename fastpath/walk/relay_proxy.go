// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"hash/maphash"
	"slices"
	"sync/atomic"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A host may send a DHCP request for a client MAC that is on no port: a VPN gateway does so for its clients, and a
// scanner invents one. This file calls such a host a proxy. It asks for a broadcast answer, which a switch would flood.
//
// The walk instead remembers the request at each server's port or external port that gets it, because the answer enters
// there. So the request has passed all checks, and one network cannot displace the requests of another.
//
// A proxy takes no answer away from another host. An answer for a member's MAC goes only to that member. Any other goes
// to the LAN if it would without a proxy, and to every proxy that has asked with its transaction ID and client MAC. So a
// stale entry is harmless, and needs no timer. A lost entry costs the proxy one retransmission.

// maxProxied is the number of requests that a port remembers. It exceeds requestBurst, so that a proxy does not displace
// its own.
const maxProxied = 64

// proxiedRequests holds the latest requests of proxies that a port has got. All workers share it.
type proxiedRequests struct {
	count atomic.Uint32
	// An entry's check is its MAC combined with the hash of the request, so a half-written entry matches nothing.
	entries [maxProxied]struct{ mac, check atomic.Uint64 }
}

// hashTransaction returns the same value for a DHCP request that port p gets, and for its answers. It includes the
// port's ID, so the entries of a former port with the same index can stay.
func (w *Walk) hashTransaction(p *table.Port, m bootp) uint64 {
	return maphash.Comparable(w.shared.seed, struct {
		port   table.PortID
		xid    [4]byte
		client packet.MAC
	}{p.ID, [4]byte(m[4:]), m.client()})
}

// noteProxied remembers the frame b, which the port "to" is about to get, if it is a member's DHCP request for another MAC.
func (w *Walk) noteProxied(to *table.Port, b []byte, l *packet.Layout) {
	mayAnswer := to.External || to.Roles&model.RoleDHCPServer != 0
	if !mayAnswer || w.ingress.sender.External() {
		return
	}
	m := bootpOf(b, l, bootRequest)
	if m == nil || !relaysRequest(w.ingress.network, b, l) || m.client() == packet.MAC(b[6:]) {
		return
	}
	requests := &w.sharedOf(to).proxied
	e := &requests.entries[requests.count.Add(1)%maxProxied]
	proxy := mac48(b[6:])
	e.mac.Store(proxy)
	e.check.Store(proxy ^ w.hashTransaction(to, m))
}

// proxiesFor appends the proxies that get the broadcast DHCP answer m of port p.
func (w *Walk) proxiesFor(s *table.Snapshot, p *table.Port, m bootp, proxies []packet.MAC) []packet.MAC {
	if isInsideMAC(s, p, m.client()) {
		return proxies
	}
	hash := w.hashTransaction(p, m)
	entries := &w.sharedOf(p).proxied.entries
	for i := range entries {
		mac := entries[i].mac.Load()
		proxy := packet.MACFromUint64(mac)
		if entries[i].check.Load() == mac^hash && mayRelayTo(s, p, proxy) && !slices.Contains(proxies, proxy) {
			proxies = append(proxies, proxy)
		}
	}
	return proxies
}

// relayToProxies relays the answer f of port p to one or more proxies.
func (w *Walk) relayToProxies(s *table.Snapshot, p *table.Port, f *Frame, proxies []packet.MAC) {
	w.copyToProxies(p, f, proxies[1:])
	w.relayTo(s, p, f, proxies[0])
}

// copyToProxies stores a copy of f for each proxy, as far as there is room. Unlike queueCopies it never drops f, which
// may be another host's answer.
func (w *Walk) copyToProxies(p *table.Port, f *Frame, proxies []packet.MAC) {
	for _, proxy := range proxies {
		if len(w.copies) >= requestBurst || f.Len > MaxPuntLen {
			return
		}
		c := w.storeCopy(p, f)
		c.one[0] = proxy
		c.to = c.one[:]
	}
}
