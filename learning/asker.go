// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Many hosts decide by the sender of a request whether they answer, and on which interface. So picot asks on behalf of
// the host that needs the address, the asker. The walk of the asker's node has applied port security to its request.
//
// No sender that picot could choose suits a proxy with a reverse path filter, a guest with two subnets, and
// arp_ignore=2. The real asker does, and it could send the same request by unicast, so the search gives it no new
// right. Test: TestGuestsThatCheckTheAskerAreFound.
//
// A notice may name a sender whose MAC has no binding, because a host's first request is faster than its FDBEntry. A
// forged frame on native SRv6 could have that source too.

// askerOf returns the host that has caused s, as the isolation rules see it. It returns false if that host is unknown.
func (c *Core) askerOf(n *model.Network, s *snoop.Signal) (model.Party, bool) {
	if p := c.ports[s.Port]; s.Node == "" && p != nil {
		ep := cmp.Or(c.endpoints[p.Endpoint], &model.Endpoint{})
		return party(ep.EndpointRef, ep.Profile), ep.Network == n.Name
	}
	f := c.entries[model.MACKey(n.Name, s.MAC)]
	if f == nil || f.b.Node != s.Node || !f.b.Profile.Known() {
		return model.Party{}, false
	}
	return party(f.b.Endpoint, f.b.Profile), true
}

// senderOf returns the sender of s if picot may ask on its behalf, and otherwise zero.
func (c *Core) senderOf(n *model.Network, s *snoop.Signal) packet.Host {
	node := cmp.Or(s.Node, c.node)
	asksForAnother := s.Sender.IP.Is4() == s.IP.Is4() && s.Sender.IP != s.IP
	if !asksForAnother || !c.mayAskFromMAC(n, node, s.Sender.MAC) || !c.mayAskFromAddress(n, node, s.Sender) {
		return packet.Host{}
	}
	return s.Sender
}

// mayAskFromMAC reports whether a host on the node can have this MAC.
func (c *Core) mayAskFromMAC(n *model.Network, node string, mac packet.MAC) bool {
	if mac.IsZero() || mac.IsGroup() || mac == n.ServerMAC() || mac == model.ReservedMAC() {
		return false
	}
	k := model.MACKey(n.Name, mac)
	if f := c.entries[k]; f != nil && f.have {
		return f.b.Node == node
	}
	// A host's first request is faster than its FDBEntry. But frames to an unknown MAC would leave for a LAN.
	return !n.External.Enabled() && (node == c.node || len(c.staticClaims[k]) == 0)
}

// mayAskFromAddress reports whether h, a host on the node, can have its IP address.
func (c *Core) mayAskFromAddress(n *model.Network, node string, h packet.Host) bool {
	a := h.IP.Addr()
	if !h.IP.IsHost() || n.Gateway.Has(a) || n.IsServer(a) || (c.staticLinkLocal(n, h.IP) && h.IP != h.MAC.LinkLocal()) {
		return false
	}
	k := model.IPKey(n.Name, h.IP)
	e := c.entries[k]
	if e == nil || !e.have {
		return node == c.node || len(c.staticClaims[k]) == 0
	}
	// A workload may ask from the static address of its other interface.
	fixed := e.b.Static && !e.b.Virtual && !e.b.MAC.IsZero()
	return e.b.Node == node && (e.b.MAC == h.MAC || fixed)
}

// needsAsker reports whether only a request may start the search for a new owner of ip. On a plain switch picot has no
// IPv4 address in the owner's subnet, so a host may ignore its probe, or answer on the wrong interface.
func needsAsker(n *model.Network, ip packet.IP) bool { return n.IsPlainSwitch() && ip.Is4() }

// noteAsker remembers the request s for the learned address e, which has just caused a doubt.
func (c *Core) noteAsker(e *entry, n *model.Network, s *snoop.Signal) {
	if needsAsker(n, s.IP) && !e.b.Static && (s.Node == "" || !s.Sender.IsZero()) {
		request := *s
		request.Kind = snoop.Unknown
		request.MAC = s.Sender.MAC
		e.inquiry.request = &request
		e.inquiry.searched = false
	}
}

// senderForOwner returns the host on whose behalf picot may probe the owner of e, or zero. It also returns the trail of
// that host's request.
func (c *Core) senderForOwner(e *entry, n *model.Network) (packet.Host, arpnd.Trail) {
	s := e.inquiry.request
	if s == nil {
		return packet.Host{}, arpnd.Trail{}
	}
	asker, known := c.askerOf(n, s)
	if n.Isolation.Restricts() && (!known || !n.Isolation.Allows(asker, party(e.b.Endpoint, e.b.Profile), c.namespaces)) {
		return packet.Host{}, arpnd.Trail{}
	}
	return c.senderOf(n, s), s.Trail
}

// localRequest returns the last request for the address of q if it came from a port of this node, and otherwise nil.
func (q *inquiry) localRequest() *snoop.Signal {
	if q.request == nil || q.request.Node != "" {
		return nil
	}
	return q.request
}
