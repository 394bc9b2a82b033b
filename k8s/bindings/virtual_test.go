// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

// sharer returns an endpoint with the virtual address 10.0.0.1.
func sharer(name string, mac byte) *v1alpha1.NetworkEndpoint {
	e := pod(name, mac)
	e.Spec.VirtualAddresses = []v1alpha1.IPAddress{"10.0.0.1"}
	return e
}

func (r *rig) announces(e *v1alpha1.NetworkEndpoint, router bool) {
	ref := model.EndpointRef{Namespace: e.Namespace, Name: e.Name, UID: string(e.UID)}
	r.static.Announced(ref, model.AddrKey("red", netip.MustParseAddr("10.0.0.1")), router)
}

func TestVirtualAddressFollowsItsAnnouncements(t *testing.T) {
	_, remote := others("n2", v1alpha1.SourceStatic)
	remote.Status.Virtual = true
	a, b := sharer("a", 2), sharer("b", 3)
	// Endpoint a belongs to a VM. The VM's reservation must not include the virtual address.
	a.Spec.Reservation = "vm"
	const both = "a:Programmed b:Programmed mac2=a mac3=b "
	inRig(t, []apisim.Object{remote, a, b}, func(r *rig) {
		r.want(6, both+"10.0.0.1/mac1=x")
		r.announces(a, false)
		r.want(1, both+"10.0.0.1/mac2=a")
		if s := apisim.All[*v1alpha1.Neighbor](r.Server)[0].Status; s.Reservation != "" {
			r.t.Errorf("the Neighbor has the wrong status: %+v", s)
		}
		r.announces(a, false)
		r.want(0, both+"10.0.0.1/mac2=a")
		// Another node takes the address. The earlier announcement by endpoint a must not bring the address back to
		// this node.
		r.Put(remote.DeepCopy())
		r.want(0, both+"10.0.0.1/mac1=x")
		r.announces(b, true)
		r.want(1, both+"10.0.0.1/mac3=b")
		if s := apisim.All[*v1alpha1.Neighbor](r.Server)[0].Status; !s.Virtual || s.Router == nil || !*s.Router {
			r.t.Errorf("the Neighbor has the wrong status: %+v", s)
		}
		r.Delete(b)
		r.want(3, "a:Programmed mac2=a 10.0.0.1/mac2=a")
	})
}

// A new agent announces the addresses that have just moved, and knows them only by these two fields.
func TestStaticNeighborRecordsItsMoves(t *testing.T) {
	a, b := sharer("a", 1), sharer("b", 2)
	inRig(t, nil, func(r *rig) {
		for _, step := range []struct {
			name   string
			do     func()
			moves  int32
			recent bool
		}{
			{"the first owner", func() { r.Put(a) }, 0, false},
			{"a second endpoint", func() { r.Put(b) }, 0, false},
			{"a failover", func() { r.announces(b, false) }, 1, true},
			{"another Router flag", func() { r.announces(b, true) }, 1, false},
			{"a local heir", func() { r.Delete(b) }, 2, true},
			{"a reservation", func() { r.Delete(a) }, 3, true},
			{"the reservation's heir", func() { r.Put(sharer("c", 3)) }, 3, true},
		} {
			began := time.Now()
			step.do()
			time.Sleep(time.Minute) // the clock is simulated
			s := apisim.All[*v1alpha1.Neighbor](r.Server)[0].Status
			recent := s.LastObserved != nil && !s.LastObserved.Time.Before(began.Truncate(time.Microsecond))
			if s.Moves != step.moves || recent != step.recent {
				r.t.Errorf("after %s: %d moves, the last at %v; want %d, and a new time: %t", step.name, s.Moves, s.LastObserved, step.moves, step.recent)
			}
		}
	})
}

func TestVirtualAddressStaysInItsNamespace(t *testing.T) {
	a := sharer("a", 1)
	tenant := sharer("tenant", 2)
	duplicate := pod("duplicate", 3, "10.0.0.1")
	tenant.Namespace = "other"
	const refused = "duplicate:Programmed:Duplicate tenant:Programmed:Duplicate "
	inRig(t, []apisim.Object{a}, func(r *rig) {
		r.want(4, "a:Programmed mac1=a 10.0.0.1/mac1=a")
		r.Put(tenant, duplicate)
		r.want(6, "a:Programmed "+refused+"mac1=a mac2=tenant mac3=duplicate 10.0.0.1/mac1=a")
		r.announces(tenant, false)
		r.announces(duplicate, false)
		r.want(0, "a:Programmed "+refused+"mac1=a mac2=tenant mac3=duplicate 10.0.0.1/mac1=a")
		r.Delete(a) // the address stays reserved for the endpoints of other nodes
		r.want(3, refused+"mac2=tenant mac3=duplicate 10.0.0.1/mac=a")
		r.Put(sharer("b", 4))
		// The status of the other namespace's endpoint does not name the holder, so it needs no write.
		r.want(5, "b:Programmed "+refused+"mac2=tenant mac3=duplicate mac4=b 10.0.0.1/mac4=b")
	})
}

func TestOrdinaryAddressIsNotShared(t *testing.T) {
	_, remote := others("n2", v1alpha1.SourceStatic)
	a := sharer("a", 2)
	inRig(t, []apisim.Object{remote, a}, func(r *rig) {
		r.announces(a, false)
		r.want(3, "a:Programmed:Duplicate mac2=a 10.0.0.1/mac1=x")
	})
}
