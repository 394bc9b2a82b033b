// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// resolveOnLAN sets the destination MAC of a member's packet to an outside host, or to a next hop in a network with an
// external port. picot does not know the MACs of outside hosts, but treats them all alike, so a made-up one serves.
func (x *run) resolveOnLAN(w *frameSpec, st *host, p *table.Port) {
	n := x.snap.Networks[p.Net]
	if !n.External.Enabled() || p.External || !w.dst.IsValid() {
		return
	}
	if _, known := w.destinationMAC(st, x.snap); known {
		return
	}
	hop := packet.IPFromAddr(w.dst)
	if route, ok := n.Route(hop); ok {
		hop = packet.IPFromAddr(n.Routes[route].Via[0])
	}
	if member, ok := x.snap.Neighbor(p.Net, hop); ok {
		w.dstMAC = new(member.MAC())
		return
	}
	if n.Outside == 0 || x.snap.HidesOutside(p, hop) {
		return
	}
	w.dstMAC = &packet.MAC{0x00, 0x00, 0x5e, 0x00, 0x53, 0x01} // reserved for documentation (RFC 7042 section 2.1.2)
	if !n.Learning.Enabled && n.LetsMembersChoose() && !n.AnySubnet() {
		x.note("if a member has %s, the packet does not arrive: without learning, list the address in its endpoint, or remove spec.prefixes", hop)
	}
	if n.IsOnLink(hop) {
		x.note("the trace assumes that an outside host answers for %s, and makes up its MAC", hop)
	} else if n.AnySubnet() {
		x.note("the trace assumes that an outside host has %s or routes to it, and makes up its MAC; for a member, give --dst-mac", hop)
	} else {
		x.note("the trace assumes that the sender has a route to %s through the LAN, and makes up the router's MAC", hop)
	}
}

// explainOutside adds steps to the trace's result if the frame goes to the network's external port, or should.
func (x *run) explainOutside(net table.NetIndex) {
	n := x.snap.Networks[net]
	if n.External.Enabled() && x.trace.Reason == walk.ReasonUnansweredUnknown {
		x.explainUnanswered(n)
	} else if n.External.Enabled() && n.Outside == 0 {
		x.note(portClosed)
	}
	if m := &x.trace.Message; x.trace.Sender.External() && arpnd.NeedsView(m) && !n.Contains(m.Target) {
		x.advise("the address is outside the Network's prefixes", "if a guest has it, add its subnet to spec.prefixes of Network "+n.Name)
	}
	if !x.trace.Outside {
		return
	}
	t := n.Outside
	extent := "only"
	if len(x.trace.RelayedTo) > 0 {
		extent = "also"
	}
	x.step("outside", "sent %s to the external port, device %s of this node", extent, x.snap.Port(t).Name)
	x.explainIsolation(net, t)
	x.explainPath(t)
}

// checkResolvable reports a packet between a member and the LAN, if the LAN cannot resolve the member's address. The
// packet entered at port "from".
func (x *run) checkResolvable(from *table.Port) {
	var l packet.Layout
	t := &x.trace
	isPacket := packet.Parse(x.frame, &l) && l.L3Len != 0 && t.Message.Op == arpnd.OpNone
	if !isPacket || t.Verdict != walk.Local || t.GroupKind != group.None || (!from.External && !t.Outside) {
		return
	}
	member, own := from, l.Source
	other := packet.Destination(x.frame, &l)
	if from.External {
		member = &x.snap.Ports[t.Port]
		own, other = other, own
	}
	switch n := x.snap.Networks[from.Net]; {
	case own.IsRoutable() && !n.Contains(own) && member.Roles&model.RoleRouter == 0:
		x.fault("outside hosts cannot resolve "+own.String(), "unless the member only routes for it, add its subnet to spec.prefixes of Network "+n.Name)
	case from.External && x.snap.HidesOutside(member, other):
		x.fault("no answer reaches an outside host at "+other.String()+", because a member has that address, or allocation.ranges keeps it for members", "")
	}
}

const portClosed = "the external port is closed on this node, so its members reach no outside host"

// explainUnanswered adds the reason why picot did not send a request for an unknown address to the external port.
func (x *run) explainUnanswered(n *table.NetworkView) {
	switch {
	case x.snap.Port(x.trace.Sender).Strict() && n.KeepsForMembers(x.trace.Message.Target.Addr()):
		x.advise("no member has the address, and allocation.ranges keeps it for members",
			"if an outside host has it, add it to allocation.exclude of Network "+n.Name)
	case n.Outside == 0:
		x.advise(portClosed, "check external.device and external.nodeSelector of Network "+n.Name)
	case !x.snap.Allows(n, x.trace.Sender, n.Outside):
		x.note("picot does not ask the hosts behind the external port, because spec.isolation denies the sender the outside")
	}
}

// isFromLAN reports whether a frame on an uplink belongs to an external port that shares the device.
func (x *run) isFromLAN(w *frameSpec) bool {
	if w.fromNode != "" || x.isForLocator(w.frame) {
		return false
	}
	_, err := x.find(w.in)
	return err == nil
}
