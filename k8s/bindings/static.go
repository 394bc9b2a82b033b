// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"cmp"
	"sync"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// StaticOptions configures a [Static]. Source, Node and Queue are required.
type StaticOptions struct {
	Source *source.Source
	Node   string
	Queue  Queue
	// Port returns the device name of an endpoint's port. If the endpoint has no port, the name is empty, and
	// the result "why" gives the reason. If it has a port, "why" is empty unless all of the workload's frames
	// are dropped. The result "settled" is false until the agent has tried to attach
	// the port. If the field Port is nil, endpoints become ready without a port.
	Port func(model.EndpointKey) (port, why string, settled bool)
	// Closed reports whether the port of a deleted endpoint is closed, so that its finalizer may be removed.
	// If Closed is nil, all ports count as closed.
	Closed func(model.EndpointKey) bool
	// Journal, if set, reports the writes that change the holder of an address.
	Journal *Journal
	// Announce tells the other nodes that a VM has migrated to this node. It must not block. It is required if the
	// Source has [source.Options.Notices].
	Announce func(model.Move)
}

// Static computes the API writes that keep this node's static bindings and the statuses of its endpoints up
// to date. It implements writer.Decider and is safe for concurrent use.
type Static struct {
	o StaticOptions

	announcements announcements

	mu sync.Mutex
	// arrivals holds the state of the endpoints that wait for a live migration. It is guarded by mu.
	arrivals map[model.EndpointKey]arrival
	// groups holds the arguments of SetGroups by FDBEntry. It is guarded by mu.
	groups map[model.Key]portGroups
	// listings holds the state of the endpoints that have had learned addresses. It is guarded by mu.
	listings map[model.EndpointKey]*listing
}

// NewStatic returns a [Static] that follows o.Source: after each change, it queues the API objects that may
// need to be written. Call NewStatic before running the Source, and pass the result to [writer.Writer.Run].
func NewStatic(o StaticOptions) *Static {
	if o.Port == nil {
		o.Port = func(model.EndpointKey) (string, string, bool) { return "", "", true }
	}
	if o.Closed == nil {
		o.Closed = func(model.EndpointKey) bool { return true }
	}
	p := &Static{o: o, arrivals: map[model.EndpointKey]arrival{}, groups: map[model.Key]portGroups{}, listings: map[model.EndpointKey]*listing{}}
	o.Source.OnChange(p.Changed)
	return p
}

func (p *Static) enqueue(k source.Object) { p.o.Queue.Enqueue(k, writer.Static) }

// enqueueForWorkload queues a write that a workload has caused, and that must not delay those of a starting pod.
func (p *Static) enqueueForWorkload(k source.Object) {
	if !p.o.Queue.Enqueue(k, writer.Learned) {
		p.enqueue(k)
	}
}

// Changed is called when the API object k has changed. It queues every binding and endpoint that may need a
// write as a result.
func (p *Static) Changed(k source.Object) {
	switch {
	case k.Kind == v1alpha1.KindNetwork:
		for _, k := range p.o.Source.EndpointsOf(k.Name) {
			p.enqueue(k)
		}
	case k.Kind == source.KindLearned:
		p.enqueueForWorkload(source.EndpointObject(k.Endpoint))
	case k.Name != "":
		p.enqueue(k)
	case k.Kind == v1alpha1.KindNetworkEndpoint:
		p.enqueue(k)
		if e, ok := p.o.Source.Endpoint(k.Endpoint); ok {
			// Queue all static bindings that the changed endpoint owns, so that the bindings of addresses
			// that were removed from the endpoint get deleted.
			for _, b := range p.o.Source.OwnStatic(e.UID) {
				p.enqueue(source.BindingObject(b))
			}
		}
	default:
		concerned := p.o.Source.Concerned(k.Binding)
		if r, _, stored := p.o.Source.Stored(k.Binding); len(concerned) > 0 || (stored && p.managedHere(&r)) {
			p.enqueue(k)
		} else if g, ok := p.reportedGroups(k.Binding, r.Segment); ok && g != r.Groups {
			p.o.Queue.Enqueue(k, writer.Learned) // learning has recreated the entry, without its groups
		} else {
			// No local endpoint needs this as a static binding. But the queue may be waiting to write it as a
			// learned binding, and must hear of the change. Touch keeps the priority of that write, whereas
			// Enqueue would raise it.
			p.o.Queue.Touch(k)
		}
		for _, e := range concerned {
			p.enqueue(e)
		}
	}
}

// Resync queues the objects that may need a write although no watch event will report them: the bindings of
// endpoints that were deleted while the agent was not running, and invalid bindings. Call it once
// StaticOptions.Source has listed all objects from the API server.
func (p *Static) Resync() {
	for _, k := range p.o.Source.AllRefused() {
		p.enqueue(k)
	}
	for _, k := range p.o.Source.Orphans() {
		p.enqueue(source.BindingObject(k))
	}
}

// Decide implements writer.Decider.
func (p *Static) Decide(k source.Object) writer.Op {
	// Write nothing until the agent has listed all objects from the API server. Until then, an object that is
	// missing from the cache may still exist.
	if !p.o.Source.Ready() {
		return writer.Op{}
	}
	switch {
	case k.Name != "":
		return p.refused(k)
	case k.Kind == v1alpha1.KindNetworkEndpoint:
		return p.endpoint(k.Endpoint)
	case k.Kind == v1alpha1.KindFDBEntry, k.Kind == v1alpha1.KindNeighbor:
		return p.binding(k.Binding)
	}
	return writer.Op{}
}

// Shows implements writer.Decider.
func (p *Static) Shows(k source.Object, r writer.Result) bool {
	if k.Name != "" {
		x, ok := p.o.Source.Refused(k)
		return !ok || source.NotOlder(x.Version.ResourceVersion, r.ResourceVersion)
	}
	if k.Kind == v1alpha1.KindNetworkEndpoint {
		e, ok := p.o.Source.Endpoint(k.Endpoint)
		return shows(e.Version, ok && !e.Missing, r)
	}
	b, _, ok := p.o.Source.Stored(k.Binding)
	return shows(b.Version, ok, r)
}

// binding returns the next write for one FDBEntry or Neighbor.
func (p *Static) binding(k model.Key) writer.Op {
	r, _, stored := p.o.Source.Stored(k)
	claimants := p.o.Source.Claimants(k)
	if op, ok := p.virtual(k, &r, claimants); ok {
		return op
	}
	if stored && r.Reservation != "" && p.abandoned(&r, claimants) {
		// Return the binding to its reservation before any other local endpoint can claim it.
		return p.asRelease(patch(source.BindingObject(k), &r.Version, ipam.ReservePatch(r.Reservation)), k, &r)
	}
	e := p.choose(k, claimants, &r, stored)
	if e == nil {
		if stored && (p.abandoned(&r, claimants) || (p.managedHere(&r) && p.addressInvalid(k))) {
			return p.asRelease(remove(k, &r.Version), k, &r)
		}
		if op, ok := p.reserveMAC(k, claimants); ok {
			return op
		}
		return p.otherGroups(k, &r)
	}
	if !p.o.Source.Hosted(k.Network) {
		// Write nothing until the agent has listed the bindings of the network, because another node may
		// already own the MAC or address.
		return writer.Op{}
	}
	switch {
	case !stored:
		b := p.wanted(k, e, &r)
		return p.o.Journal.track(create(k, b, p.o.Source.NetworkUID(k.Network)), k, model.Binding{}, *b)
	case !r.Static, r.Node == "", e.HasReservation(k, &r), e.Owns(&r) && p.differs(k, &r, e):
		return p.claim(k, e, &r)
	case r.Endpoint.UID != e.UID && (p.abandoned(&r, claimants) || p.migratesNow(k, &r, e)):
		return p.claim(k, e, &r)
	}
	return writer.Op{}
}

// asRelease marks op as the write that takes the stored binding r from its holder.
func (p *Static) asRelease(op writer.Op, k model.Key, r *model.Binding) writer.Op {
	return p.o.Journal.track(op, k, *r, model.Binding{})
}

// managedHere reports whether o is a static binding that belongs to an endpoint and is managed by this node.
// No other node will delete such a binding.
func (p *Static) managedHere(o *model.Binding) bool {
	return o.Static && o.Node == p.o.Node && o.Endpoint.UID != ""
}

// abandoned reports whether this node manages a static binding for an endpoint that no longer asks for it,
// because the endpoint is deleted or has other addresses now. An endpoint that has lost its MAC also abandons its
// Neighbors.
func (p *Static) abandoned(o *model.Binding, claimants []resolve.Endpoint) bool {
	return p.managedHere(o) && !p.claims(claimants, o)
}

// addressInvalid reports whether a Neighbor's address is no longer valid in its network, because its prefix
// was removed or the address now belongs to the gateway.
func (p *Static) addressInvalid(k model.Key) bool {
	n, ok := p.o.Source.Network(k.Network)
	return ok && k.IsNeighbor() && resolve.AddressProblem(model.Ref{}, "", k.IP.Addr(), &n) != nil
}

func (p *Static) claims(claimants []resolve.Endpoint, o *model.Binding) bool {
	for i := range claimants {
		if e := &claimants[i]; e.Owns(o) && !p.lostMAC(e) {
			return true
		}
	}
	return false
}

// lostMAC reports whether the MAC of the endpoint e belongs to another workload. That can happen to an endpoint with
// Neighbors after a restore of etcd, or after somebody has deleted its FDBEntry.
func (p *Static) lostMAC(e *resolve.Endpoint) bool {
	k := model.MACKey(e.Network, e.MAC)
	f, binds, _ := p.o.Source.Stored(k)
	return binds && f.Static && !e.Owns(&f) && !e.HasReservation(k, &f) && !f.MayMigrateTo(&e.Endpoint)
}

// choose returns which of the local endpoints that ask for the binding k should own it. It prefers an
// endpoint to which the guest has just migrated, then the current owner, and then the oldest endpoint. To own
// a Neighbor, an endpoint must also own the FDBEntry of its MAC.
//
// It skips endpoints that could disappear and leave their bindings behind. These are the endpoints with
// neither picot's finalizer nor the protection of source.Source.Keep.
func (p *Static) choose(k model.Key, claimants []resolve.Endpoint, r *model.Binding, stored bool) *resolve.Endpoint {
	var owner, first *resolve.Endpoint
	for i := range claimants {
		e := &claimants[i]
		if (!e.Finalized() && !e.Kept) || !p.mayOwn(k, e) {
			continue
		}
		if stored && p.migratesNow(k, r, e) {
			return e
		}
		isStatic := stored && r.Static
		if owner == nil && isStatic && (e.Owns(r) || e.HasReservation(k, r)) {
			owner = e
		}
		first = cmp.Or(first, e)
	}
	return cmp.Or(owner, first)
}

func (p *Static) mayOwn(k model.Key, e *resolve.Endpoint) bool {
	n, ok := p.o.Source.Network(e.Network)
	if !ok || e.MAC == n.Gateway.MAC {
		return false
	}
	if !k.IsNeighbor() {
		return !p.awaitsGuest(e) && !p.runsElsewhere(e)
	}
	if p.addressInvalid(k) {
		return false
	}
	f, _, ok := p.o.Source.Stored(model.MACKey(e.Network, e.MAC))
	return ok && f.Static && f.Endpoint.UID == e.UID
}

// differs reports whether the stored binding r differs from the static binding that the endpoint e should
// have.
func (p *Static) differs(k model.Key, r *model.Binding, e *resolve.Endpoint) bool {
	if r.Node != p.o.Node || r.Endpoint != e.EndpointRef || r.Reservation != reservationOf(k, e) || r.InstanceID != e.InstanceID {
		return true
	}
	if !k.IsNeighbor() {
		endpointDiffers := r.Segment != e.Segment || r.Profile != e.Profile || r.AutoconfigureIPv6 != e.Guest.AutoconfigureIPv6
		return endpointDiffers || p.hasUnstoredMove(e) || r.Roles != p.roles(e) || r.Groups != p.groupsOf(k, e, r)
	}
	return r.MAC != e.MAC || r.Virtual != e.IsVirtual(k)
}

// wanted returns the static binding that the endpoint e should have in place of the stored binding r.
func (p *Static) wanted(k model.Key, e *resolve.Endpoint, r *model.Binding) *model.Binding {
	return &model.Binding{Static: true, Node: p.o.Node, Endpoint: e.EndpointRef, InstanceID: e.InstanceID, Segment: e.Segment, Profile: e.Profile, MAC: e.MAC,
		Reservation: reservationOf(k, e), Virtual: e.IsVirtual(k), Roles: p.roles(e), AutoconfigureIPv6: e.Guest.AutoconfigureIPv6, Groups: p.groupsOf(k, e, r)}
}

// roles returns the roles that the FDBEntry of the endpoint e should have.
func (p *Static) roles(e *resolve.Endpoint) model.Roles {
	n, _ := p.o.Source.Network(e.Network)
	return e.BindingRoles(&n)
}

// claim returns an API write that turns the stored binding r into a static binding of the endpoint e.
// The write also clears the fields that only learned bindings have.
func (p *Static) claim(k model.Key, e *resolve.Endpoint, r *model.Binding) writer.Op {
	b := p.wanted(k, e, r)
	if !k.IsNeighbor() {
		b.Moves = p.countOf(e, r)
	}
	if r.Virtual && b.Virtual && r.MAC == e.MAC {
		b.Router = r.Router // a router that migrates does not announce its virtual addresses again
	}
	return p.makeStatic(k, b, r)
}

// makeStatic returns the write that replaces the stored binding r with the static binding b.
func (p *Static) makeStatic(k model.Key, b, r *model.Binding) writer.Op {
	if k.IsNeighbor() {
		recordMove(b, r)
	}
	op := patch(source.BindingObject(k), &r.Version, map[string]any{
		"metadata": map[string]any{"labels": map[string]any{wellknown.ReservedLabel: nil}},
		"spec":     map[string]any{"source": v1alpha1.SourceStatic}, "status": statusPatch(k, b)})
	return p.o.Journal.track(op, k, *r, *b)
}

// recordMove sets how often and when the address of the static Neighbor b has changed its MAC. r is the stored
// Neighbor. An agent that starts cannot see such a change otherwise, and must announce it to its workloads.
func recordMove(b, r *model.Binding) {
	if r.MAC == b.MAC {
		if r.Static {
			b.Moves = r.Moves
			b.LastObserved = r.LastObserved
		}
		return
	}
	b.Moves = r.Moves
	if !r.MAC.IsZero() { // a move by way of a reservation counts only once
		b.Moves = nextCount(r.Moves)
	}
	if b.Moves > 0 {
		b.LastObserved = time.Now().UnixMicro()
	}
}
