// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestConnectedEndpointPassesAdd(t *testing.T) {
	for _, reason := range []string{v1alpha1.ReasonStandby, v1alpha1.ReasonMigrated, v1alpha1.ReasonFramesDropped} {
		apisim.Test(t, func(t *testing.T) {
			api := apisim.New()
			s, _ := serverOn(t, api)
			r := &cniapi.Request{ID: "id", Pod: cniapi.Pod{Namespace: "default", Name: "pod", UID: "first"}}
			_, err := s.asks(t.Context(), r)
			testkit.Must(t, err)
			r.Attachments, err = s.plan(t.Context(), r)
			testkit.Must(t, err)
			setReason := func(reason string) {
				e := apisim.All[*v1alpha1.NetworkEndpoint](api)[0].DeepCopy()
				e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reason}}
				api.Put(e)
			}
			defer time.AfterFunc(time.Second, func() { setReason(reason) }).Stop()
			_, err = s.attach(t.Context(), r)
			testkit.Must(t, err)
		})
	}
}
