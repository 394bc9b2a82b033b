// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// The counters show that a port's frames are dropped, but not which source the workload uses. So the walk reports a
// few of these frames to the agent, which names the source in a finding.

// Refusal describes a frame that was dropped because of its sender's MAC or address.
type Refusal struct {
	Port table.PortID
	// Reason is ReasonSpoofedMAC, ReasonSpoofedIP, or ReasonUnansweredUnknown for an ARP or ND request between two
	// addresses outside the network's prefixes.
	Reason DropReason
	MAC    packet.MAC // set only for ReasonSpoofedMAC
	IP     packet.IP  // set for the other reasons
	// Checked is true if the workload has checked that IP is free. It does so once, and may never ask from that address.
	Checked bool
}

const (
	// Each port reports refusalRate frames per second. The queue has refusalsPerPort places for each port, which is
	// enough if the agent reads it every five seconds.
	refusalRate     = 1
	refusalBurst    = 3
	refusalsPerPort = 8
	maxRefusals     = 4096
)

func (w *Walk) noteRefusal(p *table.Port, r Refusal) {
	if !w.retrying && w.take(p, limitRefusals) {
		r.Port = p.ID
		w.Refusals.Put(r)
	}
}

// dropForeignMAC drops a frame whose source MAC is not the endpoint's.
func (w *Walk) dropForeignMAC(p *table.Port, f *Frame, l *packet.Layout) {
	b := f.Bytes()
	f.Drop(foreignMACReason(b, l))
	if f.Reason != ReasonSpoofedMAC {
		return
	}
	fromGuest := !mayBeFromPodBridge(b, l)
	if fromGuest {
		w.noteRefusal(p, Refusal{Reason: ReasonSpoofedMAC, MAC: packet.MAC(b[6:12])})
	}
	switch {
	case isVRRPMAC(mac48(b[6:])):
		w.sample(p, f, DroppedFlow{Cause: CauseVirtualMAC})
	case fromGuest:
		w.sample(p, f, DroppedFlow{Cause: CauseForeignMAC})
	}
}

// mayBeFromPodBridge reports whether the bridge in a guest's pod could have sent frame b. That bridge has only
// link-local addresses.
func mayBeFromPodBridge(b []byte, l *packet.Layout) bool {
	if l.EtherType == packet.EtherTypeARP {
		var m arpnd.Message
		return arpnd.Parse(b, l, &m) == arpnd.OK && m.Sender.IsLinkLocal()
	}
	return l.L3Len != 0 && l.Source.IsLinkLocal() && (l.IsIPv4() || l.Proto == packet.ProtoICMPv6)
}

// noteForeignAddress reports a frame that port security has dropped for its source address ip.
func (w *Walk) noteForeignAddress(p *table.Port, f *Frame, ip packet.IP, announced bool) {
	w.noteAddress(p, f, ip, announced)
	if checkAddress(p, ip) != ReasonNone {
		w.noteRefusal(p, Refusal{Reason: ReasonSpoofedIP, IP: ip})
	}
}

// noteOutsidePrefixes reports the unanswered request m if its sender is in a subnet that the network lacks. On a LAN,
// that includes an address which the sender has just got from the router.
func (w *Walk) noteOutsidePrefixes(p *table.Port, n *table.NetworkView, m *arpnd.Message) {
	if m.Probe && n.Outside != 0 && m.Target.IsRoutable() && !n.Contains(m.Target) {
		w.noteRefusal(p, Refusal{Reason: ReasonUnansweredUnknown, IP: m.Target, Checked: true})
	}
	fromGuest := m.Sender.IsRoutable() || (m.Sender.IsLinkLocal() && !model.IsKubeVirtServer(m.Sender.Addr()))
	if fromGuest && !n.Contains(m.Sender) && !n.Contains(m.Target) {
		w.noteRefusal(p, Refusal{Reason: ReasonUnansweredUnknown, IP: m.Sender})
	}
}
