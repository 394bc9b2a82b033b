// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/fragment"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// A Network with spec.multicast copies a frame for a group to that group's members:
//
//	workload port ─ toGroup ───┬─ the external port ──────── admit.go
//	                           ├─ each member on this node ─ admit.go
//	                           └─ each node with a member ── deliver.go
//	external port ─ toGroup ───── each member on this node ─ admit.go
//	uplink ──────── fromGroup ─── each member on this node ─ admit.go
//
// FromPort and FromUplink only mark such a frame with the Next value Members. The worker gets its copies from
// BeginGroup and NextOfGroup before it sends the next frame of the batch, so nothing is queued or reordered.
//
// All ports are members of the link control groups, so VRRP and OSPF need no report and no write to the API server.
//
// A unicast copy for each member would cross the underlay many times. So the sender's node sends one copy to each node,
// which checks isolation and ingress policies for its own members. But only the sender's node knows the sender's egress
// policies. If there are any, it does send a copy for each member, addressed to that member's segment.
//
// Copies are made at once, because a queue would need memory for each port. All senders share the uplink of the
// receiving node, so a port's budget counts the members on all nodes. A frame passes for all members or for none:
// otherwise the last members of a group would never get one.
//
// A copy that is too long is fragmented if it is IPv4 without DF. Otherwise it is dropped, and causes no ICMP error.
// Announcements and the queries of a LAN are copied in the same way, after checks of their own.

const (
	// A port earns one copy in each copyCost, and can save up for copyBurst. Each member that a frame reaches costs one
	// copy, also on other nodes, except the first. So a sender causes a bounded amount of work more than by unicast.
	copyCost  = int64(time.Second) / 100_000
	copyBurst = 8000 * copyCost
	// copyOverdraft is the amount by which later fragments may exceed copyBurst. It is enough for a datagram of 64 KiB to
	// a thousand members.
	copyOverdraft = 8 * copyBurst
	// Heartbeats earn their copies separately, and can save up for more, because a router sends those of all its
	// instances at once. A longer burst would keep the worker from the frames of other tenants.
	heartbeatCopyBurst = 2 * copyBurst
	// copyLen is the number of bytes for which copyCost pays. A longer frame costs as much as several.
	copyLen = 2048
	// skipCost is the price of a member that gets no copy.
	skipCost = copyCost / 32

	// A port may send everyoneRate frames per second to all members of its network.
	everyoneRate, everyoneBurst = 100, 200
	// It may send heartbeatRate heartbeats besides. That is enough for the 255 virtual routers of each address family
	// (RFC 9568 section 5.2.3), with almost four advertisements per second each.
	heartbeatRate, heartbeatBurst = 2000, 2000
)

// fanOut is the state between BeginGroup and the last call of NextOfGroup.
type fanOut struct {
	frame  Frame
	from   *table.Port // nil for a frame from an uplink
	kind   group.Kind
	to     packet.IP           // the frame's destination, or the announced address; zero if it is not IP
	rest   []table.GroupMember // the members that have not had their turn
	member *table.GroupMember  // the member whose copy is being decided
	count  int                 // the number of members for which that copy stands
	cost   int64
	owner  [1]table.GroupMember // holds the only member for the kind OwnerRequest
	// outside stands for the external port, which is in every group. toOutside is true until it has had its turn.
	outside   table.GroupMember
	toOutside bool
	none      DropReason // why the frame ends if it has no copy; ReasonNone once it has one
	paid      bool       // true once the sender's egress rate limit has let the frame pass
	budget    limitKind  // the bucket that pays for the copies

	isFragment bool
	fragment   fragment.Fragment
	overdraws  bool // true if the frame is a later fragment that exceeds copyBurst
}

// hasOwnLimit reports whether the frame has passed a limit of lanrequests.go, which replaces that of its port's copies.
func (x *fanOut) hasOwnLimit() bool {
	return x.kind == group.Request || x.kind == group.OwnerRequest || (x.kind == group.Announcement && x.from.External)
}

// narrowedTo marks the value of Frame.Hash that is the segment of the only member for a frame from an uplink.
const narrowedTo = 1 << 32

// carried returns the kind of the frame b in network n.
func carried(n *table.NetworkView, b []byte, l *packet.Layout) group.Kind {
	if !n.Multicast.Enabled {
		return group.None
	}
	kind, to := group.Of(b, l)
	if kind == group.Broadcast && (!n.Multicast.Broadcasts || !n.IsBroadcast(to)) {
		return group.None
	}
	if relaysRequest(n, b, l) {
		return group.None
	}
	return kind
}

// toGroup handles a broadcast or multicast frame from port p. If no group carries the frame, it returns false
// and sets no verdict.
func (w *Walk) toGroup(s *table.Snapshot, p *table.Port, f *Frame, in *ingress) bool {
	if f.More != 0 {
		return false
	}
	b := f.Bytes()
	l := &in.layout
	kind := carried(in.network, b, l)
	if kind == group.None || (kind == group.NotIP && !p.External && p.Security.Enforced()) {
		return false
	}
	if src := mac48(b[6:]); src != in.portMAC && !p.External {
		if r := w.checkElsewhere(p, b, s.FDB(p.Net, src)); r != ReasonNone {
			f.Drop(r)
			return true
		}
	}
	if kind != group.Joined && !w.takeEveryone(p, b, protocol.Of(b, l).IsHeartbeat()) {
		f.Drop(ReasonGroupRate)
		w.noteCause(p, f, CauseGroupRate)
		return true
	}
	f.toMembers(kind)
	return true
}

// takeEveryone reports whether the port may send a frame to all members, and counts it if so. Heartbeats have a limit of
// their own. So a busy program beside keepalived causes no second master, and keepalived silences no other program.
func (w *Walk) takeEveryone(p *table.Port, b []byte, heartbeat bool) bool {
	limit, outside := limitEveryone, limitOutsideEveryone
	if heartbeat {
		limit, outside = limitHeartbeats, limitOutsideHeartbeats
	}
	if p.External {
		limit = outside.ofSender(b)
	}
	return w.takeFrame(p, limit)
}

// fromGroup is like toGroup, for a decapsulated frame.
func (w *Walk) fromGroup(n *table.NetworkView, f *Frame) bool {
	b, l := f.Bytes(), &w.ingress.layout
	if !packet.Parse(b, l) {
		return false
	}
	b, segment, narrowed := group.Restore(b, l)
	f.Len = len(b)
	kind := carried(n, b, l)
	if isARPOrND(b, l) && arpnd.Parse(b, l, &w.ingress.message) == arpnd.OK && carriesAnnouncement(n, b, &w.ingress) {
		kind = group.Announcement
	}
	if kind == group.None {
		return false
	}
	f.toMembers(kind)
	if narrowed {
		f.Hash = narrowedTo | uint64(segment)
	}
	return true
}

// BeginGroup prepares the copies of f, which was frame i in the last call of FromPort for the port "from", or of
// FromUplink if that is nil. f.Next must be Members. The caller must then call NextOfGroup until it returns false.
func (w *Walk) BeginGroup(s *table.Snapshot, from *table.Port, i int, f *Frame) {
	in, x := &w.ingress, &w.fan
	if from == nil {
		o := &w.outers[i]
		in.network = s.Networks[w.keys[i]>>48]
		in.outerTOS = o.TOS
		in.sender = table.RemoteSender(w.nodes[i], table.Segment(o.Arg))
	}
	b, l := f.Bytes(), &in.layout
	packet.Parse(b, l)
	_, to := group.Of(b, l)
	*x = fanOut{frame: *f, from: from, kind: f.kind, to: to, none: ReasonGroupNoMember, budget: limitCopies}
	x.frame.isCopy = true
	if l.Fragment {
		x.fragment, x.isFragment = w.readFragment(b, table.NetworkID(in.network.ID))
	}
	if isARPOrND(b, l) {
		arpnd.Parse(b, l, &in.message)
		x.to = claimed(&in.message)
		x.none = groupKind(b, l)
	} else if in.sender.External() {
		x.none = overheard(b, l)
	}
	switch x.kind {
	case group.Joined:
		x.rest = s.Group(in.network, to)
	case group.Request:
		x.rest = in.network.Relaxed
		x.none = ReasonExternalForeign
	case group.OwnerRequest:
		x.owner[0].Target = hostWith(s, from, in.message.Target)
		x.rest = x.owner[:]
	default:
		x.rest = s.Group(in.network, table.Everyone())
	}
	if from == nil {
		return
	}
	x.outside.Target = in.network.Outside
	x.toOutside = mayBroadcastOutside(s, from, in) && (x.kind == group.Announcement || isFromBoundMAC(s, from, b))
	if len(x.rest) > 0 && !x.hasOwnLimit() && w.checkCopies(from, f) != ReasonNone {
		x.rest = nil
		x.toOutside = x.toOutside && x.kind == group.Announcement // a failover must not depend on the load
		x.none = ReasonGroupRate
	}
}

// NextOfGroup sets c to the next copy with its verdict, or returns false if there is none. A frame that has no copy at
// all is returned once, with the reason. The copies share their bytes, which are valid until the next call.
func (w *Walk) NextOfGroup(s *table.Snapshot, c *Frame) bool {
	x := &w.fan
	*c = x.frame
	if w.nextMember(s) {
		x.none = ReasonNone
		w.decideCopy(s, c)
		return true
	}
	if x.none != ReasonNone {
		w.refuseGroup(c)
		return true
	}
	if x.from != nil && x.cost > copyCost && !x.hasOwnLimit() {
		cost := (x.cost - copyCost) * int64((x.frame.Len+copyLen-1)/copyLen)
		w.sharedOf(x.from).buckets[x.budget].Charge(w.Now, cost)
		if x.overdraws {
			w.sharedOf(x.from).buckets[limitOverdraft].Charge(w.Now, cost)
		}
	}
	*x = fanOut{} // an old snapshot must not stay in memory
	return false
}

// refuseGroup ends a frame that has no copy.
func (w *Walk) refuseGroup(f *Frame) {
	f.Drop(w.fan.none)
	w.fan.none = ReasonNone
	switch from := w.fan.from; {
	case from == nil:
	case f.Reason == ReasonGroupRate:
		w.noteCause(from, f, CauseGroupRate)
	case f.Reason == ReasonGroupIsolated:
		w.noteDropped(from, f, DroppedFlow{})
	}
}

// nextMember chooses the member for the next copy, or returns false if there is none.
func (w *Walk) nextMember(s *table.Snapshot) bool {
	x := &w.fan
	if x.toOutside {
		x.toOutside = false
		x.member = &x.outside
		x.count = 1
		x.cost += copyCost
		return true
	}
	fromMember := x.from != nil && !x.from.External
	for len(x.rest) > 0 && (fromMember || x.rest[0].Target.Kind() == table.KindLocal) {
		x.member = &x.rest[0]
		x.count = 1
		x.rest = x.rest[1:]
		if w.reaches(s, x.member.Target) {
			return true
		}
	}
	return false
}

// reaches reports whether a member has a right to the frame, and adds its price. A member that is away or isolated from
// the sender is no loss, so it is not counted as one.
func (w *Walk) reaches(s *table.Snapshot, member table.Target) bool {
	in, x := &w.ingress, &w.fan
	x.cost += skipCost
	if member.Kind() == table.KindRemote {
		if node := s.Node(member); node == nil || !node.Alive {
			return false
		}
	} else {
		p := s.Port(member)
		if p == nil || p.Down || p.External || member.IsHost(in.sender) {
			return false
		}
		// Port security cannot tell what such a frame does to its receiver.
		if x.kind == group.NotIP && p.Security.Enforced() {
			return false
		}
		if x.frame.Hash != 0 && x.frame.Hash != narrowedTo|uint64(p.Segment) {
			return false
		}
	}
	if !s.Allows(in.network, in.sender, member) {
		if x.none == ReasonGroupNoMember {
			x.none = ReasonGroupIsolated
		}
		return false
	}
	if in.sender.External() && !w.wantsFromOutside(s, s.Port(member)) {
		return false
	}
	x.cost += copyCost - skipCost
	return true
}

// wantsFromOutside reports whether the member at port p gets a copy of an outside host's frame. Every LAN has frames
// for all hosts, so one that a policy denies is no loss.
func (w *Walk) wantsFromOutside(s *table.Snapshot, p *table.Port) bool {
	x := &w.fan
	switch b := x.frame.Bytes(); {
	case x.kind == group.Request:
		asker := s.FDB(p.Net, mac48(b[6:]))
		return asker == 0 || s.Allows(w.ingress.network, asker, p.Target())
	case w.posesAsMember(s, p, b):
		return false
	}
	if x.kind == group.Joined || p.Policies == nil {
		return true
	}
	r := w.beginPlace(placeListener(p))
	if !w.policyVerdict(s, p, rules.Ingress, w.ingress.sender, &x.frame).Passes() {
		r = ReasonExternalGroup
	}
	w.endPlace(r)
	return r == ReasonNone
}

// decideCopy sets the verdict of the copy c for w.fan.member, as if it were a unicast frame to that member.
func (w *Walk) decideCopy(s *table.Snapshot, c *Frame) {
	x := &w.fan
	target, narrow := x.member.Target, false
	switch {
	case target.Kind() == table.KindLocal:
	case x.kind == group.OwnerRequest: // another node accepts a request only as unicast
		owner, _ := s.Neighbor(x.from.Net, w.ingress.message.Target)
		w.useOwnCopy(c)
		packet.Ethernet(c.Bytes()).SetDestination(owner.MAC())
	default:
		narrow = x.kind != group.Announcement && x.from.Policies.Isolates(rules.Egress)
		if !narrow {
			w.includeNode(s, c)
		} else if x.kind == group.NotIP {
			w.useOwnCopy(c)
			c.Len = len(group.AppendTrailer(c.Buf[c.Off : c.Off+c.Len]))
		}
	}
	switch r := w.beginPlace(uint64(target)); {
	case r != ReasonNone:
		c.Drop(r)
	case target.Kind() == table.KindLocal:
		w.admit(s, x.from, c, c.Bytes(), target)
	default:
		w.deliver(s, x.from, c, c.Bytes(), &w.ingress, target)
	}
	w.endPlace(c.Reason)
	if c.Reason == ReasonEgressLimit {
		x.rest = nil
	}
	if c.Verdict.Forwards() && (narrow || c.MTU != 0) { // fragmenting, too, changes the bytes
		w.useOwnCopy(c)
		if narrow {
			group.Narrow(c.Buf[x.frame.Off:], uint32(target.Segment()))
		}
	}
}

// useOwnCopy moves the copy c to a buffer in which its bytes may change.
func (w *Walk) useOwnCopy(c *Frame) {
	copy(w.ownCopy[c.Off:], c.Bytes())
	c.Buf = w.ownCopy
}

// includeNode lets the copy c stand for all further members on the same node.
func (w *Walk) includeNode(s *table.Snapshot, c *Frame) {
	x := &w.fan
	for ; len(x.rest) > 0 && x.rest[0].Target.Index() == x.member.Target.Index(); x.rest = x.rest[1:] {
		if member := x.rest[0].Target; w.reaches(s, member) {
			x.count++
			if x.from.Policies != nil {
				w.policyVerdict(s, x.from, rules.Egress, member, c) // this lets the member answer
			}
		}
	}
}
