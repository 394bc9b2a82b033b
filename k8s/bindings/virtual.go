// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"sync"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// Several endpoints of one namespace may list a virtual address. Its static Neighbor names one of them: at first
// any, and then the one whose workload announced the address last.
//
// When that endpoint is deleted, its node turns the Neighbor into a reservation, which one of the others claims.
// Deleting the Neighbor would let the allocator or another namespace take the address first. If no endpoint is
// left, the controller deletes the reservation. The node cannot do that, because it does not see the endpoints of other
// nodes.
//
// Virtual addresses have a field of their own. If endpoints could share any address in spec.addresses, a typo would
// silently divert traffic.

// announcements holds the announcements of virtual addresses on this node that wait for their write. The zero
// value is ready to use.
type announcements struct {
	mu      sync.Mutex
	waiting map[model.Key]*announcement
}

// announcement is a gratuitous ARP or an unsolicited Neighbor Advertisement of the endpoint with the given UID.
type announcement struct {
	uid    string
	router model.Router
}

// storedIn reports whether the Neighbor b already agrees with the announcement.
func (a *announcement) storedIn(b *model.Binding) bool {
	return b.Endpoint.UID == a.uid && b.Router == a.router
}

// Announced records that the workload of endpoint e has announced its virtual address k. The endpoint then takes
// the address over. The argument router is the Router flag of a Neighbor Advertisement. Package learning limits
// the rate of these moves.
func (p *Static) Announced(e model.EndpointRef, k model.Key, router bool) {
	a := &announcement{uid: e.UID}
	if router {
		a.router = model.RouterYes
	}
	p.announcements.add(k, a)
	p.enqueue(source.BindingObject(k))
}

// add replaces the waiting announcement of k.
func (s *announcements) add(k model.Key, a *announcement) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == nil {
		s.waiting = map[model.Key]*announcement{}
	}
	s.waiting[k] = a
}

// get returns the waiting announcement of k, or nil. If no local endpoint lists k, it forgets the address.
func (s *announcements) get(k model.Key, listed bool) *announcement {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !listed {
		delete(s.waiting, k)
	}
	return s.waiting[k]
}

// done forgets the announcement a, unless a later one has replaced it.
func (s *announcements) done(k model.Key, a *announcement) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting[k] == a {
		delete(s.waiting, k)
	}
}

// virtual returns the write that gives the stored Neighbor r of a virtual address to another endpoint, or to none.
// It returns false if the rules for all static bindings apply instead.
func (p *Static) virtual(k model.Key, r *model.Binding, claimants []resolve.Endpoint) (writer.Op, bool) {
	a := p.announcements.get(k, len(claimants) > 0)
	if a != nil && a.storedIn(r) {
		p.announcements.done(k, a)
		a = nil
	}
	if !r.Virtual {
		return writer.Op{}, false
	}
	var heir *resolve.Endpoint
	for i := range claimants {
		e := &claimants[i]
		if !e.Shares(k, r) || (!e.Finalized() && !e.Kept) || !p.mayOwn(k, e) {
			continue
		}
		if a != nil && a.uid == e.UID {
			b := p.wanted(k, e, r)
			b.Router = a.router
			op := p.makeStatic(k, b, r)
			op.Then = func() { p.announcements.done(k, a) }
			return op, true
		}
		heir = e
	}
	switch abandoned := p.abandoned(r, claimants); {
	case heir != nil && (abandoned || r.Reserves(k)):
		return p.claim(k, heir, r), true
	case abandoned:
		return p.asRelease(reserveVirtual(k, r), k, r), true
	}
	return writer.Op{}, false
}

// reserveVirtual returns the write that turns the Neighbor r into a reservation for its namespace.
func reserveVirtual(k model.Key, r *model.Binding) writer.Op {
	b := &model.Binding{Node: r.Node, Virtual: true}
	recordMove(b, r)
	status := statusPatch(k, b)
	status["mac"] = nil
	status["endpoint"] = map[string]any{"uid": nil}
	return patch(source.BindingObject(k), &r.Version, map[string]any{
		"metadata": map[string]any{"labels": map[string]any{wellknown.ReservedLabel: "true"}}, "status": status})
}

// reservationOf returns the reservation that keeps the binding k after the endpoint e is deleted. A virtual address
// has none, because it must stay available to the other endpoints while a VM is stopped.
func reservationOf(k model.Key, e *resolve.Endpoint) string {
	if e.IsVirtual(k) {
		return ""
	}
	return e.Reservation
}
