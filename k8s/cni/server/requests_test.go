// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
)

func TestAddWaitsForItsOwnEndpoint(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.PodIn("shop", "web")
		r.RunPod(pod)
		successor := apisim.All[*v1alpha1.NetworkEndpoint](r.API)[0].DeepCopy()
		successor.UID = "not in the cache yet"
		if _, err := r.waitReady(testkit.Within(r.T, time.Second), &pod.ObjectMeta, successor, false, func() {}); err == nil {
			r.T.Error("the endpoint counts as ready because its predecessor is")
		}
	})
}

func TestRequestWithTheIDOfAnotherNamespaceReachesNothing(t *testing.T) {
	inRig(t, func(r *rig) {
		shop := r.RunPod(cnitest.PodIn("shop", "web"))
		bank := r.Request(cnitest.PodIn("bank", "web"), "red", cnitest.FirstNIC)
		bank.ID = shop.ID
		_, err := r.plan(r.T.Context(), shop)
		testkit.Must(r.T, err)
		got, err := r.objects(r.T.Context(), bank, cniapi.PathAttach)
		testkit.Must(r.T, err)
		if got.pod.Namespace != "bank" {
			r.T.Errorf("the request is served with a pod of %s", got.pod.Namespace)
		}
	})
}

func TestRefusalReachesThePlugin(t *testing.T) {
	mux := http.NewServeMux()
	HandleNone(mux, "not now")
	answer := httptest.NewRecorder()
	mux.ServeHTTP(answer, httptest.NewRequest(http.MethodPost, cniapi.PathAttach, strings.NewReader("{}")))
	if answer.Code == http.StatusOK || !strings.Contains(answer.Body.String(), "not now") {
		t.Errorf("got %d %s, want the refusal", answer.Code, answer.Body)
	}
}

func TestRecordThatTheOldAgentReplacedIsReadAgain(t *testing.T) {
	inRig(t, func(r *rig) {
		key := cnitest.EndpointKeyOf(r.RunPod(cnitest.PodIn("shop", "web")))
		successor := *r.o.Records.Get(key)
		successor.ID = "successor"
		records.New(r.RecordDir, r.Source, r.Log).Add(&successor)
		r.Load()
		if got := r.o.Records.Get(key).ID; got != successor.ID {
			r.T.Errorf("the record has the ID %s of the earlier pod", got)
		}
	})
}

func TestReservationLendsNothingAcrossNetworks(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.KeepingPod("shop", "web")
		inBlue := &v1alpha1.NetworkEndpoint{
			Namespace: "shop", Name: "other", OwnerReferences: pod.OwnerReferences,
			Spec: v1alpha1.NetworkEndpointSpec{Network: "blue", Reservation: "statefulset.web.red"},
		}
		r.API.Put(inBlue)
		call := r.Request(pod, "red", cnitest.FirstNIC)
		all, err := r.plan(r.T.Context(), call)
		testkit.Must(r.T, err)
		call.Attachments = all
		planned := &podObjects{pod: &pod.ObjectMeta, idle: &request.Reservation{Stored: inBlue}}
		got, err := r.readReservation(r.T.Context(), call, planned, &all[0])
		testkit.Must(r.T, err)
		if got.Stored != nil || got.User != nil {
			r.T.Errorf("the reservation in red uses an endpoint of blue: %+v", got)
		}
	})
}
