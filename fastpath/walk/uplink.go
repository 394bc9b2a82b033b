// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// outerReasons maps each decapsulation failure of package srv6 to its drop reason.
var outerReasons = [srv6.NumReasons]DropReason{
	srv6.Runt: ReasonRunt, srv6.NotIPv6: ReasonOuter, srv6.BadVersion: ReasonOuter, srv6.BadLength: ReasonOuter,
	srv6.NotOurs: ReasonOuterSID, srv6.SIDBits: ReasonOuterSID, srv6.FunctionUnknown: ReasonOuterSID,
	srv6.HeaderCut: ReasonOuter, srv6.SegmentsLeft: ReasonOuterSegments, srv6.Option: ReasonOuterOption, srv6.UpperLayer: ReasonOuterUpper,
	srv6.InnerRunt: ReasonInner, srv6.ICMP: ReasonOuterICMP,
}

// FromUplink sets the verdicts of at most table.Batch frames that the given uplink received. Each frame is
// decapsulated and delivered to a local port, answered, or dropped. It is never forwarded to an uplink; only
// answers and ICMP errors go back there.
func (w *Walk) FromUplink(s *table.Snapshot, uplink int, frames []Frame) {
	mac := s.UplinkMAC(uplink)
	n := min(len(frames), table.Batch)
	for i := range frames[:n] {
		w.keys[i], w.reasons[i] = checkOuter(s, mac, &frames[i], &w.outers[i], &w.nodes[i])
	}
	s.FDBBatch(&w.keys, n, &w.targets)
	w.policy.batch++
	w.forwarded = w.forwarded[:0]
	for i := range frames[:n] {
		f := &frames[i]
		if r := w.reasons[i]; r != ReasonNone {
			f.Drop(r)
			w.answerOuter(s, f, &w.outers[i])
			continue
		}
		w.ingress.sender = table.RemoteSender(w.nodes[i], table.Segment(w.outers[i].Arg))
		w.deliverInner(s, uplink, f, &w.outers[i], w.targets[i], table.NetIndex(w.keys[i]>>48))
		if w.decision.open {
			w.endFrame(f)
		}
	}
}

// DecidesTogether reports whether the verdict of FromUplink for f, the first of several segments, may stand for all. That
// is so if they are for a local port, whose MTU and rate limit now have room for all of them, and they are not DHCP.
func (w *Walk) DecidesTogether(s *table.Snapshot, uplink int, f *Frame) bool {
	o := &w.outers[0]
	key, r := checkOuter(s, s.UplinkMAC(uplink), f, o, &w.nodes[0])
	if r != ReasonNone {
		return false
	}
	b := f.Bytes()[o.Inner:o.End]
	target := s.FDB(table.NetIndex(key>>48), mac48(b))
	if target.Kind() != table.KindLocal {
		return false
	}
	to := s.Port(target)
	if to == nil || (to.MTU != 0 && len(b)-packet.EthernetLen > portMTU(to, b)) {
		return false
	}
	// Policies exempt DHCP by the content of each message, which the first one cannot show for the others.
	if s.Networks[to.Net].DHCP.ServerInNetwork && isToDHCPPort(b) {
		return false
	}
	return to.Ingress == nil || to.Ingress.Holds(w.Now, chargedLen(f))
}

// isToDHCPPort reports whether the frame b is UDP to a port of DHCP, DHCPv6 or PXE.
func isToDHCPPort(b []byte) bool {
	var l packet.Layout
	if !packet.Parse(b, &l) || l.Proto != packet.ProtoUDP {
		return false
	}
	switch udpDestination(b, &l) {
	case dhcpServer, dhcpClient, dhcp6Server, dhcp6Client, pxeServer:
		return true
	}
	return false
}

// Decapsulated returns the offset of the inner frame and its network, for frame i of the last call to
// FromUplink. Both are 0 if the outer headers were rejected.
func (w *Walk) Decapsulated(i int) (inner int, network table.NetworkID) {
	if w.reasons[i] != ReasonNone {
		return 0, 0
	}
	return w.outers[i].Inner, table.NetworkID(w.outers[i].Network)
}

// SenderOf returns the network, node and segment of the workload that sent frame i of the last call to FromUplink.
// All are 0 if the outer headers were rejected.
func (w *Walk) SenderOf(i int) (table.NetworkID, table.NodeIndex, table.Segment) {
	if w.reasons[i] != ReasonNone {
		return 0, 0, 0
	}
	return table.NetworkID(w.outers[i].Network), w.nodes[i], table.Segment(w.outers[i].Arg)
}

// checkOuter checks the outer headers, stores the node that sent them, and returns the FDB key of the inner frame.
func checkOuter(s *table.Snapshot, uplinkMAC uint64, f *Frame, o *srv6.Outer, node *table.NodeIndex) (uint64, DropReason) {
	b := f.Bytes()
	// Drop frames that are not addressed to the uplink's MAC. An uplink in promiscuous mode receives frames
	// for other hosts when a switch floods them (RFC 894, IEEE 802.3 section 3.2.4).
	if len(b) >= packet.EthernetLen && !forUplink(uplinkMAC, mac48(b)) {
		return 0, ReasonOuterMAC
	}
	if r := srv6.Decap(b, s.Self, s.Function, o); r != srv6.OK {
		return 0, outerReasons[r]
	}
	var known bool
	*node, known = s.NodeBySource(o.Src.Hi())
	if !known {
		return 0, ReasonOuterSource
	}
	net, ok := s.NetworkByID(table.NetworkID(o.Network))
	if !ok {
		if _, ok := srv6.ParseProbe(b, o); ok {
			return 0, ReasonOuterProbe
		}
		return 0, ReasonOuterNetwork
	}
	return table.FDBKey(net, mac48(b[o.Inner:])), ReasonNone
}

// forUplink reports whether dst is the uplink's MAC. While that MAC is unknown (0), it accepts any unicast
// address.
func forUplink(uplinkMAC, dst uint64) bool {
	return dst == uplinkMAC || (uplinkMAC == 0 && dst&groupBit == 0)
}

// deliverInner checks a decapsulated frame and directs it to its local target port, or drops it.
func (w *Walk) deliverInner(s *table.Snapshot, uplink int, f *Frame, o *srv6.Outer, target table.Target, net table.NetIndex) {
	f.Len = o.End - o.Inner
	f.Off += o.Inner
	b := f.Bytes()
	if len(b) < packet.EthernetLen {
		f.Drop(ReasonInner)
		return
	}
	if src := mac48(b[6:]); src&groupBit != 0 || src == 0 {
		f.Drop(ReasonInner)
		return
	}
	if packet.MayBeFragment(b) && w.dropsWithFirst(f, table.NetworkID(o.Network)) {
		return
	}
	if target.Kind() != table.KindLocal {
		if b[0]&1 == 0 {
			f.Drop(ReasonNotLocal)
		} else if !w.fromGroup(s.Networks[net], f) {
			f.Drop(ReasonInnerGroup)
		} else if s.Networks[net].Outside != 0 {
			w.heardInside(s, net, b)
		}
		return
	}
	in := &w.ingress
	in.network = s.Networks[net]
	in.outerTOS = o.TOS
	if in.network.Outside != 0 {
		w.heardInside(s, net, b)
	}
	w.admit(s, nil, f, b, target)
	if f.Verdict == Dropped && f.Reason == ReasonTooBig {
		w.replyTooBigToNode(s, uplink, f, &in.layout, o, net, target.Segment(), portLimit(s.Port(target), f, &in.layout))
	}
}

// answerOuter handles packets that are addressed to the SID itself. It answers probes and echo requests (RFC
// 9259), and sends a Parameter Problem where RFC 8986 sections 4.1.1 and 4.9 require one. All uplinks share
// one rate limit, but requests from known nodes have a separate limit.
func (w *Walk) answerOuter(s *table.Snapshot, f *Frame, o *srv6.Outer) {
	b := f.Bytes()
	switch f.Reason {
	case ReasonOuterProbe:
		w.answerProbe(s, f, o)
	case ReasonOuterICMP:
		if w.noteEcho(s, b) {
			return
		}
		limit := limitUplinkICMP
		if _, known := s.NodeBySource(o.Src.Hi()); known {
			limit = limitPeers
		}
		if !w.takeForUplinks(limit) {
			f.Drop(ReasonOuterRate)
			return
		}
		if n, ok := srv6.EchoReply(b); ok {
			f.reply(n)
		}
	case ReasonOuterSegments, ReasonOuterUpper, ReasonOuterOption:
		code := byte(srv6.CodeErroneousHeader)
		switch {
		case f.Reason == ReasonOuterUpper:
			code = srv6.CodeUpperLayer
		case f.Reason == ReasonOuterOption && !o.Report:
			return
		case f.Reason == ReasonOuterOption:
			code = srv6.CodeOption
		}
		if !w.takeForUplinks(limitUplinkICMP) {
			return
		}
		if n, ok := srv6.ParameterProblem(b, code, o.Pointer, s.Self, len(f.Buf)-f.Off); ok {
			f.Len, f.Next = n, Back
		}
	}
}
