// SPDX-License-Identifier: Apache-2.0

package server

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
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

func TestRefusedReservationHoldsNoAddress(t *testing.T) {
	inRig(t, func(r *rig) {
		r.quotaIsSpent.Store(true)
		r.refuses(r.request(r.vmPod("shop", "db"), "red", firstNIC), "store the MAC and addresses")
		if left := apisim.All[*v1alpha1.Neighbor](r.api); len(left) > 0 {
			r.t.Errorf("%s is still reserved", left[0].Name)
		}
	})
}

func TestReservationStoresNoLargeOwner(t *testing.T) {
	long := strings.Repeat("a", 1<<20)
	for _, c := range []struct {
		name, version, uid string
		refused            bool
	}{{"StatefulSet", "apps/v1", "7", false}, {"long API version", long + "/v1", "7", true}, {"long UID", "apps/v1", long, true}} {
		pod := &metav1.ObjectMeta{Name: "db-0", Annotations: map[string]string{wellknown.KeepAddressesAnnotation: "true"}, OwnerReferences: []metav1.OwnerReference{
			{APIVersion: c.version, Kind: "StatefulSet", Name: "db", UID: types.UID(c.uid), Controller: new(true)}}}
		_, err := new(Server).reservationOf(t.Context(), &cniapi.Request{}, &podObjects{pod: pod}, &cniapi.Attachment{Network: "red"})
		if (err != nil) != c.refused {
			t.Errorf("%s: got %v, want refused: %t", c.name, err, c.refused)
		}
	}
}

func TestReservationOfAnotherNetworkIsNotUsed(t *testing.T) {
	inRig(t, func(r *rig) {
		r.api.Put(&v1alpha1.NetworkEndpoint{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "statefulset.web.red"},
			Spec:       v1alpha1.NetworkEndpointSpec{Network: "blue", ReservedFor: "StatefulSet/web", MAC: "02:00:00:00:00:01"},
		})
		r.refuses(r.request(keepingPod("shop", "web"), "red", firstNIC), "exists, and is not")
		r.run(keepingPod("bank", "web"))
	})
}

func TestRecreatedStatefulSetOwnsTheReservation(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := keepingPod("shop", "web")
		r.del(r.run(pod))
		pod.OwnerReferences[0].UID = "recreated"
		r.run(pod)
		e, err := r.o.Client.Endpoints("shop").Get(r.t.Context(), "statefulset.web.red", metav1.GetOptions{})
		testkit.Must(r.t, err)
		if e.OwnerReferences[0].UID != "recreated" {
			r.t.Errorf("the reservation has the owners %v", e.OwnerReferences)
		}
	})
}
