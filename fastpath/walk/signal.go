// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"sync/atomic"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// The walk answers and routes from its tables, so it would not notice that the owner of a learned or virtual address
// has left. It therefore signals to learning each frame that relies on such an address or contradicts its binding.
// Learning then asks the owner (learning/inquiry.go), and the answers are signals too. The walk also signals the
// requests for unknown addresses, for which learning searches (learning/search.go).

const (
	// Each port may cause signalRate signals per second of each kind. Answers have a higher limit, which is above the
	// rate at which learning sends probes.
	signalRate, signalBurst = 100, 256
	answerRate, answerBurst = 1000, 1000
	// noticeRate and noticeBurst limit the signals from all other nodes together. The kind Scan has the same limit
	// again, so that it displaces no other kind.
	noticeRate, noticeBurst = 5000, 1000

	// The workers signal a port's requests or claims for one address once in 2^repeatShift ns, which is 0.13 s. For
	// the routed packets of all ports it is 2^routedShift ns, or 2.1 s.
	repeatShift, routedShift = 27, 31
)

// recentSignals remembers which addresses were signalled in the current period. Two addresses may share a slot, and
// then the second waits for the next period, in which they have different slots.
type recentSignals [4096]atomic.Uint32

// slot returns the slot of an address within a scope. It holds the returned stamp if the address was signalled.
func (r *recentSignals) slot(s *table.Snapshot, scope uint64, ip packet.IP, period int64) (slot *atomic.Uint32, stamp uint32) {
	stamp = uint32(period) | 1<<31
	h := packet.Mix(packet.Mix(ip.Lo^s.HashKey[0], ip.Hi^s.HashKey[1])^scope<<32^uint64(stamp), s.HashKey[1])
	return &r[h%uint64(len(r))], stamp
}

// signal passes a signal about the current frame b to learning, and reports whether it did.
func (w *Walk) signal(p *table.Port, b []byte, v snoop.Signal) bool {
	if (!p.External && w.snoopedPort(p.ID) == nil) || !w.take(p, limitSignals+limitKind(v.Kind)) {
		return false
	}
	v.Network = w.ingress.network.Name
	v.Port = p.ID
	v.Tags = packet.TagsOf(b, &w.ingress.layout)
	return w.Signals.Put(v)
}

// signalOnce is like signal, but skips the signal if the port has just caused the same one.
func (w *Walk) signalOnce(s *table.Snapshot, p *table.Port, b []byte, v snoop.Signal) {
	slot, stamp := w.repeatSlot(s, p, v.Kind, v.IP)
	if slot.Load() != stamp && w.signal(p, b, v) {
		slot.Store(stamp)
	}
}

// signalAsker is like signalOnce for the current ARP request or Neighbor Solicitation b, and names its sender.
func (w *Walk) signalAsker(s *table.Snapshot, p *table.Port, b []byte, kind snoop.SignalKind) {
	m := &w.ingress.message
	slot, stamp := w.repeatSlot(s, p, kind, m.Target)
	if slot.Load() == stamp {
		return
	}
	trail, _ := arpnd.TrailOf(b, &w.ingress.layout, m)
	if w.signal(p, b, snoop.Signal{Kind: kind, IP: m.Target, MAC: m.EtherSrc, Sender: repeatableSender(s, p, m), Trail: trail}) {
		slot.Store(stamp)
	}
}

func (w *Walk) repeatSlot(s *table.Snapshot, p *table.Port, kind snoop.SignalKind, ip packet.IP) (slot *atomic.Uint32, stamp uint32) {
	return w.shared.repeated.slot(s, uint64(kind)<<16|uint64(p.ID.Index()), ip, w.Now>>repeatShift)
}

// repeatableSender returns the sender of the request m if port p could also use it in a unicast request, and otherwise
// zero. The request has passed port security, but a broadcast skips the checks below.
func repeatableSender(s *table.Snapshot, p *table.Port, m *arpnd.Message) packet.Host {
	at := s.FDB(p.Net, m.EtherSrc.Uint64())
	if m.Probe || m.ShaMismatch || (at != 0 && !at.IsHost(p.Target())) || claimsStatic(s, p, m) {
		return packet.Host{}
	}
	return packet.Host{MAC: m.EtherSrc, IP: m.Sender}
}

// mayDoubt reports whether port p may make picot ask the owner of the neighbour n. The isolation rules apply.
func (w *Walk) mayDoubt(s *table.Snapshot, p *table.Port, n table.Neighbor) bool {
	owner := s.FDB(p.Net, n.MAC48())
	return owner == 0 || s.Allows(w.ingress.network, p.Target(), owner)
}

// signalRouted signals that the gateway has the packet b for ip, whose neighbour n is movable.
func (w *Walk) signalRouted(s *table.Snapshot, p *table.Port, b []byte, ip packet.IP, n table.Neighbor) {
	slot, stamp := w.shared.routed.slot(s, uint64(p.Net), ip, w.Now>>routedShift)
	if slot.Load() != stamp && w.mayDoubt(s, p, n) && w.signal(p, b, snoop.Signal{Kind: snoop.Routed, IP: ip}) {
		slot.Store(stamp)
	}
}

// signalRequest signals the current ARP request or Neighbor Solicitation b, whose target has the movable
// neighbour n.
//
// It returns true if the walk must leave the answer to the agent. That is so for duplicate address detection of a
// learned address, because an answer for an owner that has left would make the new one give the address up.
func (w *Walk) signalRequest(s *table.Snapshot, p *table.Port, b []byte, n table.Neighbor) (agentAnswers bool) {
	switch m := &w.ingress.message; {
	case m.Probe:
		return w.signal(p, b, snoop.Signal{Kind: snoop.Check, IP: m.Target, MAC: m.EtherSrc}) && !n.Static()
	case w.mayDoubt(s, p, n):
		w.signalAsker(s, p, b, snoop.Request)
	}
	return false
}

// signalUnknown signals that the sender of the current frame b needs ip, an address without a binding. A frame from
// picot's own MAC is one that a guest's bridge has returned.
func (w *Walk) signalUnknown(s *table.Snapshot, p *table.Port, b []byte, ip packet.IP) {
	if from := packet.MAC(b[6:]); from != w.ingress.network.ServerMAC() && searchesFor(w.ingress.network, ip) {
		w.signalOnce(s, p, b, snoop.Signal{Kind: snoop.Unknown, IP: ip, MAC: from})
	}
}

// searchesFor reports whether picot searches the network n for the unknown address ip.
func searchesFor(n *table.NetworkView, ip packet.IP) bool {
	return n.Learning.Enabled && n.Contains(ip) && n.LetsMembersChoose()
}

// signalUnanswered is signalUnknown for the current ARP request or Neighbor Solicitation b.
func (w *Walk) signalUnanswered(s *table.Snapshot, p *table.Port, b []byte) {
	in := &w.ingress
	m := &in.message
	returned := m.EtherSrc == in.network.ServerMAC() && !in.view.FromPicot
	if !returned && !checksLinkLocal(m) && searchesFor(in.network, m.Target) {
		w.signalAsker(s, p, b, snoop.Unknown)
	}
}

// signalOwner signals that the current message b from the external port p asks for ip or claims it, if ip is movable.
func (w *Walk) signalOwner(s *table.Snapshot, p *table.Port, b []byte, ip packet.IP) {
	if n, _ := s.Neighbor(p.Net, ip); n.Movable() && w.mayDoubt(s, p, n) {
		w.signalOnce(s, p, b, snoop.Signal{Kind: snoop.Request, IP: ip})
	}
}

// signalSender signals the sender of the current ARP or ND message b, if it answers picot for a movable address, or
// uses another MAC's movable address. It reports whether the address is bound to another MAC.
func (w *Walk) signalSender(s *table.Snapshot, p *table.Port, b []byte) (conflicts bool) {
	in := &w.ingress
	m := &in.message
	mac, speaks := speaker(s, p, m)
	n, _ := s.Neighbor(p.Net, claimed(m))
	if !speaks || !n.Movable() || !in.network.Contains(claimed(m)) {
		return false
	}
	conflicts = n.MAC() != mac
	v := snoop.Signal{Kind: snoop.Claim, MAC: mac, IP: claimed(m), Router: m.Router}
	if answersPicot(in.network, m) {
		v.Kind = snoop.Answer
		w.signal(p, b, v)
	} else if conflicts {
		w.signalOnce(s, p, b, v)
	}
	return conflicts
}

// signalNotice passes the notice n, which is in the frame f from another node, to learning.
func (w *Walk) signalNotice(s *table.Snapshot, f *Frame, o *srv6.Outer, n srv6.Notice) {
	net, ok := s.NetworkByID(table.NetworkID(n.Network))
	from, known := s.NodeBySource(o.Src.Hi())
	limit := limitNotices
	if snoop.SignalKind(n.Kind) == snoop.Scan {
		limit = limitScans
	}
	switch {
	case !ok || !known || !snoop.SignalKind(n.Kind).IsNotice():
	case !w.takeForUplinks(limit):
		f.Drop(ReasonOuterRate)
	default:
		w.Signals.Put(snoop.Signal{
			Kind: snoop.SignalKind(n.Kind), Network: s.Networks[net].Name, IP: n.IP, MAC: n.MAC, Tags: n.Tags,
			Sender: n.Sender, Trail: n.Trail, Node: s.Nodes[from].Name,
		})
	}
}
