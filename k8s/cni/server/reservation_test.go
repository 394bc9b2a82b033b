// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

func TestRefusedReservationHoldsNoAddress(t *testing.T) {
	inRig(t, func(r *rig) {
		r.quotaIsSpent.Store(true)
		r.refuses(r.request(r.vmPod("shop", "db"), "red", firstNIC), "store the MAC and addresses")
		if left := apisim.All[*v1alpha1.Neighbor](r.api); len(left) > 0 {
			r.t.Errorf("%s is still reserved", left[0].Name)
		}
	})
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
