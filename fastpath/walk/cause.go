// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// This file finds the setting that a dropped frame of a workload lacks. It leaves out the frames that an idle kernel
// sends, and those that no program needs. Package agent/remedy has the texts.

// Cause is the part of a [DroppedFlow] that determines its remedy.
type Cause uint8

// These are the causes of dropped flows.
const (
	CauseRules       Cause = iota // a policy or an isolation rule denies the flow
	CauseMulticast                // the Network does not carry multicast
	CauseBroadcast                // the Network does not carry broadcasts
	CauseNotIP                    // the frame is not IP, and the Network lacks multicast or the port has port security
	CauseNoSetting                // no Network carries this broadcast or multicast
	CauseGroupRate                // the port sends more to groups than it may
	CauseAddress                  // the endpoint does not have the address in DroppedFlow.Peer
	CauseVirtualMAC               // the source is the MAC of a VRRP router
	CauseForeignMAC               // the source is any other MAC that the endpoint does not have
	CauseTagged                   // the frame has a VLAN tag, so it cannot leave through the external port
	CauseEtherType                // port security MAC would allow the protocol
	CauseHidden                   // only port security None would allow the encapsulation
	CauseRouter                   // the Network does not take Router Advertisements from the endpoint
	CauseDHCPServer               // the Network does not take DHCP answers from the endpoint
	CauseConflict                 // an outside host claims the endpoint's address in DroppedFlow.Peer
	CauseHostInRange              // an outside host uses the address in DroppedFlow.Peer, which is kept for members
	CauseNoDHCP                   // neither picot nor a host may answer the DHCP request of DroppedFlow.MAC
	CauseNoDHCPv6                 // the same for DHCPv6
)

// IsRoutine reports whether many workloads send such frames by default, and work without an answer.
func (d DroppedFlow) IsRoutine() bool { return d.Protocol.IsDiscovery() || d.Cause == CauseNoDHCPv6 }

// LosesHeartbeats reports whether a rate limit has dropped heartbeats, whose receivers may take their sender for dead.
func (d DroppedFlow) LosesHeartbeats() bool {
	return d.Cause == CauseGroupRate && d.Protocol.IsHeartbeat()
}

// Key returns a value that is equal for all flows that need only one Event.
func (d DroppedFlow) Key() DroppedFlow {
	key := DroppedFlow{Port: d.Port, Cause: d.Cause, Protocol: d.Protocol, Inbound: d.Inbound}
	switch d.Cause {
	case CauseRules:
		return d
	case CauseBroadcast:
		key.Service = d.Service
	case CauseAddress, CauseConflict:
		key.Peer = d.Peer
		key.Protocol = protocol.Unknown
	}
	return key
}

// noteCause reports the dropped frame f of port p, whose headers w.ingress.layout describes.
func (w *Walk) noteCause(p *table.Port, f *Frame, c Cause) {
	d := DroppedFlow{Cause: c}
	if d.describe(f.Bytes(), &w.ingress.layout) {
		w.sample(p, f, d)
	}
}

// noteGroup reports a broadcast or multicast frame that the Network does not carry.
func (w *Walk) noteGroup(p *table.Port, f *Frame, in *ingress) {
	b, l := f.Bytes(), &in.layout
	switch f.Reason {
	case ReasonGroupOther, ReasonGroupVRRP, ReasonGroupMDNS:
	case ReasonGroupRA:
		w.noteCause(p, f, CauseRouter)
		return
	case ReasonGroupDHCP:
		if bootpTo(b, l, dhcpClient, bootReply) != nil && in.network.Contains(l.Source) {
			w.noteCause(p, f, CauseDHCPServer)
		}
		w.noteUnanswered(p, f)
		return
	default:
		return
	}
	id := protocol.Of(b, l)
	switch kind, to := group.Of(b, l); {
	case id == protocol.Unknown && (l.Proto == packet.ProtoICMP || l.Proto == packet.ProtoICMPv6):
		// Kernels send these by themselves, for example to find routers.
	case kind == group.Broadcast && !in.network.IsBroadcast(to):
		w.noteCause(p, f, CauseNoSetting)
	case kind == group.Broadcast:
		if !l.Fragment || l.FirstFragment {
			w.noteCause(p, f, CauseBroadcast)
		}
	case kind == group.NotIP:
		if id != protocol.Unknown { // some systems send others by themselves, such as LLTD
			w.noteCause(p, f, CauseNotIP)
		}
	case kind != group.None:
		w.noteCause(p, f, CauseMulticast)
	case id != protocol.Unknown:
		w.noteCause(p, f, CauseNoSetting)
	}
}

// noteUnanswered reports the dropped frame f if it is a DHCP or DHCPv6 request.
func (w *Walk) noteUnanswered(p *table.Port, f *Frame) {
	b := f.Bytes()
	client := packet.MAC(b[6:12])
	switch kind := requestKind(b, &w.ingress.layout); {
	case w.ingress.layout.Tags != 0 && w.ingress.network.Outside != 0:
		// noteTagged reports it.
	case kind == DHCPv4:
		w.sample(p, f, DroppedFlow{Cause: CauseNoDHCP, MAC: client})
	case kind == DHCPv6:
		w.sample(p, f, DroppedFlow{Cause: CauseNoDHCPv6, MAC: client})
	}
}

// noteTagged reports a dropped frame with a VLAN tag, if a host on the LAN could have received it without the tag.
func (w *Walk) noteTagged(p *table.Port, f *Frame) {
	needsLAN := f.Reason == ReasonExternalTagged || f.Reason == ReasonUnansweredUnknown || f.Reason == ReasonNoServer
	if needsLAN && w.ingress.network.Outside != 0 {
		w.sample(p, f, DroppedFlow{Cause: CauseTagged})
	}
}

// noteAddress reports a frame that was dropped because port p does not have the address ip. An address outside the
// network counts only if the workload announces it: otherwise a finding explains it, or the workload forwards it.
func (w *Walk) noteAddress(p *table.Port, f *Frame, ip packet.IP, announced bool) {
	in := &w.ingress
	if !ip.IsRoutable() || checkAddress(p, ip) == ReasonNone {
		return
	}
	onLink := in.network.IsOnLink(ip) || in.network.IsPlainSwitch()
	if (announced || onLink) && !protocol.Of(f.Bytes(), &in.layout).IsDiscovery() {
		w.sample(p, f, DroppedFlow{Cause: CauseAddress, Peer: ip})
	}
}

// noteRole reports a frame that port security has dropped for a missing role. A kernel that forwards packets sends
// Redirects by itself, and no host misses them.
func (w *Walk) noteRole(p *table.Port, f *Frame) {
	switch b, l := f.Bytes(), &w.ingress.layout; {
	case f.Reason == ReasonRogueDHCP:
		w.noteCause(p, f, CauseDHCPServer)
	case f.Reason == ReasonRogueRouter && l.IsIPv6() && b[l.L4] == packet.ICMPv6RouterAdvert:
		w.noteCause(p, f, CauseRouter)
	}
}

// dropEncapsulation drops a frame that port security cannot inspect.
func (w *Walk) dropEncapsulation(p *table.Port, f *Frame, l *packet.Layout) {
	f.Drop(ReasonUnsupportedEncap)
	if hidesHeaders(f.Bytes(), l) {
		w.noteCause(p, f, CauseHidden)
		return
	}
	w.noteCause(p, f, CauseEtherType)
}
