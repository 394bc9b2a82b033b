// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"fmt"
	"math"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
)

// During a live migration a VM has two endpoints with the same instance ID, MAC and addresses. One of them
// owns the FDBEntry and gets the frames. The other is dormant: its port is open, and it gets none.
//
// When the guest announces itself at the dormant endpoint, that endpoint's node takes over the FDBEntry.
// This single write moves the traffic, and it needs nothing from the other node's agent. The Neighbors follow
// afterwards; their MAC does not change, so traffic does not wait for them. If the transport allows it, traffic does not
// wait for the write either, because the other nodes get a notice ([StaticOptions.Announce]).
//
// The former owner is then dormant itself. Its port stays open, because a migration can fail late. It then gets the
// bindings back when the target's endpoint is deleted.
//
// If the migration fails just after the announcement, traffic returns to the source as soon as the guest announces itself
// there. Otherwise it returns [source.NoticeLifetime] after the target's port has closed, unless the move was stored.
//
// Any endpoint with the VM's instance ID may take over. If the source's agent had to name the target, a migration would
// fail while that agent restarts. The price is that a compromised node can take a VM's bindings, as it can take learned
// ones.

// arrival is the state of a dormant endpoint.
type arrival struct {
	uid string // uid is the UID of the endpoint.
	// watched is true if this process made the endpoint dormant, and so cannot have missed an announcement.
	watched bool
	// incoming is true once a guest has arrived from another CNI plugin (incoming.go).
	incoming bool
	// entry is the stored FDBEntry at the time when the guest arrived, and count is the status.moves that it gets by
	// this move. The count is 0 until the guest has arrived.
	entry model.Binding
	count int32
	// elsewhere is the latest other place of the MAC that the endpoint has seen, and elsewhereSince is when it first did.
	elsewhere      place
	elsewhereSince time.Time
}

// place identifies one stay of a VM on a node.
type place struct {
	node  string
	moves int32
}

// lastFramesWithin is how long after a guest's departure the agent may still read frames that it sent before.
const lastFramesWithin = time.Second

// noteHolder records that the FDBEntry "holder" places the MAC of the endpoint e elsewhere.
func (a *arrival) noteHolder(e *resolve.Endpoint, holder *model.Binding) {
	at := place{holder.Node, holder.Moves}
	if at == a.elsewhere {
		return
	}
	leftBeforeStart := a.elsewhere == place{} && readyReason(e) == v1alpha1.ReasonMigrated
	if !leftBeforeStart {
		a.elsewhereSince = time.Now()
	}
	a.elsewhere = at
}

// believesFrame reports whether an ordinary frame shows that the guest runs at the dormant endpoint e. "stored" is the
// FDBEntry of its MAC.
//
// In a pod, an ordinary frame does not move the VM, because the target pod's own network stack has the same MAC, and may
// send before the guest arrives. The exception is an agent that has restarted, and so may have missed the announcement.
// An endpoint without a pod may also be one that the guest has left earlier, so its frames count only after
// lastFramesWithin.
func (a *arrival) believesFrame(e *resolve.Endpoint, stored *model.Binding) bool {
	// The stored reason is outdated if the guest has come and gone while the API server was away.
	hasLeft := a.count != 0 && a.entry.Version.UID == stored.Version.UID
	isTarget := readyReason(e) == v1alpha1.ReasonStandby && !hasLeft
	if e.Attachment != "" {
		return isTarget && !a.watched
	}
	return isTarget || time.Since(a.elsewhereSince) >= lastFramesWithin
}

// supersedes reports whether the guest has arrived after the move that the stored FDBEntry r shows. That is so if r has
// kept its owner since the arrival, or shows an earlier migration that was stored late. So a late announcement cannot undo
// the next migration.
func (a *arrival) supersedes(r *model.Binding) bool {
	switch {
	case a.count == 0 || r.Version.UID != a.entry.Version.UID:
		return false
	case r.Moves <= a.entry.Moves: // a restore of etcd lowers the count
		return r.Endpoint == a.entry.Endpoint
	}
	return a.entry.Moves < r.Moves && r.Moves < a.count
}

// Migrated reports that a dormant endpoint has sent a frame from the VM's MAC. If the frame shows that
// the guest runs there, the endpoint takes over the VM's MAC and IP addresses.
//
// An announcement always shows that. In a pod, any other frame may come from the pod's own network stack, which has
// the same MAC. Such a frame counts only at the target of a migration, and only if the announcement may have come while
// no agent was running. Without a pod every frame counts, unless the guest may have sent it just before it left.
func (p *Static) Migrated(ref model.EndpointRef, announced bool) {
	e, ok := p.o.Source.Endpoint(ref.EndpointKey)
	if !ok || e.UID != ref.UID {
		return
	}
	p.noteMigratedGuest(&e, announced)
	p.noteIncomingGuest(&e, announced)
}

// noteMigratedGuest is the part of [Static.Migrated] for a guest that comes from another endpoint.
func (p *Static) noteMigratedGuest(e *resolve.Endpoint, announced bool) {
	k := model.MACKey(e.Network, e.MAC)
	stored, _, _ := p.o.Source.Stored(k)
	holder := p.otherHolder(e)
	if holder == nil {
		return
	}
	var arrived bool
	p.updateArrival(e, func(a *arrival) {
		a.noteHolder(e, holder)
		arrived = announced || a.believesFrame(e, &stored)
		if arrived {
			a.entry = stored
			a.count = nextCount(holder.Moves)
		}
	})
	if arrived {
		if move, started := p.o.Source.StartMove(e, nextCount(holder.Moves)); started {
			p.o.Announce(move)
		}
		p.enqueue(source.BindingObject(k))
	}
}

// otherHolder returns the FDBEntry by which this node forwards to the MAC of e, if that names another endpoint of the same
// VM. Otherwise it returns nil. The entry differs from the stored one while a move is not stored.
func (p *Static) otherHolder(e *resolve.Endpoint) *model.Binding {
	holder, ok := p.o.Source.Holder(model.MACKey(e.Network, e.MAC))
	if !ok || e.Owns(&holder) || !holder.MayMigrateTo(&e.Endpoint) {
		return nil
	}
	return &holder
}

// runsElsewhere reports whether the MAC of e has no stored owner, although a notice places its guest on another node. That
// node is cut off from the API server, and the source of its migration has ended.
func (p *Static) runsElsewhere(e *resolve.Endpoint) bool {
	k := model.MACKey(e.Network, e.MAC)
	if r, _, stored := p.o.Source.Stored(k); stored && !r.Reserves(k) {
		return false
	}
	holder := p.otherHolder(e)
	return holder != nil && holder.Node != p.o.Node && p.arrivalOf(e).count <= holder.Moves
}

// PortClosed reports that an endpoint has lost its port. If a guest has arrived there and its move is not stored yet,
// the migration has failed, and the move must not be stored later.
func (p *Static) PortClosed(key model.EndpointKey) {
	p.o.Source.EndMove(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	if a, ok := p.arrivals[key]; ok {
		a.count = 0
		a.incoming = false
		p.arrivals[key] = a
	}
}

func nextCount(moves int32) int32 { return min(moves, math.MaxInt32-1) + 1 }

// countOf returns the status.moves that a VM's FDBEntry should have if the endpoint e owns it. r is the stored entry.
//
// The count is also the precondition of the takeover: a node may replace an earlier move that was stored late, but
// never a later one. Test: TestTakeoverFollowsTheCountOfMoves.
func (p *Static) countOf(e *resolve.Endpoint, r *model.Binding) int32 {
	if e.InstanceID == "" || !r.Static {
		return 0
	}
	count := r.Moves
	if !e.Owns(r) {
		count = nextCount(count)
	}
	if a := p.arrivalOf(e); a.entry.Version.UID == r.Version.UID {
		count = max(count, a.count)
	}
	return count
}

// hasUnstoredMove reports whether the guest has arrived at e, and the FDBEntry has not counted that yet. The endpoint may
// own the entry all the same, if the guest has returned before its departure was stored.
func (p *Static) hasUnstoredMove(e *resolve.Endpoint) bool {
	r, _, _ := p.o.Source.Stored(model.MACKey(e.Network, e.MAC))
	a := p.arrivalOf(e)
	return a.entry.Version.UID == r.Version.UID && r.Moves < a.count
}

// migratesFrom returns the FDBEntry of e's MAC if e is dormant, and otherwise nil.
func (p *Static) migratesFrom(e *resolve.Endpoint) *model.Binding {
	f, _, ok := p.o.Source.Stored(model.MACKey(e.Network, e.MAC))
	if !ok || e.Owns(&f) || !f.MayMigrateTo(&e.Endpoint) {
		return nil
	}
	return &f
}

// migratesNow reports whether the binding r should now move to the endpoint e from another endpoint of its
// VM. The caller must have checked that e owns its MAC if r is a Neighbor.
func (p *Static) migratesNow(k model.Key, r *model.Binding, e *resolve.Endpoint) bool {
	if !r.MayMigrateTo(&e.Endpoint) {
		return false
	}
	a := p.arrivalOf(e)
	return k.IsNeighbor() || (a.supersedes(r) && !e.Released)
}

// dormantReason returns the reason and the message of the condition Ready for a dormant endpoint. The argument
// "holder" is the FDBEntry of its MAC.
func (p *Static) dormantReason(e *resolve.Endpoint, holder *model.Binding) (reason, message string) {
	other := fmt.Sprintf("endpoint %s on node %s", holder.Endpoint.EndpointKey, holder.Node)
	switch readyReason(e) {
	case reasonProgrammed, v1alpha1.ReasonFramesDropped, v1alpha1.ReasonNodeDown, v1alpha1.ReasonMigrated:
		return v1alpha1.ReasonMigrated, "the guest has migrated to " + other
	case v1alpha1.ReasonStandby:
	default:
		p.updateArrival(e, func(a *arrival) { a.watched = true })
	}
	return v1alpha1.ReasonStandby, "the port is open; " + other + " keeps the MAC until the guest announces itself here"
}

// arrivalOf returns the state of e, which is zero unless e is or was dormant.
func (p *Static) arrivalOf(e *resolve.Endpoint) (none arrival) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a := p.arrivals[e.EndpointKey]; a.uid == e.UID {
		return a
	}
	return none
}

func (p *Static) updateArrival(e *resolve.Endpoint, change func(*arrival)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.arrivals[e.EndpointKey]
	if a.uid != e.UID {
		a = arrival{uid: e.UID}
	}
	change(&a)
	p.arrivals[e.EndpointKey] = a
}

// refreshArrival updates the state of e after a change of its objects. It keeps that state only while e is dormant, or has
// a guest whose arrival is not stored yet.
func (p *Static) refreshArrival(e *resolve.Endpoint) {
	if holder := p.otherHolder(e); holder != nil {
		p.updateArrival(e, func(a *arrival) { a.noteHolder(e, holder) })
	} else if p.migratesFrom(e) == nil && !p.hasUnstoredMove(e) && !arrivalIsUnrecorded(e) {
		p.forgetArrival(e.EndpointKey)
	}
}

func (p *Static) forgetArrival(key model.EndpointKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.arrivals, key)
}

// readyReason returns the reason of an endpoint's stored condition Ready, or "" if there is none.
func readyReason(e *resolve.Endpoint) string {
	if c := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionReady); c != nil {
		return c.Reason
	}
	return ""
}
