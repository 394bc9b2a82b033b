// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A Network can leave DHCP or Router Advertisements to its own endpoints. The walk then relays their broadcasts
// and multicasts as unicast frames:
//
//	DHCP, DHCPv6 or PXE request ── each endpoint with the role DHCPServer
//	that endpoint's answer ─────── the client that the answer names, or the host that has asked for it
//	Router Solicitation ────────── each endpoint with the role Router
//	that endpoint's advertisement ─ each endpoint that autoconfigures IPv6, and each router that advertises too
//
// Only the destination MAC changes (as RFC 6085 allows for IPv6), and then the frame passes all checks for unicast.
// The recipient's node restores that MAC (relay_deliver.go).
// The recipients come from the tables, so a restart or a migration loses no state. The frame itself goes to the
// first recipient, and the worker sends copies to the others. An external port counts as a server, a router and a
// client, and gets the frame unchanged. Its own frames go only to the endpoints of this node.

// pxeServer is the UDP port of PXE boot servers and proxyDHCP servers (PXE specification 2.1, section 2.2.3).
const pxeServer = 4011

// maxCopied is the number of frames whose copies may wait for the worker. It exceeds requestBurst, so one port
// cannot fill the list before the worker next calls NextCopy.
const maxCopied = 64

// copied is a relayed frame that has further recipients.
type copied struct {
	port table.PortID
	to   []packet.MAC  // the recipients that have no copy yet
	one  [1]packet.MAC // holds "to" if that is no list of the tables
	n    int
	data [MaxPuntLen]byte
}

// group sets the verdict of a broadcast or multicast frame that is not an ARP request or Neighbor Solicitation.
func (w *Walk) group(s *table.Snapshot, p *table.Port, f *Frame, in *ingress) {
	if w.passToAgent(p, f, in) || w.readReport(s, p, f, in) {
		return
	}
	b := f.Bytes()
	l := &in.layout
	n := in.network
	// The walk relays no packet of several segments. The further ones would escape the rate limit, and go to the
	// client that the first one names.
	servers := n.DHCP.ServerInNetwork && f.More == 0
	routers := n.DHCP.RouterInNetwork
	switch kind := requestKind(b, l); {
	case servers && (kind == DHCPv4 || kind == DHCPv6 || bootpTo(b, l, pxeServer, bootRequest) != nil):
		if kind == DHCPv4 && n.Learning.Enabled && p.Security != model.SecurityMACAndIP {
			w.observeLease(s, p, b, l)
		}
		w.relayToEach(s, p, f, n.Recipients.DHCPServers, ReasonNoServer)
	case routers && kind == RouterSolicitation && p.Guest.AutoconfigureIPv6:
		w.relayToEach(s, p, f, n.Recipients.Routers, ReasonNoServer)
	case routers && p.Roles&model.RoleRouter != 0 && isRouterAdvert(b, in) && len(b) <= MaxPuntLen:
		w.sharedOf(p).advertises.Store(true)
		w.relayToEach(s, p, f, n.Recipients.Listeners, ReasonGroupRA)
	case servers && p.Roles&model.RoleDHCPServer != 0:
		if m := bootpTo(b, l, dhcpClient, bootReply); m != nil && !m.client().IsGroup() {
			w.relayAnswer(s, p, f, m)
			return
		}
		fallthrough
	default:
		if !w.toGroup(s, p, f, in) {
			f.Drop(groupKind(b, l))
			w.noteGroup(p, f, in)
		}
	}
}

// observeLease reports the address that a DHCP client asks for as if the client had sent an ARP probe for it.
// Learning then asks the client whether it has the address. Many clients send no ARP probe or announcement, so no
// host could reach them before they send a packet.
func (w *Walk) observeLease(s *table.Snapshot, p *table.Port, b []byte, l *packet.Layout) {
	if ip, ok := bootpOf(b, l, bootRequest).requestedAddress(); ok {
		w.report(s, p, mac48(b[6:]), ip, arpnd.Weak, snoop.ARPProbe, b, l)
	}
}

// requestedAddress returns the option Requested IP Address (RFC 2132 sections 2 and 9.1), or false.
func (m bootp) requestedAddress() (packet.IP, bool) {
	const (
		cookieLen = 4
		pad       = 0
		requested = 50
		end       = 255
	)
	for i := bootpLen + cookieLen; i+6 <= len(m) && m[i] != end; i++ {
		if m[i] == requested && m[i+1] == 4 {
			return packet.IPFrom4(binary.BigEndian.Uint32(m[i+2:])), true
		}
		if m[i] != pad {
			i += 1 + int(m[i+1])
		}
	}
	return packet.IP{}, false
}

// bootpTo is like bootpOf, but also requires a whole UDP packet to the given port.
func bootpTo(b []byte, l *packet.Layout, port int, op byte) bootp {
	if l.Proto != packet.ProtoUDP || l.Fragment || len(b) > MaxPuntLen || udpDestination(b, l) != port {
		return nil
	}
	return bootpOf(b, l, op)
}

// relayToEach relays f to the external port and to each recipient, as far as port p may send to them. If there is none,
// it drops f with that reason.
func (w *Walk) relayToEach(s *table.Snapshot, p *table.Port, f *Frame, to []packet.MAC, none DropReason) {
	to = skipUnreachable(s, p, to)
	switch loop := w.checkRelayed(s, p, f.Bytes()); {
	case loop != ReasonNone:
		f.Drop(loop)
	case mayBroadcastOutside(s, p, &w.ingress):
		if w.queueCopies(s, p, f, to) {
			w.sendOutside(s, p, f, &w.ingress)
		}
	case len(to) == 0:
		f.Drop(none)
		w.noteUnanswered(p, f)
	case w.queueCopies(s, p, f, to[1:]):
		w.relayTo(s, p, f, to[0])
	}
}

// relayAnswer relays a member's broadcast DHCP answer m to its client, which may be an outside host.
func (w *Walk) relayAnswer(s *table.Snapshot, p *table.Port, f *Frame, m bootp) {
	var room [maxProxied]packet.MAC
	proxies := w.proxiesFor(s, p, m, room[:0])
	staysInside := isInsideMAC(s, p, m.client()) || !mayBroadcastOutside(s, p, &w.ingress)
	switch loop := w.checkRelayed(s, p, f.Bytes()); {
	case loop != ReasonNone:
		f.Drop(loop)
	case staysInside && len(proxies) > 0:
		w.relayToProxies(s, p, f, proxies)
	case staysInside:
		w.relayTo(s, p, f, m.client())
	case w.take(p, limitAsks):
		w.copyToProxies(p, f, proxies)
		w.sendOutside(s, p, f, &w.ingress)
	default:
		f.Drop(ReasonExternalRate)
	}
}

// queueCopies stores f for those further recipients that port p may send to. If the port exceeds its rate limit, it
// drops f and returns false.
func (w *Walk) queueCopies(s *table.Snapshot, p *table.Port, f *Frame, others []packet.MAC) bool {
	others = skipUnreachable(s, p, others)
	limit, room := limitRequests, maxCopied
	if p.External {
		limit = limitOutsideRequests.ofSender(f.Bytes())
		room = requestBurst // all outside hosts together get as much as one member
	}
	if (len(others) > 0 && len(w.copies) >= room) || !w.take(p, limit) {
		f.Drop(ReasonRequestRate)
		return false
	}
	if len(others) > 0 {
		w.storeCopy(p, f).to = others
	}
	return true
}

// storeCopy adds the frame f of port p to w.copies, which must have room. The caller sets the recipients.
func (w *Walk) storeCopy(p *table.Port, f *Frame) *copied {
	w.copies = w.copies[:len(w.copies)+1]
	c := &w.copies[len(w.copies)-1]
	c.port = p.ID
	c.n = copy(c.data[:], f.Bytes())
	return c
}

// skipUnreachable returns the part of the list that begins with the first MAC to which port p may send.
func skipUnreachable(s *table.Snapshot, p *table.Port, list []packet.MAC) []packet.MAC {
	for i, mac := range list {
		if mayRelayTo(s, p, mac) {
			return list[i:]
		}
	}
	return nil
}

// mayRelayTo reports whether port p may send to the MAC.
func mayRelayTo(s *table.Snapshot, p *table.Port, mac packet.MAC) bool {
	t := s.FDB(p.Net, mac.Uint64())
	reachable := t != 0
	if p.External {
		reachable = t.Kind() == table.KindLocal && s.Port(t) != nil && !s.Port(t).Down
	}
	return mac != p.MAC && reachable && p.Net != 0 && s.Allows(s.Networks[p.Net], p.Target(), t)
}

// relayTo decides f again, as if port p had sent it to the unicast MAC "to".
func (w *Walk) relayTo(s *table.Snapshot, p *table.Port, f *Frame, to packet.MAC) {
	packet.Ethernet(f.Bytes()).SetDestination(to)
	target := s.FDB(p.Net, to.Uint64())
	if w.tracing {
		w.keys[0] = table.FDBKey(p.Net, to.Uint64())
		w.targets[0] = target
		w.relayed = true
	}
	if p.External {
		w.fromOutside(s, p, f, &w.ingress, target, 0)
		return
	}
	w.fromPort(s, p, f, &w.ingress, target, 0)
}

// HasCopies reports whether relayed frames wait for the caller to call NextCopy.
func (w *Walk) HasCopies() bool { return len(w.copies) > 0 }

// NextCopy returns a relayed frame, addressed to its next recipient, and the port that sent it. The caller must
// process the frame as if that port had just sent it. The frame is valid until the next use of the Walk, and is
// nil if no copy waits. The latest frame comes first, so that requests need not wait for a router's many copies.
func (w *Walk) NextCopy(s *table.Snapshot) (*table.Port, []byte) {
	for ; len(w.copies) > 0; w.copies = w.copies[:len(w.copies)-1] {
		c := &w.copies[len(w.copies)-1]
		p := s.PortByID(c.port)
		if p == nil {
			continue
		}
		c.to = skipUnreachable(s, p, c.to)
		if len(c.to) > 0 {
			packet.Ethernet(c.data[:]).SetDestination(c.to[0])
			c.to = c.to[1:]
			return p, c.data[:c.n]
		}
	}
	return nil, nil
}

// isRouterAdvert reports whether the frame b is a Router Advertisement.
func isRouterAdvert(b []byte, in *ingress) bool {
	return isARPOrND(b, &in.layout) && in.message.Op == arpnd.RA
}

// relaysRequest reports whether b is a DHCP request or Router Solicitation that the network leaves to its hosts.
func relaysRequest(n *table.NetworkView, b []byte, l *packet.Layout) bool {
	kind := requestKind(b, l)
	if kind == RouterSolicitation {
		return n.DHCP.RouterInNetwork
	}
	return n.DHCP.ServerInNetwork && (kind != noRequest || bootpTo(b, l, pxeServer, bootRequest) != nil)
}
