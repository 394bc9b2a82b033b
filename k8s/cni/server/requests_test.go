// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

func TestInterfaceMeetsOnlyTheRequestForItsNameAndNetwork(t *testing.T) {
	e := v1alpha1.NetworkEndpoint{ObjectMeta: metav1.ObjectMeta{Name: "web.net1"}, Spec: v1alpha1.NetworkEndpointSpec{Network: "red"}}
	has := []attached{{record: &record{Endpoint: e}}}
	c := &checker{definitions: map[types.NamespacedName]definition{
		{Namespace: "shop", Name: "lan"}: {networks: []string{"red"}},
		{Namespace: "bank", Name: "lan"}: {networks: []string{"blue"}},
	}}
	for _, x := range []struct {
		annotation, value string
		defects           int
	}{
		{wellknown.NetworksAnnotation, "red", 0},
		{wellknown.NetworksAnnotation, "blue", 1},
		{wellknown.NetworksAnnotation, `[{"name": "red", "interface": "net2"}]`, 1},
		{wellknown.GroupsAnnotation, "red=239.1.1.1", 0},
		{wellknown.GroupsAnnotation, "blue=239.1.1.1", 1},
		{multusNetworksKey, "lan", 0},
		{multusNetworksKey, "bank/lan", 1},
	} {
		pod := podIn("shop", "web")
		pod.Annotations[statusKey] = `[{"name": "shop/lan"}]`
		pod.Annotations[x.annotation] = x.value
		got := slices.Concat(c.unmet(t.Context(), pod, has), c.absentFromMultus(t.Context(), pod, has))
		if len(got) != x.defects {
			t.Errorf("%+v: got %v", x, got)
		}
	}
}

func TestAddWaitsForItsOwnEndpoint(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := podIn("shop", "web")
		r.run(pod)
		successor := apisim.All[*v1alpha1.NetworkEndpoint](r.api)[0].DeepCopy()
		successor.UID = "not in the cache yet"
		if _, err := r.waitReady(testkit.Within(r.t, time.Second), &pod.ObjectMeta, successor, false, func() {}); err == nil {
			r.t.Error("the endpoint counts as ready because its predecessor is")
		}
	})
}

func TestRequestWithTheIDOfAnotherNamespaceReachesNothing(t *testing.T) {
	inRig(t, func(r *rig) {
		shop := r.run(podIn("shop", "web"))
		bank := r.request(podIn("bank", "web"), "red", firstNIC)
		bank.ID = shop.ID
		_, err := r.plan(r.t.Context(), shop)
		testkit.Must(r.t, err)
		got, err := r.objects(r.t.Context(), bank, cniapi.PathAttach)
		testkit.Must(r.t, err)
		if got.pod.Namespace != "bank" {
			r.t.Errorf("the request is served with a pod of %s", got.pod.Namespace)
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
		key := endpointKeyOf(r.run(podIn("shop", "web")))
		successor := *r.records.get(key)
		successor.ID = "successor"
		r.records.write(&successor)
		r.Load()
		if got := r.records.get(key).ID; got != successor.ID {
			r.t.Errorf("the record has the ID %s of the earlier pod", got)
		}
	})
}

func TestEndpointIsNotRecreatedForAnEarlierSandbox(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := podIn("shop", "web")
		call := r.run(pod)
		earlier := r.records.get(endpointKeyOf(call))
		r.del(call)
		successor := *earlier
		successor.ID = "successor"
		r.records.add(&successor)
		missing, _ := r.o.Source.Endpoint(earlier.key())
		testkit.Must(r.t, r.recreate(r.t.Context(), earlier, &missing, pod))
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](r.api) {
			if e.DeletionTimestamp == nil {
				r.t.Errorf("the endpoint of the earlier sandbox stays: %v", e.Labels)
			}
		}
	})
}

func TestReservationLendsNothingAcrossNetworks(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := keepingPod("shop", "web")
		inBlue := &v1alpha1.NetworkEndpoint{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "other", OwnerReferences: pod.OwnerReferences},
			Spec:       v1alpha1.NetworkEndpointSpec{Network: "blue", Reservation: "statefulset.web.red"},
		}
		r.api.Put(inBlue)
		call := r.request(pod, "red", firstNIC)
		all, err := r.plan(r.t.Context(), call)
		testkit.Must(r.t, err)
		call.Attachments = all
		planned := &podObjects{pod: &pod.ObjectMeta, idle: &request.Reservation{Stored: inBlue}}
		got, err := r.readReservation(r.t.Context(), call, planned, &all[0])
		testkit.Must(r.t, err)
		if got.Stored != nil || got.User != nil {
			r.t.Errorf("the reservation in red uses an endpoint of blue: %+v", got)
		}
	})
}
