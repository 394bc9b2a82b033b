// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/cni/cnitest"
)

func TestRefusedReservationHoldsNoAddress(t *testing.T) {
	inRig(t, func(r *rig) {
		r.QuotaIsSpent.Store(true)
		r.Refuses(r.Request(r.VMPod("shop", "db"), "red", cnitest.FirstNIC), "store the MAC and addresses")
		if left := apisim.All[*v1alpha1.Neighbor](r.API); len(left) > 0 {
			r.T.Errorf("%s is still reserved", left[0].Name)
		}
	})
}

func TestReservationOfAnotherNetworkIsNotUsed(t *testing.T) {
	inRig(t, func(r *rig) {
		r.API.Put(&v1alpha1.NetworkEndpoint{
			Namespace: "shop", Name: "statefulset.web.red",
			Spec: v1alpha1.NetworkEndpointSpec{Network: "blue", ReservedFor: "StatefulSet/web", MAC: "02:00:00:00:00:01"},
		})
		r.Refuses(r.Request(cnitest.KeepingPod("shop", "web"), "red", cnitest.FirstNIC), "exists, and is not")
		r.RunPod(cnitest.KeepingPod("bank", "web"))
	})
}

func TestRecreatedStatefulSetOwnsTheReservation(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.KeepingPod("shop", "web")
		r.Del(r.RunPod(pod))
		pod.OwnerReferences[0].UID = "recreated"
		r.RunPod(pod)
		e, err := r.o.Client.Endpoints("shop").Get(r.T.Context(), "statefulset.web.red", metav1.GetOptions{})
		testkit.Must(r.T, err)
		if e.OwnerReferences[0].UID != "recreated" {
			r.T.Errorf("the reservation has the owners %v", e.OwnerReferences)
		}
	})
}
