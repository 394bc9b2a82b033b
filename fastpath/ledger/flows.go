// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// This file identifies the flow of a frame, for "picot observe". Drops are always logged. Logging the remaining frames slows
// the worker, so that happens only while Options.Watchers is not 0.

// FlowLogs returns the log of the drops, and that of the other frames. The worker must call Tick of each regularly.
func (l *Ledger) FlowLogs() [2]*flowlog.Log { return [2]*flowlog.Log{l.dropped, l.passed} }

// logPassed logs the current frame, unless the walk has dropped it. It leaves out the nodes' own probes.
func (l *Ledger) logPassed(f *walk.Frame) {
	k := flowlog.Key{Sender: l.currentSender(), Verdict: f.Verdict, Reason: f.Reason}
	if f.Verdict != walk.Dropped && k.Sender.Network != 0 {
		k.ReadFrame(f, k.Sender.Port == 0)
		l.passed.Add(&k, f.Segments(), l.options.Walk.Now)
	}
}

// readFlow sets the sender and the headers of lost frames in k.
func (l *Ledger) readFlow(k *flowlog.Key, x *loss) {
	if x.reason == walk.ReasonPolicyIngress {
		k.DeniedBy = x.to.Port
	}
	if x.frame != nil {
		k.Sender = l.currentSender()
		// If the outer headers were rejected, the frame has no workload's addresses.
		if k.Sender.Port != 0 || k.Sender.Network != 0 {
			k.ReadFrame(x.frame, k.Sender.Port == 0)
		}
		return
	}
	k.Sender = l.senderAt(int(x.Ingress))
	b := l.headersOf(&x.Packet)
	switch to := l.tables.PortByID(x.to.Port); {
	case x.to.isUplink():
		b = flowlog.Inner(b)
	case k.Sender.Port != 0:
	case x.unread:
		return // nothing has checked the outer headers
	case to != nil && len(b) >= packet.EthernetLen:
		// The outer headers are gone, so only the source MAC can identify the sender on the other node.
		k.Sender.Network = to.Network
		if t := l.tables.FDB(to.Net, packet.Ethernet(b).Source48()); t.Kind() == table.KindRemote {
			k.Sender.Node = table.NodeIndex(t.Index())
			k.Sender.Segment = t.Segment()
		}
	}
	k.Read(b)
}

// senderAt returns what a row tells about the sender of a frame.
func (l *Ledger) senderAt(row int) flowlog.Sender {
	from := l.DeviceAt(row)
	if uplink, ok := from.Uplink(); ok {
		return flowlog.Sender{Uplink: uint8(uplink)}
	}
	return flowlog.Sender{Port: from.Port, Network: l.networkOf(from)}
}

// currentSender returns the sender of the current frame.
func (l *Ledger) currentSender() flowlog.Sender {
	s := l.senderAt(l.ingressRow())
	if l.ingressRow() >= l.options.FirstUplink {
		s.Network, s.Node, s.Segment = l.options.Walk.SenderOf(l.index)
	}
	return s
}
