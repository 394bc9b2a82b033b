// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// A live migration can bring a VM from the network of another CNI plugin. The source then has no endpoint, and members
// reach the guest through the external port, like any host of the LAN. A binding would draw those frames to the target,
// so the target's endpoint gets none until the guest arrives. Its MAC and addresses are only reserved.
//
// The CNI plugin treats a target in the same way if the VM's previous migration may not be stored yet.
//
// The arrival is final. The agent stores it in status.guestArrived, and the rules of migration.go apply from then on.
// The CNI plugin marks the target in spec.incomingMigration, but agents may not update a spec. The FDBEntry cannot be
// the record either, because somebody may delete it. Test: TestVMMovesFromTheBridgePluginWithoutAnOutage.
//
// The node sends no notice of the arrival, because a reserved FDBEntry names no instance and has no labels for
// policies.

// awaitsGuest reports whether the endpoint e still waits for a guest that runs behind another CNI plugin.
func (p *Static) awaitsGuest(e *resolve.Endpoint) bool {
	if !arrivalIsUnrecorded(e) {
		return false
	}
	entry, _, _ := p.o.Source.Stored(model.MACKey(e.Network, e.MAC))
	if !e.AwaitsGuest(&entry) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.arrivals[e.EndpointKey]
	return a.uid != e.UID || !a.incoming
}

// arrivalIsUnrecorded reports whether e is the target of a migration from another CNI plugin, and its status does not
// show the guest's arrival yet.
func arrivalIsUnrecorded(e *resolve.Endpoint) bool { return e.Incoming && !e.Status.GuestArrived }

// mustReserveMAC reports whether e awaits its guest, and any other workload could take the guest's MAC meanwhile.
func (p *Static) mustReserveMAC(e *resolve.Endpoint) bool {
	if e.Reservation == "" || !e.Entitled() || !p.awaitsGuest(e) {
		return false
	}
	n, known := p.o.Source.Network(e.Network)
	_, _, stored := p.o.Source.Stored(model.MACKey(e.Network, e.MAC))
	return known && !stored && !e.MAC.IsZero() && e.MAC != n.Gateway.MAC
}

// reserveMAC returns the write that creates a reserved FDBEntry k, if one of the claimants needs it. Such an entry draws no
// frames. The controller deletes it with the VM's reservation.
func (p *Static) reserveMAC(k model.Key, claimants []resolve.Endpoint) (op writer.Op, ok bool) {
	if k.IsNeighbor() || !p.o.Source.Hosted(k.Network) {
		return op, false
	}
	for i := range claimants {
		e := &claimants[i]
		if !p.mustReserveMAC(e) {
			continue
		}
		reserved := &model.Binding{Static: true, Node: p.o.Node, Reservation: e.Reservation}
		reserved.Endpoint.EndpointKey = model.EndpointKey{Namespace: e.Namespace, Name: e.Reservation}
		op = create(k, reserved, p.o.Source.NetworkUID(k.Network))
		op.Object.(*v1alpha1.FDBEntry).Labels[wellknown.ReservedLabel] = "true"
		return op, true
	}
	return op, false
}

// noteIncomingGuest is the part of [Static.Migrated] for a guest that comes from another CNI plugin.
func (p *Static) noteIncomingGuest(e *resolve.Endpoint, announced bool) {
	if !p.awaitsGuest(e) {
		return
	}
	var arrived bool
	p.updateArrival(e, func(a *arrival) {
		mayHaveMissed := readyReason(e) == v1alpha1.ReasonStandby && !a.watched
		arrived = announced || mayHaveMissed
		a.incoming = arrived
	})
	if arrived {
		p.o.Source.StartLocalMove(e)
		p.enqueue(source.BindingObject(model.MACKey(e.Network, e.MAC)))
	}
}

// awaitingReason is like dormantReason, for an endpoint whose guest runs behind another CNI plugin.
func (p *Static) awaitingReason(e *resolve.Endpoint) (reason, message string) {
	if readyReason(e) != v1alpha1.ReasonStandby {
		p.updateArrival(e, func(a *arrival) { a.watched = true })
	}
	return v1alpha1.ReasonStandby, "the port is open; the guest runs elsewhere until it announces itself here"
}
