// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Two hosts that use one MAC or address, or a loop, move a binding back and forth. Each move is a write to the API
// server and a watch event for every node of the network, so one rate limit applies to learned and virtual bindings.
// A move above the limit waits, and is not dropped: a host may announce itself only once. Every node counts the moves
// that its watch reports, so the limit needs no field in the API and no common clock.
//
// The host that has lost a binding stays a claimant (candidates.go), and gets it back when the other falls silent.
//
// EVPN freezes a MAC that moves too often (RFC 7432 section 15.1). But a leader election causes such moves too. A
// freeze also outlasts the conflict, and half of the time it leaves the MAC at the wrong host. picot only has to
// protect the API server, and a rate limit does that. Test: TestBindingFollowsWhenAConflictEnds.

const (
	// A binding moves once per moveEvery, after a burst of moveBurst.
	moveEvery, moveBurst = second, 10
	// Two hosts are a duplicate if both have answered probes for duplicateAfter. A failover is over sooner.
	duplicateAfter = 2 * second
	// conflictFor is how long after its last sign a conflict is reported.
	conflictFor = 10 * second
)

// countMove counts a move of e against its limit. Moves that other nodes make above the limit leave no debt, so a
// move never waits longer than moveEvery after the one before.
func (c *Core) countMove(e *entry) {
	e.moves = min(max(e.moves, pace(c.now.Mono))+moveEvery, pace(c.now.Mono+moveBurst*moveEvery))
}

// nextMove returns the earliest time at which e may move.
func (e *entry) nextMove() int64 {
	return int64(e.moves) - (moveBurst-1)*moveEvery
}

// onMove is called when the stored binding of e, which was old, has moved to another port.
func (c *Core) onMove(e *entry, old *model.Binding) {
	ours := e.b.Node == c.node
	if !c.movable(e) || (e.b.Virtual && ours) { // sendTake has counted the latter
		return
	}
	// One frame can move a MAC with all its addresses. If that happens again and again, they count as changes too.
	again := e.moves != 0 && c.now.Mono-int64(e.moves) < c.opt.Expiry.Nanoseconds()
	followed := e.key.IsNeighbor() && old.MAC == e.b.MAC
	if p := c.portOf[e.b.Endpoint.EndpointKey]; ours && p != nil && again && followed {
		p.changes.take(c.now.Mono, changeEvery, math.MaxInt64)
	}
	c.countMove(e)
}

// delayedMove records that a move to a local endpoint had to wait.
type delayedMove struct {
	to model.EndpointKey
	at int64
}

// moveWaits reports whether the move of e to a local endpoint must wait for the limit, and then sets a timer.
func (c *Core) moveWaits(e *entry, to model.EndpointKey) bool {
	if c.now.Mono >= e.nextMove() {
		return false
	}
	c.delayed[e.key] = delayedMove{to, c.now.Mono}
	c.wakeAt(e.nextMove())
	return true
}

// move returns the write that moves the learned binding e to the port of its claim, unless the move must wait.
func (c *Core) move(e *entry) (model.Op, model.Binding) {
	b := c.wantedBinding(e)
	if c.moveWaits(e, b.Endpoint.EndpointKey) {
		return 0, model.Binding{}
	}
	b.Moves = min(e.b.Moves, math.MaxInt32-1) + 1
	return model.OpMove, b
}

// announcement is the latest announcement of a virtual address by a local endpoint.
type announcement struct {
	Take
	at   int64 // the time of the frame
	sent bool  // false while it waits for the limit
}

// Announce processes a worker's observation that an endpoint has announced one of its virtual addresses.
func (c *Core) Announce(o snoop.Observation, now Now) {
	c.now = now
	p := c.ports[o.Port]
	if p == nil || c.endpoints[p.Endpoint] == nil {
		return
	}
	ep := c.endpoints[p.Endpoint]
	k := model.IPKey(ep.Network, o.IP)
	// The announcement may have waited for this agent or for the API server, and the address may have moved since.
	if e := c.entries[k]; e != nil && now.Mono-o.Time > moveEvery && c.observedAfter(e, o.Time) {
		c.stats.Stale++
		return
	}
	c.announce(Take{Endpoint: ep.EndpointRef, Key: k, Router: o.Flags&snoop.AdvertRouter != 0}, o.Time)
}

// announce requests t as soon as the limit allows. It replaces an announcement that still waits.
func (c *Core) announce(t Take, at int64) {
	e := c.entries[t.Key]
	if e == nil || !e.have {
		c.out.Takes = append(c.out.Takes, t)
		return
	}
	stored := e.b.Endpoint == t.Endpoint && (e.b.Router == model.RouterYes) == t.Router
	switch {
	case e.announced != nil && e.announced.Take == t && e.announced.sent:
		e.announced.at = at
		c.out.Takes = append(c.out.Takes, t) // its write is slow, and has been counted
	case stored:
		c.local(e).announced = nil
		c.out.Takes = append(c.out.Takes, t) // this cancels the write of an earlier announcement
	default:
		c.local(e).announced = &announcement{Take: t, at: at}
		c.sendTake(e)
	}
	c.reconcile(e)
}

// sendTake requests the waiting announcement of e, if the limit allows that.
func (c *Core) sendTake(e *entry) {
	a := e.announced
	switch {
	case a == nil:
	case c.ref(a.Endpoint.EndpointKey) != a.Endpoint:
		e.announced = nil // the endpoint is gone
	case !a.sent && !c.moveWaits(e, a.Endpoint.EndpointKey):
		a.sent = true
		c.countMove(e)
		c.out.Takes = append(c.out.Takes, a.Take)
	}
}

// noteOwnerAnswer records that the owner has answered a probe, which the answer of the claimant x may have caused.
func (x *claimant) noteOwnerAnswer(now int64) {
	if x.answered == 0 || now-x.answered > claimEvery {
		return
	}
	if x.bothAt == 0 || now-x.bothAt >= conflictFor {
		x.bothSince = now
	}
	x.bothAt = now
	x.answered = 0
}

// isOtherCard reports whether the host with this MAC on port p is another card of the workload that has the address e.
// Linux answers for an address on all its cards, which is no conflict.
func (c *Core) isOtherCard(e *entry, p *port, mac packet.MAC) bool {
	card, owner := c.endpoints[p.Endpoint], c.endpoints[e.b.Endpoint.EndpointKey]
	if e.b.Node != c.node || owner == nil || owner.Namespace != card.Namespace {
		return false
	}
	return mac == card.MAC && e.b.MAC == owner.MAC && workloadOf(card) == workloadOf(owner)
}

// workloadOf returns the VM's instance ID or the pod's name, or else the name of the endpoint itself.
func workloadOf(ep *model.Endpoint) string {
	return cmp.Or(ep.InstanceID, strings.TrimSuffix(ep.Name, path.Ext(ep.Name)))
}

// conflictFindings returns one finding for each local endpoint that competes with another for a MAC or an address.
func (c *Core) conflictFindings(now Now) (all finding.List) {
	rivals := map[model.EndpointKey]map[string]bool{}
	for k, d := range c.delayed {
		if now.Mono-d.at >= conflictFor {
			delete(c.delayed, k)
		} else {
			addToSet(rivals, d.to, k.String())
		}
	}
	for e := range c.unconfirmed {
		if e.inquiry == nil {
			continue
		}
		for _, x := range e.inquiry.claimants {
			duplicate := x.bothAt-x.bothSince >= duplicateAfter && now.Mono-x.bothAt < conflictFor
			if p := c.ports[x.port]; p != nil && duplicate {
				addToSet(rivals, p.Endpoint, e.key.String())
			}
		}
	}
	for at, keys := range rivals {
		cause := slices.Min(slices.Collect(maps.Keys(keys))) + " is in use on this port and on another"
		if len(keys) > 1 {
			cause += fmt.Sprintf(", like %d more", len(keys)-1)
		}
		all = append(all, finding.Finding{
			Code: finding.DuplicateAddress, Object: objectOf(at), Severity: finding.Workload, Cause: cause,
			Remedy: "remove it from one of the two hosts, or remove the loop between the ports; picot show moves -o wide names the other port",
		})
	}
	return all
}
