// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"
	"hash/maphash"
	"sync/atomic"

	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A tenant can read neither counters nor captures. So the walk describes a few of the frames that it drops by design,
// and the agent records Events about them on the workload.

// DroppedFlow describes frames of a workload that were dropped for the same reason. It has no source port, so that all
// attempts to reach one service are equal.
type DroppedFlow struct {
	Peer      packet.IP // the address of the other end; see also CauseAddress
	Port      table.PortID
	MAC       packet.MAC // the outside host, for CauseConflict and CauseHostInRange; or the DHCP client
	EtherType uint16
	Service   uint16 // the destination port of TCP, UDP or SCTP, or 0
	Reason    DropReason
	Cause     Cause
	Protocol  protocol.ID
	Proto     uint8
	IP        bool
	Inbound   bool // true if the frames were for the workload, and false if it sent them
	// Continued is true for TCP segments other than a SYN. Service is 0 then, because either port could be the server's.
	Continued bool
	// Unreadable is true if the frames were dropped because a policy cannot be applied to their headers.
	Unreadable bool
}

const (
	// In each direction a port reports droppedRate flows per second, and none of its last droppedBurst flows again
	// within droppedRepeat. So one busy flow does not hide the others.
	droppedRate   = 1
	droppedBurst  = 8
	droppedRepeat = 5e9 // nanoseconds
	// Causes have a limit of their own, with a longer memory. Programs repeat their frames for ever, and must leave
	// tokens for a program that sends only one.
	causeBurst     = 16
	causeRepeat    = 60e9
	droppedPerPort = 48
	maxDropped     = 4096
)

// recentFlows holds the hashes of the flows that a port has reported last. All workers share it. Two that drop the same
// flow at the same moment may both report it.
type recentFlows struct {
	hashes [causeBurst]atomic.Uint32
	added  atomic.Uint32
	until  atomic.Int64 // the time at which the hashes are cleared
}

// has reports whether the flow was added in the current period, which lasts for the time "repeat".
func (x *recentFlows) has(hash uint32, now, repeat int64) bool {
	if until := x.until.Load(); now >= until && x.until.CompareAndSwap(until, now+repeat) {
		for i := range x.hashes {
			x.hashes[i].Store(0)
		}
	}
	for i := range x.hashes {
		if x.hashes[i].Load() == hash {
			return true
		}
	}
	return false
}

func (x *recentFlows) add(hash uint32) { x.hashes[x.added.Add(1)%causeBurst].Store(hash) }

// dropSeparated drops a frame that the isolation rules deny. Only its sender gets an Event, if that is the port "from".
func (w *Walk) dropSeparated(from *table.Port, f *Frame) {
	f.Drop(ReasonSegment)
	if from != nil {
		w.noteDropped(from, f, DroppedFlow{})
	}
}

// DenyingPolicies returns the policies of port p that can have dropped a frame for reason r. If none isolates the
// frame's direction, it was a reply, which those of the other direction decide.
func DenyingPolicies(p *table.Port, r DropReason) []*model.Policy {
	d := rules.Egress
	if r == ReasonPolicyIngress {
		d = rules.Ingress
	}
	if !p.Policies.Isolates(d) {
		d = d.Reverse()
	}
	return p.Policies.Selecting(d)
}

// noteDropped reports the dropped frame f of the workload at port p, unless the port has reported too many. The caller
// sets only Inbound and Unreadable in d.
func (w *Walk) noteDropped(p *table.Port, f *Frame, d DroppedFlow) {
	var l packet.Layout
	if !packet.Parse(f.Bytes(), &l) || d.describe(f.Bytes(), &l) {
		w.sample(p, f, d)
	}
}

// sample passes d to the agent, unless port p has reported the same flow lately, or too many others. Of the frames of
// a LAN, it reports only heartbeats.
func (w *Walk) sample(p *table.Port, f *Frame, d DroppedFlow) {
	if p.External && !d.LosesHeartbeats() {
		return
	}
	d.Port = p.ID
	d.Reason = f.Reason
	port := w.sharedOf(p)
	recent, limit := &port.droppedOut, limitDroppedOut
	repeat := int64(droppedRepeat)
	switch {
	case d.Cause != CauseRules:
		recent, limit = &port.causes, limitCauses
		repeat = causeRepeat
	case d.Inbound:
		recent, limit = &port.droppedIn, limitDroppedIn
	}
	hash := uint32(maphash.Comparable(w.shared.seed, d.Key())) | 1
	if !recent.has(hash, w.Now, repeat) && w.take(p, limit) {
		recent.add(hash)
		w.DroppedFlows.Put(d)
	}
}

// describe fills d from the headers of frame b. It returns false for a later fragment and a TCP reset, which only
// follow other frames.
func (d *DroppedFlow) describe(b []byte, l *packet.Layout) bool {
	const (
		tcpFlags = 13
		syn      = 0x02
		rst      = 0x04
		ack      = 0x10
	)
	d.Protocol = protocol.Of(b, l)
	d.EtherType = l.EtherType
	d.Proto = l.Proto
	d.IP = l.L3Len != 0
	if !d.IP {
		return true
	}
	switch {
	case d.Inbound:
		d.Peer = l.Source
	case l.IsIPv4():
		d.Peer = packet.IPv4(b[l.L3:]).Destination()
	default:
		d.Peer = packet.IPv6(b[l.L3:]).Destination()
	}
	if l.L4 == 0 || l.L4+4 > l.End() {
		return !l.Fragment || l.FirstFragment
	}
	switch t := b[l.L4:l.End()]; {
	case l.Proto == packet.ProtoTCP && len(t) > tcpFlags && t[tcpFlags]&(syn|ack) != syn:
		d.Continued = true
		return t[tcpFlags]&rst == 0
	case l.Proto == packet.ProtoTCP, l.Proto == packet.ProtoUDP, l.Proto == packet.ProtoSCTP:
		d.Service = binary.BigEndian.Uint16(t[2:])
	}
	return true
}
