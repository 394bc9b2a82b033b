// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A relayed frame (relay.go) travels to its recipient's port as unicast. But a port is not one host: a guest's bridge,
// macvlan or ipvlan passes only broadcasts and multicasts to the containers and VMs in that guest. So the frame gets its
// group MAC back at the port, unless port security MACAndIP confines the port to the endpoint's own addresses.
//
// A guest that bridges two of its ports then returns the frame through the other one. The walk remembers the frames
// that it has restored, and neither relays such a frame again nor learns from it.

// relays reports whether the network n leaves DHCP or Router Advertisements to its hosts.
func relays(n *table.NetworkView) bool { return n.DHCP.ServerInNetwork || n.DHCP.RouterInNetwork }

// mayBeRelayed reports whether the frame b could be a UDP broadcast or an IPv6 multicast. It saves most frames a parse.
func mayBeRelayed(b []byte) bool {
	const l3 = packet.EthernetLen
	if len(b) < l3+packet.IPv6Len {
		return false
	}
	switch uint16(b[12])<<8 | uint16(b[13]) {
	case packet.EtherTypeIPv4:
		return b[l3+9] == packet.ProtoUDP && b[l3+packet.IPv4MinLen-1]&3 == 3 // a subnet has at least two host bits
	case packet.EtherTypeIPv6:
		return b[l3+24] == 0xff
	}
	return true // it may have a VLAN tag
}

// finishRelay prepares the frame b for the port "to", if it is a relayed one. It returns false if the port must not get
// the frame. The argument "from" is as for admit.
func (w *Walk) finishRelay(from, to *table.Port, b []byte) bool {
	n := w.ingress.network
	var l packet.Layout
	if !packet.Parse(b, &l) || l.L3Len == 0 {
		return true
	}
	w.noteProxied(to, b, &l)
	if to.External || packet.MAC(b) != to.MAC {
		return true
	}
	ip := packet.Destination(b, &l)
	if !ip.IsMulticast() && !n.IsBroadcast(ip) {
		return true
	}
	isRouter := to.Roles&model.RoleRouter != 0
	var isRecipient bool
	switch {
	case l.IsIPv6() && isARPOrND(b, &l) && b[l.L4] == packet.ICMPv6RouterAdvert:
		// Routers that advertise hear each other (RFC 4861 section 6.2.7), which unnumbered BGP requires. Any other
		// workload with the role would get addresses and a default route that it has not asked for.
		wanted := to.Guest.AutoconfigureIPv6 || w.sharedOf(to).advertises.Load()
		if n.DHCP.RouterInNetwork && isRouter && !wanted {
			return false
		}
		isRecipient = n.DHCP.RouterInNetwork && wanted
	case requestKind(b, &l) == RouterSolicitation:
		isRecipient = n.DHCP.RouterInNetwork && isRouter
	case relaysRequest(n, b, &l):
		isRecipient = to.Roles&model.RoleDHCPServer != 0
	default:
		isRecipient = n.DHCP.ServerInNetwork && bootpTo(b, &l, dhcpClient, bootReply) != nil
	}
	if isRecipient && to.Security != model.SecurityMACAndIP {
		packet.Ethernet(b).SetDestination(group.MAC(ip))
		w.noteRestored(from, to, b)
	}
	return true
}

// returnTime is how long the walk recognises a restored frame. Hosts wait longer before they repeat one.
const returnTime = int64(time.Second) / 2

// restoredFrame describes a frame that has lately got its group MAC back. All workers share it. A race or a collision
// between two frames lets one of them pass once more.
type restoredFrame struct {
	hash   atomic.Uint64
	until  atomic.Int64
	origin atomic.Uint32 // the table.PortID of the port that has sent the frame, or 0 for another node
	loops  atomic.Bool   // true if the frame may also return through that port
}

// restoredFrame returns the entry for the frame b of port p's network, the frame's hash, and whether the entry
// describes that frame.
func (w *Walk) restoredFrame(p *table.Port, b []byte) (r *restoredFrame, hash uint64, found bool) {
	hash = maphash.Bytes(w.shared.seed, b) + uint64(p.Network)
	r = &w.shared.restored[hash%uint64(len(w.shared.restored))]
	return r, hash, r.hash.Load() == hash && w.Now < r.until.Load()
}

// noteRestored remembers that the port "to" gets the frame b with its group MAC.
func (w *Walk) noteRestored(from, to *table.Port, b []byte) {
	r, hash, found := w.restoredFrame(to, b)
	if !found {
		var origin table.PortID
		if from != nil {
			origin = from.ID
		}
		r.origin.Store(uint32(origin))
		r.loops.Store(false)
		r.until.Store(w.Now + returnTime)
		r.hash.Store(hash)
	}
	if from != nil && from.Workload != "" && from.Workload == to.Workload {
		r.loops.Store(true)
	}
}

// hasReturned reports whether the broadcast or multicast frame b, which the workload port p has received, is one that
// the walk has just relayed to a guest. The frame's sender may repeat it, unless that sender is the bridging guest.
func (w *Walk) hasReturned(p *table.Port, b []byte) bool {
	if !relays(w.ingress.network) || !mayBeRelayed(b) {
		return false
	}
	r, _, found := w.restoredFrame(p, b)
	if found && r.origin.Load() != uint32(p.ID) {
		r.loops.Store(true)
	}
	return found && r.loops.Load()
}

// checkRelayed returns the reason why the frame b of port p must not be relayed because it loops, or ReasonNone. The
// check of its source stops the loops that hasReturned misses: slow ones, and those through two nodes.
func (w *Walk) checkRelayed(s *table.Snapshot, p *table.Port, b []byte) DropReason {
	switch src := mac48(b[6:]); {
	case p.External:
		return ReasonNone
	case src != w.ingress.portMAC:
		return w.checkElsewhere(p, b, s.FDB(p.Net, src))
	case w.hasReturned(p, b):
		return ReasonMACFlapping
	}
	return ReasonNone
}
