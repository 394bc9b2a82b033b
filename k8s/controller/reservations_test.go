// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/source"
)

// The controller at once recreates the missing bindings that reserve the addresses of stopped VMs. Uninstalling picot
// deletes these bindings, so after a new installation pods could otherwise take the addresses.
func TestControllerRestoresReservationsAtOnce(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server, log := apisim.New(), slog.New(slog.DiscardHandler)
		server.Put(
			&v1alpha1.Network{Name: "red", Spec: v1alpha1.NetworkSpec{
				NamespaceSelector: &v1alpha1.LabelSelector{}, ID: 1, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24"}}},
			&v1alpha1.NetworkEndpoint{Namespace: "default", Name: "vm.db.red", Spec: v1alpha1.NetworkEndpointSpec{
				Network: "red", ReservedFor: "VirtualMachine/db", MAC: "02:00:00:00:00:01", Addresses: []v1alpha1.IPAddress{"10.0.0.1"}}})
		api, err := client.New(server.Link().Config())
		testkit.Must(t, err)
		r := &reservations{client: api, users: newUsers(api, log, func(string) {}, func() {}), node: "n1", after: ipam.Unclaimed, log: log}
		r.networks = source.NewNetworks(source.NetworksOptions{Client: api, Log: log, Changed: func([]string) {}})
		term, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var group sync.WaitGroup
		group.Go(func() { r.run(term) })
		// Let the controller's first check end before the endpoints are listed.
		time.Sleep(time.Second)
		group.Go(func() { r.networks.Run(term) })
		group.Go(func() { r.users.endpoints.Run(term) })
		group.Wait()
		if macs, addresses := apisim.All[*v1alpha1.FDBEntry](server), apisim.All[*v1alpha1.Neighbor](server); len(macs) != 1 || len(addresses) != 1 {
			t.Errorf("%d MACs and %d addresses are reserved, want one of each", len(macs), len(addresses))
		}
	})
}

func TestOnlyItsOwnUserKeepsAReservationInUse(t *testing.T) {
	for user, inUse := range map[*v1alpha1.NetworkEndpoint]bool{
		userOf("shop", "web"): true,
		userOf("bank", "web"): false,
		userOf("shop", "db"):  false,
	} {
		apisim.Test(t, func(t *testing.T) {
			server := apisim.New()
			reservation := reservationFor("shop", "web")
			reservation.OwnerReferences = []metav1.OwnerReference{{Kind: kindVirtualMachine, Name: "web"}}
			server.Put(routedNetwork(), reservation, user)
			x := idleTerm(t, server)
			testkit.Must(t, x.reservations.check(t.Context()), x.unplugged.check(t.Context()))
			restored := len(apisim.All[*v1alpha1.Neighbor](server)) == 1
			deleted := len(apisim.All[*v1alpha1.NetworkEndpoint](server)) == 1
			if restored == inUse || deleted == inUse {
				t.Errorf("with a user of %s/%s: address restored: %t, reservation deleted: %t",
					user.Namespace, user.Spec.Reservation, restored, deleted)
			}
		})
	}
}

func TestRestoredReservationGetsOnlyAddressesThatItsNamespaceMayHave(t *testing.T) {
	for namespace, want := range map[string]int{"shop": 1, "bank": 0} {
		apisim.Test(t, func(t *testing.T) {
			server := apisim.New()
			server.Put(routedNetwork(), reservationFor(namespace, "web"))
			testkit.Must(t, idleTerm(t, server).reservations.check(t.Context()))
			if got := len(apisim.All[*v1alpha1.Neighbor](server)); got != want {
				t.Errorf("%s holds %d addresses, want %d", namespace, got, want)
			}
		})
	}
}

func TestOnlyItsOwnUserConfirmsARestoredReservation(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		server.Put(reservationFor("shop", "web"))
		u := idleTerm(t, server).networks.users
		own := userOf("shop", "web")
		otherMAC := own.DeepCopy()
		otherMAC.Spec.MAC = "02:00:00:00:00:02"
		otherAddress := own.DeepCopy()
		otherAddress.Spec.Addresses[0] = "10.0.0.3"
		for _, e := range []*v1alpha1.NetworkEndpoint{own, otherMAC, otherAddress, userOf("bank", "web")} {
			if confirms := u.hintUsedBy(e) != nil; confirms != (e == own) {
				t.Errorf("%+v in %s confirms the reservation: %t", e.Spec, e.Namespace, confirms)
			}
		}
	})
}
