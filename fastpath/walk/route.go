// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/icmperr"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// A packet for a destination outside the network follows the route with the longest matching prefix, to one of
// that route's next hops. If none of them is alive, the packet is dropped. It does not fall back to a shorter
// route, which could carry private traffic to the internet.
//
// Only such packets, and packets from a source that port security does not find on the port, run the code in
// this file.

// routeOut sets the verdict of a packet that the gateway must forward to ip, an address outside the network.
func (w *Walk) routeOut(s *table.Snapshot, p *table.Port, f *Frame, in *ingress, ip packet.IP) {
	l := &in.layout
	b := f.Bytes()
	network := in.network
	route, ok := network.Route(ip)
	switch {
	case !ok || ip.Is4() != l.IsIPv4(): // an IPv6 packet must not have an IPv4-mapped address
		w.reject(s, p, f, l, ReasonGatewayNoRoute, icmperr.NetUnreachable)
		return
	case (!l.Source.IsRoutable() && !mayRouteLinkLocal(network, l.Source, ip)) || l.Source.Is4() != l.IsIPv4():
		w.reject(s, p, f, l, ReasonGatewaySource, icmperr.BeyondScope)
		return
	case network.LeadsTo(route, packet.MAC(b[6:12])):
		// The sender is a next hop of this route. Another next hop would most likely return the packet, too.
		w.reject(s, p, f, l, ReasonGatewayLoop, icmperr.NetUnreachable)
		return
	}
	flow := packet.RouteHash(b, l)
	if l.Fragment {
		flow = w.privateOf(p).routedFragments.flowOf(packet.FragmentKey(b, l), flow)
	}
	router, wait := network.Choose(route, flow)
	if w.tracing {
		w.router = router
	}
	if wait {
		f.Drop(ReasonGatewayNextHopDown) // an ICMP error would end a connection whose next attempt succeeds
	} else if router == nil || !w.forward(s, p, f, in, router.MAC) {
		w.reject(s, p, f, l, ReasonGatewayNextHopDown, icmperr.HostUnreachable)
	}
}

// mayRouteLinkLocal reports whether the gateway forwards a packet from an address that routers usually refuse. It does
// if a route leads back to that address, or if the packet stays on the link.
func mayRouteLinkLocal(n *table.NetworkView, from, to packet.IP) bool {
	_, routed := n.Route(from)
	return routed || (from.IsLinkLocal6() && to.IsLinkLocal6())
}

// fragments remembers the flows of the last fragmented packets from one port.
//
// Only the first fragment has the ports that identify its flow. If all fragments were hashed without ports, the
// long and the short datagrams of one UDP flow would take different next hops of a route that spreads its flows,
// or different paths through the underlay, where they would overtake each other. So the fragment that arrives first
// decides for all. Hosts send the fragments of a packet in order and together, so a few entries are enough.
//
// A hash without ports for all packets would need no memory, but would put all of a guest's VXLAN or QUIC on one path.
// Test: TestFlowWithFragmentsKeepsItsOrder.
type fragments struct {
	recent [16]struct{ key, flow uint64 }
	oldest uint8
}

// flowOf returns the flow hash for a fragment with the given key. "own" is the hash of the fragment itself.
func (x *fragments) flowOf(key, own uint64) uint64 {
	for i := range x.recent {
		if x.recent[i].key == key {
			return x.recent[i].flow
		}
	}
	x.recent[x.oldest].key = key
	x.recent[x.oldest].flow = own
	x.oldest = (x.oldest + 1) % uint8(len(x.recent))
	return own
}

// routedTo reports whether port p is a next hop of the route to ip. Checking a source address in this way is
// strict reverse path forwarding (RFC 3704 section 2.2).
func routedTo(s *table.Snapshot, p *table.Port, ip packet.IP) bool {
	network := s.Networks[p.Net]
	route, ok := network.Route(ip)
	if !ok || !network.LeadsTo(route, p.MAC) {
		return false
	}
	// Any endpoint can name the MAC of a next hop, but only one is bound to it. The other port of a live migration
	// belongs to the same virtual machine.
	return p.Dormant || boundToPort(s, p, p.MAC.Uint64(), packet.IP{})
}

// isErrorFromRoute reports whether b is an ICMP error for the sender of a packet whose route leads to port p. The
// routers behind a next hop need not have addresses in the routed prefix, and path MTU discovery fails without their
// errors. The source must still be outside the network.
func isErrorFromRoute(s *table.Snapshot, p *table.Port, b []byte, l *packet.Layout) bool {
	var quoted packet.Layout
	quote, ok := packet.Quote(b, l, &quoted)
	if !ok || !l.Source.IsRoutable() || l.Source.Is4() != l.IsIPv4() || s.Networks[p.Net].IsOnLink(l.Source) {
		return false
	}
	return quoted.Source == packet.Destination(b, l) && routedTo(s, p, packet.Destination(quote, &quoted))
}

// macOfSource returns the MAC through which the source of the IP packet b is reached: that of the host itself, or
// that of the next hop which carries the packet's flow. It returns 0 if there is none.
func macOfSource(s *table.Snapshot, net table.NetIndex, b []byte, l *packet.Layout) uint64 {
	if route, ok := s.Networks[net].Route(l.Source); ok {
		if router, _ := s.Networks[net].Choose(route, packet.RouteHash(b, l)); router != nil {
			return router.MAC.Uint64()
		}
	}
	n, _ := s.Neighbor(net, l.Source)
	return n.MAC48()
}
