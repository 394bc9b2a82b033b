// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"errors"
	"flag"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/controller"
	"picot.dev/picot/k8s/ipam"
)

var allocations = flag.Int("allocations", testkit.Size(120, 1000), "number of addresses of TestManyAllocationsAtOnce, a multiple of 8")

// TestAllocation allocates addresses with the agents' own tokens.
func TestAllocation(t *testing.T) {
	t.Parallel()
	r := twoNodeRig(t)
	t.Run("life", r.allocatedLife)
	t.Run("wanted", r.wanted)
	t.Run("full", r.full)
	t.Run("reserved for another", r.reservedForAnother)
	t.Run("pod starts on another node", r.startsElsewhere)
	t.Run("created again", r.createdAgain)
	t.Run("not learned", r.reservedIsNotLearned)
	t.Run("a learned address is reallocated", r.learnedGivesWay)
	t.Run("outside hosts", r.outsideHostsKeepTheirAddresses)
	t.Run("never claimed", r.neverClaimed)
	t.Run("check", r.check)
}

func (r *rig) allocator(t *testing.T, node string) *ipam.Allocator {
	t.Helper()
	a := ipam.New(agentClient(t, r.s, node), node)
	return a
}

func named(name string) types.NamespacedName {
	return types.NamespacedName{Namespace: "default", Name: name}
}

// plain converts allocated addresses to the form that an endpoint's spec uses.
func plain(list []netip.Prefix) (out []v1alpha1.IPAddress) {
	for _, p := range list {
		out = append(out, v1alpha1.IPAddress(p.Addr().String()))
	}
	return out
}

// allocatedLife checks the life cycle of an allocation. The allocation has an address of each family, and a repeated
// request returns the same addresses. The endpoint then uses the addresses, and deleting the endpoint releases them.
func (r *rig) allocatedLife(t *testing.T) {
	net := r.network(t, "10.0.0.0/24", "fd00::/64")
	a, name := r.allocator(t, "node-a"), unique("ep")
	got, err := a.Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	if len(got) != 2 || got[0].Bits() != 24 || got[1].Bits() != 64 {
		t.Fatalf("allocated %v, want a /24 and a /64 address", got)
	}
	again, err := a.Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	if !slices.Equal(got, again) {
		t.Errorf("allocated %v, but the repeated request returned %v", got, again)
	}
	if n := r.neighbor(t, net, got[0].Addr().String()); !ipam.Reserved(n) || n.OwnerReferences[0].Name != net {
		t.Errorf("the Neighbor is not a reservation that its Network owns: %+v %+v", n.ObjectMeta, n.Status)
	}
	e := endpoint(name, net, "node-a", mac(1), plain(got)...)
	testkit.Must(t, create(r.c, e))
	r.untilReady(t, e)
	r.bothAgree(t)
	for _, p := range got {
		n := r.neighbor(t, net, p.Addr().String())
		if _, reserved := n.Labels[wellknown.ReservedLabel]; reserved || string(n.Status.MAC) != mac(1) || n.Status.Endpoint.UID != string(e.UID) {
			t.Errorf("the Neighbor is still reserved, or does not belong to the endpoint: %+v %+v", n.ObjectMeta, n.Status)
		}
	}
	testkit.Must(t, a.Release(ctx(), net, named(name))) // Release must not remove addresses that an endpoint uses
	again, err = a.Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	if !slices.Equal(got, again) {
		t.Errorf("allocated %v, but the request for the existing endpoint returned %v", got, again)
	}
	r.remove(t, e)
	r.untilGone(t, e)
	for _, p := range got {
		if n := r.neighbor(t, net, p.Addr().String()); n != nil {
			t.Errorf("a Neighbor was left behind: %+v", n)
		}
	}
	_, err = a.Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	testkit.Must(t, a.Release(ctx(), net, named(name)))
	for _, p := range got {
		if n := r.neighbor(t, net, p.Addr().String()); n != nil {
			t.Errorf("a Neighbor was not released: %+v", n)
		}
	}
}

func (r *rig) wanted(t *testing.T) {
	net := network(unique("net"), 5000, "10.0.0.0/24", "fd00::/64")
	net.Spec.Gateway = &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{"10.0.0.1"}, MAC: "02:00:00:00:00:fe"}
	net.Spec.Allocation = &v1alpha1.Allocation{Ranges: []v1alpha1.Prefix{"10.0.0.128/25"}}
	testkit.Must(t, create(r.c, net))
	a, b := r.allocator(t, "node-a"), r.allocator(t, "node-b")
	ip := netip.MustParseAddr
	got, err := a.Allocate(ctx(), net.Name, named("w1"), "", []netip.Addr{ip("10.0.0.9")})
	testkit.Must(t, err)
	if len(got) != 1 || got[0].String() != "10.0.0.9/24" { // the allocation ranges contain no IPv6 addresses
		t.Errorf("allocated %v, want only 10.0.0.9/24", got)
	}
	for _, x := range []struct {
		ip, says string
		is       error
	}{
		{"10.0.0.9", "belongs to endpoint default/w1", ipam.ErrTaken},
		{"10.0.0.1", "gateway's", nil},
		{"10.0.0.0", "network's", nil},
		{"10.0.0.255", "broadcast", nil},
		{"192.0.2.1", "outside the prefixes", nil},
	} {
		_, err := b.Allocate(ctx(), net.Name, named("w2"), "", []netip.Addr{ip("fd00::77"), ip(x.ip)})
		wantErr(t, err, x.says)
		if x.is != nil && !errors.Is(err, x.is) {
			t.Errorf("got the error %v, want %v", err, x.is)
		}
		if r.neighbor(t, net.Name, "fd00::77") != nil {
			t.Errorf("an allocation that failed at %s left its first address reserved", x.ip)
		}
	}
}

// full allocates every address of a small range with concurrent requests. The next request must fail with ErrFull, and
// a released address must be available again.
func (r *rig) full(t *testing.T) {
	net := r.network(t, "10.0.0.0/27")
	allocators := []*ipam.Allocator{r.allocator(t, "node-a"), r.allocator(t, "node-b")}
	var group sync.WaitGroup
	var mu sync.Mutex
	by := map[netip.Prefix]string{}
	for i := range 30 {
		group.Go(func() {
			name := fmt.Sprintf("f%d", i)
			got, err := allocators[i%2].Allocate(ctx(), net, named(name), "", nil)
			mu.Lock()
			defer mu.Unlock()
			if err != nil || len(got) != 1 || by[got[0]] != "" {
				t.Errorf("the allocation for %s returned %v and the error %v, want one new address", name, got, err)
				return
			}
			by[got[0]] = name
		})
	}
	group.Wait()
	_, err := allocators[0].Allocate(ctx(), net, named("late"), "", nil)
	wantErr(t, err, "all 30 IPv4 addresses are taken")
	if !errors.Is(err, ipam.ErrFull) {
		t.Errorf("got the error %v, want ErrFull", err)
	}
	testkit.Must(t, allocators[0].Release(ctx(), net, named("f4")))
	got, err := allocators[1].Allocate(ctx(), net, named("late"), "", nil)
	testkit.Must(t, err)
	if by[got[0]] != "f4" {
		t.Errorf("allocated %v, which belongs to %s; want the released address", got, by[got[0]])
	}
}

// reservedForAnother checks that an endpoint cannot get an address while the address is reserved for another endpoint.
func (r *rig) reservedForAnother(t *testing.T) {
	net := r.network(t, "10.0.0.0/24")
	a := r.allocator(t, "node-a")
	_, err := a.Allocate(ctx(), net, named("owner"), "", []netip.Addr{netip.MustParseAddr("10.0.0.7")})
	testkit.Must(t, err)
	e := endpoint(unique("ep"), net, "node-b", mac(1), "10.0.0.7")
	testkit.Must(t, create(r.c, e))
	r.untilCondition(t, e, v1alpha1.ConditionConflict, metav1.ConditionTrue, "Duplicate")
	testkit.Must(t, a.Release(ctx(), net, named("owner")))
	r.untilCondition(t, e, v1alpha1.ConditionConflict, metav1.ConditionFalse, "NoConflict")
	if n := r.neighbor(t, net, "10.0.0.7"); n == nil || string(n.Status.MAC) != mac(1) {
		t.Errorf("after the release the Neighbor is %+v, want the waiting endpoint's MAC", n)
	}
	r.remove(t, e)
	r.untilGone(t, e)
}

// startsElsewhere checks that an endpoint can use its reserved address even if a different node made the reservation.
func (r *rig) startsElsewhere(t *testing.T) {
	net, name := r.network(t, "10.0.0.0/24"), unique("ep")
	first, err := r.allocator(t, "node-a").Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	got, err := r.allocator(t, "node-b").Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	if !slices.Equal(first, got) {
		t.Errorf("allocated %v on node-a, but %v on node-b", first, got)
	}
	e := endpoint(name, net, "node-b", mac(1), plain(got)...)
	testkit.Must(t, create(r.c, e))
	r.untilReady(t, e)
	if n := r.neighbor(t, net, got[0].Addr().String()); n.Status.ManagingNode != "node-b" || string(n.Status.MAC) != mac(1) {
		t.Errorf("the Neighbor has the status %+v, want node-b and the endpoint's MAC", n.Status)
	}
	r.remove(t, e)
	r.untilGone(t, e)
}

// createdAgain checks that an endpoint keeps its address when the endpoint is deleted and recreated on another node, as
// happens with a StatefulSet's pod. The allocation waits until the old endpoint has released the address.
func (r *rig) createdAgain(t *testing.T) {
	net := r.network(t, "10.0.0.0/24", "fd00::/64")
	name := unique("ep")
	first, err := r.allocator(t, "node-a").Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	e := endpoint(name, net, "node-a", mac(1), plain(first)...)
	testkit.Must(t, create(r.c, e))
	r.untilReady(t, e)
	r.remove(t, e)
	got, err := r.allocator(t, "node-b").Allocate(ctx(), net, named(name), "", nil)
	testkit.Must(t, err)
	if !slices.Equal(first, got) {
		t.Errorf("the endpoint had %v, but got %v after it was recreated", first, got)
	}
	r.untilGone(t, e)
	e = endpoint(name, net, "node-b", mac(1), plain(got)...)
	testkit.Must(t, create(r.c, e))
	r.untilReady(t, e)
	r.bothAgree(t)
	r.remove(t, e)
	r.untilGone(t, e)
}

// reservedIsNotLearned checks that learning cannot take a reserved address.
func (r *rig) reservedIsNotLearned(t *testing.T) {
	net := r.network(t, "10.0.0.0/24")
	_, err := r.allocator(t, "node-b").Allocate(ctx(), net, named("owner"), "", []netip.Addr{netip.MustParseAddr("10.0.0.7")})
	testkit.Must(t, err)
	h := heard{results: make(chan model.Result, 1)}
	ep := endpoint(unique("ep"), net, "node-a", "")
	testkit.Must(t, create(r.c, ep))
	n := startNode(t, r.s, "node-a", config{feedback: h.feedback})
	n.learned.Write(model.Write{Seq: 1, Op: model.OpCreate, Key: model.AddrKey(net, netip.MustParseAddr("10.0.0.7")),
		New: model.Binding{MAC: macOf(9), Node: "node-a", Endpoint: model.EndpointRef{
			EndpointKey: model.EndpointKey{Namespace: "default", Name: ep.Name}, UID: string(ep.UID)}}})
	select {
	case res := <-h.results:
		if res.Outcome != model.Conflict || res.Current == nil || !res.Current.Static || res.Current.Endpoint.Name != "owner" {
			t.Errorf("the learned write has the result %+v, want a conflict with the reservation", res)
		}
	case <-time.After(time.Minute):
		t.Fatal("the learned write got no result within a minute")
	}
	if n := r.neighbor(t, net, "10.0.0.7"); !ipam.Reserved(n) {
		t.Errorf("learning overwrote the reservation: %+v", n.Status)
	}
}

// neverClaimed checks that the controller deletes the reservation of an address that no endpoint asks for. The
// controller must keep the reservation if an endpoint asks for the address.
func (r *rig) neverClaimed(t *testing.T) {
	net := r.network(t, "10.0.0.0/24")
	a := r.allocator(t, "node-a")
	lost, err := a.Allocate(ctx(), net, named("lost"), "", nil)
	testkit.Must(t, err)
	kept, err := a.Allocate(ctx(), net, named("kept"), "", nil)
	testkit.Must(t, err)
	// No agent runs on node-c, so this endpoint's address stays reserved.
	testkit.Must(t, create(r.c, endpoint("kept", net, "node-c", mac(1), plain(kept)...)))
	startController(t, r.s, controller.Options{Reservation: 200 * time.Millisecond})
	testkit.Eventually(t, "the unused reservation to be deleted", func() error {
		if r.neighbor(t, net, lost[0].Addr().String()) != nil {
			return errNotYet
		}
		return nil
	})
	if r.neighbor(t, net, kept[0].Addr().String()) == nil {
		t.Error("the reservation of an endpoint was deleted")
	}
}

// check tests the address checker. The checker must find no problem in a healthy cluster, and must report a Neighbor
// whose endpoint no longer exists.
func (r *rig) check(t *testing.T) {
	net := r.network(t, "10.0.0.0/24")
	got, err := r.allocator(t, "node-a").Allocate(ctx(), net, named("checked"), "", []netip.Addr{netip.MustParseAddr("10.0.0.9")})
	testkit.Must(t, err)
	e := endpoint("checked", net, "node-a", mac(1), plain(got)...)
	testkit.Must(t, create(r.c, e))
	r.untilReady(t, e)
	of := func() (list []string) {
		report, err := ipam.Check(ctx(), r.c, 100*time.Millisecond)
		testkit.Must(t, err)
		for _, f := range report.Findings {
			if f.Network == net {
				list = append(list, f.Address+" "+f.Cause)
			}
		}
		if !slices.Contains(report.Usage, ipam.Usage{Network: net, Family: "IPv4", Taken: uint64(1 + len(list)), Size: 254}) {
			t.Errorf("the report has the wrong usage: %+v", report.Usage)
		}
		return list
	}
	if list := of(); len(list) > 0 {
		t.Errorf("got the findings %q, want none", list)
	}
	lost := &v1alpha1.Neighbor{TypeMeta: typeMeta("Neighbor"), ObjectMeta: label(model.NeighborName(net, got[0].Addr().Next()), net),
		Spec: v1alpha1.NeighborSpec{Network: v1alpha1.NetworkName(net), IP: v1alpha1.IPAddress(got[0].Addr().Next().String()), Source: v1alpha1.SourceStatic},
		Status: &v1alpha1.NeighborStatus{MAC: "02:00:00:00:00:09", ManagingNode: "node-z",
			Endpoint: &v1alpha1.EndpointReference{Namespace: "default", Name: "lost", UID: "u"}}}
	testkit.Must(t, create(r.c, lost))
	if list := of(); !slices.Equal(list, []string{got[0].Addr().Next().String() + " leaked: the endpoint is gone"}) {
		t.Errorf("got the findings %q, want one leaked address", list)
	}
}

// Eight nodes allocate nearly all addresses of a range at the same time. No address may be allocated twice.
func TestManyAllocationsAtOnce(t *testing.T) {
	t.Parallel()
	nodes, all := 8, *allocations
	r := &rig{s: server(t)}
	r.c = r.s.Client(t)
	net := r.network(t, v1alpha1.Prefix(fmt.Sprint("10.0.0.0/", 32-bits.Len(uint(all)))))
	var group sync.WaitGroup
	var mu sync.Mutex
	by := map[netip.Prefix]string{}
	began := time.Now()
	for n := range nodes {
		node := fmt.Sprintf("node-%d", n)
		a := r.allocator(t, node)
		group.Go(func() {
			for i := range all / nodes {
				name := fmt.Sprintf("%s-pod-%d", node, i)
				got, err := a.Allocate(ctx(), net, named(name), "", nil)
				mu.Lock()
				if err != nil || len(got) != 1 {
					t.Errorf("the allocation for %s returned %v and the error %v, want one address", name, got, err)
				} else if by[got[0]] != "" {
					t.Errorf("%s got %v, which %s already has", name, got, by[got[0]])
				} else {
					by[got[0]] = name
				}
				mu.Unlock()
			}
		})
	}
	group.Wait()
	t.Logf("%d allocations in %v", len(by), time.Since(began))
	if len(by) != all {
		t.Errorf("%d addresses, want %d", len(by), all)
	}
	var list v1alpha1.NeighborList
	testkit.Must(t, r.c.List(ctx(), resource(&v1alpha1.Neighbor{}), listOptions(), &list))
	if len(list.Items) != all {
		t.Errorf("%d Neighbors, want %d", len(list.Items), all)
	}
}
