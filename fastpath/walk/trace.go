// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"fmt"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// Trace holds the forwarding decision for one frame, and the results of the table lookups that led to it. The
// fields of lookups that were not made are zero.
type Trace struct {
	Verdict Verdict
	Reason  DropReason // set if the verdict is Dropped or Consumed
	// Out is the frame that the node would send: the forwarded frame, the answer, or an ICMP error. It is nil
	// if the node would send nothing.
	Out    []byte
	Port   int // the egress port's index in Snapshot.Ports, set if the verdict is Local
	Uplink int // the number of the egress uplink, set if the verdict is Remote or an ICMP error leaves by another uplink
	// Fragments is the number of IPv4 fragments into which the frame is cut, or 0. Out is the first of them.
	Fragments int
	// LaterFragment is true for a forwarded fragment other than the first. A worker would drop it if it had dropped the
	// first, which a trace cannot know.
	LaterFragment bool
	// ToAgent is true if the verdict is Answered and the agent writes the answer. Out is nil then.
	ToAgent bool
	// Outside is true if the frame goes to the external port.
	Outside bool
	// Searches is true if the frame makes learning search for an unknown address.
	Searches bool
	// RelayedTo lists the MACs to which a broadcast or multicast is relayed. The verdict is that for the first.
	RelayedTo []packet.MAC
	// GroupKind is set for a frame to a group, which has the IP address Group and that many Members. The verdict and FDB
	// are those of the first of its Copies that is sent, or else of the first.
	GroupKind group.Kind
	Group     packet.IP
	Members   int
	Copies    []GroupCopy
	// Router is the next hop that the gateway chose for a destination outside the network, or nil.
	Router *table.Router

	// Sender is the sender as the rules see it. Beyond is set if the isolation rules have dropped a packet that a router
	// outside would return to this member.
	Sender, Beyond table.Target
	// Policies has an element for each port whose policies have checked the frame.
	Policies []PolicyCheck
	// Dropped holds the reports about the frame from which the agent would make Events.
	Dropped []DroppedFlow

	// Message is the frame's ARP, RARP or ND message. Message.Op is OpNone if no such message was parsed.
	Message arpnd.Message
	// MAC is the address that was looked up in the FDB, and the field FDB is the result. For a broadcast or
	// multicast ARP or ND request, MAC is the address of the host that the request asks for.
	MAC packet.MAC
	FDB table.Target
	Net table.NetIndex

	// Outer holds the outer headers of a packet from an uplink, as far as the walk parsed them.
	Outer srv6.Outer
	// Claims holds the frame's source addresses that a worker would report for address learning. A real
	// worker would skip those that it has reported recently.
	Claims []snoop.Observation
}

// GroupCopy is the verdict of one copy of a traced frame.
type GroupCopy struct {
	To      table.Target // the first of the members for which the copy stands
	Members int
	Verdict Verdict
	Reason  DropReason
}

// PolicyCheck is the decision of one port's policies about a traced frame.
type PolicyCheck struct {
	Port      *table.Port
	Direction rules.Direction // the frame's direction as the port sees it
	Verdict   conntrack.Verdict
	// Peer and Query are the deciding question to the rules. If Asked is false, only Query.Direction is set.
	Asked bool
	Peer  table.Target
	Query rules.Query
}

// TraceOption changes what a trace assumes.
type TraceOption func(*Walk)

// AsReply makes the policies take the frame for a reply in a flow that its receiver has opened.
func AsReply(reply bool) TraceOption { return func(w *Walk) { w.policy.checker.AsReply = reply } }

// tracePolicies records the verdict of a port's policies, with the question in w.policy.asked that has led to it.
func (w *Walk) tracePolicies(p *table.Port, d rules.Direction, v conntrack.Verdict) {
	c := PolicyCheck{Query: rules.Query{Direction: d}}
	for _, asked := range w.policy.asked {
		// The other direction is tried last, so it explains a denial only if the frame's own was not asked.
		if v.Passes() || !c.Asked || asked.Query.Direction == d {
			c = asked
		}
	}
	c.Port = p
	c.Direction = d
	c.Verdict = v
	w.policy.checks = append(w.policy.checks, c)
	w.policy.asked = nil
}

// TracePort returns what a worker would do with a frame from port p. It uses a temporary Walk, so it affects
// neither the workers' rate limits nor learning. Any goroutine may call it. Each call allocates a few hundred
// kilobytes.
func TracePort(s *table.Snapshot, p *table.Port, l Limits, frame []byte, options ...TraceOption) (Trace, error) {
	w, f, err := newTraceWalk(p.ID.Index()+1, l, frame, options)
	if err != nil {
		return Trace{}, err
	}
	suppressor, err := snoop.NewSuppressor(snoop.DefaultSuppressorOptions())
	if err != nil {
		return Trace{}, err
	}
	w.Snoop(p.ID, suppressor)
	w.FromPort(s, p, f)
	if f[0].Next == Members {
		return w.traceGroup(s, p, &f[0]), nil
	}
	t := w.trace(&f[0])
	if w.relayed {
		t.RelayedTo = []packet.MAC{t.MAC}
	}
	for _, b := w.NextCopy(s); b != nil; _, b = w.NextCopy(s) {
		t.RelayedTo = append(t.RelayedTo, packet.MAC(b))
	}
	return t, nil
}

// TraceUplink returns what a worker would do with a frame that the given uplink's XDP program passed to it.
// Like TracePort, it has no side effects.
func TraceUplink(s *table.Snapshot, uplink int, l Limits, frame []byte, options ...TraceOption) (Trace, error) {
	w, f, err := newTraceWalk(1, l, frame, options)
	if err != nil {
		return Trace{}, err
	}
	w.FromUplink(s, uplink, f)
	if f[0].Next == Members {
		return w.traceGroup(s, nil, &f[0]), nil
	}
	return w.trace(&f[0]), nil
}

// traceGroup is like the method trace, for a frame whose Next is Members.
func (w *Walk) traceGroup(s *table.Snapshot, from *table.Port, f *Frame) (t Trace) {
	w.BeginGroup(s, from, 0, f)
	claims := w.Observations.Take()
	kind := w.fan.kind
	to := w.fan.to
	members := len(w.fan.rest)
	var copies []GroupCopy
	for c := new(Frame); w.NextOfGroup(s, c); w.policy.checks, w.policy.asked = nil, nil {
		var member table.Target
		if c.Reason.Info().Stage != StageGroup {
			member = w.fan.member.Target
			copies = append(copies, GroupCopy{member, w.fan.count, c.Verdict, c.Reason})
		}
		if len(copies) <= 1 || (c.Verdict.Forwards() && !t.Verdict.Forwards()) {
			t = w.trace(c)
			t.Out = slices.Clone(t.Out)
			t.FDB = member
		}
	}
	t.Claims = claims
	t.GroupKind = kind
	t.Group = to
	t.Members = members
	t.Copies = copies
	return t
}

// newTraceWalk returns a new Walk, and a copy of frame with the headroom that a worker would provide.
func newTraceWalk(ports int, l Limits, frame []byte, options []TraceOption) (*Walk, []Frame, error) {
	if len(frame) > MaxLen {
		return nil, nil, fmt.Errorf("trace a frame of %d bytes: the limit is %d", len(frame), MaxLen)
	}
	buf := make([]byte, Headroom+MaxLen)
	copy(buf[Headroom:], frame)
	w := New(ports, l)
	w.tracing = true
	for _, set := range options {
		set(w)
	}
	return w, []Frame{{Buf: buf, Off: Headroom, Len: len(frame)}}, nil
}

// trace builds the Trace of the frame f from its verdict and the results of the table lookups. The
// Walk must have just processed f, and no other frame with it.
func (w *Walk) trace(f *Frame) Trace {
	t := Trace{
		Verdict: f.Verdict, Reason: f.Reason, ToAgent: f.ToAgent(), Router: w.router,
		Outside: w.outside,
		Sender:  w.ingress.sender, Beyond: w.beyond, Policies: w.policy.checks,
		Outer: w.outers[0], Claims: w.Observations.Take(), Dropped: w.DroppedFlows.Take(),
		Message: w.ingress.message,
		MAC:     packet.MACFromUint64(w.keys[0]), FDB: w.targets[0], Net: table.NetIndex(w.keys[0] >> 48),
	}
	t.LaterFragment = len(w.forwarded) > 0 && !w.forwarded[0].fragment.First
	t.Searches = slices.ContainsFunc(w.Signals.Take(), func(v snoop.Signal) bool { return v.Kind == snoop.Unknown })
	switch f.Next {
	case Port:
		t.Port = int(f.Port)
	case Uplink:
		t.Uplink = int(f.Uplink)
	}
	if f.MTU != 0 {
		var x Fragmenter
		t.Fragments = x.Begin(f)
		*f = x.Next()
	}
	if f.Next != Free {
		t.Out = f.Bytes()
	}
	return t
}
