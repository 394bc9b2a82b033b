// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// Release keeps a reserved address if an endpoint begins to use the address while Release runs. The test starts this
// use just before Release lists the reservations, or just before Release deletes them.
func TestReleaseKeepsAReservationThatAnEndpointBeginsToUse(t *testing.T) {
	const requestTime = time.Second
	for usedAfter, want := range map[time.Duration]int{requestTime / 2: 1, requestTime * 3 / 2: 1, time.Hour: 0} {
		apisim.Test(t, func(t *testing.T) {
			api := apisim.New()
			endpoint := types.NamespacedName{Namespace: "default", Name: "pod"}
			link := api.Link()
			link.Set(apisim.Faults{Delay: requestTime})
			c, err := client.New(link.Config())
			testkit.Must(t, err)
			r := &request{Allocator: &Allocator{api: c, node: "node"}, pool: &Pool{network: "red"}, endpoint: endpoint}
			api.Put(r.reservation(netip.MustParseAddr("10.0.0.5")))
			defer time.AfterFunc(usedAfter, func() {
				n := apisim.All[*v1alpha1.Neighbor](api)[0].DeepCopy()
				delete(n.Labels, wellknown.ReservedLabel)
				n.Status.Endpoint.UID = "uid"
				api.Put(n)
			}).Stop()
			testkit.Must(t, r.Release(t.Context(), "red", endpoint))
			if left := len(apisim.All[*v1alpha1.Neighbor](api)); left != want {
				t.Errorf("the endpoint uses the address after %v: %d Neighbors are left, want %d", usedAfter, left, want)
			}
		})
	}
}

// If a caller asks to reserve one free and one taken address, the call fails and does not leave the free address
// reserved.
func TestAddressOfAnotherOwnerIsNeitherTakenNorReleased(t *testing.T) {
	free := netip.MustParseAddr("10.0.0.4")
	taken := netip.MustParseAddr("10.0.0.5")
	for name, x := range map[string]struct {
		change func(*v1alpha1.Neighbor)
		want   error
	}{
		"other name":      {func(n *v1alpha1.Neighbor) { n.Status.Endpoint.Name = "other" }, ErrTaken},
		"other namespace": {func(n *v1alpha1.Neighbor) { n.Status.Endpoint.Namespace = "other" }, ErrTaken},
		"reservation in another namespace": {func(n *v1alpha1.Neighbor) {
			n.Status.Endpoint.Namespace = "other"
			n.Status.Reservation = "pod"
		}, ErrTaken},
		"virtual in another namespace": {func(n *v1alpha1.Neighbor) {
			n.Status.Endpoint.Namespace = "other"
			n.Status.Virtual = true
		}, ErrTaken},
		"earlier endpoint of this name": {func(n *v1alpha1.Neighbor) { n.Status.Endpoint.UID = "earlier" }, ErrReleasing},
		"other node":                    {func(n *v1alpha1.Neighbor) { n.Status.ManagingNode = "other" }, nil},
		"other network": {func(n *v1alpha1.Neighbor) {
			n.Name = model.NeighborName("blue", taken)
			n.Spec.Network = "blue"
			n.Labels[wellknown.NetworkLabel] = "blue"
		}, nil},
	} {
		apisim.Test(t, func(t *testing.T) {
			api := apisim.New()
			endpoint := types.NamespacedName{Namespace: "default", Name: "pod"}
			c, err := client.New(api.Link().Config())
			testkit.Must(t, err)
			r := &request{Allocator: &Allocator{api: c, node: "node"}, pool: &Pool{network: "red"}, endpoint: endpoint}
			held := r.reservation(taken)
			x.change(held)
			api.Put(held, &v1alpha1.Network{Name: "red", Spec: v1alpha1.NetworkSpec{ID: 1, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24"}}})
			check := func(call string, err, want error) {
				if err != nil && strings.Contains(err.Error(), "other/") {
					t.Errorf("%s: %s names an endpoint of another namespace: %v", name, call, err)
				}
				if left := apisim.All[*v1alpha1.Neighbor](api); !errors.Is(err, want) || len(left) != 1 || left[0].ResourceVersion != held.ResourceVersion {
					t.Errorf("%s: %s returned %v, want %v; it left %d Neighbors, want only the unchanged one", name, call, err, want, len(left))
				}
			}
			check("Release", r.Release(t.Context(), "red", endpoint), nil)
			if x.want != nil {
				_, err = r.Allocate(t.Context(), "red", endpoint, "", []netip.Addr{free, taken})
				check("Allocate", err, x.want)
				check("ReserveVirtual", r.ReserveVirtual(t.Context(), "red", endpoint, []netip.Addr{free, taken}), ErrTaken)
			}
		})
	}
}

func TestLearnedAddressIsClaimedOnlyIfItIsUnchanged(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		api := apisim.New()
		c, err := client.New(api.Link().Config())
		testkit.Must(t, err)
		r := &request{Allocator: &Allocator{api: c, node: "node"}, pool: &Pool{network: "red"}}
		read := r.reservation(netip.MustParseAddr("10.0.0.5"))
		read.Spec.Source = v1alpha1.SourceLearned
		api.Put(read)
		api.Put(read.DeepCopy())
		if err := r.convert(t.Context(), read); !apierrors.IsConflict(err) {
			t.Errorf("got %v, want a conflict", err)
		}
	})
}

func TestTakingALearnedAddressIsRecorded(t *testing.T) {
	withAllocator(t, func(t *testing.T, server *apisim.Server, a *Allocator) {
		var released []string
		a.WithJournal(func(k model.Key, from model.Binding) func(error) {
			return func(err error) {
				testkit.Must(t, err)
				released = append(released, k.IP.String()+" "+from.Endpoint.String())
			}
		})
		ip := netip.MustParseAddr(onlyAddress)
		learned := (&request{Allocator: a, pool: &Pool{network: "red"}, endpoint: named("lab/guest")}).reservation(ip)
		learned.Spec.Source = v1alpha1.SourceLearned
		learned.Status.MAC = "02:00:00:00:00:01"
		server.Put(learned)
		for _, view := range []*Allocator{a.ForReplacement(), a} {
			_, err := view.Reserve(t.Context(), "red", named("shop/web"), []netip.Addr{ip})
			testkit.Must(t, err)
		}
		if len(released) != 1 || released[0] != onlyAddress+" lab/guest" {
			t.Errorf("got the releases %q, want one of lab/guest, and none for the dry run", released)
		}
	})
}
