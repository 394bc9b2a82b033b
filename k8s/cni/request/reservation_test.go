// SPDX-License-Identifier: Apache-2.0

package request

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestReservationNamesAreValidAndDistinct(t *testing.T) {
	r := &cniapi.Request{ID: "id"}
	long := strings.Repeat("a", cniapi.MaxName-1)
	seen := map[string]bool{}
	for _, c := range []struct{ name, network, ifname, device string }{
		{"db", "red", "net1", ""}, {"db", "blue", "net1", ""}, {long + "a", "red", "net1", ""}, {long + "b", "red", "net1", ""},
		{"db", "red", "net1", "vf1"}, {"db", "red", "Net_2", "vf2"},
	} {
		a := &cniapi.Attachment{Network: c.network, Interface: c.ifname, Device: c.device}
		if c.device == "" {
			a.Device = cniapi.DeviceName(r.ID, c.ifname)
		}
		got := reservationName("vm", c.name, r, a)
		if problems := validation.IsDNS1123Subdomain(got); len(problems) > 0 || seen[got] {
			t.Errorf("%+v has the name %q, which is taken or invalid: %v", c, got, problems)
		}
		seen[got] = true
	}
}

func TestReservationStoresNoLargeOwner(t *testing.T) {
	long := strings.Repeat("a", 1<<20)
	for _, c := range []struct {
		name, version, uid string
		refused            bool
	}{{"StatefulSet", "apps/v1", "7", false}, {"long API version", long + "/v1", "7", true}, {"long UID", "apps/v1", long, true}} {
		pod := &metav1.ObjectMeta{Name: "db-0", Annotations: map[string]string{wellknown.KeepAddressesAnnotation: "true"}, OwnerReferences: []metav1.OwnerReference{
			{APIVersion: c.version, Kind: "StatefulSet", Name: "db", UID: types.UID(c.uid), Controller: new(true)}}}
		_, err := (&Input{Call: &cniapi.Request{}, Pod: pod}).ReservationOf(&cniapi.Attachment{Network: "red"})
		if (err != nil) != c.refused {
			t.Errorf("%s: got %v, want refused: %t", c.name, err, c.refused)
		}
	}
}

func TestEndpointOfAnotherInstanceOrNetworkIsNoMigrationSource(t *testing.T) {
	e := &v1alpha1.NetworkEndpoint{Spec: v1alpha1.NetworkEndpointSpec{Network: "red", InstanceID: "first"}}
	for _, instance := range []types.UID{"first", "second"} {
		for _, network := range []string{"red", "blue"} {
			res := &Reservation{VM: &VM{InstanceUID: instance}, User: e}
			if got := res.Migrates(network); got != (instance == "first" && network == "red") {
				t.Errorf("the %s instance in %s runs at the endpoint: %t", instance, network, got)
			}
		}
	}
}
